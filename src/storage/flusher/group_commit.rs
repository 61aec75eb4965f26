//! One round of the group commit: makes all logs durable whose producers wait.
//!
//! Logs with few new bytes share one write to the journal. A log is synced in its segments instead
//! if that is cheaper ([`choice`](super::choice)), or if the journal cannot have them: it is full or missing, or the log
//! has no durable directory yet, or some of its records were appended without a waiting request.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use super::choice::{Choice, Work};
use super::gathering::Written;
use super::segments::{sync, sync_each};
use super::syncers::Syncers;
use super::{tell, upkeep};
use crate::file_error::FileError;
use crate::flush_queue::MANY_LOGS;
use crate::journal::{NotWritten, Round};
use crate::shared::{Appended, Flusher, LogShared};
use klamm_base::ids::Offset;

/// A log in a round of the journal.
struct Added {
    log: Arc<LogShared>,
    end: Offset,
    truncations: u64,
}

/// What a log needs to become durable.
enum Need {
    /// Another thread has synced it meanwhile.
    Nothing,
    Journal(Added),
    Segments,
}

/// Returns the last write to the journal, unless segments had to be synced.
pub(super) fn run(
    flusher: &Flusher,
    waiting: Vec<Arc<LogShared>>,
    choice: &mut Choice,
    syncers: &mut Syncers,
) -> Option<Written> {
    let (began, mut work) = (Instant::now(), Work::default());
    let mut last = None;
    let mut in_segments = Vec::new();
    let mut waiting = waiting.into_iter();
    while waiting.len() > 0 {
        let Some(mut round) = flusher.journal.begin_round() else {
            in_segments.extend(waiting);
            break;
        };
        let (mut added, mut durable) = (Vec::new(), Vec::new());
        for log in waiting.by_ref() {
            log.dequeue_urgent();
            match add(&log, &mut round, choice.largest_part(), &mut work) {
                Need::Nothing => durable.push(log),
                Need::Journal(log) => added.push(log),
                Need::Segments => in_segments.push(log),
            }
            if round.is_full() {
                break;
            }
        }
        if added.is_empty() {
            drop(round);
            durable
                .iter()
                .for_each(|log| tell(log, Ok(log.durable_end())));
            continue;
        }
        let begin = Instant::now();
        let bytes = round.size();
        let written = round.write();
        drop(round);
        match written {
            Ok(()) => {
                let (took, late) = (begin.elapsed(), flusher.queue.appends());
                flusher.directory.flushes().record(took);
                flusher.directory.flushes().journaled(added.len());
                last = Some(Written { took, late, bytes });
                added.iter().for_each(publish);
            }
            Err(why) => {
                in_segments.extend(added.into_iter().map(|added| added.log));
                if let NotWritten::Failed(error) = why {
                    upkeep::abandon(flusher, &error);
                }
            }
        }
        durable
            .iter()
            .for_each(|log| tell(log, Ok(log.durable_end())));
    }
    if flusher.journal.take_upkeep_request() {
        flusher.queue.push_upkeep();
    }
    let has_written = last.is_some() || !in_segments.is_empty();
    let last = last.filter(|_| in_segments.is_empty());
    sync_segments(flusher, in_segments, syncers);
    let now = Instant::now();
    work.took = now - began;
    choice.record(work, now);
    if has_written {
        flusher.directory.slow_rounds.lock().record(work.took);
    }
    last
}

fn sync_segments(flusher: &Flusher, logs: Vec<Arc<LogShared>>, syncers: &mut Syncers) {
    let count = logs.len();
    flusher.directory.flushes().synced(count);
    if count >= MANY_LOGS {
        for (log, synced) in sync_each(flusher, &logs, u64::MAX, LogShared::dequeue_urgent) {
            if let Some(result) = synced.transpose() {
                tell(log, result);
            }
        }
    } else if count > 0 {
        syncers.run(logs, |log| {
            log.dequeue_urgent();
            if let Some(result) = sync(log).transpose() {
                tell(log, result);
            }
        });
    }
    if flusher.journal.would_have_saved(count as u64) {
        flusher.queue.push_upkeep();
    }
}

/// Adds the new records of a log to the round, if the journal can make them durable.
fn add(
    log: &Arc<LogShared>,
    round: &mut Round<'_, LogShared>,
    largest_part: u64,
    work: &mut Work,
) -> Need {
    if log.check_online().is_err() || log.is_deleted() {
        // The sync reports the failure.
        return Need::Segments;
    }
    let Some(key) = log
        .journal_key()
        .filter(|_| log.is_rooted.load(Ordering::Acquire))
    else {
        return Need::Segments;
    };
    let (appended, truncations) = {
        let mut sync = log.sync.lock();
        let durable_end = log.durable_end();
        let Some(first) = sync.appended.first() else {
            let is_durable = durable_end >= log.log_end_offset();
            return if is_durable {
                Need::Nothing
            } else {
                Need::Segments
            };
        };
        let bytes: u64 = sync.appended.iter().map(Appended::len).sum();
        work.bytes += bytes;
        work.parts += 1;
        // The entries of a log must have no gap.
        if first.offsets.start > durable_end || bytes > largest_part {
            return Need::Segments;
        }
        (std::mem::take(&mut sync.appended), sync.truncations)
    };
    debug_assert!(
        appended
            .windows(2)
            .all(|parts| parts[0].offsets.end == parts[1].offsets.start),
        "the entries of {} in the journal would have a gap",
        log.partition()
    );
    let mut end = 0;
    for part in &appended {
        let len = part.len() as usize;
        let copy = |memory: &mut [u8]| {
            if !part.kept.is_empty() {
                memory.copy_from_slice(&part.kept);
                return Ok(());
            }
            let file = part.segment.log_file()?;
            file.read_exact_at(memory, part.bytes.start)
                .map_err(|error| FileError::io("read", &part.segment.path())(error))
        };
        if !round.has_room_for(len)
            || round
                .add((key, log), part.offsets.clone(), len, copy)
                .is_err()
        {
            return Need::Segments;
        }
        end = part.offsets.end;
    }
    Need::Journal(Added {
        log: log.clone(),
        end,
        truncations,
    })
}

/// Advances the durable end after the round was written, unless the log was truncated meanwhile.
fn publish(
    Added {
        log,
        end,
        truncations,
    }: &Added,
) {
    {
        let sync = log.sync.lock();
        if sync.truncations != *truncations {
            return;
        }
        debug_assert!(log.is_rooted.load(Ordering::Acquire));
        log.durable_end.fetch_max(*end, Ordering::AcqRel);
        debug_assert!(log.recovery_point() <= log.durable_end());
    }
    tell(log, Ok(log.durable_end()));
}
