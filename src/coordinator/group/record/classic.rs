//! The record of a classic group. Pure.
//!
//! ```text
//! key    i16 type 2 · group string
//! value  i16 version · protocol_type string · generation i32 · protocol string? · leader string?
//!        · [2+] state_timestamp i64 · members array of {
//!            member_id string · [3+] instance_id string? · client_id string · client_host string
//!            · [1+] rebalance_timeout i32 · session_timeout i32 · subscription bytes · assignment bytes }
//! ```
//! Version 4 is flexible: compact lengths, tagged fields. Like Kafka, klamm writes version 3. It
//! reads all versions.

use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;

use crate::shard::Undecodable;
use crate::wire::{Reader, put_bytes, put_nullable_string, put_string, read_value};
use klamm_base::ids::{NO_TIMESTAMP, TimestampMs};

/// A classic group at the end of a rebalance.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupMetadataValue {
    /// Empty: none.
    pub protocol_type: StrBytes,
    pub generation: i32,
    pub protocol: Option<StrBytes>,
    pub leader: Option<StrBytes>,
    /// When the group entered its state; −1: unknown.
    pub state_timestamp: TimestampMs,
    pub members: Vec<MemberMetadata>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct MemberMetadata {
    pub member_id: StrBytes,
    pub instance_id: Option<StrBytes>,
    pub client_id: StrBytes,
    pub client_host: StrBytes,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The member's metadata for the chosen protocol.
    pub subscription: Bytes,
    pub assignment: Bytes,
}

impl GroupMetadataValue {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_i16(3);
        put_string(&mut out, &self.protocol_type);
        out.put_i32(self.generation);
        put_nullable_string(&mut out, self.protocol.as_deref());
        put_nullable_string(&mut out, self.leader.as_deref());
        out.put_i64(self.state_timestamp);
        out.put_i32(self.members.len() as i32);
        for member in &self.members {
            put_string(&mut out, &member.member_id);
            put_nullable_string(&mut out, member.instance_id.as_deref());
            put_string(&mut out, &member.client_id);
            put_string(&mut out, &member.client_host);
            out.put_i32(member.rebalance_timeout_ms);
            out.put_i32(member.session_timeout_ms);
            put_bytes(&mut out, &member.subscription);
            put_bytes(&mut out, &member.assignment);
        }
        out.into()
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        read_value(value, "group metadata", 4, Self::decode_version)
    }

    fn decode_version(value: &mut Reader<'_>, version: i16) -> Option<Self> {
        let protocol_type = value.any_string()?;
        let generation = value.i32()?;
        let protocol = value.any_nullable_string()?;
        let leader = value.any_nullable_string()?;
        let state_timestamp = if version >= 2 {
            value.i64()?
        } else {
            NO_TIMESTAMP
        };
        // Not preallocated: the count is not validated yet.
        let mut members = Vec::new();
        for _ in 0..value.any_array_len()? {
            members.push(MemberMetadata::decode(value, version)?);
        }
        value.any_tagged_fields()?;
        Some(Self {
            protocol_type,
            generation,
            protocol,
            leader,
            state_timestamp,
            members,
        })
    }
}

impl MemberMetadata {
    fn decode(value: &mut Reader<'_>, version: i16) -> Option<Self> {
        let member_id = value.any_string()?;
        let instance_id = if version >= 3 {
            value.any_nullable_string()?
        } else {
            None
        };
        let client_id = value.any_string()?;
        let client_host = value.any_string()?;
        let rebalance_timeout_ms = if version >= 1 { value.i32()? } else { -1 };
        let session_timeout_ms = value.i32()?;
        let subscription = value.any_bytes()?;
        let assignment = value.any_bytes()?;
        value.any_tagged_fields()?;
        Some(Self {
            member_id,
            instance_id,
            client_id,
            client_host,
            // The first version has one timeout for both.
            rebalance_timeout_ms: if rebalance_timeout_ms == -1 {
                session_timeout_ms
            } else {
                rebalance_timeout_ms
            },
            session_timeout_ms,
            subscription,
            assignment,
        })
    }
}
