//! Chooses the next log to compact, compacts it, and checkpoints the progress (Kafka's `LogCleaner`
//! with its `CleanerThread`s, and `LogCleanerManager`).
//!
//! Invariants: only one thread works on a log at a time. A log's checkpoint is raised only after
//! everything below it was cleaned, and not if the log was truncated meanwhile. A log whose
//! compaction failed permanently is skipped until it is repaired, or until the next start.

use std::collections::{HashMap, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::audit::audit;
use super::candidate::{LogToClean, filthiest};
use super::cleaner::Cleaner;
use super::error::CleanError;
use super::offset_map::OffsetMap;
use super::schedule::{judge, roll_if_overdue, write_delete_horizon};
use super::stats::CleanerStats;
use super::throttle::Throttle;
use super::{LogOwner, delete_old_segments, with_log, write_checkpoint};
use crate::checkpoint::offsets;
use crate::log::{CleanerView, Log};
use crate::shared::LogShared;
use klamm_base::config::def::cleaner::CleanerConfig;
use klamm_base::ids::{TimestampMs, TopicPartition};
use klamm_base::time::{Clock, Mono};

/// Bytes read or written between two checks whether to continue.
const STRIDE: u64 = 256 << 10;
/// Longest pause while nothing may be deleted. After a start, that ends within moments.
const RECHECK_TIME: Duration = Duration::from_secs(1);
/// Longest wait of [`LogCleaner::preempt`]. A compaction ends within moments, but a repair continues.
const PREEMPTION_TIME: Duration = Duration::from_secs(2);

/// The cleaner's state, for metrics.
#[derive(Clone, Debug, Default)]
pub struct CleanerState {
    /// The last compaction of each thread, if any.
    pub last: Vec<CleanerStats>,
    /// Dirty ratio of the filthiest log in the last round, from 0 to 1.
    pub max_dirty_ratio: f64,
    /// The longest time by which a log exceeded `max.compaction.lag.ms` in the last round, in
    /// milliseconds.
    pub max_compaction_delay_ms: i64,
    /// Time since a thread last searched for a log to compact.
    pub since_last_run_ms: i64,
    /// Logs that are skipped because of an error, with their cleanable bytes.
    pub uncleanable: Vec<(TopicPartition, u64)>,
    pub bytes_read: u64,
    pub bytes_written: u64,
    /// Threads that panicked.
    pub dead_threads: u64,
}

/// The clean and dirty bytes of a log, as of the last round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanerLag {
    pub clean_bytes: u64,
    pub dirty_bytes: u64,
    /// The log is skipped because of an error.
    pub uncleanable: bool,
}

/// The log cleaner; see the module.
pub struct LogCleaner {
    clock: Clock,
    config: Mutex<CleanerConfig>,
    state: Mutex<State>,
    /// Notified when a log is no longer in progress.
    released: Condvar,
    /// Held while a thread searches for the filthiest log.
    grabbing: Mutex<()>,
    throttle: Mutex<Throttle>,
    stopped: AtomicBool,
    /// Waiting threads use it; notified when the cleaner stops or its configuration changes.
    rest: (Mutex<()>, Condvar),
    bytes_read: AtomicU64,
    bytes_written: AtomicU64,
    dead_threads: AtomicU64,
}

/// Counts a thread that panics.
struct Alive<'a>(&'a AtomicU64);

impl Drop for Alive<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Identifies a log, not its name: a topic created again must not inherit the state of the deleted
/// one.
#[derive(Clone)]
struct ThisLog(Arc<LogShared>);

impl PartialEq for ThisLog {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ThisLog {}

impl Hash for ThisLog {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

#[derive(Default)]
struct State {
    in_progress: HashSet<ThisLog>,
    /// The logs of the running calls of [`LogCleaner::preempt`].
    preempted: Vec<ThisLog>,
    uncleanable: HashMap<ThisLog, u64>,
    /// Clean and dirty bytes of every compacted log, as of the last round.
    lags: HashMap<ThisLog, (u64, u64)>,
    last: HashMap<usize, CleanerStats>,
    max_dirty_ratio: f64,
    max_compaction_delay_ms: i64,
    last_run: Mono,
}

impl State {
    fn is_taken(&self, log: &ThisLog) -> bool {
        self.in_progress.contains(log) || self.preempted.contains(log)
    }
}

/// The chosen log and its cleanable part.
struct Grabbed {
    owner: Arc<dyn LogOwner>,
    view: CleanerView,
    what: LogToClean,
}

impl LogCleaner {
    pub fn new(clock: Clock, config: CleanerConfig) -> Self {
        let state = State {
            last_run: clock.mono(),
            ..State::default()
        };
        Self {
            clock,
            config: Mutex::new(config),
            state: Mutex::new(state),
            released: Condvar::new(),
            grabbing: Mutex::default(),
            throttle: Mutex::default(),
            stopped: AtomicBool::new(false),
            rest: Default::default(),
            bytes_read: AtomicU64::new(0),
            bytes_written: AtomicU64::new(0),
            dead_threads: AtomicU64::new(0),
        }
    }

    /// Replaces the configuration. Returns whether it changed; waiting threads then search again.
    pub fn set_config(&self, config: CleanerConfig) -> bool {
        let _resting = self.rest.0.lock();
        let changed = *self.config.lock() != config;
        if changed {
            *self.config.lock() = config;
            self.rest.1.notify_all();
        }
        changed
    }

    /// Stops all threads soon. Aborts running compactions.
    pub fn stop(&self) {
        let _resting = self.rest.0.lock();
        self.stopped.store(true, Ordering::Release);
        self.rest.1.notify_all();
    }

    fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// The main loop of thread `n`: compacts until no log is due, waits, and starts again. Ends
    /// after [`Self::stop`], or if `log.cleaner.threads` is not above `n`. `owners` returns the
    /// owners of all logs, and `time` the current time, or `None` while nothing may be deleted.
    pub fn run(
        &self,
        n: usize,
        owners: impl Fn() -> Vec<Arc<dyn LogOwner>>,
        time: impl Fn() -> Option<TimestampMs>,
    ) {
        let _alive = Alive(&self.dead_threads);
        let mut map = OffsetMap::new(self.clock.mono().as_nanos() ^ self.clock.wall_ms() as u64);
        while !self.is_stopped() && n < self.config.lock().threads.max(1) as usize {
            let cleaned = self.round(n, &mut map, &owners(), &time);
            if cleaned != Some(true) {
                // Free the memory while the cleaner is idle.
                map.clear_for(0, 0);
                let backoff = self.config.lock().backoff_ms.max(0) as u64;
                let longest = cleaned.map_or(RECHECK_TIME, |_| Duration::MAX);
                self.rest_for(Duration::from_millis(backoff).min(longest));
            }
        }
    }

    fn rest_for(&self, rest: Duration) {
        let mut resting = self.rest.0.lock();
        if !self.is_stopped() {
            self.rest.1.wait_for(&mut resting, rest);
        }
    }

    /// Compacts the filthiest log and applies retention to compacted logs. Returns whether a log
    /// was compacted.
    #[cfg(debug_assertions)]
    pub fn clean_filthiest(
        &self,
        n: usize,
        map: &mut OffsetMap,
        owners: &[Arc<dyn LogOwner>],
    ) -> bool {
        self.round(n, map, owners, &|| Some(self.clock.wall_ms())) == Some(true)
    }

    /// `None` if `time` permits no deletion.
    fn round(
        &self,
        n: usize,
        map: &mut OffsetMap,
        owners: &[Arc<dyn LogOwner>],
        time: &dyn Fn() -> Option<TimestampMs>,
    ) -> Option<bool> {
        let now = time()?;
        let cleaned = match self.grab_filthiest(owners, now) {
            None => false,
            Some(grabbed) => {
                let cleaned = self.clean(n, map, &grabbed, now);
                self.state
                    .lock()
                    .in_progress
                    .remove(&ThisLog(grabbed.view.shared));
                self.released.notify_all();
                cleaned
            }
        };
        self.delete_old_segments(owners, time()?);
        Some(cleaned)
    }

    /// Finds the filthiest log that is due and marks it as in progress
    /// (`LogCleanerManager.grabFilthiestCompactedLog`).
    fn grab_filthiest(&self, owners: &[Arc<dyn LogOwner>], now: TimestampMs) -> Option<Grabbed> {
        let _grabbing = self.grabbing.lock();
        let (mut seen, mut all) = (HashSet::new(), Vec::new());
        let (mut max_dirty_ratio, mut max_compaction_delay_ms): (f64, i64) = (0.0, 0);
        for owner in owners {
            let view = with_log(&**owner, |log| {
                log.config().allows_compaction().then(|| log.cleaner_view())
            })
            .flatten();
            let Some(view) = view.filter(|view| view.shared.check_online().is_ok()) else {
                continue;
            };
            let view = roll_if_overdue(&**owner, view, now);
            let (partition, log) = (view.shared.partition(), ThisLog(view.shared.clone()));
            seen.insert(log.clone());
            if self.state.lock().is_taken(&log) {
                continue;
            }
            let what = match judge(&view, now) {
                Ok(what) => what,
                Err(error) => {
                    tracing::warn!(%partition, %error, "cannot determine the cleanable part of a log");
                    continue;
                }
            };
            let mut state = self.state.lock();
            let is_left_alone = state
                .uncleanable
                .get_mut(&log)
                .map(|bytes| *bytes = what.cleanable_bytes)
                .is_some();
            state
                .lags
                .insert(log, (what.clean_bytes, what.cleanable_bytes));
            drop(state);
            if is_left_alone {
                continue;
            }
            if what.reset_checkpoint {
                tracing::warn!(%partition, offset = what.first_dirty_offset, "the cleaner's checkpoint is outside the log; compaction restarts at the log start offset");
                // If the write fails, the next round does it again.
                let _ =
                    write_checkpoint(&**owner, &view, offsets::CLEANER, what.first_dirty_offset);
            }
            max_dirty_ratio = max_dirty_ratio.max(what.cleanable_ratio());
            max_compaction_delay_ms = max_compaction_delay_ms.max(what.compaction_delay_ms);
            let next_horizon = view
                .shared
                .directory()
                .checkpointed(offsets::DELETE_HORIZON, partition);
            if what.is_due(view.config.min_cleanable_dirty_ratio)
                || (what.has_expired_tombstones(next_horizon, now)
                    && !view.holds_overdue_tombstones)
            {
                all.push(Grabbed {
                    owner: owner.clone(),
                    view,
                    what,
                });
            }
        }
        let chosen =
            filthiest(all.iter().map(|grabbed| &grabbed.what)).map(|at| all.swap_remove(at));
        let mut state = self.state.lock();
        state.last_run = self.clock.mono();
        (state.max_dirty_ratio, state.max_compaction_delay_ms) =
            (max_dirty_ratio, max_compaction_delay_ms);
        state.uncleanable.retain(|log, _| seen.contains(log));
        state.lags.retain(|log, _| seen.contains(log));
        if let Some(grabbed) = &chosen {
            state
                .in_progress
                .insert(ThisLog(grabbed.view.shared.clone()));
        }
        chosen
    }

    fn clean(&self, n: usize, map: &mut OffsetMap, grabbed: &Grabbed, now: TimestampMs) -> bool {
        let Grabbed { owner, view, what } = grabbed;
        let (partition, begin) = (view.shared.partition(), self.clock.mono());
        let since = std::cell::Cell::new(0);
        let pace = |bytes| {
            since.set(since.get() + bytes);
            if since.get() < STRIDE {
                Ok(())
            } else {
                self.pace(view, since.take())
            }
        };
        let (threads, bytes) = {
            let config = self.config.lock();
            (config.threads.max(1) as u64, config.dedupe_buffer_bytes())
        };
        let mut cleaner = Cleaner {
            owner: &**owner,
            view,
            what: *what,
            map,
            map_bytes: bytes / threads,
            pace: &pace,
            now,
            stats: CleanerStats::default(),
        };
        let audited = match with_log(&**owner, |log| log.is_audited()) {
            Some(false) => self.check(view).and_then(|()| audit(&**owner, &pace)),
            _ => self.check(view),
        };
        let done = audited.and_then(|()| cleaner.clean());
        let done = done
            .and_then(|end| write_checkpoint(&**owner, view, offsets::CLEANER, end).map(|()| end))
            .and_then(|end| {
                write_delete_horizon(&**owner, view, cleaner.stats.next_delete_horizon)?;
                with_log(&**owner, |log| log.set_held_from(cleaner.stats.held_from));
                Ok(end)
            });
        let mut stats = cleaner.stats;
        stats.elapsed_secs = self.clock.mono().since(begin).as_secs_f64();
        self.bytes_read
            .fetch_add(stats.map_bytes_read + stats.bytes_read, Ordering::Relaxed);
        self.bytes_written
            .fetch_add(stats.bytes_written, Ordering::Relaxed);
        match done {
            Ok(end) => {
                tracing::info!(
                    %partition, from = what.first_dirty_offset, to = end, bytes_before = stats.bytes_read,
                    bytes_after = stats.bytes_written, records_before = stats.records_read, records_after = stats.records_written,
                    seconds = stats.elapsed_secs, map = stats.buffer_utilization, "compacted a log"
                );
                if stats.invalid_records > 0 {
                    tracing::warn!(%partition, records = stats.invalid_records, "removed records without a key from a compacted log");
                }
                self.state.lock().last.insert(n, stats);
                true
            }
            Err(error) if error.makes_uncleanable() => {
                tracing::error!(%partition, %error, "cannot compact a log; it is skipped until it is repaired, or until the next start");
                self.state
                    .lock()
                    .uncleanable
                    .insert(ThisLog(view.shared.clone()), what.cleanable_bytes);
                false
            }
            Err(error) => {
                tracing::info!(%partition, %error, "compaction was aborted");
                false
            }
        }
    }

    /// Limits the cleaner to its I/O rate and stops it if its result is no longer needed.
    fn pace(&self, view: &CleanerView, bytes: u64) -> Result<(), CleanError> {
        self.check(view)?;
        let rate = self.config.lock().io_max_bytes_per_second;
        let rest = self
            .throttle
            .lock()
            .on_bytes(bytes, rate, self.clock.mono());
        if let Some(rest) = rest {
            self.rest_for(rest);
            self.check(view)?;
        }
        Ok(())
    }

    pub(crate) fn check_running(&self) -> Result<(), CleanError> {
        match self.is_stopped() {
            true => Err(CleanError::Stopped),
            false => Ok(()),
        }
    }

    fn check(&self, view: &CleanerView) -> Result<(), CleanError> {
        self.check_running()?;
        let log = ThisLog(view.shared.clone());
        if view.is_outdated() || self.state.lock().preempted.contains(&log) {
            Err(CleanError::Aborted)
        } else {
            Ok(())
        }
    }

    /// Applies retention to the compacted logs that are not being compacted
    /// (`LogCleanerManager.deletableLogs`).
    fn delete_old_segments(&self, owners: &[Arc<dyn LogOwner>], now: TimestampMs) {
        let is_ours = |log: &Log| {
            let is_being_cleaned = || {
                self.state
                    .lock()
                    .in_progress
                    .contains(&ThisLog(log.shared().clone()))
            };
            !self.is_stopped() && log.config().allows_compaction() && !is_being_cleaned()
        };
        owners
            .iter()
            .for_each(|owner| delete_old_segments(&**owner, now, is_ours));
    }

    /// Runs `repair`, which replaces segments of the log, unless the log is being compacted. After a
    /// success, compaction tries the log again.
    pub(crate) fn repair<E: From<CleanError>>(
        &self,
        log: &Arc<LogShared>,
        repair: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let log = ThisLog(log.clone());
        let repaired = self.unless_in_progress(&log, repair);
        repaired.unwrap_or_else(|| Err(CleanError::Aborted.into()))?;
        self.state.lock().uncleanable.remove(&log);
        Ok(())
    }

    /// Aborts a compaction of the log, and runs `work`, which replaces segments. `None` if the log
    /// stays in use.
    pub(crate) fn preempt<T>(&self, log: &Arc<LogShared>, work: impl FnOnce() -> T) -> Option<T> {
        let log = ThisLog(log.clone());
        let mut state = self.state.lock();
        state.preempted.push(log.clone());
        let is_in_progress = |state: &mut State| state.in_progress.contains(&log);
        self.released
            .wait_while_for(&mut state, is_in_progress, PREEMPTION_TIME);
        drop(state);
        let done = self.unless_in_progress(&log, work);
        let preempted = &mut self.state.lock().preempted;
        let own = preempted.iter().position(|it| *it == log);
        preempted.swap_remove(own.expect("it was added"));
        done
    }

    fn unless_in_progress<T>(&self, log: &ThisLog, work: impl FnOnce() -> T) -> Option<T> {
        let grabbing = self.grabbing.lock();
        if !self.state.lock().in_progress.insert(log.clone()) {
            return None;
        }
        drop(grabbing);
        let done = work();
        let _grabbing = self.grabbing.lock();
        self.state.lock().in_progress.remove(log);
        self.released.notify_all();
        Some(done)
    }

    /// The clean and dirty bytes of a log; `None` if it is not compacted or has not been checked
    /// yet.
    pub fn lag(&self, log: &Arc<LogShared>) -> Option<CleanerLag> {
        let (log, state) = (ThisLog(log.clone()), self.state.lock());
        let (clean_bytes, dirty_bytes) = *state.lags.get(&log)?;
        Some(CleanerLag {
            clean_bytes,
            dirty_bytes,
            uncleanable: state.uncleanable.contains_key(&log),
        })
    }

    /// The cleaner's state.
    pub fn state(&self) -> CleanerState {
        let state = self.state.lock();
        CleanerState {
            last: state.last.values().copied().collect(),
            max_dirty_ratio: state.max_dirty_ratio,
            max_compaction_delay_ms: state.max_compaction_delay_ms,
            since_last_run_ms: self.clock.mono().since(state.last_run).as_millis() as i64,
            uncleanable: state
                .uncleanable
                .iter()
                .map(|(log, bytes)| (log.0.partition().clone(), *bytes))
                .collect(),
            bytes_read: self.bytes_read.load(Ordering::Relaxed),
            bytes_written: self.bytes_written.load(Ordering::Relaxed),
            dead_threads: self.dead_threads.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Bench, NOW};
    use klamm_base::config::BrokerConfig;

    #[test]
    fn preemption_aborts_a_running_compaction_and_waits_for_its_end() {
        let view = Bench::small_segments(1000).create().cleaner_view();
        let cleaner = LogCleaner::new(Clock::manual(NOW).0, BrokerConfig::default().cleaner);
        std::thread::scope(|scope| {
            let compaction = || {
                let preempting = scope.spawn(|| cleaner.preempt(&view.shared, || ()));
                while cleaner.check(&view).is_ok() {
                    std::thread::yield_now();
                }
                preempting
            };
            let preempting = cleaner.unless_in_progress(&ThisLog(view.shared.clone()), compaction);
            assert_eq!(preempting.unwrap().join().unwrap(), Some(()));
        });
        assert!(cleaner.check(&view).is_ok());
    }
}
