//! A partition's log: its segments in offset order, and the state derived from their records
//! (Kafka's `UnifiedLog` and `LocalLog`).
//!
//! Invariants, which [`Log::assert_invariants`] checks after every change:
//! - the last segment is the active segment; it always exists, and has the last batch;
//! - `segments[i].base_offset < segments[i+1].base_offset`;
//! - `log_start ≤ high_watermark ≤ log_end`, and `recovery_point ≤ durable_end ≤ log_end`;
//! - producer state and leader epochs end with the log.
//!
//! Invariants that need the records (test `random_operations_match_the_model`):
//! - every batch is in the last segment whose base offset is not above the batch's;
//! - producer state, leader epochs and the transaction index describe exactly the records below
//!   `log_end`, unless the log is [incomplete](Log::incomplete).
//!
//! The partition owns its log and guards it with a lock. Methods are short: reads that may block on
//! the disk are plans, which the caller finishes outside the lock ([`ReadPlan`],
//! [`TimestampSearch`]).

mod append;
mod compaction;
mod completeness;
mod invariants;
mod lifecycle;
mod list_offsets;
mod mending;
mod moving;
mod offsets;
mod producer_limit;
mod read;
mod rebuilding;
mod refilling;
mod replicate;
mod retention;
mod retries;
mod snapshots;
mod trash;
mod truncate;
mod uploaded;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::directory::{DirectoryOffline, LogDirectory, LogHome, is_failed_read};
use super::error::LogError;
use super::file_error::FileError;
use super::leader_epochs::LeaderEpochCache;
use super::producer_state::ProducerStateManager;
use super::segment::{LookupError, Segment};
use super::shared::{FlushListener, LogShared};
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{Offset, TimestampMs, TopicId, TopicPartition};

pub use append::LogAppendInfo;
pub(super) use compaction::CleanerView;
pub(super) use completeness::{Condition, store_damage};
pub use list_offsets::{TimestampAndOffset, TimestampSearch, first_in_batch};
pub(super) use moving::MoveView;
pub use producer_limit::ProducerLimit;
pub use read::{FetchDataInfo, ReadPlan};
pub use retention::{Clearance, ExpiredSegment, is_too_large};
pub use uploaded::Cut;

/// Broker settings shared by all logs.
#[derive(Debug)]
pub struct LogSettings {
    /// `transaction.partition.verification.enable`. May change while logs are open.
    pub transaction_verification: AtomicBool,
    pub producers: ProducerLimit,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self {
            transaction_verification: AtomicBool::new(true),
            producers: ProducerLimit::default(),
        }
    }
}

/// A partition's log; see the module.
pub struct Log {
    shared: Arc<LogShared>,
    settings: Arc<LogSettings>,
    config: Arc<TopicConfig>,
    topic_id: Option<TopicId>,
    /// Shared with read plans; copied on write while a plan holds it.
    segments: Arc<Vec<Arc<Segment>>>,
    epochs: LeaderEpochCache,
    producers: ProducerStateManager,
    /// Acknowledgements wait until records are durable.
    flush_on_ack: bool,
    is_catching_up: bool,
    /// Another broker leads, and its log start offset decides what is deleted here.
    is_follower: bool,
    /// The partition has other replicas.
    is_replicated: bool,
    doubts: mending::Doubts,
    condition: Condition,
    /// The log can have lost confirmed records only in ways that recovery notices.
    is_proven: bool,
    is_start_in_doubt: bool,
    /// Bytes appended since the last producer snapshot.
    since_snapshot: u64,
    counted_producers: producer_limit::Counted,
    has_backlog: bool,
    rewrites: compaction::Rewrites,
    uploaded: uploaded::Uploaded,
    trashed: trash::Trashed,
    clearance: Clearance,
}

/// The parts of a log after recovery.
pub(super) struct LoadedParts {
    pub segments: Vec<Arc<Segment>>,
    pub epochs: LeaderEpochCache,
    pub producers: ProducerStateManager,
    pub topic_id: Option<TopicId>,
    pub log_start: Offset,
    pub log_end: Offset,
    pub recovery_point: Offset,
    pub high_watermark: Offset,
}

impl Log {
    pub(super) fn assemble(
        shared: Arc<LogShared>,
        settings: Arc<LogSettings>,
        config: Arc<TopicConfig>,
        parts: LoadedParts,
        now: TimestampMs,
    ) -> Self {
        let LoadedParts {
            segments,
            epochs,
            mut producers,
            topic_id,
            log_start,
            log_end,
            recovery_point,
            high_watermark,
        } = parts;
        let high_watermark = high_watermark.clamp(log_start, log_end);
        producers.on_high_watermark_updated(high_watermark);
        shared.log_start.store(log_start, Ordering::Release);
        shared.log_end.store(log_end, Ordering::Release);
        shared
            .high_watermark
            .store(high_watermark, Ordering::Release);
        for end in [&shared.recovery_point, &shared.durable_end] {
            end.store(recovery_point.min(log_end), Ordering::Release);
        }
        shared.last_flush.store(now, Ordering::Relaxed);
        let doubts = mending::Doubts::of(&shared);
        let counted_producers = settings.producers.add_log(&shared.partition().topic);
        // The number of bytes after an earlier snapshot is not known.
        let lacks_snapshot = producers.latest_snapshot_offset() != Some(log_end);
        let since_snapshot = segments
            .last()
            .filter(|_| lacks_snapshot)
            .map_or(0, |it| it.size());
        let mut log = Self {
            shared,
            settings,
            topic_id,
            segments: Arc::new(segments),
            epochs,
            producers,
            flush_on_ack: false,
            is_catching_up: false,
            is_follower: false,
            is_replicated: false,
            doubts,
            condition: Condition::Intact,
            is_proven: false,
            is_start_in_doubt: false,
            since_snapshot,
            counted_producers,
            has_backlog: false,
            rewrites: Default::default(),
            uploaded: Default::default(),
            trashed: Default::default(),
            clearance: Clearance::default(),
            config: config.clone(),
        };
        log.set_config(config);
        log.publish_sizes();
        log.count_producers();
        log.assert_invariants();
        log
    }

    // ---- Identity and configuration ----

    pub fn partition(&self) -> &TopicPartition {
        self.shared.partition()
    }

    /// The state of this log that can be read without the owner's lock.
    pub fn shared(&self) -> &Arc<LogShared> {
        &self.shared
    }

    pub fn directory(&self) -> &Arc<LogDirectory> {
        &self.home().directory
    }

    fn home(&self) -> &Arc<LogHome> {
        &self.shared.home
    }

    /// The log's own directory.
    pub fn dir(&self) -> PathBuf {
        self.home().dir()
    }

    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    pub fn config(&self) -> &Arc<TopicConfig> {
        &self.config
    }

    /// Replaces the configuration. It applies from the next append on.
    pub fn set_config(&mut self, config: Arc<TopicConfig>) {
        self.shared
            .flush_ms
            .store(config.flush_ms, Ordering::Relaxed);
        self.config = config;
        self.request_flush_mark();
    }

    /// Sets whether every append is flushed immediately because acknowledgements wait for it.
    /// Enabling it also flushes records that
    /// recovery found and that are not yet durable: no later append would trigger that flush.
    pub fn set_flush_on_ack(&mut self, on_ack: bool) {
        self.flush_on_ack = on_ack;
        self.request_flush_mark();
        if self.flush_on_ack() && self.durable_end() < self.log_end_offset() {
            self.shared.flush_urgently();
        }
    }

    /// Sets whether the next appends are a backlog whose flush nobody waits for. They then stay out of the group commit,
    /// where they would delay producers.
    pub fn set_catching_up(&mut self, is_catching_up: bool) {
        self.is_catching_up = is_catching_up;
    }

    /// Sets whether this log follows another one. Retention then deletes only records below the log
    /// start offset, which follows the leader's: a wrong clock or an outdated configuration of a
    /// follower deletes nothing.
    pub fn set_follower(&mut self, is_follower: bool) {
        self.is_follower = is_follower;
    }

    /// Whether acknowledgements and the high watermark wait for [`Self::durable_end`]. After it was
    /// switched off, this stays true until the flusher has removed the log's flush mark. The flusher
    /// then calls the flush listener.
    pub fn flush_on_ack(&self) -> bool {
        self.wants_flush_on_ack() || self.shared.flush_mark.is_held()
    }

    fn flushes_each_append(&self) -> bool {
        self.flush_on_ack() && !self.is_catching_up
    }

    fn wants_flush_on_ack(&self) -> bool {
        self.flush_on_ack || self.config.flush_messages == 1
    }

    /// Sets the listener that the flusher's thread calls, without holding storage locks, after
    /// [`Self::durable_end`] has advanced.
    pub fn set_flush_listener(&self, listener: FlushListener) {
        *self.shared.listener.lock() = Some(listener);
    }

    // ---- Segments ----

    /// All segments in offset order; the last one is active.
    pub fn segments(&self) -> &Arc<Vec<Arc<Segment>>> {
        &self.segments
    }

    fn active(&self) -> &Arc<Segment> {
        self.segments
            .last()
            .expect("there is always an active segment")
    }

    /// Index of the last segment whose base offset is not above `offset`; 0 if there is none.
    fn floor_segment(&self, offset: Offset) -> usize {
        self.segments
            .partition_point(|segment| segment.base_offset() <= offset)
            .saturating_sub(1)
    }

    fn change_segments(&mut self, change: impl FnOnce(&mut Vec<Arc<Segment>>)) {
        change(Arc::make_mut(&mut self.segments));
        self.publish_sizes();
    }

    /// Adds an empty active segment. Takes no time for the others.
    fn push_segment(&mut self, segment: Arc<Segment>) {
        debug_assert_eq!(segment.size(), 0);
        Arc::make_mut(&mut self.segments).push(segment);
        self.shared.segments.fetch_add(1, Ordering::Relaxed);
        self.shared.active_size.store(0, Ordering::Relaxed);
    }

    fn publish_sizes(&self) {
        let size = self.segments.iter().map(|segment| segment.size()).sum();
        self.shared.size.store(size, Ordering::Relaxed);
        self.shared
            .segments
            .store(self.segments.len() as u64, Ordering::Relaxed);
        self.shared
            .active_size
            .store(self.active().size(), Ordering::Relaxed);
        self.shared
            .first_segment
            .store(self.segments[0].base_offset(), Ordering::Release);
    }

    // ---- Errors ----

    /// Fails if the log's directory is offline or the log itself has failed.
    pub fn check_online(&self) -> Result<(), DirectoryOffline> {
        self.shared.check_online()
    }

    /// Handles an error in the middle of a change that cannot be undone: the files match neither
    /// the old log nor the new one. A failed disk takes its directory offline. If a single file is
    /// the problem, only this log goes offline until the next start repairs it.
    fn must_not_fail(&self, error: FileError) -> LogError {
        LogError::Offline(match self.directory().judge(error) {
            Ok((path, source)) => self.shared.fail(&FileError::io("write", &path)(source)),
            Err(offline) => offline,
        })
    }

    /// Classifies an error. A failed read may be temporary; for writes see [`LogDirectory::judge`].
    fn error(&self, error: FileError) -> LogError {
        if is_failed_read(&error) {
            self.directory().read_failed(&error);
            return LogError::Unreadable(error);
        }
        match self.directory().judge(error) {
            Ok((path, source)) => LogError::Refused { path, source },
            Err(offline) => LogError::Offline(offline),
        }
    }

    fn lookup_error(&self, error: LookupError, segment: &Segment) -> LogError {
        match error {
            LookupError::File(error) => self.error(error),
            LookupError::Corrupt { position } => LogError::Corrupt {
                path: segment.path(),
                position,
            },
            LookupError::DamagedIndex
            | LookupError::Truncated
            | LookupError::Damaged { .. }
            | LookupError::Gap { .. } => {
                unreachable!("only readers get these errors, and not the owner of the log")
            }
        }
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log")
            .field("partition", self.partition())
            .field("log_start", &self.log_start_offset())
            .field("high_watermark", &self.high_watermark())
            .field("log_end", &self.log_end_offset())
            .field("segments", &self.segments)
            .finish()
    }
}
