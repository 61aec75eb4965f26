//! All logs of a broker: opens and closes them, checkpoints their offsets and deletes them, for all
//! log directories (Kafka's `LogManager`).
//!
//! Each partition owns its log. The manager keeps the shared state of each ([`LogShared`]) and
//! performs the operations that are cheaper for many logs at once. It starts one flusher thread per
//! directory; the owner calls [`LogManager::tick`] and the checkpoint methods regularly.
//!
//! Invariants:
//! - a log directory is used by one process, which belongs to the cluster and node in its
//!   `meta.properties`;
//! - a partition has one log, including logs that could not be opened;
//! - a directory that goes offline affects only its own logs.

mod case;
mod checkpoints;
mod dirs;
mod erasing;
mod known;
mod logs;
mod moves;
mod opening;
mod page_cache;
mod renaming;
mod shared_dirs;
mod shutdown;
mod stop_marker;
mod threads;
mod verdicts;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::thread::JoinHandle;

use self::dirs::AsideLog;
use self::known::{Known, KnownLogs};
use self::stop_marker::LastRun;
use super::directory::{LogDirectory, OfflineListener};
use super::flusher;
use super::loader::LastStop;
use super::log::{Log, LogSettings};
use super::recovery::Loss;
use super::set_aside::SetAsideRecords;
use super::shared::{Flusher, LogShared};
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::disk::{DiskFile, Space};
use klamm_base::ids::{BrokerId, TimestampMs, TopicId, TopicPartition};
use klamm_base::tasks::DiskMutex;

pub use dirs::{OpenError, UnusableDirectory};
pub use known::UnopenedLog;
pub use moves::{FailedMove, FutureLog};
pub use stop_marker::{PreviousRun, boot_id_of_machine};

/// Configuration of the manager at start.
#[derive(Clone, Debug)]
pub struct LogManagerConfig {
    /// `log.dirs`. Missing directories are created.
    pub log_dirs: Vec<PathBuf>,
    pub node_id: BrokerId,
    /// The cluster ID of this node. `None`: the one in the log directories, or a new one.
    pub cluster_id: Option<String>,
    /// See [`boot_id_of_machine`].
    pub boot_id: String,
    /// Threads per directory for opening and closing logs; `num.recovery.threads.per.data.dir`.
    pub threads_per_dir: usize,
    /// Maximum number of open log files; see [`super::FileCache::capacity_of_process`].
    pub open_files: usize,
    pub settings: Arc<LogSettings>,
}

/// The result of opening all log directories.
pub struct Opened {
    pub manager: LogManager,
    pub logs: Vec<OpenedLog>,
}

pub struct OpenedLog {
    pub log: Log,
    /// What recovery removed.
    pub loss: Option<Loss>,
}

/// The manager of all logs; see the module.
pub struct LogManager {
    cluster_id: String,
    boot_id: String,
    threads_per_dir: AtomicUsize,
    settings: Arc<LogSettings>,
    dirs: Vec<ManagedDir>,
    unusable: Vec<UnusableDirectory>,
    aside: Vec<AsideLog>,
    /// Whether a log was not provably complete at start, was missing, or could not be opened. Other
    /// replicas may have its records, so this broker must not count as in sync until it has copied
    /// them.
    lacks_records: bool,
    losses: DiskMutex<Losses>,
    /// The argument of the last [`Self::set_broker_epoch`].
    broker_epoch: DiskMutex<Option<i64>>,
    known: DiskMutex<KnownLogs>,
    /// Deleted logs whose directories could not be renamed because the disk was full.
    undeleted: DiskMutex<Vec<Undeleted>>,
    /// Makes the directory names of deleted logs unique.
    renames: AtomicU64,
    last_tick: AtomicI64,
    last_sweep: AtomicI64,
    moves: moves::Moves,
}

/// The losses that the controller does not know yet.
#[derive(Default)]
struct Losses {
    /// Logs that had records according to the checkpoints, and have no directory.
    missing: BTreeSet<TopicPartition>,
    /// The directories of damaged logs.
    damaged: Vec<PathBuf>,
}

/// A deleted log whose directory has not been renamed yet.
enum Undeleted {
    Open(Box<Log>),
    Unopened {
        partition: TopicPartition,
        log: Arc<UnopenedLog>,
        delay_ms: i64,
    },
}

/// A log directory with the state that only the manager needs.
struct ManagedDir {
    directory: Arc<LogDirectory>,
    last_run: LastRun,
    /// Whether all logs are recovered, or the page cache has all that was written to them.
    repaired: bool,
    flusher: Arc<Flusher>,
    threads: DiskMutex<Vec<JoinHandle<()>>>,
    /// A file that is open since the start; see [`page_cache::check_since`].
    witness: Arc<dyn DiskFile>,
    _lock: Box<dyn Send + Sync>,
}

impl LogManager {
    /// The cluster ID of the log directories.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The settings shared by all logs.
    pub fn settings(&self) -> &LogSettings {
        &self.settings
    }

    /// The log directories that were usable at start.
    pub fn directories(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.dirs.iter().map(|dir| &dir.directory)
    }

    /// The log directories that were unusable at start. They are not retried, and their contents
    /// are unchanged.
    pub fn unusable_directories(&self) -> &[UnusableDirectory] {
        &self.unusable
    }

    /// Whether an unusable directory can still be read, and has a log of this name.
    pub fn is_in_unusable_directory(&self, name: &TopicPartition) -> bool {
        let has_it = |dir: &UnusableDirectory| {
            let path = dir.path.join(crate::names::log_dir_name(name));
            self.directories()
                .next()
                .is_some_and(|it| it.disk().exists(&path))
        };
        self.unusable.iter().any(has_it)
    }

    /// Set-aside logs that were found at start and contain a topic ID: topic ID, partition number
    /// and path.
    pub fn logs_put_aside(&self) -> impl Iterator<Item = (TopicId, i32, &Path)> {
        self.aside
            .iter()
            .map(|log| (log.topic, log.number, &*log.dir))
    }

    /// The records that truncations have removed and that can still be read, oldest first.
    pub fn set_aside_records(&self) -> Vec<SetAsideRecords> {
        let mut all: Vec<_> = self
            .directories()
            .flat_map(|directory| directory.set_aside.all())
            .collect();
        all.sort_by_key(|records| records.expires);
        all
    }

    /// How the previous process stopped: the worst case of all directories.
    pub fn previous_run(&self) -> PreviousRun {
        let worst = |stop: LastStop| match stop {
            LastStop::Clean => 0,
            LastStop::Killed => 1,
            LastStop::Foreign => 2,
            LastStop::Lost => 3,
        };
        let previous = self
            .dirs
            .iter()
            .map(|dir| PreviousRun {
                stop: dir.last_run.stop,
                broker_epoch: dir.last_run.broker_epoch,
            })
            .max_by_key(|previous| worst(previous.stop));
        previous.expect("there is at least one directory")
    }

    /// Whether the previous process left the sizes of its logs unrecorded. A log that has lost whole
    /// batches at its end then looks intact.
    pub fn has_crashed(&self) -> bool {
        self.previous_run().stop != LastStop::Clean
    }

    #[cfg(debug_assertions)]
    pub fn lacks_records(&self) -> bool {
        self.lacks_records
    }

    /// The broker epoch of the previous process, or −1 unless all logs are provably complete
    /// (KIP-966). If the page cache has survived a killed process, its replicas are as complete as
    /// after a clean stop.
    pub fn previous_epoch(&self) -> i64 {
        if self.lacks_records && !has_bug(Bug::DamagedReplicaLeads) {
            return -1;
        }
        let epochs = self.dirs.iter().map(|dir| dir.last_run.proven_epoch());
        epochs.min().flatten().unwrap_or(-1)
    }

    /// The broker epoch that the directories stored last before this start, however the process
    /// stopped; the lowest if they differ. If the controller knows a later one, the disk may be an
    /// older copy.
    pub fn last_epoch(&self) -> Option<i64> {
        let epochs = self.dirs.iter().filter_map(|dir| dir.last_run.last_epoch);
        epochs.min()
    }

    /// Whether a log directory has never been used by a registered broker.
    pub fn has_new_directory(&self) -> bool {
        self.dirs
            .iter()
            .any(|dir| dir.last_run.last_epoch.is_none())
    }

    /// Sets the listener that is called when a directory goes offline.
    pub fn set_offline_listener(&self, listener: OfflineListener) {
        self.directories()
            .for_each(|directory| directory.set_offline_listener(listener.clone()));
    }

    /// All open logs that are not deleted, by partition.
    pub fn logs(&self) -> Vec<Arc<LogShared>> {
        self.known
            .lock()
            .values()
            .filter_map(Known::open)
            .filter(|log| !log.is_deleted())
            .cloned()
            .collect()
    }

    /// Sets the number of threads per directory for closing logs
    /// (`num.recovery.threads.per.data.dir`).
    pub fn set_threads_per_dir(&self, threads: usize) {
        self.threads_per_dir
            .store(threads.max(1), Ordering::Relaxed);
    }

    /// Reserves this much disk space that producers cannot use, limited to a twentieth of the file
    /// system (`log.dir.min.free.bytes`).
    pub fn set_min_free_bytes(&self, bytes: u64) {
        self.directories()
            .for_each(|directory| directory.room.set_min_free(bytes));
    }

    /// Size and unused part of each directory's journal; zeros without one.
    pub fn journals(&self) -> impl Iterator<Item = (&Path, Space)> {
        self.dirs
            .iter()
            .map(|dir| (dir.directory.path(), dir.flusher.journal.space()))
    }

    /// Creates the journals before they are worth it. `None` if the disk fails.
    #[cfg(debug_assertions)]
    pub fn create_journals(&self, bytes: u64) -> Option<()> {
        self.set_journal_bytes(bytes);
        self.flushers().try_for_each(
            |Flusher {
                 directory, journal, ..
             }| {
                let exists = journal.create(&**directory.disk(), directory.path());
                exists.ok()?.then_some(())
            },
        )
    }

    #[cfg(debug_assertions)]
    pub(super) fn flushers(&self) -> impl Iterator<Item = &Flusher> {
        self.dirs.iter().map(|dir| &*dir.flusher)
    }

    /// Sets the size of each directory's journal (`log.journal.bytes`); 0 removes it.
    pub fn set_journal_bytes(&self, bytes: u64) {
        for ManagedDir {
            directory, flusher, ..
        } in &self.dirs
        {
            flusher.journal.configure(bytes);
            let disk = &**directory.disk();
            if flusher.journal.is_misconfigured(disk, directory.path()) {
                flusher.queue.push_upkeep();
            }
        }
    }

    /// Whether a directory is nearly full. Retention should then run soon.
    pub fn wants_room(&self) -> bool {
        self.directories()
            .any(|directory| directory.offline().is_none() && directory.room.is_wanted())
    }

    /// The bytes that restores may write to all directories. `None` if a file system does not report its free space.
    pub fn background_room(&self) -> Option<u64> {
        let online = self
            .directories()
            .filter(|directory| directory.offline().is_none());
        online
            .map(|directory| {
                directory
                    .room
                    .in_background(&**directory.disk(), directory.path())
            })
            .sum()
    }

    /// The bytes that the disk of a directory lacks to have `percent` free. Deleted files do not wait for
    /// `file.delete.delay.ms` then. 0 if the file system does not report its free space.
    pub fn missing_space(&self, directory: &LogDirectory, percent: u64) -> u64 {
        let disk = &**directory.disk();
        let missing = || (directory.room).missing(percent, disk, directory.path());
        if missing() == 0 {
            return 0;
        }
        if let Err(error) = directory.deletions.run(disk, TimestampMs::MAX) {
            drop(directory.judge(error));
        }
        missing()
    }

    /// Removes the records that were set aside if they have expired or take too much space. Without a
    /// trusted time, none has expired.
    pub fn expire_set_aside(&self, now: Option<TimestampMs>) {
        for directory in self.directories().filter(|it| it.offline().is_none()) {
            let (disk, now) = (&**directory.disk(), now.unwrap_or(TimestampMs::MIN));
            directory.set_aside.expire(disk, directory.path(), now);
        }
    }

    /// Regular maintenance: updates the free disk space, flushes logs according to `flush.ms`,
    /// has the journals swept, retries failed deletions and removes files whose
    /// `file.delete.delay.ms` has passed. Removing files blocks on the disk.
    pub fn tick(&self, now: TimestampMs) {
        let was_clock_set_back = now < self.last_tick.swap(now, Ordering::Relaxed);
        let known = self.known.lock();
        let open = known.values().filter_map(Known::open);
        for log in open.filter(|log| !log.is_deleted()) {
            log.flush_if_due(now);
            let needs_retry = &log.flush_mark.needs_retry;
            if needs_retry.load(Ordering::Relaxed) && needs_retry.swap(false, Ordering::AcqRel) {
                log.flusher.queue.push_mark(log.clone());
            }
        }
        drop(known);
        let since_sweep = now.saturating_sub(self.last_sweep.load(Ordering::Relaxed));
        if !(0..flusher::SWEEP_INTERVAL_MS).contains(&since_sweep) {
            self.last_sweep.store(now, Ordering::Relaxed);
            (self.dirs.iter()).for_each(|dir| flusher::request_sweep(&dir.flusher));
        }
        self.finish_deletions(now);
        for directory in self
            .directories()
            .filter(|directory| directory.offline().is_none())
        {
            let disk = &**directory.disk();
            directory.refresh_room();
            // Deleted files go before producers lack their space. They also go if the clock was set back: their
            // time might not come for long.
            let may_stay = directory.room.in_background(disk, directory.path()) != Some(0);
            let due = if !may_stay || was_clock_set_back {
                TimestampMs::MAX
            } else {
                now
            };
            match directory.deletions.run(disk, due) {
                Err(error) => drop(directory.judge(error)),
                Ok(0) => {}
                Ok(_) => directory.refresh_room(),
            }
        }
    }
}

impl Drop for LogManager {
    fn drop(&mut self) {
        self.stop_flushers();
    }
}
