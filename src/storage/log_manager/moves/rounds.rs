//! Does the work of all moves, in rounds on one thread.
//!
//! A round copies one log after the other until its budget is used. The logs that are up to date
//! then share the writes of the checkpoints, and switch one by one.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::carried::{self, Carried};
use super::error::MoveError;
use super::mirror::Mirror;
use super::table::{FailedMove, Move};
use crate::cleaner::{LogOwner, with_log};
use crate::directory::is_failed_read;
use crate::error::LogError;
use crate::flusher;
use crate::journal::format::LogKey;
use crate::journal::replay;
use crate::log::MoveView;
use crate::log_manager::LogManager;
use crate::log_manager::logs::judge;
use crate::shared::Flusher;
use klamm_base::ids::{TimestampMs, TopicPartition};

/// The most logs that switch in a round: a part of all, within limits. Each round writes whole
/// checkpoints, but requests wait for its end.
const ROUNDS: usize = 50;
const SWITCHES_PER_ROUND: (usize, usize) = (64, 512);
/// A log is locked for its switch when the copy lacks at most this many bytes.
const SHORT_PAUSE: u64 = 256 << 10;
/// If appends are too fast for that, this many are accepted after [`CATCH_UPS`] passes.
const LONGEST_PAUSE: u64 = 16 << 20;
const CATCH_UPS: usize = 4;
/// A read also fails if retention has just deleted the segment, so it is tried again.
const READ_ATTEMPTS: u32 = 3;

/// A move whose copy was up to date a moment ago.
struct Ready {
    pending: Arc<Move>,
    owner: Arc<dyn LogOwner>,
    carried: Carried,
}

impl LogManager {
    /// Whether [`Self::advance_moves`] has anything to do.
    pub fn has_moves(&self) -> bool {
        let has_pending = !self.moves.pending.lock().is_empty();
        has_pending || !self.moves.remains.lock().is_empty()
    }

    /// Runs one round, which copies about `budget` bytes. Returns the bytes that it has copied.
    ///
    /// `owner_of` finds the owner of a log. `is_confirmed` says whether the metadata names the
    /// present directory of a partition's log.
    pub fn advance_moves(
        &self,
        budget: u64,
        owner_of: &dyn Fn(&TopicPartition) -> Option<Arc<dyn LogOwner>>,
        is_confirmed: &dyn Fn(&TopicPartition) -> bool,
        now: TimestampMs,
    ) -> u64 {
        let _working = self.moves.working.lock();
        self.remove_remains(|it| !it.is_original || is_confirmed(&it.partition));
        let (mut left, mut ready) = (budget, Vec::new());
        for pending in self.due_moves(now) {
            let owner = owner_of(pending.partition()).ok_or(MoveError::Gone);
            match owner.and_then(|owner| copy(&pending, owner, &mut left)) {
                Ok(Some(copied)) => ready.push(copied),
                Ok(None) => break,
                Err(error) => self.interrupt(&pending, error, now),
            }
        }
        let mut copied = budget - left;
        for dir in &self.dirs {
            let here = ready
                .iter()
                .filter(|it| Arc::ptr_eq(&it.pending.to, &dir.flusher));
            let here: Vec<_> = here.collect();
            let prepared = prepare(&dir.flusher, &here).map_err(|error| error.to_string());
            for ready in here {
                let prepared = prepared.clone().map_err(MoveError::Refused);
                if let Err(error) = prepared.and_then(|()| self.finish(ready, &mut copied)) {
                    self.interrupt(&ready.pending, error, now);
                }
            }
        }
        copied
    }

    /// The moves of this round. Gives up those that cannot succeed any more, also if it is not their turn.
    fn due_moves(&self, now: TimestampMs) -> Vec<Arc<Move>> {
        // A second move of a log waits until the first one has left nothing: their names could be
        // mistaken for each other.
        let remains = self.moves.remains.lock();
        let held: BTreeSet<_> = remains.iter().map(|it| it.partition.clone()).collect();
        drop(remains);
        let all: Vec<_> = self.moves.pending.lock().values().cloned().collect();
        let most = (all.len() / ROUNDS).clamp(SWITCHES_PER_ROUND.0, SWITCHES_PER_ROUND.1);
        let mut due = Vec::new();
        for pending in all {
            let online = (pending.log.check_online()).and(pending.to.directory.check_online());
            if pending.log.is_deleted() {
                self.interrupt(&pending, MoveError::Gone, now);
            } else if let Err(offline) = online {
                self.interrupt(&pending, offline.into(), now);
            } else if due.len() < most && !held.contains(pending.partition()) {
                due.push(pending);
            }
        }
        due
    }

    /// Catches up with the appends since the copy was ready, and switches unless they are too many.
    fn finish(&self, ready: &Ready, copied: &mut u64) -> Result<(), MoveError> {
        let mut work = ready.pending.work.lock();
        let mirror = work.mirror.as_mut().expect("a ready move has a copy");
        for _ in 0..CATCH_UPS {
            let view = view_of(&ready.pending, &*ready.owner)?;
            match mirror.missing(&view) {
                ..=SHORT_PAUSE => break,
                missing if missing > LONGEST_PAUSE => return Ok(()),
                missing => {
                    *copied += missing;
                    mirror.pass(&view, &mut { missing })?;
                }
            }
        }
        let switched = with_log(&*ready.owner, |log| {
            let view = check(&ready.pending, log.move_view())?;
            let missing = mirror.missing(&view);
            if missing > LONGEST_PAUSE {
                return Ok(());
            }
            *copied += missing;
            self.switch(&ready.pending, mirror, &ready.carried, log, &view)
        });
        switched.unwrap_or(Err(MoveError::Gone))
    }

    /// Gives a move up, unless the next round may succeed.
    fn interrupt(&self, pending: &Move, error: MoveError, now: TimestampMs) {
        let (partition, log) = (pending.partition(), &pending.log);
        if let MoveError::Source(error) = &error {
            let mut work = pending.work.lock();
            work.failed_reads += 1;
            if work.failed_reads < READ_ATTEMPTS {
                return;
            }
            if is_failed_read(error) {
                log.directory().read_failed(error);
            }
        }
        self.moves.pending.lock().remove(partition);
        if !matches!(error, MoveError::InDoubt(_)) {
            self.moves.remains.lock().push(pending.remains());
        }
        let reason = match error {
            MoveError::Gone => return,
            MoveError::Target(error) => judge(&pending.to.directory, error).to_string(),
            error => error.to_string(),
        };
        tracing::error!(%partition, to = %pending.to.directory.path().display(), reason, "cannot move a log to another log directory");
        let failed = FailedMove {
            partition: partition.clone(),
            reason,
            at: now,
        };
        self.moves.failed.lock().insert(partition.clone(), failed);
    }
}

/// Continues a copy. `None` if the budget has ended before the copy was up to date.
fn copy(
    pending: &Arc<Move>,
    owner: Arc<dyn LogOwner>,
    budget: &mut u64,
) -> Result<Option<Ready>, MoveError> {
    let mut work = pending.work.lock();
    let view = view_of(pending, &*owner)?;
    let mirror = match &mut work.mirror {
        Some(mirror) => mirror,
        none => none.insert(Mirror::begin(&pending.to.directory, pending.dir(), &view)?),
    };
    let is_equal = mirror.pass(&view, budget)?;
    *pending.progress.lock() = mirror.progress(&view);
    // A ready move keeps its count: the reads of the switch may be the ones that fail.
    if !is_equal {
        work.failed_reads = 0;
    }
    Ok(is_equal.then(|| Ready {
        pending: pending.clone(),
        owner,
        carried: Carried::of(&view),
    }))
}

fn view_of(pending: &Move, owner: &dyn LogOwner) -> Result<MoveView, MoveError> {
    let view = with_log(owner, |log| log.move_view());
    check(pending, view.ok_or(MoveError::Gone)?)
}

/// Fails unless this is a view of the log that is being moved. Its topic may have been created again.
fn check(pending: &Move, view: MoveView) -> Result<MoveView, MoveError> {
    if !Arc::ptr_eq(&view.shared, &pending.log) || pending.log.is_deleted() {
        return Err(MoveError::Gone);
    }
    pending.log.check_online()?;
    Ok(view)
}

/// Prepares a directory for these logs: its checkpoints get their values, and its journal loses the
/// records of their earlier stay.
fn prepare(to: &Flusher, ready: &[&Ready]) -> Result<(), LogError> {
    let directory = &to.directory;
    let keys = ready.iter().filter_map(|it| it.pending.log.journal_key());
    let keys: Vec<LogKey> = keys.collect();
    for key in &keys {
        flusher::forget(to, Some(*key), 0)?;
    }
    if !keys.is_empty() && to.journal.is_kept_for_unopened() {
        let (disk, path) = (&**directory.disk(), directory.path());
        let retained = replay::retain(disk, path, |kept| !keys.contains(kept));
        retained.map_err(|error| judge(directory, error))?;
    }
    let carried: Vec<_> = ready.iter().map(|ready| &ready.carried).collect();
    carried::store(directory, &carried).map_err(|error| judge(directory, error))
}
