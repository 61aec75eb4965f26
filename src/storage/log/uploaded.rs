//! What a log knows about the records of its partition in the bucket (decision 0054).
//!
//! Invariants:
//! - the log start offset is only the start of the local records. Clients see [`Log::partition_start`]
//! - while consumers may read from the bucket, that start rises only through the metadata
//! - compaction removes no tombstone or marker that the bucket lacks
//! - until a [`Cut`] is uploaded, nothing that has happened after it removes a record before it

use std::ops::Range;
use std::sync::Arc;

use super::Log;
use crate::names::RELEASED_PRODUCERS;
use klamm_base::config::TopicConfig;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use klamm_base::metadata::uploads::{ManifestSummary, Uploads};
use klamm_base::tasks::step_aside;

#[derive(Default)]
pub(super) struct Uploaded {
    uploads: Option<Arc<Uploads>>,
    deleted_before: Offset,
    /// How far an upload of the whole log has read.
    position: Option<Offset>,
    cut: Option<Arc<Cut>>,
}

/// The log of a leader at the moment of a restore point (decision 0061).
#[derive(Debug)]
pub struct Cut {
    pub leader_epoch: LeaderEpoch,
    /// All transactions with records below this offset have their markers below `end`.
    pub stable_end: Offset,
    pub end: Offset,
    /// The transactions without a marker.
    pub open: Vec<(ProducerId, ProducerEpoch)>,
    pub config: Arc<TopicConfig>,
}

impl Log {
    /// Notes the present state, and keeps it until [`Self::end_cut`].
    pub fn begin_cut(&mut self, leader_epoch: LeaderEpoch) -> Arc<Cut> {
        let end = self.log_end_offset();
        let unstable = self.producers.first_unstable_offset();
        let open = self.producers.ongoing().filter_map(|txn| {
            let producer = self.producers.entry(txn.producer_id)?;
            Some((txn.producer_id, producer.epoch))
        });
        let cut = Arc::new(Cut {
            leader_epoch,
            stable_end: unstable.map_or(end, |it| it.clamp(self.log_start_offset(), end)),
            end,
            open: open.collect(),
            config: self.config.clone(),
        });
        self.uploaded.cut = Some(cut.clone());
        cut
    }

    pub fn cut(&self) -> Option<&Arc<Cut>> {
        self.uploaded.cut.as_ref()
    }

    /// A later cut stays.
    pub fn end_cut(&mut self, cut: &Arc<Cut>) {
        self.uploaded.cut.take_if(|own| Arc::ptr_eq(own, cut));
    }

    /// The last stable offset for uploads and compaction, which must not pass a cut.
    pub fn settled_end(&self) -> Offset {
        let limit = self.cut().map_or(Offset::MAX, |cut| cut.stable_end);
        self.last_stable_offset().min(limit)
    }

    /// Whether the configuration is newer than a cut, so that retention must wait for its upload.
    pub(super) fn has_changed_since_cut(&self) -> bool {
        self.cut()
            .is_some_and(|cut| !Arc::ptr_eq(&cut.config, &self.config))
    }

    /// Applies the metadata of the partition.
    pub fn set_uploads(&mut self, uploads: Option<&Arc<Uploads>>, deleted_before: Offset) {
        let is_first = self.uploaded.uploads.is_none();
        self.uploaded.uploads = uploads.cloned();
        self.uploaded.deleted_before = deleted_before;
        if is_first {
            self.recall_released_producers();
        }
    }

    pub fn uploads(&self) -> Option<&Arc<Uploads>> {
        self.uploaded.uploads.as_ref()
    }

    pub fn deleted_before(&self) -> Offset {
        self.uploaded.deleted_before
    }

    /// The manifest, if consumers may read from it.
    pub fn served_manifest(&self) -> Option<&ManifestSummary> {
        self.uploads()?.served(self.deleted_before())
    }

    /// The offset after the uploaded records; 0 without any.
    pub fn uploaded_to(&self) -> Offset {
        let manifest = self.uploads().and_then(|it| it.manifest.as_ref());
        manifest.map_or(0, |manifest| manifest.end)
    }

    /// The first offset that clients can read, here or in the bucket.
    pub fn partition_start(&self) -> Offset {
        let local = self.log_start_offset();
        self.served_manifest().map_or(local, |manifest| {
            manifest.start.max(self.deleted_before()).min(local)
        })
    }

    /// The offset below which replicas need not keep records.
    pub fn released_to(&self) -> Offset {
        if has_bug(Bug::DeletionBeforeCommit) && self.config.is_tiered() {
            return self.high_watermark();
        }
        let uploads = self.uploads().filter(|_| self.served_manifest().is_some());
        uploads.map_or(0, |uploads| uploads.released_to)
    }

    /// Whether some records may be only in the bucket.
    pub fn has_released(&self) -> bool {
        self.log_start_offset().max(self.released_to()) > self.partition_start()
    }

    /// The offsets that this replica should download; `None` if it lacks none, or should not have them.
    pub fn to_refill(&self) -> Option<Range<Offset>> {
        let offsets = self.partition_start()..self.log_start_offset();
        // Otherwise, the leader has yet to close the gap after the uploads.
        let is_uploaded = offsets.end <= self.uploaded_to();
        (self.config.is_refilled() && is_uploaded && !offsets.is_empty()).then_some(offsets)
    }

    /// The offset below which followers delete their records. They may be further with their downloads.
    pub fn followers_start(&self) -> Offset {
        if self.config.is_refilled() {
            self.partition_start()
        } else {
            self.log_start_offset()
        }
    }

    /// Whether records are deleted by a commit of `deleted_before`. Raising the log start offset alone would
    /// leave them readable, or a hole after the uploaded ones.
    pub fn deletes_in_metadata(&self) -> bool {
        (self.config.is_uploaded() && !self.config.cleanup_compact)
            || self.served_manifest().is_some()
    }

    /// Keeps the tombstones and markers from this offset on, while the whole log is uploaded again.
    pub fn set_upload_position(&mut self, position: Option<Offset>) {
        self.uploaded.position = position;
    }

    /// The bucket's part of the [purge limit](Self::purge_limit).
    pub(super) fn bucket_purge_limit(&self) -> Offset {
        if self.has_released() {
            // A default has made a tiered topic compacted. Older values of the keys are in the bucket.
            return 0;
        }
        let end = Some(self.uploaded_to()).filter(|end| *end > 0 && self.config.is_uploaded());
        let limits = end.into_iter().chain(self.uploaded.position);
        limits.min().unwrap_or(Offset::MAX)
    }

    /// Where a replica without usable records begins its copy (KIP-1023). The link of a mirror needs the last
    /// batch.
    pub fn copy_start(&self) -> Offset {
        let mut released = self.released_to().min(self.high_watermark());
        if self.config.active_mirror().is_some() {
            let last = released.min(self.log_end_offset() - 1);
            released = released.min(self.segments[self.floor_segment(last)].base_offset());
        }
        released.max(self.log_start_offset())
    }

    /// The producers that a replica needs if it begins at `offset`; empty if it needs none.
    pub fn released_producers(&self, offset: Offset) -> Vec<u8> {
        if offset <= self.partition_start() || has_bug(Bug::FollowerWithoutProducers) {
            return Vec::new();
        }
        self.producers.encode_below(offset)
    }

    /// Call this before the log start offset rises to `offset`.
    pub(super) fn keep_released_producers(&self, offset: Offset) {
        // A follower may hear of its leader's start before it has the metadata.
        let stays_readable = self.config.is_tiered() || offset <= self.released_to();
        if stays_readable && offset > self.deleted_before() && !self.producers.is_empty() {
            self.store_released_producers(offset, &self.producers.encode_below(offset));
        }
    }

    /// Stores the result of [`Self::released_producers`]. A full disk must not prevent the deletion that
    /// frees it, so a failure is no error.
    pub fn store_released_producers(&self, offset: Offset, encoded: &[u8]) {
        let path = self.dir().join(RELEASED_PRODUCERS);
        let contents = [&offset.to_be_bytes(), encoded].concat();
        if let Err(error) = step_aside(|| self.home().disk().replace(&path, &contents)) {
            tracing::warn!(path = %path.display(), %error, "cannot store the producers of uploaded records; after a restart, their retries may be stored twice");
        }
    }

    /// Call this after the producer state was derived from the local records.
    pub(super) fn recall_released_producers(&mut self) {
        let start = self.log_start_offset();
        if start == 0 || (self.uploads().is_none() && !self.config.is_tiered()) {
            return;
        }
        let path = self.dir().join(RELEASED_PRODUCERS);
        let contents = self.home().disk().read(&path).unwrap_or_default();
        // An older file may lack later batches, whose successors would then seem to be out of order.
        if let Some((offset, encoded)) = contents.split_first_chunk()
            && Offset::from_be_bytes(*offset) >= start
            && let Err(reason) = self.producers.add_below(start, encoded)
        {
            tracing::warn!(path = %path.display(), reason, "ignoring a damaged file with the producers of uploaded records");
        }
    }

    /// The bytes of the segments that have no record below `offset`.
    pub fn segment_bytes_from(&self, offset: Offset) -> u64 {
        let newest_first = self.segments.iter().rev();
        let whole = newest_first.take_while(|segment| segment.base_offset() >= offset);
        whole.map(|segment| segment.size()).sum()
    }

    /// About the bytes of the batches from `offset` on. Never waits for the disk.
    pub fn bytes_from(&self, offset: Offset) -> u64 {
        if offset >= self.log_end_offset() {
            return 0;
        }
        let at = self.floor_segment(offset);
        let (segment, later) = (&self.segments[at], &self.segments[at + 1..]);
        let end = later
            .first()
            .map_or(self.log_end_offset(), |next| next.base_offset());
        let all = (end - segment.base_offset()).max(1);
        let share = (end - offset).clamp(0, all) as f64 / all as f64;
        let later: u64 = later.iter().map(|segment| segment.size()).sum();
        (segment.size() as f64 * share).ceil() as u64 + later
    }
}
