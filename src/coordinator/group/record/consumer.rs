//! The records of consumer groups in `__consumer_offsets`, byte for byte as Kafka writes them.
//!
//! ```text
//! key    i16 type, group string, then   3 group    5 member: member string    6 target assignment    7 target of a member: member string
//!                                       8 current assignment: member string   16 regular expression: string
//! value  i16 version 0, then compact fields, then tagged fields
//! ```
//! Type 4 is obsolete; klamm does not write or read it. Invariant: `decode(encode(record)) = record`.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;

use super::member::{Current, MemberState, Owned, Partition, Subscription, by_topic};
use crate::shard::Undecodable;
use crate::wire::{
    Reader, put_compact_nullable_string, put_compact_string, put_string, put_unsigned_varint,
    read_value,
};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::fields::Field;

const GROUP: i16 = 3;
const MEMBER: i16 = 5;
const TARGET_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const REGEX: i16 = 16;

const VALUE: &str = "a record of a consumer group";

#[derive(Clone, Debug, PartialEq)]
pub struct ConsumerRecord {
    pub group: StrBytes,
    pub fact: Fact,
}

/// `None` as a value is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum Fact {
    Group(Option<GroupEpoch>),
    Member(StrBytes, Option<Subscription>),
    /// The epoch of the target assignment.
    TargetEpoch(Option<TargetEpoch>),
    Target(StrBytes, Option<BTreeSet<Partition>>),
    Current(StrBytes, Option<Current>),
    Regex(StrBytes, Option<ResolvedRegex>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupEpoch {
    pub epoch: i32,
    /// Of the topics to which the group subscribes, with their partitions.
    pub metadata_hash: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TargetEpoch {
    pub epoch: i32,
    /// When the assignment was computed.
    pub timestamp: TimestampMs,
}

/// The topics that match a regular expression.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedRegex {
    pub topics: BTreeSet<StrBytes>,
    /// Offset of the metadata in which they were found.
    pub version: Offset,
    pub timestamp: TimestampMs,
}

impl Fact {
    fn kind(&self) -> i16 {
        match self {
            Fact::Group(_) => GROUP,
            Fact::Member(..) => MEMBER,
            Fact::TargetEpoch(_) => TARGET_EPOCH,
            Fact::Target(..) => TARGET,
            Fact::Current(..) => CURRENT,
            Fact::Regex(..) => REGEX,
        }
    }

    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Fact::Group(None)
                | Fact::Member(_, None)
                | Fact::TargetEpoch(None)
                | Fact::Target(_, None)
                | Fact::Current(_, None)
                | Fact::Regex(_, None)
        )
    }

    /// The second part of the key.
    fn name(&self) -> Option<&StrBytes> {
        match self {
            Fact::Group(_) | Fact::TargetEpoch(_) => None,
            Fact::Member(name, _)
            | Fact::Target(name, _)
            | Fact::Current(name, _)
            | Fact::Regex(name, _) => Some(name),
        }
    }
}

impl ConsumerRecord {
    pub fn encode(&self) -> (Bytes, Option<Bytes>) {
        let mut key = Vec::new();
        key.put_i16(self.fact.kind());
        put_string(&mut key, &self.group);
        if let Some(name) = self.fact.name() {
            put_string(&mut key, name);
        }
        let mut out = vec![0, 0];
        let is_there = match &self.fact {
            Fact::Group(value) => {
                value.map(|value| put_epoch(&mut out, value.epoch, value.metadata_hash))
            }
            Fact::Member(_, value) => value.as_ref().map(|value| put_member(&mut out, value)),
            Fact::TargetEpoch(value) => {
                value.map(|value| put_epoch(&mut out, value.epoch, value.timestamp))
            }
            Fact::Target(_, value) => value.as_ref().map(|value| {
                put_partitions(&mut out, value.iter(), |_| None);
                out.put_u8(0);
            }),
            Fact::Current(_, value) => value.as_ref().map(|value| put_current(&mut out, value)),
            Fact::Regex(_, value) => value.as_ref().map(|value| {
                put_strings(&mut out, &value.topics);
                out.put_i64(value.version);
                out.put_i64(value.timestamp);
                out.put_u8(0);
            }),
        };
        (key.into(), is_there.map(|()| out.into()))
    }

    /// `key` begins after the type.
    pub fn decode(
        kind: i16,
        key: &mut Reader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, Undecodable> {
        if ![GROUP, MEMBER, TARGET_EPOCH, TARGET, CURRENT, REGEX].contains(&kind) {
            return Err(Undecodable::UnknownType(kind));
        }
        let group = key.string().ok_or(Undecodable::Malformed(VALUE))?;
        let mut name = || key.string().ok_or(Undecodable::Malformed(VALUE));
        let fact = match kind {
            GROUP => Fact::Group(read(value, read_group)?),
            MEMBER => Fact::Member(name()?, read(value, read_member)?),
            TARGET_EPOCH => Fact::TargetEpoch(read(value, read_target_epoch)?),
            TARGET => Fact::Target(name()?, read(value, read_target)?),
            CURRENT => Fact::Current(name()?, read(value, read_current)?),
            _ => Fact::Regex(name()?, read(value, read_regex)?),
        };
        Ok(Self { group, fact })
    }
}

fn read<T>(
    value: Option<&[u8]>,
    fields: impl FnOnce(&mut Reader<'_>) -> Option<T>,
) -> Result<Option<T>, Undecodable> {
    let Some(value) = value else { return Ok(None) };
    read_value(value, VALUE, 0, |value, _| fields(value)).map(Some)
}

/// Reads tagged fields that klamm does not use.
fn end(value: &mut Reader<'_>) -> Option<()> {
    value.tagged_fields(|_, _| Some(()))
}

/// An epoch and a tagged field of 8 bytes, which is missing if it is 0.
fn put_epoch(out: &mut Vec<u8>, epoch: i32, tagged: i64) {
    out.put_i32(epoch);
    if tagged == 0 {
        return out.put_u8(0);
    }
    // One tagged field: tag 0, 8 bytes.
    out.put_slice(&[1, 0, 8]);
    out.put_i64(tagged);
}

fn read_epoch(value: &mut Reader<'_>) -> Option<(i32, i64)> {
    let epoch = value.i32()?;
    let mut tagged = 0;
    value.tagged_fields(|tag, bytes| {
        if tag == 0 {
            tagged = i64::from_be_bytes(bytes.try_into().ok()?);
        }
        Some(())
    })?;
    Some((epoch, tagged))
}

fn read_group(value: &mut Reader<'_>) -> Option<GroupEpoch> {
    let (epoch, metadata_hash) = read_epoch(value)?;
    Some(GroupEpoch {
        epoch,
        metadata_hash,
    })
}

fn read_target_epoch(value: &mut Reader<'_>) -> Option<TargetEpoch> {
    let (epoch, timestamp) = read_epoch(value)?;
    Some(TargetEpoch { epoch, timestamp })
}

fn put_strings(out: &mut Vec<u8>, strings: &BTreeSet<StrBytes>) {
    put_unsigned_varint(out, strings.len() as u32 + 1);
    strings
        .iter()
        .for_each(|text| put_compact_string(out, text));
}

fn read_strings(value: &mut Reader<'_>) -> Option<BTreeSet<StrBytes>> {
    (0..value.any_array_len()?)
        .map(|_| value.any_string())
        .collect()
}

fn put_member(out: &mut Vec<u8>, value: &Subscription) {
    put_compact_nullable_string(out, value.instance_id.as_deref());
    put_compact_nullable_string(out, value.rack_id.as_deref());
    put_compact_string(out, &value.client_id);
    put_compact_string(out, &value.client_host);
    put_strings(out, &value.topics);
    put_compact_nullable_string(out, value.regex.as_deref());
    out.put_i32(value.rebalance_timeout_ms);
    put_compact_nullable_string(out, value.assignor.as_deref());
    // One tagged field: tag 0, its length, and a byte that says whether the member is a classic one.
    let classic = value
        .classic
        .as_ref()
        .map(Field::encoded)
        .unwrap_or_default();
    out.put_slice(&[1, 0]);
    put_unsigned_varint(out, 1 + classic.len() as u32);
    out.put_u8(value.classic.is_some().into());
    out.put_slice(&classic);
}

fn read_member(value: &mut Reader<'_>) -> Option<Subscription> {
    let mut subscription = Subscription {
        instance_id: value.any_nullable_string()?,
        rack_id: value.any_nullable_string()?,
        client_id: value.any_string()?,
        client_host: value.any_string()?,
        topics: read_strings(value)?,
        regex: value.any_nullable_string()?,
        rebalance_timeout_ms: value.i32()?,
        assignor: value.any_nullable_string()?,
        classic: None,
    };
    value.tagged_fields(|tag, bytes| {
        if let (0, [1, classic @ ..]) = (tag, bytes) {
            subscription.classic = Some(Field::get(&mut Bytes::copy_from_slice(classic), 0).ok()?);
        }
        Some(())
    })?;
    Some(subscription)
}

/// Writes partitions by topic. `epoch` is the epoch of each, if the record has them.
fn put_partitions<'a>(
    out: &mut Vec<u8>,
    partitions: impl Iterator<Item = &'a Partition>,
    epoch: impl Fn(&Partition) -> Option<i32>,
) {
    let topics = by_topic(partitions);
    put_unsigned_varint(out, topics.len() as u32 + 1);
    for (topic, partitions) in topics {
        out.put_slice(topic.as_bytes());
        put_unsigned_varint(out, partitions.len() as u32 + 1);
        partitions
            .iter()
            .for_each(|partition| out.put_i32(*partition));
        let epochs: Option<Vec<i32>> = partitions.iter().map(|p| epoch(&(topic, *p))).collect();
        let Some(epochs) = epochs.filter(|epochs| !epochs.is_empty()) else {
            out.put_u8(0);
            continue;
        };
        // One tagged field: tag 0, its length, and a compact array.
        let mut field = Vec::with_capacity(5 + 4 * epochs.len());
        put_unsigned_varint(&mut field, epochs.len() as u32 + 1);
        epochs.iter().for_each(|epoch| field.put_i32(*epoch));
        out.put_slice(&[1, 0]);
        put_unsigned_varint(out, field.len() as u32);
        out.put_slice(&field);
    }
}

/// Reads partitions by topic, each with its epoch if the record has one.
fn read_partitions(value: &mut Reader<'_>) -> Option<Vec<(Partition, Option<i32>)>> {
    let mut all = Vec::new();
    for _ in 0..value.any_array_len()? {
        let topic = value.uuid()?;
        let partitions: Vec<i32> = (0..value.any_array_len()?)
            .map(|_| value.i32())
            .collect::<Option<_>>()?;
        let mut epochs: Vec<i32> = Vec::new();
        value.tagged_fields(|tag, bytes| {
            if tag == 0 {
                let mut bytes = Reader::new(bytes);
                bytes.set_flexible(true);
                let count = bytes.any_nullable_array_len()?.unwrap_or(0);
                epochs = (0..count).map(|_| bytes.i32()).collect::<Option<_>>()?;
            }
            Some(())
        })?;
        let each = partitions.iter().enumerate();
        all.extend(each.map(|(n, partition)| ((topic, *partition), epochs.get(n).copied())));
    }
    Some(all)
}

fn read_target(value: &mut Reader<'_>) -> Option<BTreeSet<Partition>> {
    let partitions = read_partitions(value)?;
    end(value)?;
    Some(partitions.into_iter().map(|(it, _)| it).collect())
}

fn put_current(out: &mut Vec<u8>, value: &Current) {
    out.put_i32(value.epoch);
    out.put_i32(value.previous_epoch);
    out.put_i8(value.state as i8);
    for owned in [&value.assigned, &value.revoking] {
        put_partitions(out, owned.keys(), |partition| owned.get(partition).copied());
    }
    out.put_u8(0);
}

fn read_current(value: &mut Reader<'_>) -> Option<Current> {
    let epoch = value.i32()?;
    let previous_epoch = value.i32()?;
    let state = MemberState::from_code(value.i8()?);
    // Kafka before 4.2 wrote no epochs of partitions.
    let mut owned = || -> Option<Owned> {
        let partitions = read_partitions(value)?.into_iter();
        Some(
            partitions
                .map(|(it, at)| (it, at.unwrap_or(epoch)))
                .collect(),
        )
    };
    let current = Current {
        epoch,
        previous_epoch,
        state,
        assigned: owned()?,
        revoking: owned()?,
    };
    end(value).map(|()| current)
}

fn read_regex(value: &mut Reader<'_>) -> Option<ResolvedRegex> {
    let regex = ResolvedRegex {
        topics: read_strings(value)?,
        version: value.i64()?,
        timestamp: value.i64()?,
    };
    end(value).map(|()| regex)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::group::record::Record;

    fn text(text: &'static str) -> StrBytes {
        StrBytes::from_static_str(text)
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn records_have_the_bytes_of_kafka() {
        let topic = Uuid::from_u128(7);
        let cases = [
            (
                Fact::Group(Some(GroupEpoch {
                    epoch: 5,
                    metadata_hash: 0,
                })),
                "0003000167",
                "00000000000500",
            ),
            (
                Fact::Group(Some(GroupEpoch {
                    epoch: 5,
                    metadata_hash: 9,
                })),
                "0003000167",
                "0000000000050100080000000000000009",
            ),
            (
                Fact::TargetEpoch(Some(TargetEpoch {
                    epoch: 6,
                    timestamp: 0,
                })),
                "0006000167",
                "00000000000600",
            ),
            (
                Fact::Target(text("m"), Some([(topic, 1), (topic, 2)].into())),
                "000700016700016d",
                concat!(
                    "0000",
                    "02",
                    "00000000000000000000000000000007",
                    "03",
                    "00000001",
                    "00000002",
                    "00",
                    "00"
                ),
            ),
        ];
        for (fact, key, value) in cases {
            let record = ConsumerRecord {
                group: text("g"),
                fact,
            };
            let (found_key, found_value) = record.encode();
            assert_eq!(hex(&found_key), key);
            assert!(hex(&found_value.unwrap()).starts_with(value), "{record:?}");
        }
    }

    #[test]
    fn records_round_trip_and_truncated_ones_are_rejected() {
        let topic = Uuid::from_u128(7);
        let subscription = Subscription {
            instance_id: Some(text("i")),
            client_id: text("c"),
            client_host: text("/127.0.0.1"),
            topics: [text("a"), text("b")].into(),
            regex: Some(text("x.*")),
            rebalance_timeout_ms: 5000,
            ..Subscription::default()
        };
        let current = Current {
            epoch: 4,
            previous_epoch: 3,
            state: MemberState::UnrevokedPartitions,
            assigned: [((topic, 0), 2), ((topic, 1), 4)].into(),
            revoking: [((topic, 2), 1)].into(),
        };
        let regex = ResolvedRegex {
            topics: [text("xy")].into(),
            version: 70,
            timestamp: 1000,
        };
        for fact in [
            Fact::Group(None),
            Fact::Member(text("m"), Some(subscription)),
            Fact::Member(text("m"), None),
            Fact::Current(text("m"), Some(current)),
            Fact::Regex(text("x.*"), Some(regex)),
        ] {
            let record = ConsumerRecord {
                group: text("g"),
                fact,
            };
            let (key, value) = record.encode();
            let decoded = Record::decode(&key, value.as_deref());
            assert_eq!(decoded, Ok(Record::Consumer(Box::new(record))));
            for end in 0..value.as_ref().map_or(0, Bytes::len) {
                assert!(Record::decode(&key, value.as_deref().map(|v| &v[..end])).is_err());
            }
        }
    }
}
