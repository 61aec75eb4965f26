//! What share groups and streams groups have in common: six types of records in
//! `__consumer_offsets`, and a state that is the last value of each key. Pure.
//!
//! ```text
//! key    i16 type, group string, and for records about a member: member string
//! value  i16 version 0, then the fields
//! ```
//!
//! A decision first checks its request. Then it applies each record as it writes it, so that its
//! later steps see the earlier ones. Replaying the same records again changes nothing.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};

use super::record::{Record, owned};
use super::refusal::refuse;
use super::shard::{Group, GroupShard};
use crate::shard::{At, Undecodable};
use crate::wire::{Reader, STRING_MAX, decode_value, encode_value, put_string};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_protocol::fields::{Field, fields};

/// The value of a record.
pub trait Stored: Field + Clone + Debug + Default + PartialEq {}

impl<T: Field + Clone + Debug + Default + PartialEq> Stored for T {}

/// A kind of group, with the values of its records.
pub trait Kind: Clone + Debug + Default + PartialEq {
    /// The type in ListGroups.
    const NAME: &'static str;
    /// Record types in the order of [`Fact`].
    const TYPES: [i16; 6];
    type Group: Stored;
    type Topics: Stored;
    type Member: Stored;
    type Target: Stored;
    type Current: Stored;
    /// State that is lost with the shard.
    type Live: Clone + Debug + Default + PartialEq;

    fn epoch(group: &mut Self::Group) -> &mut i32;
    fn record(record: StoredRecord<Self>) -> Record;
    fn wrap(group: StoredGroup<Self>) -> Group;
    fn of(group: &mut Group) -> Option<&mut StoredGroup<Self>>;
}

fields! {
    TargetEpoch {
        assignment_epoch: i32,
        [tag 0] assignment_timestamp: i64,
    }
}

/// `None` as a value is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum Fact<K: Kind> {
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

#[derive(Clone, Debug, PartialEq)]
pub struct StoredRecord<K: Kind> {
    pub group: StrBytes,
    pub fact: Fact<K>,
}

impl<K: Kind> StoredRecord<K> {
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
    ) -> Result<Record, Undecodable> {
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
        Ok(K::record(Self { group, fact }))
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

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Member<K: Kind> {
    pub metadata: K::Member,
    pub target: K::Target,
    pub current: K::Current,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoredGroup<K: Kind> {
    pub id: StrBytes,
    pub metadata: K::Group,
    pub topics: K::Topics,
    pub target: TargetEpoch,
    pub members: BTreeMap<StrBytes, Member<K>>,
    pub live: K::Live,
}

impl<K: Kind> StoredGroup<K> {
    /// The part that survives a restart.
    pub fn stored(&self) -> Self {
        Self {
            live: K::Live::default(),
            ..self.clone()
        }
    }

    fn apply(&mut self, fact: Fact<K>) {
        let members = &mut self.members;
        match fact {
            Fact::Group(value) => self.metadata = value.unwrap_or_default(),
            Fact::Topics(value) => self.topics = value.unwrap_or_default(),
            Fact::TargetEpoch(value) => self.target = value.unwrap_or_default(),
            Fact::Member(id, Some(value)) => members.entry(id).or_default().metadata = value,
            Fact::Target(id, Some(value)) => members.entry(id).or_default().target = value,
            Fact::Current(id, Some(value)) => members.entry(id).or_default().current = value,
            Fact::Member(id, None) | Fact::Target(id, None) | Fact::Current(id, None) => {
                members.remove(&id);
            }
        }
    }

    fn record(&self, fact: Fact<K>) -> Record {
        K::record(StoredRecord {
            group: self.id.clone(),
            fact,
        })
    }

    pub fn write(&mut self, records: &mut Vec<Record>, fact: Fact<K>) {
        records.push(self.record(fact.clone()));
        self.apply(fact);
    }

    /// Stores new metadata with the next epoch, which makes the target assignment outdated.
    pub fn raise_epoch(&mut self, records: &mut Vec<Record>, change: impl FnOnce(&mut K::Group)) {
        let mut metadata = self.metadata.clone();
        change(&mut metadata);
        *K::epoch(&mut metadata) += 1;
        self.write(records, Fact::Group(Some(metadata)));
    }

    /// Stores the targets of all members, in the order of their ids.
    pub fn set_targets(&mut self, at: &At, records: &mut Vec<Record>, targets: Vec<K::Target>) {
        let changed = self
            .members
            .iter()
            .zip(targets)
            .filter(|((_, member), target)| member.target != *target);
        let facts: Vec<_> = changed
            .map(|((id, _), target)| Fact::Target(id.clone(), Some(target)))
            .collect();
        for fact in facts {
            self.write(records, fact);
        }
        let target = TargetEpoch {
            assignment_epoch: *K::epoch(&mut self.metadata),
            assignment_timestamp: at.wall_ms,
        };
        self.write(records, Fact::TargetEpoch(Some(target)));
    }

    pub fn member(&self, id: &StrBytes) -> Result<&Member<K>, ApiError> {
        self.members.get(id).ok_or_else(|| {
            let message = format!("Member {id} is not a member of group {}.", self.id);
            ApiError::new(ErrorCode::UnknownMemberId, message)
        })
    }

    /// Checks the size of the group for a member that joins.
    pub fn admit(&self, id: &StrBytes, max_size: usize) -> Result<(), ApiError> {
        if self.members.len() < max_size || self.members.contains_key(id) {
            return Ok(());
        }
        let message = format!(
            "The group has {max_size} members, the limit of group.{}.max.size.",
            K::NAME
        );
        refuse(ErrorCode::GroupMaxSizeReached, message)
    }

    /// The records that delete a group without members.
    pub fn tombstones(&self) -> Vec<Record> {
        [
            Fact::Topics(None),
            Fact::TargetEpoch(None),
            Fact::Group(None),
        ]
        .map(|fact| self.record(fact))
        .into()
    }

    pub fn listed(&self, state: &'static str) -> ListedGroup {
        ListedGroup::default()
            .with_group_id(self.id.clone().into())
            .with_protocol_type(K::NAME.into())
            .with_group_state(state.into())
            .with_group_type(K::NAME.into())
    }
}

/// Whether a record with this value fits into a batch, whatever its key is.
pub fn fits(at: &At, value: &impl Field) -> bool {
    at.fits([value.encoded().len() + 2 * STRING_MAX].into_iter())
}

impl GroupShard {
    pub(super) fn find<K: Kind>(&mut self, id: &StrBytes) -> Result<&mut StoredGroup<K>, ApiError> {
        let message = match self.groups.get_mut(id).map(K::of) {
            Some(Some(group)) => return Ok(group),
            Some(None) => format!("Group {id} is not a {} group.", K::NAME),
            None => format!("Group {id} not found."),
        };
        refuse(ErrorCode::GroupIdNotFound, message)
    }

    /// A new group begins with epoch 1, because members send epoch 0 to join.
    pub(super) fn find_or_create<K: Kind>(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        id: &StrBytes,
    ) -> Result<&mut StoredGroup<K>, ApiError> {
        if !self.groups.contains_key(id) {
            let mut group = StoredGroup::<K> {
                id: owned(id),
                ..StoredGroup::default()
            };
            group.raise_epoch(records, |_| {});
            group.set_targets(at, records, Vec::new());
            self.groups.insert(group.id.clone(), K::wrap(group));
        }
        self.find(id)
    }

    pub(super) fn remove_member<K: Kind>(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        group_id: &StrBytes,
        id: &StrBytes,
    ) -> Result<(), ApiError> {
        let group = self.find::<K>(group_id)?;
        group.member(id)?;
        group.write(records, Fact::Current(owned(id), None));
        group.write(records, Fact::Target(owned(id), None));
        group.write(records, Fact::Member(owned(id), None));
        group.raise_epoch(records, |_| {});
        self.forget_timers(group_id, id);
        self.schedule_expiry_check(at);
        Ok(())
    }

    /// The first record of a group replaces a group that has only offsets.
    pub(super) fn replay_stored<K: Kind>(&mut self, record: StoredRecord<K>) {
        let StoredRecord { group: id, fact } = record;
        match self.groups.get_mut(&id).and_then(K::of) {
            Some(_) if matches!(fact, Fact::Group(None)) => drop(self.groups.remove(&id)),
            Some(group) => group.apply(fact),
            None if map_value!(&fact, |_| ()).is_some() => {
                let mut group = StoredGroup::<K> {
                    id: id.clone(),
                    ..StoredGroup::default()
                };
                group.apply(fact);
                self.groups.insert(id, K::wrap(group));
            }
            None => {}
        }
    }
}
