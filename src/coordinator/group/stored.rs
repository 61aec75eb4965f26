//! What share groups and streams groups have in common: a state that is the last value of each key
//! of their [records](super::record::stored). Pure.
//!
//! A decision first checks its request. Then it applies each record as it writes it, so that its
//! later steps see the earlier ones. Replaying the same records again changes nothing.

use std::collections::BTreeMap;
use std::fmt::Debug;

use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;

use super::pace::may_assign;
use super::record::Record;
use super::record::stored::{Fact, Schema, StoredRecord, TargetEpoch};
use super::refusal::refuse;
use crate::shard::At;
use crate::wire::STRING_MAX;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::fields::Field;

/// A kind of group.
pub trait Kind: Schema {
    /// The type in ListGroups.
    const NAME: &'static str;
    /// State that is lost with the shard.
    type Live: Clone + Debug + Default + PartialEq;

    fn epoch(group: &mut Self::Group) -> &mut i32;
    fn record(record: StoredRecord<Self>) -> Record;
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

    pub(super) fn apply(&mut self, fact: Fact<K>) {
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

    /// Deletes the records of a member.
    pub fn forget(&mut self, records: &mut Vec<Record>, id: &StrBytes) {
        self.write(records, Fact::Current(id.clone(), None));
        self.write(records, Fact::Target(id.clone(), None));
        self.write(records, Fact::Member(id.clone(), None));
    }

    /// Stores new metadata with the next epoch, which makes the target assignment outdated.
    pub fn raise_epoch(&mut self, records: &mut Vec<Record>, change: impl FnOnce(&mut K::Group)) {
        let mut metadata = self.metadata.clone();
        change(&mut metadata);
        *K::epoch(&mut metadata) += 1;
        self.write(records, Fact::Group(Some(metadata)));
    }

    pub fn may_assign(&self, at: &At) -> bool {
        may_assign(
            self.members.len(),
            at.wall_ms - self.target.assignment_timestamp,
        )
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
