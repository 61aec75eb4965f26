//! What the metadata keeps of a topic that release 0.6 has deleted, so that it can be restored from the bucket.

use std::sync::Arc;

use super::wire::{DecodeError, Reader, Writer};
use crate::config::Overrides;
use crate::ids::{LeaderEpoch, TimestampMs};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedTopic {
    pub name: Arc<str>,
    pub deleted_ms: TimestampMs,
    pub replicas: i16,
    pub configs: Overrides,
    pub partitions: Vec<DeletedPartition>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeletedPartition {
    /// Only the leader of this epoch is sure to have all acknowledged records.
    pub leader_epoch: LeaderEpoch,
    /// In the bucket.
    pub bytes: i64,
    /// The leader has uploaded the partition to its end.
    pub is_whole: bool,
}

impl DeletedTopic {
    pub fn bytes(&self) -> i64 {
        let sizes = self.partitions.iter().map(|partition| partition.bytes);
        sizes.fold(0, i64::saturating_add)
    }

    pub fn is_whole(&self) -> bool {
        self.partitions.iter().all(|partition| partition.is_whole)
    }

    pub(super) fn write(&self, w: &mut Writer<'_>) {
        w.str(&self.name);
        w.i64(self.deleted_ms);
        w.i64(self.replicas.into());
        w.list(&Vec::from_iter(&self.configs), |w, (key, value)| {
            w.str(key);
            w.str(value);
        });
        w.list(&self.partitions, |w, partition| {
            w.i64(partition.leader_epoch.into());
            w.i64(partition.bytes);
            w.bool(partition.is_whole);
        });
    }

    pub(super) fn read(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            name: r.text()?,
            deleted_ms: r.i64()?,
            replicas: r.i16()?,
            configs: r.list(2, |r| Ok((r.str()?.to_owned(), r.str()?.to_owned())))?,
            partitions: r.list(3, |r| {
                Ok(DeletedPartition {
                    leader_epoch: r.i32()?,
                    bytes: r.i64()?,
                    is_whole: r.bool()?,
                })
            })?,
        })
    }
}
