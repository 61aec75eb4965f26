//! Finds, creates and replays share groups and streams groups, and removes their members. Pure.

use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Variant;
use crate::group::record::stored::{Fact, StoredRecord};
use crate::group::record::{Record, owned};
use crate::group::refusal::refuse;
use crate::group::stored::StoredGroup;
use crate::shard::At;
use klamm_base::ids::TimestampMs;
use klamm_base::{ApiError, ErrorCode};

impl GroupShard {
    pub(super) fn find<K: Variant>(
        &mut self,
        id: &StrBytes,
    ) -> Result<&mut StoredGroup<K>, ApiError> {
        let message = match self.groups.get_mut(id).map(K::of) {
            Some(Some(group)) => return Ok(group),
            Some(None) => format!("Group {id} is not a {} group.", K::NAME),
            None => format!("Group {id} not found."),
        };
        refuse(ErrorCode::GroupIdNotFound, message)
    }

    /// A new group begins with epoch 1, because members send epoch 0 to join.
    pub(super) fn find_or_create<K: Variant>(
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

    pub(super) fn remove_member<K: Variant>(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        group_id: &StrBytes,
        id: &StrBytes,
    ) -> Result<(), ApiError> {
        let group = self.find::<K>(group_id)?;
        group.member(id)?;
        group.forget(records, &owned(id));
        group.raise_epoch(records, |_| {});
        self.forget_timers(group_id, id);
        self.schedule_expiry_check(at);
        Ok(())
    }

    /// The first record of a group replaces a group that has only offsets.
    pub(super) fn replay_stored<K: Variant>(&mut self, record: StoredRecord<K>, time: TimestampMs) {
        let StoredRecord { group: id, fact } = record;
        if !fact.is_tombstone() {
            self.note_activity(&id, time);
        }
        match self.groups.get_mut(&id).and_then(K::of) {
            Some(_) if matches!(fact, Fact::Group(None)) => self.remove_group(&id),
            Some(group) => group.apply(fact),
            None if !fact.is_tombstone() => {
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
