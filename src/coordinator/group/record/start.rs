//! The record that says where a group begins in the partitions for which it has committed no offset
//! (decision 0079). Only klamm has it. Pure.
//!
//! ```text
//! key    i16 type 10000 · group string · topic string
//! value  i16 version · the fields of `TopicStart`
//! ```

use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::shard::Undecodable;
use crate::wire::{Reader, decode_value, encode_value, put_string};
use klamm_base::ids::Offset;
use klamm_protocol::fields::{Field, fields};

pub(super) const TYPE: i16 = 10_000;

fields! {
    /// A topic as it was when the group first committed in it.
    TopicStart {
        topic_id: Uuid,
        /// The partitions from this number on were added later, and begin at offset 0.
        partitions: i32,
        /// Sorted. The ends of the partitions that were empty, and −1 where a user has deleted the offset.
        offsets: Vec<PartitionStart>,
        /// Sorted. The partitions whose leaders have not answered yet.
        unknown: Vec<i32>,
    }

    PartitionStart {
        partition: i32,
        offset: i64,
    }
}

impl TopicStart {
    /// `None` if `auto.offset.reset` decides.
    pub fn offset(&self, partition: i32) -> Option<Offset> {
        match self.find(partition) {
            Ok(at) => Some(self.offsets[at].offset).filter(|offset| *offset >= 0),
            Err(_) => (partition >= self.partitions).then_some(0),
        }
    }

    /// Adds what the leaders of the unknown partitions have answered later.
    pub fn complete(&mut self, later: &Self) {
        let is_answered = |it: &mut i32| later.unknown.binary_search(it).is_err();
        let answered = Vec::from_iter(self.unknown.extract_if(.., is_answered));
        let empty = later
            .offsets
            .iter()
            .filter(|it| answered.binary_search(&it.partition).is_ok());
        self.offsets.extend(empty.cloned());
        self.offsets.sort_by_key(|it| it.partition);
    }

    /// Leaves the partition to `auto.offset.reset`.
    pub fn forget(&mut self, partition: i32) {
        let offset = -1;
        self.unknown.retain(|it| *it != partition);
        match self.find(partition) {
            Ok(at) => self.offsets[at].offset = offset,
            Err(at) if partition >= self.partitions => {
                (self.offsets).insert(at, PartitionStart { partition, offset })
            }
            Err(_) => {}
        }
    }

    fn find(&self, partition: i32) -> Result<usize, usize> {
        (self.offsets).binary_search_by_key(&partition, |it| it.partition)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct StartRecord {
    pub group: StrBytes,
    pub topic: StrBytes,
    pub value: Option<TopicStart>,
}

impl StartRecord {
    pub(super) fn encode(&self) -> (Bytes, Option<Bytes>) {
        let mut key = Vec::with_capacity(6 + self.group.len() + self.topic.len());
        key.put_i16(TYPE);
        put_string(&mut key, &self.group);
        put_string(&mut key, &self.topic);
        (key.into(), self.value.as_ref().map(encode_value))
    }

    pub(super) fn decode(key: &mut Reader<'_>, value: Option<&[u8]>) -> Result<Self, Undecodable> {
        let names = key.string().zip(key.string());
        let (group, topic) = names.ok_or(Undecodable::Malformed("the key of a topic start"))?;
        Ok(Self {
            group,
            topic,
            value: decode_value(value)?,
        })
    }

    pub fn key_json(&self) -> Value {
        json!({"group": self.group.as_str(), "topic": self.topic.as_str()})
    }

    pub fn value_json(&self) -> Option<Value> {
        self.value.as_ref().map(Field::json)
    }
}
