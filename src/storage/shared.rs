//! The state of a log that other components can read without the log's lock: offsets, size, and how
//! far it is durable.
//!
//! Invariants: `log_start ≤ high_watermark ≤ log_end`, `log_start ≤ last_stable ≤ high_watermark`,
//! `recovery_point ≤ durable_end ≤ log_end`. All values are written under the log's lock; the
//! flusher also writes the first two of these, under `sync`. A reader without the log's lock sees
//! valid single values, but not a consistent set.

use std::io::IoSlice;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use smallvec::SmallVec;

use super::directory::{DirectoryOffline, LogDirectory, LogHome, is_refusal};
use super::file_error::FileError;
use super::flush_mark::FlushMark;
use super::flush_queue::FlushQueue;
use super::journal::Journal;
use super::journal::format::LogKey;
use super::leader_epochs::LeaderEpochCache;
use super::segment::Segment;
use super::unsynced::Unsynced;
use crate::together::{self, Rounds};
use klamm_base::disk::DiskFile;
use klamm_base::ids::{Offset, TimestampMs, TopicId, TopicPartition};
use klamm_base::tasks::{DiskMutex, step_aside};

/// Receives the new durable end after a requested sync and when confirmations no longer wait for
/// the disk, or the error if the directory failed. Called by a flusher's thread without any storage
/// lock.
pub type FlushListener = Arc<dyn Fn(Result<Offset, DirectoryOffline>) + Send + Sync>;

/// What the logs of a directory share with the threads of their [flusher](super::flusher).
pub(super) struct Flusher {
    pub directory: Arc<LogDirectory>,
    pub queue: FlushQueue<LogShared>,
    pub journal: Journal<LogShared>,
    /// A file that reports the failed writes of its whole file system. Without one, each log is
    /// synced alone.
    pub witness: Mutex<Option<Arc<dyn DiskFile>>>,
    /// Held while the journal is wiped, so that no further records become old meanwhile.
    pub wiping: DiskMutex<()>,
}

impl Flusher {
    pub fn of(directory: &Arc<LogDirectory>) -> Arc<Self> {
        Arc::new(Self {
            directory: directory.clone(),
            queue: FlushQueue::new(),
            journal: Journal::default(),
            witness: Mutex::default(),
            wiping: DiskMutex::default(),
        })
    }
}

/// The lock-free state of a log; see the module.
pub struct LogShared {
    partition: TopicPartition,
    /// The topic ID when the log was created or opened.
    topic_id: Option<TopicId>,
    pub(super) home: Arc<LogHome>,
    pub(super) flusher: Arc<Flusher>,
    pub(super) log_start: AtomicI64,
    pub(super) log_end: AtomicI64,
    pub(super) high_watermark: AtomicI64,
    /// Records below it are durable in the segments.
    pub(super) recovery_point: AtomicI64,
    /// Records below it are durable in the segments or in the journal.
    pub(super) durable_end: AtomicI64,
    pub(super) size: AtomicU64,
    pub(super) segments: AtomicU64,
    /// Bytes of the active segment.
    pub(super) active_size: AtomicU64,
    /// Base offset of the first segment.
    pub(super) first_segment: AtomicI64,
    /// Deleted: neither served nor checkpointed.
    pub(super) deleted: AtomicBool,
    /// Closed cleanly: everything is written to the files.
    pub(super) closed: AtomicBool,
    pub(super) flush_ms: AtomicI64,
    pub(super) last_flush: AtomicI64,
    /// Whether the log is in the flusher's urgent queue, and in its background queue.
    pub(super) queued_urgent: AtomicBool,
    pub(super) queued: AtomicBool,
    /// The log's directory or a small file in it is not durable yet.
    pub(super) files_are_new: AtomicBool,
    /// Leader epochs that their checkpoint lacks. Locked while the file is written.
    pub(super) unwritten_epochs: DiskMutex<Option<Box<LeaderEpochCache>>>,
    /// The log's directory and topic ID are durable, so that recovery finds the log.
    pub(super) is_rooted: AtomicBool,
    /// A file to sync could not be opened; the next tick tries again.
    pub(super) sync_refused: AtomicBool,
    pub(super) flush_mark: FlushMark,
    /// Why this log alone is offline, if it is.
    failed: OnceLock<Box<DirectoryOffline>>,
    /// Held while the segments are synced. A second sync must not report segments as durable that
    /// the first one is still syncing.
    pub(super) syncing: Mutex<()>,
    pub(super) sync: Mutex<SyncState>,
    pub(super) listener: Mutex<Option<FlushListener>>,
}

/// Guarded together: the segments to sync, and whether a finished sync is still valid.
#[derive(Default)]
pub(super) struct SyncState {
    /// Segments with bytes that are not durable.
    pub dirty: Vec<Arc<Segment>>,
    /// Incremented by every truncation: a sync that started before it proves nothing.
    pub truncations: u64,
    /// Records for the next round of the journal, in offset order.
    pub appended: SmallVec<Appended, 1>,
}

/// Records in one segment that were appended since the last round of the journal.
pub(super) struct Appended {
    pub segment: Arc<Segment>,
    pub bytes: Range<u64>,
    pub offsets: Range<Offset>,
    /// Their bytes; empty if there are more than [`LARGEST_KEPT`].
    pub kept: Vec<u8>,
}

/// Keeping this many bytes for the journal costs less than the system call that reads them back.
const LARGEST_KEPT: u64 = 2 << 10;

impl Appended {
    pub fn len(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }

    /// Adds the records that follow, up to the offset `end`.
    fn extend(&mut self, written: &[IoSlice<'_>], end: Offset) {
        let len: usize = written.iter().map(|part| part.len()).sum();
        self.bytes.end += len as u64;
        self.offsets.end = end;
        if self.len() > LARGEST_KEPT {
            self.kept.clear();
            return;
        }
        self.kept.reserve(len);
        for part in written {
            self.kept.extend_from_slice(part);
        }
        debug_assert_eq!(self.kept.len() as u64, self.len());
    }
}

impl Rounds for Flusher {
    fn begin_round(&self) {
        self.queue.begin_round();
    }
}

impl LogShared {
    pub(super) fn new(
        partition: TopicPartition,
        topic_id: Option<TopicId>,
        home: Arc<LogHome>,
        flusher: Arc<Flusher>,
    ) -> Self {
        Self {
            partition,
            topic_id,
            home,
            flusher,
            log_start: AtomicI64::new(0),
            log_end: AtomicI64::new(0),
            high_watermark: AtomicI64::new(0),
            recovery_point: AtomicI64::new(0),
            durable_end: AtomicI64::new(0),
            size: AtomicU64::new(0),
            segments: AtomicU64::new(0),
            active_size: AtomicU64::new(0),
            first_segment: AtomicI64::new(0),
            deleted: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            flush_ms: AtomicI64::new(i64::MAX),
            last_flush: AtomicI64::new(0),
            queued_urgent: AtomicBool::new(false),
            queued: AtomicBool::new(false),
            files_are_new: AtomicBool::new(false),
            unwritten_epochs: DiskMutex::default(),
            is_rooted: AtomicBool::new(false),
            sync_refused: AtomicBool::new(false),
            flush_mark: FlushMark::default(),
            failed: OnceLock::new(),
            syncing: Mutex::default(),
            sync: Mutex::default(),
            listener: Mutex::default(),
        }
    }

    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    pub fn directory(&self) -> &Arc<LogDirectory> {
        &self.home.directory
    }

    pub fn log_start_offset(&self) -> Offset {
        self.log_start.load(Ordering::Acquire)
    }

    /// Offset of the next record.
    pub fn log_end_offset(&self) -> Offset {
        self.log_end.load(Ordering::Acquire)
    }

    pub fn high_watermark(&self) -> Offset {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// All records below this offset are durable. Acknowledgements and the high watermark wait for
    /// it.
    pub fn durable_end(&self) -> Offset {
        self.durable_end.load(Ordering::Acquire)
    }

    /// All records below this offset are durable in the segments. Recovery starts here.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point.load(Ordering::Acquire)
    }

    /// The name of the log in the journal. Without a topic ID, recovery could not tell the log from
    /// a later one of the same name.
    pub(super) fn journal_key(&self) -> Option<LogKey> {
        Some(LogKey {
            topic: self.topic_id?,
            partition: self.partition.partition,
        })
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }

    pub fn segment_count(&self) -> u64 {
        self.segments.load(Ordering::Relaxed)
    }

    pub fn is_deleted(&self) -> bool {
        self.deleted.load(Ordering::Acquire)
    }

    /// Fails if the log's directory is offline or the log itself has failed.
    pub fn check_online(&self) -> Result<(), DirectoryOffline> {
        self.home.directory.check_online()?;
        self.failed
            .get()
            .map_or(Ok(()), |failed| Err(DirectoryOffline::clone(failed)))
    }

    /// Why this log is offline although its directory is not.
    pub fn own_failure(&self) -> Option<&str> {
        let failed = self.failed.get();
        let failed = failed.filter(|_| self.directory().offline().is_none());
        failed.map(|failed| &*failed.reason)
    }

    /// Takes only this log offline.
    pub(super) fn fail(self: &Arc<Self>, error: &FileError) -> DirectoryOffline {
        let mut is_first = false;
        let failed = self.failed.get_or_init(|| {
            is_first = true;
            self.home.directory.note_failed_write();
            tracing::error!(partition = %self.partition, %error, "the log is offline; fix the cause and restart the broker, which then recovers the log");
            Box::new(DirectoryOffline {
                path: self.home.dir(),
                reason: error.to_string().into(),
            })
        });
        if is_first {
            self.directory().note_log_health();
        }
        // The flusher reports the error to clients that wait for a sync.
        self.flush_urgently();
        DirectoryOffline::clone(failed)
    }

    /// Whether the segments have records that are not durable there.
    pub(super) fn is_dirty(&self) -> bool {
        self.recovery_point() < self.log_end_offset()
    }

    /// Writes the checkpoint of the leader epochs if it is outdated, without a sync. Returns false if
    /// the disk refuses that: the recovery point must not advance then.
    pub(super) fn write_epochs(&self) -> Result<bool, FileError> {
        let mut unwritten = self.unwritten_epochs.lock();
        let Some(epochs) = &mut *unwritten else {
            return Ok(true);
        };
        let disk = Unsynced(self.home.disk().clone());
        // After a deletion, the old path may belong to another log.
        match self.home.with_dir(|dir| epochs.flush(&disk, dir)) {
            Ok(()) => *unwritten = None,
            Err(FileError::Io { source, .. }) if is_refusal(&source) => return Ok(false),
            Err(error) => return Err(error),
        }
        self.files_are_new.store(true, Ordering::Release);
        Ok(true)
    }

    /// Records that everything up to the log end offset is durable in the segments, and everything
    /// that the log has written as well.
    pub(super) fn all_synced(&self) {
        let end = self.log_end_offset();
        self.durable_end.store(end, Ordering::Release);
        if self.unwritten_epochs.lock().is_none() {
            self.recovery_point.store(end, Ordering::Release);
        }
        self.is_rooted.store(true, Ordering::Release);
    }

    /// Notes the records that were `written` at `position` for the next round of the journal.
    pub(super) fn note_appended(
        &self,
        segment: &Arc<Segment>,
        position: u64,
        written: &[IoSlice<'_>],
        offsets: Range<Offset>,
    ) {
        let appended = &mut self.sync.lock().appended;
        if let Some(last) = appended.last_mut() {
            if last.offsets.end != offsets.start {
                // Records were appended while no producer waited for the disk. The next sync of the
                // segments covers everything up to here.
                appended.clear();
            } else if Arc::ptr_eq(&last.segment, segment) && last.bytes.end == position {
                return last.extend(written, offsets.end);
            }
        }
        let mut new = Appended {
            segment: segment.clone(),
            bytes: position..position,
            offsets: offsets.start..offsets.start,
            kept: Vec::new(),
        };
        new.extend(written, offsets.end);
        appended.push(new);
    }

    /// Records that `segment` has bytes that are not durable.
    pub(super) fn mark_dirty(&self, segment: &Arc<Segment>) {
        if !segment.dirty.swap(true, Ordering::AcqRel) {
            self.sync.lock().dirty.push(segment.clone());
        }
    }

    /// Slows a writer down to the speed of the disk; see [`Log::take_backlog`](crate::Log::take_backlog).
    pub fn wait_for_write_back(&self) {
        step_aside(|| self.flusher.queue.wait_for_write_back());
    }

    /// Requests a sync in the next round of the group commit.
    pub(super) fn flush_urgently(self: &Arc<Self>) {
        let is_new = !self.queued_urgent.swap(true, Ordering::AcqRel);
        let is_postponed = together::postpone(&self.flusher);
        self.flusher
            .queue
            .push_urgent(is_new.then(|| self.clone()), is_postponed);
    }

    /// Requests a sync when the flusher is idle.
    pub(super) fn flush_in_background(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::AcqRel) {
            self.flusher.queue.push(self.clone());
        }
    }

    /// Lets the next append request another round. Call it before reading what to sync.
    pub(super) fn dequeue_urgent(&self) {
        reset(&self.queued_urgent);
    }

    /// Lets the next request queue the log again. Call it before reading what to sync.
    pub(super) fn dequeue_background(&self) {
        reset(&self.queued);
    }

    /// Requests a sync if the last one failed to open a file, if `flush.ms` has passed since the
    /// last one, or if the clock went backwards and the time since then is unknown.
    pub(super) fn flush_if_due(self: &Arc<Self>, now: TimestampMs) {
        if self.sync_refused.load(Ordering::Relaxed) {
            self.flush_urgently();
        }
        let last = self.last_flush.load(Ordering::Relaxed);
        if now < last || now.saturating_sub(last) >= self.flush_ms.load(Ordering::Relaxed) {
            self.last_flush.store(now, Ordering::Relaxed);
            if self.is_dirty() {
                self.flush_in_background();
            }
        }
    }

    /// Number of truncations. If it has changed, data read earlier may no longer be part of the
    /// log.
    pub(super) fn truncations(&self) -> u64 {
        self.sync.lock().truncations
    }

    /// Lowers the durable ends after the log was truncated to `end`.
    pub(super) fn truncated_to(&self, end: Offset) {
        let mut sync = self.sync.lock();
        sync.truncations += 1;
        sync.appended.clear();
        self.recovery_point.fetch_min(end, Ordering::AcqRel);
        self.durable_end.fetch_min(end, Ordering::AcqRel);
    }
}

/// Resets a flag with which writers request a sync. A writer that finds the flag set requests nothing,
/// so the sync must see its writes. A plain store would not ensure that on ARM.
pub(super) fn reset(flag: &AtomicBool) {
    flag.swap(false, Ordering::AcqRel);
}
