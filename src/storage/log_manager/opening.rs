//! Opens all logs: one directory after the other, each with several threads.
//!
//! Invariants: a log that cannot be opened is not modified, and its checkpointed values are kept; a
//! directory counts as recovered only when all of its logs are.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use rustix::io::Errno;

use super::checkpoints::{DirCheckpoints, read_checkpoints};
use super::dirs::{self, AsideLog, Claimed, Contents, OpenError, UnusableDirectory};
use super::known::{KnownLogs, UnopenedLog};
use super::moves::Traces;
use super::shared_dirs::{self, SharedDir};
use super::stop_marker::{self, Epochs, LastRun};
use super::threads::in_parallel;
use super::verdicts::Evidence;
use super::{Known, LogManager, LogManagerConfig, ManagedDir, Opened, OpenedLog, page_cache};
use crate::checkpoint::offsets;
use crate::directory::{LogDirectory, LogHome, WRITE_FAILED};
use crate::file_cache::FileCache;
use crate::file_error::FileError;
use crate::flusher;
use crate::journal;
use crate::journal::replay::{self, Replay};
use crate::loader::{LastStop, Loader};
use crate::log::Condition;
use crate::names::log_dir_name;
use crate::shared::Flusher;
use klamm_base::config::topic::TopicConfig;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::disk::Disk;
use klamm_base::ids::{TimestampMs, TopicPartition};
use klamm_base::remedy::{explained, is_refusal};
use klamm_base::tasks::DiskMutex;
use klamm_base::tasks::spawn_vital_thread;

struct OpenedDir {
    dir: ManagedDir,
    logs: Vec<OpenedLog>,
    unopened: Vec<(TopicPartition, UnopenedLog)>,
    aside: Vec<AsideLog>,
    /// Whether every log is complete and none is missing.
    is_complete: bool,
}

impl LogManager {
    /// Claims the log directories and opens every log in them. `topic_config` returns the
    /// configuration of a topic by name.
    ///
    /// An unusable directory is skipped, unless it is the first one or belongs to another node or
    /// cluster.
    pub fn open(
        disk: Arc<dyn Disk>,
        config: LogManagerConfig,
        topic_config: &(dyn Fn(&str) -> Arc<TopicConfig> + Sync),
        now: TimestampMs,
    ) -> Result<Opened, OpenError> {
        let opened = Self::open_without_flushers(disk, config, topic_config, now)?;
        opened.manager.start_flushers()?;
        Ok(opened)
    }

    /// As [`open`](Self::open), but nothing is flushed in the background.
    pub fn open_without_flushers(
        disk: Arc<dyn Disk>,
        config: LogManagerConfig,
        topic_config: &(dyn Fn(&str) -> Arc<TopicConfig> + Sync),
        now: TimestampMs,
    ) -> Result<Opened, OpenError> {
        let claim = dirs::claim(&disk, &config)?;
        let traces = Traces::find(&*disk, &claim.dirs);
        let cache = FileCache::new(disk, config.open_files);
        let mut manager = LogManager {
            cluster_id: claim.cluster_id,
            boot_id: config.boot_id.clone(),
            threads_per_dir: config.threads_per_dir.max(1).into(),
            settings: config.settings.clone(),
            dirs: Vec::new(),
            unusable: Vec::new(),
            aside: Vec::new(),
            lacks_records: false,
            losses: DiskMutex::default(),
            broker_epoch: DiskMutex::default(),
            known: DiskMutex::default(),
            undeleted: DiskMutex::default(),
            renames: AtomicU64::new(0),
            last_tick: AtomicI64::new(now),
            last_sweep: AtomicI64::new(now),
            moves: Default::default(),
        };
        let (mut logs, mut known, mut unusable) =
            (Vec::new(), KnownLogs::default(), claim.unusable);
        for claimed in claim.dirs {
            let path = claimed.path.clone();
            match manager.open_dir(claimed, &cache, &traces, topic_config, now) {
                Ok(opened) => {
                    for OpenedLog { log, .. } in &opened.logs {
                        enter(
                            &mut known,
                            log.partition().clone(),
                            Known::Open(log.shared().clone()),
                        )?;
                    }
                    for (partition, log) in opened.unopened {
                        enter(&mut known, partition, Known::Unopened(Arc::new(log)))?;
                    }
                    manager.lacks_records |= !opened.is_complete;
                    manager.dirs.push(opened.dir);
                    manager.aside.extend(opened.aside);
                    logs.extend(opened.logs);
                }
                Err(reason) => unusable.push(UnusableDirectory { path, reason }),
            }
        }
        manager.unusable = dirs::check_usable(unusable, &config)?;
        for UnusableDirectory { path, reason } in &manager.unusable {
            tracing::error!(
                path = %path.display(), error = %reason,
                "cannot use a log directory; its logs are not served. Repair it and restart the broker, or remove it from log.dirs"
            );
        }
        manager.known = DiskMutex::new(known);
        manager.resume_moves(&traces);
        Ok(Opened { manager, logs })
    }

    fn start_flushers(&self) -> Result<(), OpenError> {
        for (n, dir) in self.dirs.iter().enumerate() {
            let (first, second) = (dir.flusher.clone(), dir.flusher.clone());
            let group_commit = spawn_vital_thread(&format!("flusher-{n}"), move || {
                flusher::run_group_commit(&first)
            });
            let background = spawn_vital_thread(&format!("background-flusher-{n}"), move || {
                flusher::run_background(&second)
            });
            let threads = [group_commit, background];
            for thread in threads {
                let thread = thread.map_err(OpenError::Thread)?;
                dir.threads.lock().push(thread);
            }
        }
        Ok(())
    }

    /// Does what the flushers would do now, for tests without threads.
    #[cfg(debug_assertions)]
    pub fn flush_pending(&self) {
        self.flushers().for_each(flusher::run_pending);
    }

    fn open_dir(
        &self,
        claimed: Claimed,
        cache: &Arc<FileCache>,
        traces: &Traces,
        topic_config: &(dyn Fn(&str) -> Arc<TopicConfig> + Sync),
        now: TimestampMs,
    ) -> Result<OpenedDir, FileError> {
        let Claimed { path, id, lock } = claimed;
        let disk = &**cache.disk();
        let mut last_run = stop_marker::begin(disk, &path, &self.boot_id)?;
        let directory = LogDirectory::new(path, id, cache.clone());
        let mut unopened = traces.settle(&directory)?;
        let Contents {
            logs: mut partitions,
            deleted,
            aside,
            unwritable,
        } = dirs::logs_in(disk, directory.path())?;
        for path in deleted {
            directory.deletions.schedule_dir(path, now);
        }
        directory.set_aside.load(disk, directory.path());
        let checkpoints = read_checkpoints(&directory, &last_run)?;
        for SharedDir { log, other, reason } in
            shared_dirs::separate(&directory, &checkpoints, traces, &mut partitions)
        {
            let mut shared = leave_unopened(&directory, &log, reason);
            shared.shared_with = Some(other);
            unopened.push((log, shared));
        }
        let earlier = directory.read_verdicts()?;
        let is_skipped = last_run.stop == LastStop::Killed && has_bug(Bug::BootIdProvesCache);
        let replay = if last_run.stop != LastStop::Clean && last_run.knows_journal && !is_skipped {
            Replay::read(disk, directory.path())?
        } else {
            Replay::default()
        };
        self.check_page_cache(&directory, &partitions, &replay, &mut last_run);
        let witness = page_cache::open_witness(&directory)?;
        let flusher = Flusher::of(&directory);
        if disk.syncs_file_systems() {
            *flusher.witness.lock() = Some(page_cache::open_witness(&directory)?);
        }
        let loader = Loader {
            flusher: &flusher,
            directory: &directory,
            journal: &replay,
            settings: &self.settings,
            last_stop: last_run.stop,
            now,
        };
        let evidence = Evidence {
            last_run: &last_run,
            checkpoints: &checkpoints,
            earlier: earlier.as_ref(),
            is_journal_intact: !replay.is_damaged(),
        };
        let mut opened = Vec::new();
        let threads = self.threads_per_dir.load(Ordering::Relaxed);
        for (partition, result) in in_parallel(&partitions, threads, |partition| {
            let config = topic_config(&partition.topic);
            let result = loader.open(partition, &config, checkpoints.of(partition));
            (partition.clone(), result)
        }) {
            match result {
                Ok((mut log, loss)) => {
                    evidence.judge(&mut log);
                    opened.push(OpenedLog { log, loss });
                }
                Err(reason) => {
                    let log = leave_unopened(&directory, &partition, reason);
                    unopened.push((partition, log));
                }
            }
        }
        report_unwritable(&directory, unwritable);
        begin_journal(&flusher, &last_run, &opened, unopened.is_empty())?;
        let missing = missing_logs(&directory, &checkpoints, &partitions, traces);
        let logs = || opened.iter().map(|opened| &opened.log);
        let is_complete = earlier.is_none()
            && missing.is_empty()
            && unopened.is_empty()
            && logs().all(|log| log.is_complete());
        // A log that could not be opened keeps the verdict that the next start reaches for it.
        let may_be_complete = unopened.iter().map(|(log, _)| log).filter(|log| {
            let earlier = earlier.as_ref();
            earlier.is_none_or(|complete| complete.contains_key(*log))
        });
        let complete = logs().filter(|log| log.is_complete());
        directory.set_verdicts(
            (complete.map(|log| log.partition()).chain(may_be_complete)).cloned(),
            is_complete,
        );
        {
            let mut losses = self.losses.lock();
            let had_records = |log: &TopicPartition| checkpoints.of(log).promised() > 0;
            losses
                .missing
                .extend(missing.into_iter().filter(had_records));
            let damaged = logs().filter(|log| log.is_damaged());
            losses.damaged.extend(damaged.map(|log| log.dir()));
        }
        // A log that was not recovered needs the same recovery at the next start.
        let repaired = last_run.kept_all_writes() || unopened.is_empty();
        self.record_start(&directory, &last_run, repaired, is_complete)?;
        if last_run.stop == LastStop::Foreign && partitions.is_empty() {
            tracing::info!(path = %directory.path().display(), "opened a new log directory");
        } else {
            tracing::info!(path = %directory.path().display(), logs = opened.len(), stop = ?last_run.stop, "opened a log directory");
        }
        let dir = ManagedDir {
            directory,
            last_run,
            repaired,
            flusher,
            threads: DiskMutex::default(),
            witness,
            _lock: lock,
        };
        Ok(OpenedDir {
            dir,
            logs: opened,
            unopened,
            aside,
            is_complete,
        })
    }

    /// Writes out what an earlier process of this boot left in the page cache. Unless that proves
    /// the cache equal to the disk, recovery reads from the disk.
    fn check_page_cache(
        &self,
        directory: &LogDirectory,
        partitions: &[TopicPartition],
        journal: &Replay,
        last_run: &mut LastRun,
    ) {
        if last_run.stop == LastStop::Clean
            || !last_run.may_be_cached
            || partitions.is_empty()
            || has_bug(Bug::BootIdProvesCache)
        {
            return;
        }
        let home = |partition| directory.path().join(log_dir_name(partition));
        let logs: Vec<PathBuf> = partitions.iter().map(home).collect();
        let threads = self.threads_per_dir.load(Ordering::Relaxed);
        let mut checked = page_cache::write_out(directory, &logs, threads);
        if checked.is_ok() && last_run.stop == LastStop::Killed {
            checked = page_cache::compare_journaled(directory, partitions, journal, threads);
        }
        if let Err(error) = checked {
            tracing::warn!(%error, "records of the previous process did not reach the disk; recovering the logs as after a power failure");
            if last_run.stop == LastStop::Killed {
                last_run.stop = LastStop::Lost;
            }
        }
        if last_run.stop != LastStop::Killed {
            page_cache::forget(directory, &logs, threads);
        }
    }

    /// Stores the verdicts, and then that the logs are recovered. On a full disk the old marker
    /// stays, and the next start repeats the recovery.
    fn record_start(
        &self,
        directory: &LogDirectory,
        last_run: &LastRun,
        repaired: bool,
        is_complete: bool,
    ) -> Result<(), FileError> {
        let (disk, path) = (&**directory.disk(), directory.path());
        if !last_run.keeps_proofs {
            stop_marker::remove(disk, &path.join(offsets::FLUSH_ON_ACK))?;
        }
        let is_recorded = last_run.kept_all_writes() && last_run.keeps_proofs && is_complete;
        let recorded = directory.store_verdicts().and_then(|()| {
            if !repaired || is_recorded {
                return Ok(());
            }
            let epochs = Epochs {
                proven: last_run.proven_epoch().filter(|_| is_complete),
                last: last_run.last_epoch,
            };
            stop_marker::running(disk, path, &self.boot_id, epochs)
        });
        // The journal must not be used under a marker that disowns it.
        let has_marker =
            last_run.stop != LastStop::Foreign && (last_run.knows_journal || last_run.keeps_proofs);
        match recorded {
            Err(FileError::Io { source, .. }) if has_marker && is_refusal(&source) => Ok(()),
            Ok(()) if repaired => stop_marker::remove(disk, &path.join(WRITE_FAILED)),
            recorded => recorded,
        }
    }
}

fn leave_unopened(
    directory: &Arc<LogDirectory>,
    partition: &TopicPartition,
    reason: FileError,
) -> UnopenedLog {
    let dir = directory.path().join(log_dir_name(partition));
    tracing::error!(
        %partition, path = %dir.display(), error = %reason,
        "cannot open a log; it is unchanged and not served. Fix the cause and restart the broker, or delete the topic"
    );
    directory.keep_checkpoints_of(partition.clone());
    UnopenedLog {
        home: LogHome::new(directory.clone(), dir),
        reason,
        shared_with: None,
    }
}

fn report_unwritable(directory: &LogDirectory, mut unwritable: Vec<PathBuf>) {
    unwritable.append(&mut directory.unwritable.lock());
    if let Some(first) = unwritable.iter().min() {
        tracing::error!(
            path = %directory.path().display(), files = unwritable.len(),
            "no permission to write log files; their partitions are readable but reject writes until this is fixed: {}: {}",
            first.display(), explained(&Errno::ACCESS.into(), first)
        );
    }
}

/// Syncs everything that recovery kept, and then invalidates the rounds of the journal. Without the
/// sync, a high watermark that waits for the disk would also be lower than the one clients saw.
fn begin_journal(
    flusher: &Flusher,
    last_run: &LastRun,
    opened: &[OpenedLog],
    are_all: bool,
) -> Result<(), FileError> {
    let directory = &flusher.directory;
    let (disk, path) = (&**directory.disk(), directory.path());
    let logs = || opened.iter().map(|opened| opened.log.shared());
    let has_journal = disk.exists(&path.join(journal::FILE_NAME));
    if logs().any(|log| log.is_dirty()) || (has_journal && last_run.stop != LastStop::Clean) {
        // After a kill, recovery has written nothing that the next one could not rebuild.
        let is_changed = |log: &&OpenedLog| {
            log.log.condition() != Condition::Intact || last_run.stop != LastStop::Killed
        };
        let dirty = opened
            .iter()
            .filter(|opened| opened.log.shared().is_dirty());
        let changed: Vec<PathBuf> = dirty.filter(is_changed).map(|o| o.log.dir()).collect();
        page_cache::write_out(directory, &changed, 1)?;
        logs().for_each(|log| log.all_synced());
    }
    if last_run.kept_all_writes() || are_all || !has_journal {
        flusher.journal.open(disk, path)?;
        flusher::request_sweep(flusher);
        return Ok(());
    }
    // The next start completes the other logs. Until then there is no journal.
    let opened: BTreeSet<_> = logs().filter_map(|log| log.journal_key()).collect();
    replay::retain(disk, path, |key| !opened.contains(key))?;
    flusher.journal.keep_for_unopened();
    Ok(())
}

/// The logs that the checkpoints name, and that have no directory. `found` is sorted.
fn missing_logs(
    directory: &LogDirectory,
    checkpoints: &DirCheckpoints,
    found: &[TopicPartition],
    traces: &Traces,
) -> BTreeSet<TopicPartition> {
    if has_bug(Bug::MissingLogIsComplete) {
        return BTreeSet::new();
    }
    let moving = traces.logs_in(directory);
    let is_missing =
        |log: &&TopicPartition| found.binary_search(log).is_err() && !moving.contains(log);
    let missing: BTreeSet<_> = checkpoints.logs().filter(is_missing).cloned().collect();
    for partition in &missing {
        let log_end_offset = checkpoints.of(partition).promised();
        tracing::warn!(%partition, path = %directory.path().display(), log_end_offset, "the directory of a log is missing; its records are missing on this node");
    }
    missing
}

/// Adds a log; a second log of the same partition is an error.
fn enter(known: &mut KnownLogs, partition: TopicPartition, log: Known) -> Result<(), OpenError> {
    let dir = log.dir();
    match known.insert(partition.clone(), log) {
        None => Ok(()),
        Some(other) => Err(OpenError::DuplicateLog {
            partition,
            paths: [other.dir(), dir],
        }),
    }
}
