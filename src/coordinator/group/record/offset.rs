//! The record of a committed offset. Pure.
//!
//! ```text
//! key    i16 type 0 | 1 · group string · topic string · partition i32
//! value  i16 version · offset i64 · [3+] leader_epoch i32 · metadata string · commit_timestamp i64
//!        · [1] expire_timestamp i64 · [4+] tagged { 0: topic_id uuid, 100: empty }
//! ```
//! Version 4 is flexible: compact lengths, tagged fields. Like Kafka, klamm writes type 1 and
//! version 4, or version 1 if the commit has its own expiry. It reads all versions. Tag 100 is klamm's own:
//! a link has copied the offset.

use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::shard::Undecodable;
use crate::wire::{Reader, put_compact_string, put_string, read_value};
use klamm_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, NO_TIMESTAMP, Offset, TimestampMs};

const COPIED_TAG: u8 = 100;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetCommitKey {
    pub group: StrBytes,
    pub topic: StrBytes,
    pub partition: i32,
}

/// A committed offset, if group, topic and partition are known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommitValue {
    pub offset: Offset,
    /// −1: unknown.
    pub leader_epoch: LeaderEpoch,
    pub metadata: StrBytes,
    pub commit_timestamp: TimestampMs,
    /// Expiry time set by the commit itself (OffsetCommit 2–4); −1: the broker's retention applies
    /// (KIP-211).
    pub expire_timestamp: TimestampMs,
    /// Zero: unknown.
    pub topic_id: Uuid,
    /// A link has committed it, and may replace it.
    pub is_copied: bool,
}

impl OffsetCommitKey {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(10 + self.group.len() + self.topic.len());
        out.put_i16(1);
        put_string(&mut out, &self.group);
        put_string(&mut out, &self.topic);
        out.put_i32(self.partition);
        out.into()
    }

    pub(super) fn decode(key: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            group: key.string()?,
            topic: key.string()?,
            partition: key.i32()?,
        })
    }
}

impl OffsetCommitValue {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(48 + self.metadata.len());
        if self.expire_timestamp != NO_TIMESTAMP {
            out.put_i16(1);
            out.put_i64(self.offset);
            put_string(&mut out, &self.metadata);
            out.put_i64(self.commit_timestamp);
            out.put_i64(self.expire_timestamp);
            return out.into();
        }
        out.put_i16(4);
        out.put_i64(self.offset);
        out.put_i32(self.leader_epoch);
        put_compact_string(&mut out, &self.metadata);
        out.put_i64(self.commit_timestamp);
        out.put_u8(u8::from(!self.topic_id.is_nil()) + u8::from(self.is_copied));
        if !self.topic_id.is_nil() {
            // Tag 0, 16 bytes.
            out.put_slice(&[0, 16]);
            out.put_slice(self.topic_id.as_bytes());
        }
        if self.is_copied {
            out.put_slice(&[COPIED_TAG, 0]);
        }
        out.into()
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        read_value(value, "an offset commit", 4, Self::decode_version)
    }

    fn decode_version(value: &mut Reader<'_>, version: i16) -> Option<Self> {
        let offset = value.i64()?;
        let leader_epoch = if version >= 3 {
            value.i32()?
        } else {
            NO_LEADER_EPOCH
        };
        let metadata = if version >= 4 {
            value.compact_string()?
        } else {
            value.string()?
        };
        let commit_timestamp = value.i64()?;
        let expire_timestamp = if version == 1 {
            value.i64()?
        } else {
            NO_TIMESTAMP
        };
        let (mut topic_id, mut is_copied) = (Uuid::nil(), false);
        if version >= 4 {
            value.tagged_fields(|tag, bytes| {
                if tag == 0 {
                    topic_id = Uuid::from_bytes(bytes.try_into().ok()?);
                }
                is_copied |= tag == u32::from(COPIED_TAG);
                Some(())
            })?;
        }
        Some(Self {
            offset,
            leader_epoch,
            metadata,
            commit_timestamp,
            expire_timestamp,
            topic_id,
            is_copied,
        })
    }
}
