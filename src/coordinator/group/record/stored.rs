//! The six types of records that share groups and streams groups have in common. Pure.
//!
//! ```text
//! key    i16 type, group string, and for records about a member: member string
//! value  i16 version 0, then the fields
//! ```

use std::fmt::Debug;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};

use crate::shard::Undecodable;
use crate::wire::{Reader, decode_value, encode_value, put_string};
use klamm_protocol::fields::{Field, fields};

/// The value of a record.
pub trait Stored: Field + Clone + Debug + Default + PartialEq {}

impl<T: Field + Clone + Debug + Default + PartialEq> Stored for T {}

/// The types and values of the records of one kind of group.
pub trait Schema: Clone + Debug + Default + PartialEq {
    /// Record types in the order of [`Fact`].
    const TYPES: [i16; 6];
    type Group: Stored;
    type Topics: Stored;
    type Member: Stored;
    type Target: Stored;
    type Current: Stored;
}

fields! {
    TargetEpoch {
        assignment_epoch: i32,
        [tag 0] assignment_timestamp: i64,
    }
}

/// `None` as a value is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum Fact<K: Schema> {
    Group(Option<K::Group>),
    Topics(Option<K::Topics>),
    TargetEpoch(Option<TargetEpoch>),
    Member(StrBytes, Option<K::Member>),
    Target(StrBytes, Option<K::Target>),
    Current(StrBytes, Option<K::Current>),
}

/// Applies a function to the value of any fact.
macro_rules! map_value {
    ($fact:expr, $function:expr) => {
        match $fact {
            Fact::Group(value) => value.as_ref().map($function),
            Fact::Topics(value) => value.as_ref().map($function),
            Fact::TargetEpoch(value) => value.as_ref().map($function),
            Fact::Member(_, value) => value.as_ref().map($function),
            Fact::Target(_, value) => value.as_ref().map($function),
            Fact::Current(_, value) => value.as_ref().map($function),
        }
    };
}

impl<K: Schema> Fact<K> {
    pub fn is_tombstone(&self) -> bool {
        map_value!(self, |_| ()).is_none()
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct StoredRecord<K: Schema> {
    pub group: StrBytes,
    pub fact: Fact<K>,
}

impl<K: Schema> StoredRecord<K> {
    fn type_and_member(&self) -> (i16, Option<&StrBytes>) {
        match &self.fact {
            Fact::Group(_) => (K::TYPES[0], None),
            Fact::Topics(_) => (K::TYPES[1], None),
            Fact::TargetEpoch(_) => (K::TYPES[2], None),
            Fact::Member(id, _) => (K::TYPES[3], Some(id)),
            Fact::Target(id, _) => (K::TYPES[4], Some(id)),
            Fact::Current(id, _) => (K::TYPES[5], Some(id)),
        }
    }

    pub fn encode(&self) -> (Bytes, Option<Bytes>) {
        let (kind, member) = self.type_and_member();
        let mut key = kind.to_be_bytes().to_vec();
        put_string(&mut key, &self.group);
        if let Some(member) = member {
            put_string(&mut key, member);
        }
        (key.into(), map_value!(&self.fact, encode_value))
    }

    /// `key` begins after the type.
    pub fn decode(
        kind: i16,
        key: &mut Reader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, Undecodable> {
        let mut name = || key.string().ok_or(Undecodable::Malformed("a record key"));
        let group = name()?;
        let fact = match K::TYPES.iter().position(|it| *it == kind) {
            Some(0) => Fact::Group(decode_value(value)?),
            Some(1) => Fact::Topics(decode_value(value)?),
            Some(2) => Fact::TargetEpoch(decode_value(value)?),
            Some(3) => Fact::Member(name()?, decode_value(value)?),
            Some(4) => Fact::Target(name()?, decode_value(value)?),
            Some(5) => Fact::Current(name()?, decode_value(value)?),
            _ => return Err(Undecodable::UnknownType(kind)),
        };
        Ok(Self { group, fact })
    }

    pub fn key_json(&self) -> Value {
        match self.type_and_member().1 {
            Some(member) => json!({ "groupId": &*self.group, "memberId": &**member }),
            None => json!({ "groupId": &*self.group }),
        }
    }

    pub fn value_json(&self) -> Option<Value> {
        map_value!(&self.fact, Field::json)
    }
}
