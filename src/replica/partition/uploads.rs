//! What uploads need from a partition, and how a leader fits its log to them (decision 0054).
//!
//! Invariant: a leader gives no offset below the end of the served uploads to a new record.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tracing::{error, warn};

use super::Partition;
use super::offsets::NewStart;
use super::role::Leadership;
use crate::uploaded::UploadedRange;
use klamm_base::ErrorCode;
use klamm_base::config::topic::TopicConfig;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs};
use klamm_base::metadata::PartitionRegistration;
use klamm_base::metadata::uploads::Uploads;
use klamm_storage::transaction_index::AbortedTxn;
use klamm_storage::{Clearance, Cut, Log, ReadError, ReadPlan};

/// A partition at its leader, for the decision what to upload.
#[derive(Clone, Debug, Default)]
pub struct UploadState {
    pub led_since: LeaderEpoch,
    pub leader_epoch: LeaderEpoch,
    pub config: Arc<TopicConfig>,
    pub uploads: Option<Arc<Uploads>>,
    pub deleted_before: Offset,
    pub local_start: Offset,
    /// The highest local start of the replicas, as far as it is known.
    pub highest_start: Offset,
    /// The base offset of the active segment.
    pub closed_to: Offset,
    /// See [`Log::settled_end`].
    pub stable_end: Offset,
    pub high_watermark: Offset,
    pub durable_end: Offset,
    pub log_end: Offset,
    pub local_bytes: u64,
    /// About the bytes after the uploaded records.
    pub waiting_bytes: u64,
    /// The bytes of the whole segments after the uploaded records. Never too high, unlike `waiting_bytes`.
    pub waiting_segment_bytes: u64,
    /// When the records of the oldest segment arrived.
    pub oldest_write_ms: TimestampMs,
    /// The log does not have the records that end the uploads.
    pub differs: bool,
    /// See [`Log::purged_to`]; 0 if the log is not compacted.
    pub purged_to: Offset,
    pub has_released: bool,
    /// All replicas are known to have all readable records on their disks.
    pub is_on_all_disks: bool,
    pub applies_retention: bool,
    /// See [`Log::clearance`]. `None` if the retention waits for no group.
    pub clearance: Option<Clearance>,
    /// See [`Log::is_damaged`].
    pub is_damaged: bool,
    /// The uploads have yet to reach it.
    pub cut: Option<Arc<Cut>>,
}

/// Differs whenever the [`UploadState`] may need another decision, and is much cheaper to read.
#[derive(Debug, PartialEq)]
pub struct UploadStamp {
    numbers: [i64; 9],
    config: Identity<TopicConfig>,
    cut: Option<Identity<Cut>>,
}

/// Compares addresses. It keeps its address in use, because a later value could otherwise get the same one.
#[derive(Debug)]
struct Identity<T>(Weak<T>);

impl<T> PartialEq for Identity<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

fn is_on_all_disks(log: &Log, leadership: &Leadership) -> bool {
    let (start, followers) = (log.log_start_offset(), leadership.followers.as_ref());
    start == log.partition_start() && followers.is_none_or(|it| it.tracker.all_start_by(start))
}

/// Whether the log lacks the last uploaded record, or has another one in its place.
fn differs(log: &Log) -> bool {
    let manifest = log.uploads().and_then(|it| it.manifest.as_ref());
    manifest.is_some_and(|manifest| {
        let own =
            (manifest.end > log.log_start_offset()).then(|| log.epoch_for_offset(manifest.end - 1));
        let is_other = |own| manifest.end_epoch >= 0 && own != manifest.end_epoch;
        log.log_end_offset() < manifest.end || own.flatten().is_some_and(is_other)
    })
}

/// Lets the log of a new leader begin after the uploads if it has lost some of their records. Returns false
/// if that fails, so that it must not lead.
pub(super) fn continue_after_uploads(
    log: &mut Log,
    registration: &PartitionRegistration,
    now: TimestampMs,
) -> bool {
    let Some(end) = log.served_manifest().map(|manifest| manifest.end) else {
        return true;
    };
    // After a clean election, a different epoch can only be an error of the checkpoint.
    let may_differ = registration.recovering && !log.config().cleanup_compact;
    if log.log_end_offset() >= end && !(may_differ && differs(log)) {
        return true;
    }
    warn!(partition = %log.partition(), log_end = log.log_end_offset(), end, "the new leader lacks uploaded records; it continues after them, and serves the earlier ones from the bucket");
    // The bucket may be incomplete, too.
    let restarted = log
        .set_all_aside(now)
        .and_then(|()| log.truncate_fully_and_start_at(end, now));
    if let Err(error) = &restarted {
        error!(partition = %log.partition(), end, %error, "cannot continue after the uploaded records; the partition is not served");
    }
    restarted.is_ok()
}

impl Partition {
    /// The first offset that clients can read, and the high watermark; `None` without a log.
    pub fn readable(&self) -> Option<Range<Offset>> {
        self.with_log(|log| {
            if has_bug(Bug::ShareSkipsUploads) {
                return log.log_start_offset()..log.high_watermark();
            }
            log.visible_start()..log.high_watermark()
        })
    }

    /// The records that are only in the bucket; `None` if there are none.
    pub fn only_uploaded(&self) -> Option<UploadedRange> {
        self.with_log(|log| self.uploaded_from(log, log.visible_start()))
            .flatten()
    }

    /// `None` unless `offset` is only in the bucket.
    pub(super) fn uploaded_from(&self, log: &Log, offset: Offset) -> Option<UploadedRange> {
        let offsets = offset..log.log_start_offset();
        if offsets.is_empty() || offset < log.partition_start() {
            return None;
        }
        self.range(log, offsets)
    }

    /// All uploaded records, also of a compacted log.
    pub fn all_uploaded(&self) -> Option<UploadedRange> {
        self.with_log(|log| self.range(log, 0..log.uploaded_to()))
            .flatten()
    }

    fn range(&self, log: &Log, offsets: Range<Offset>) -> Option<UploadedRange> {
        Some(UploadedRange {
            partition: self.name.clone(),
            topic_id: self.topic_id,
            manifest: log.uploads()?.manifest.clone()?,
            offsets,
        })
    }

    /// The deletion that this leader should commit.
    pub fn expired_before(&self, now: TimestampMs) -> Option<NewStart> {
        let state = self.state.lock();
        let leader_epoch = state.role.leadership().ok()?.leader_epoch;
        let log = state.log.as_ref()?;
        let expired = if log.config().active_mirror().is_some() {
            Some(state.source_start)
                .filter(|start| log.deletes_in_metadata() && *start > log.partition_start())
        } else {
            log.expired_before(now).unwrap_or_else(|error| {
                warn!(partition = %self.name, %error, "cannot find the expired segments; retrying later");
                None
            })
        };
        Some(NewStart {
            leader_epoch,
            offset: expired?,
            is_for_trash: log.config().trash.keeps_expired && log.applies_retention(),
        })
    }

    /// `None` unless this broker leads. May wait for the disk.
    pub fn upload_state(&self) -> Option<UploadState> {
        let state = &mut *self.state.lock();
        let leadership = state.role.leadership().ok()?;
        let log = state.log.as_mut()?;
        let segments = log.segments().clone();
        let followers = leadership.followers.as_ref();
        let follower_start = followers.map_or(0, |it| it.tracker.highest_log_start());
        // The transactions of such a log may be wrong.
        let is_trusted = log.incomplete().is_none() && log.check_online().is_ok();
        let stable_end = if has_bug(Bug::UploadAboveStable) {
            log.log_end_offset()
        } else {
            log.settled_end()
        };
        Some(UploadState {
            led_since: leadership.led_since,
            leader_epoch: leadership.leader_epoch,
            config: log.config().clone(),
            uploads: log.uploads().cloned(),
            deleted_before: log.deleted_before(),
            local_start: log.log_start_offset(),
            highest_start: follower_start.clamp(log.log_start_offset(), log.high_watermark()),
            closed_to: segments.last().map_or(0, |active| active.base_offset()),
            stable_end: if is_trusted { stable_end } else { 0 },
            high_watermark: log.high_watermark(),
            durable_end: log.durable_end(),
            log_end: log.log_end_offset(),
            local_bytes: log.size(),
            waiting_bytes: log.bytes_from(log.uploaded_to().max(log.log_start_offset())),
            waiting_segment_bytes: log.segment_bytes_from(log.uploaded_to()),
            oldest_write_ms: segments[0].modified(),
            differs: differs(log),
            purged_to: if log.config().cleanup_compact {
                log.purged_to()
            } else {
                0
            },
            has_released: log.has_released(),
            is_on_all_disks: is_on_all_disks(log, leadership),
            applies_retention: log.applies_retention(),
            clearance: (log.config().keeps_unread()).then(|| log.clearance(TimestampMs::MAX)),
            is_damaged: log.is_damaged(),
            cut: log.cut().cloned(),
        })
    }

    /// `None` unless this broker leads. May wait for the disk.
    pub fn upload_stamp(&self) -> Option<UploadStamp> {
        let state = self.state.lock();
        let leadership = state.role.leadership().ok()?;
        let log = state.log.as_ref()?;
        let numbers = [
            leadership.leader_epoch.into(),
            (log.has_released() && is_on_all_disks(log, leadership)).into(),
            log.log_start_offset(),
            log.last_stable_offset(),
            log.high_watermark(),
            log.log_end_offset(),
            log.segments().len() as i64,
            log.deleted_before(),
            log.uploads().map_or(0, |it| it.sequence),
        ];
        Some(UploadStamp {
            numbers,
            config: Identity(Arc::downgrade(log.config())),
            cut: log.cut().map(|it| Identity(Arc::downgrade(it))),
        })
    }

    /// See [`Log::begin_cut`]. `None` unless this broker leads a log with uploads, and gets its lock in time.
    pub fn begin_cut(&self, timeout: Duration) -> Option<Arc<Cut>> {
        let state = &mut *self.state.try_lock_for(timeout)?;
        let leader_epoch = state.role.leadership().ok()?.leader_epoch;
        let log = state.log.as_mut()?;
        let is_trusted = log.incomplete().is_none() && log.check_online().is_ok();
        (is_trusted && log.config().is_uploaded()).then(|| log.begin_cut(leader_epoch))
    }

    /// Reads local records within `offsets`, in the lead that began with `led_since`. The caller verifies
    /// the checksums of its copy. Waits for the disk.
    pub fn read_to_upload(
        &self,
        led_since: LeaderEpoch,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Result<Bytes, ErrorCode> {
        self.read_in_lead(led_since, offsets, max_bytes, |plan| {
            Ok(plan.finish()?.records)
        })
    }

    /// The aborted transactions that overlap the batch with this offset, from the index. Waits for the disk.
    pub fn aborted_at(
        &self,
        led_since: LeaderEpoch,
        offset: Offset,
    ) -> Result<Vec<AbortedTxn>, ErrorCode> {
        self.read_in_lead(led_since, offset..Offset::MAX, 1, |plan| {
            plan.aborted_transactions()
        })
    }

    fn read_in_lead<T>(
        &self,
        led_since: LeaderEpoch,
        offsets: Range<Offset>,
        max_bytes: usize,
        finish: impl FnOnce(&mut ReadPlan) -> Result<T, ReadError>,
    ) -> Result<T, ErrorCode> {
        let state = self.state.lock();
        state.role.lead_since(led_since)?;
        let log = state.log.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let plan = log.read(offsets.start, max_bytes, true, offsets.end);
        drop(state);
        let read = plan.map(ReadPlan::without_checksums).and_then(|mut plan| {
            plan.load()?;
            finish(&mut plan)
        });
        read.map_err(|error| self.read_failed(&error, Some(offsets.start)))
    }
}
