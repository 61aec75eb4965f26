//! What the metadata knows about the bucket and the uploads of each partition (decision 0054).

use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

use super::deleted_topics::DeletedTopic;
use super::sorted_map::SortedMap;
use super::wire::{DecodeError, Reader, Writer};
use crate::ids::{LeaderEpoch, Offset, TimestampMs, TopicId};

/// The most deleted topics that wait for the removal of their objects. Topics with uploads always count.
const MAX_DELETED: usize = 100_000;

/// The common part of the names of objects that were written together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UploadName {
    /// Only the commit with this sequence can make the objects count.
    pub sequence: i64,
    pub leader_epoch: LeaderEpoch,
    pub random: u64,
}

/// The committed uploads of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Uploads {
    /// Raised by every commit.
    pub sequence: i64,
    /// Replicas may delete the records below this offset from their disks.
    pub released_to: Offset,
    pub hold: Hold,
    /// `None` if the bucket has nothing that counts.
    pub manifest: Option<ManifestSummary>,
}

/// Keeps objects that no manifest names, because they may be the only copy of their records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hold {
    pub below_sequence: i64,
    pub until_ms: TimestampMs,
}

/// What a leader must know of a manifest without reading it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManifestSummary {
    pub name: UploadName,
    pub start: Offset,
    pub end: Offset,
    /// The leader epoch of the record before `end`; −1 if it is unknown.
    pub end_epoch: LeaderEpoch,
    /// The entries are a backup of a compacted log. No consumer reads them.
    pub is_compacted: bool,
    pub entries: i64,
    pub bytes: i64,
    /// All records that were acknowledged before this time are uploaded; 0 if that is unknown.
    pub complete_ms: TimestampMs,
    pub oldest: OldestEntry,
}

/// The entry that retention removes next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OldestEntry {
    pub end: Offset,
    pub bytes: i64,
    pub retained_since: TimestampMs,
}

/// The object in the bucket that names its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Differs from the id of a cluster that was made from a backup.
    pub cluster_id: Arc<str>,
    /// Tells the buckets apart that nodes with different URLs may have claimed.
    pub token: Uuid,
    /// In a restored cluster: the number of the newest snapshot at the time of the restore. Otherwise 0, also after
    /// a restore by release 0.5.
    pub known_snapshot: u64,
    /// In a restored cluster: the time of the restore, at which its records count as arrived. Otherwise 0.
    pub restored_ms: TimestampMs,
}

impl Claim {
    pub fn new(cluster_id: Arc<str>, token: Uuid) -> Self {
        Self {
            cluster_id,
            token,
            known_snapshot: 0,
            restored_ms: 0,
        }
    }

    /// Whether both stand for the same object.
    pub fn is_same(&self, other: &Self) -> bool {
        self.cluster_id == other.cluster_id && self.token == other.token
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketImage {
    claim: Option<Arc<Claim>>,
    deleted: SortedMap<TopicId, TimestampMs>,
    restorable: SortedMap<TopicId, Arc<DeletedTopic>>,
}

impl Uploads {
    /// The manifest, if consumers may read records of it that are not below `deleted_before`.
    pub fn served(&self, deleted_before: Offset) -> Option<&ManifestSummary> {
        let manifest = self.manifest.as_ref();
        manifest.filter(|it| !it.is_compacted && it.start.max(deleted_before) < it.end)
    }

    /// Whether the bucket may have the only copy of some records.
    pub fn has_released(&self, deleted_before: Offset) -> bool {
        self.served(deleted_before)
            .is_some_and(|it| self.released_to > it.start.max(deleted_before))
    }

    /// Describes the first violated invariant; `None` if all hold.
    pub fn broken_invariant(&self) -> Option<&'static str> {
        let Some(manifest) = &self.manifest else {
            return (self.released_to > 0).then_some("records are released without a manifest");
        };
        if manifest.name.sequence > self.sequence || !(0..=manifest.end).contains(&manifest.start) {
            return Some("the manifest is out of order");
        }
        let limit = if manifest.is_compacted {
            0
        } else {
            manifest.end
        };
        (self.released_to > limit).then_some("records are released that the bucket does not serve")
    }

    pub fn write(&self, w: &mut Writer<'_>) {
        w.i64(self.sequence);
        w.i64(self.released_to);
        w.i64(self.hold.below_sequence);
        w.i64(self.hold.until_ms);
        w.option(self.manifest.as_ref(), |w, manifest| {
            manifest.name.write(w);
            w.i64(manifest.start);
            w.i64(manifest.end);
            w.i64(manifest.end_epoch.into());
            w.bool(manifest.is_compacted);
            w.i64(manifest.entries);
            w.i64(manifest.bytes);
            w.i64(manifest.complete_ms);
            w.i64(manifest.oldest.end);
            w.i64(manifest.oldest.bytes);
            w.i64(manifest.oldest.retained_since);
        });
        w.tagged(&[]);
    }

    pub fn read(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let uploads = Self {
            sequence: r.i64()?,
            released_to: r.i64()?,
            hold: Hold {
                below_sequence: r.i64()?,
                until_ms: r.i64()?,
            },
            manifest: r.option(|r| {
                Ok(ManifestSummary {
                    name: UploadName::read(r)?,
                    start: r.i64()?,
                    end: r.i64()?,
                    end_epoch: r.i32()?,
                    is_compacted: r.bool()?,
                    entries: r.i64()?,
                    bytes: r.i64()?,
                    complete_ms: r.i64()?,
                    oldest: OldestEntry {
                        end: r.i64()?,
                        bytes: r.i64()?,
                        retained_since: r.i64()?,
                    },
                })
            })?,
        };
        r.tagged(|_, _| Ok(()))?;
        Ok(uploads)
    }
}

impl UploadName {
    /// The reverse of its `Display`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split('-');
        let name = Self {
            sequence: fields.next()?.parse().ok()?,
            leader_epoch: fields.next()?.parse().ok()?,
            random: u64::from_str_radix(fields.next()?, 16).ok()?,
        };
        // The next sequence must exist.
        (name.sequence < 1 << 48 && name.to_string() == text).then_some(name)
    }

    pub fn write(&self, w: &mut Writer<'_>) {
        w.i64(self.sequence);
        w.i64(self.leader_epoch.into());
        w.bytes(&self.random.to_be_bytes());
    }

    pub fn read(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            sequence: r.i64()?,
            leader_epoch: r.i32()?,
            random: u64::from_be_bytes(r.array()?),
        })
    }
}

impl fmt::Display for UploadName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sequence, epoch) = (self.sequence, self.leader_epoch);
        write!(f, "{sequence:010}-{epoch}-{:016x}", self.random)
    }
}

impl BucketImage {
    /// `None` if the cluster has never had a bucket.
    pub fn claim(&self) -> Option<&Arc<Claim>> {
        self.claim.as_ref()
    }

    /// The deleted topics that may still have objects, with the time at which that was noted. It is 0 until
    /// a node with a trusted clock has done so.
    pub fn deleted_topics(&self) -> impl Iterator<Item = (TopicId, TimestampMs)> {
        self.deleted.iter().map(|(id, time)| (*id, *time))
    }

    pub fn deleted_at(&self, topic: TopicId) -> Option<TimestampMs> {
        self.deleted.get(&topic).copied()
    }

    /// The topics that release 0.6 has deleted. The snapshots in the bucket describe all others.
    pub fn restorable_topics(&self) -> impl Iterator<Item = (TopicId, &Arc<DeletedTopic>)> {
        self.restorable.iter().map(|(id, topic)| (*id, topic))
    }

    pub fn restorable_topic(&self, topic: TopicId) -> Option<&Arc<DeletedTopic>> {
        self.restorable.get(&topic)
    }

    pub fn has_same_restorable_topics(&self, other: &Self) -> bool {
        self.restorable == other.restorable
    }

    pub(super) fn set_restorable(&mut self, id: TopicId, topic: Option<&Arc<DeletedTopic>>) {
        match topic {
            Some(topic) => self.restorable.insert(id, topic.clone()),
            None => self.restorable.remove(&id),
        };
    }

    pub(super) fn set_claim(&mut self, claim: &Arc<Claim>) {
        self.claim = Some(claim.clone());
    }

    pub(super) fn set_deleted(&mut self, topic: TopicId, time: Option<TimestampMs>) {
        match time {
            Some(time) => self.deleted.insert(topic, time),
            None => {
                self.restorable.remove(&topic);
                self.deleted.remove(&topic)
            }
        };
    }

    /// Without committed uploads, the first one may be under way.
    pub(super) fn note_deletion(&mut self, topic: TopicId, has_uploads: bool) {
        if self.claim.is_some() && (has_uploads || self.deleted.len() < MAX_DELETED) {
            self.deleted.insert(topic, 0);
        }
    }
}
