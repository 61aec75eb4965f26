//! The records of `__consumer_offsets`, byte for byte as Kafka writes them
//! (`group-coordinator/…/common/message/*.json`), and one of klamm's own in [`start`]. Pure.
//!
//! A key begins with its type, and a value with its version, both as i16. Invariant:
//! `decode(encode(record)) = record`. Decoding copies its bytes, so no record keeps the buffer in
//! memory.

pub mod classic;
pub mod consumer;
pub mod member;
pub mod offset;
pub mod share;
pub mod start;
pub mod stored;
pub mod streams;

use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;

use self::classic::{GroupMetadataValue, MemberMetadata};
use self::consumer::ConsumerRecord;
use self::offset::{OffsetCommitKey, OffsetCommitValue};
use self::share::Share;
use self::start::{StartRecord, TopicStart};
use self::stored::{Schema, StoredRecord};
use self::streams::Streams;
use crate::shard::{At, Undecodable};
use crate::wire::{Reader, put_string};

/// Copies a string, so that it does not keep its request or buffer in memory.
pub fn owned(s: &str) -> StrBytes {
    StrBytes::from_string(s.to_owned())
}

pub use crate::wire::STRING_MAX;

#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    OffsetCommit {
        key: OffsetCommitKey,
        value: Option<OffsetCommitValue>,
    },
    GroupMetadata {
        group: StrBytes,
        value: Option<Box<GroupMetadataValue>>,
    },
    /// A record of a group of the consumer protocol.
    Consumer(Box<ConsumerRecord>),
    Share(Box<StoredRecord<Share>>),
    Streams(Box<StoredRecord<Streams>>),
    Start(Box<StartRecord>),
}

impl Record {
    pub fn offset_tombstone(group: &StrBytes, topic: &StrBytes, partition: i32) -> Self {
        Record::OffsetCommit {
            key: OffsetCommitKey {
                group: group.clone(),
                topic: topic.clone(),
                partition,
            },
            value: None,
        }
    }

    pub fn start(group: &StrBytes, topic: &StrBytes, value: Option<TopicStart>) -> Self {
        Record::Start(Box::new(StartRecord {
            group: owned(group),
            topic: owned(topic),
            value,
        }))
    }

    pub fn group_tombstone(group: &StrBytes) -> Self {
        Record::GroupMetadata {
            group: group.clone(),
            value: None,
        }
    }

    /// Most bytes that the encoded key and value take.
    pub fn size_max(&self) -> usize {
        let text = |text: &StrBytes| 5 + text.len();
        let optional = |it: &Option<StrBytes>| it.as_ref().map_or(5, text);
        match self {
            Record::OffsetCommit { key, value } => {
                6 + text(&key.group)
                    + text(&key.topic)
                    + value.as_ref().map_or(0, |value| 49 + text(&value.metadata))
            }
            Record::Consumer(_) | Record::Share(_) | Record::Streams(_) | Record::Start(_) => {
                let (key, value) = self.encode();
                key.len() + value.map_or(0, |value| value.len())
            }
            Record::GroupMetadata { group, value } => {
                let member = |it: &MemberMetadata| {
                    let texts = text(&it.member_id)
                        + optional(&it.instance_id)
                        + text(&it.client_id)
                        + text(&it.client_host);
                    texts + 18 + it.subscription.len() + it.assignment.len()
                };
                let value = value.as_ref().map_or(0, |it| {
                    let texts =
                        text(&it.protocol_type) + optional(&it.protocol) + optional(&it.leader);
                    texts + 18 + it.members.iter().map(member).sum::<usize>()
                });
                2 + text(group) + value
            }
        }
    }

    pub fn encode(&self) -> (Bytes, Option<Bytes>) {
        match self {
            Record::OffsetCommit { key, value } => {
                (key.encode(), value.as_ref().map(OffsetCommitValue::encode))
            }
            Record::GroupMetadata { group, value } => {
                let mut key = Vec::with_capacity(4 + group.len());
                key.put_i16(2);
                put_string(&mut key, group);
                (key.into(), value.as_ref().map(|value| value.encode()))
            }
            Record::Consumer(record) => record.encode(),
            Record::Share(record) => record.encode(),
            Record::Streams(record) => record.encode(),
            Record::Start(record) => record.encode(),
        }
    }

    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, Undecodable> {
        let mut key = Reader::new(key);
        match key.i16().ok_or(Undecodable::Malformed("a record key"))? {
            0 | 1 => {
                let key = OffsetCommitKey::decode(&mut key)
                    .ok_or(Undecodable::Malformed("the key of an offset commit"))?;
                Ok(Record::OffsetCommit {
                    key,
                    value: value.map(OffsetCommitValue::decode).transpose()?,
                })
            }
            2 => {
                let group = key
                    .string()
                    .ok_or(Undecodable::Malformed("the key of group metadata"))?;
                Ok(Record::GroupMetadata {
                    group,
                    value: value
                        .map(GroupMetadataValue::decode)
                        .transpose()?
                        .map(Box::new),
                })
            }
            start::TYPE => {
                StartRecord::decode(&mut key, value).map(|it| Record::Start(Box::new(it)))
            }
            kind if Share::TYPES.contains(&kind) => {
                StoredRecord::decode(kind, &mut key, value).map(|it| Record::Share(Box::new(it)))
            }
            kind if Streams::TYPES.contains(&kind) => {
                StoredRecord::decode(kind, &mut key, value).map(|it| Record::Streams(Box::new(it)))
            }
            other => ConsumerRecord::decode(other, &mut key, value)
                .map(|record| Record::Consumer(Box::new(record))),
        }
    }
}

/// Whether records fit into one batch, so that a crash leaves all of them or none.
pub fn fits<'r>(at: &At, records: impl Iterator<Item = &'r Record>) -> bool {
    at.fits(records.map(Record::size_max))
}
