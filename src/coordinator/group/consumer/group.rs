//! The state of a consumer group: everything that its records say. Pure.
//!
//! Invariant: `owners` names exactly the partitions that members hold, each with its member.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;

use crate::group::record::Record;
use crate::group::record::consumer::{ConsumerRecord, Fact, GroupEpoch, ResolvedRegex};
use crate::group::record::member::{AWAY, Current, Member, Partition};
use klamm_base::ids::{Offset, TimestampMs};

/// The type of these groups, and their protocol type.
pub const CONSUMER: &str = "consumer";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsumerGroupState {
    Empty,
    /// The target assignment is older than the group.
    Assigning,
    /// Some members do not have their target assignment yet.
    Reconciling,
    Stable,
}

impl ConsumerGroupState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct ConsumerGroup {
    pub id: StrBytes,
    pub(super) epoch: GroupEpoch,
    pub(super) assignment_epoch: i32,
    pub(super) assigned_at: TimestampMs,
    pub(super) members: BTreeMap<StrBytes, Member>,
    /// Member ids by instance id.
    pub(in crate::group) instances: BTreeMap<StrBytes, StrBytes>,
    /// What each member should have at the assignment epoch.
    pub(super) targets: BTreeMap<StrBytes, BTreeSet<Partition>>,
    pub(super) regexes: BTreeMap<StrBytes, ResolvedRegex>,
    owners: BTreeMap<Partition, StrBytes>,
    /// Offset of the metadata with which the subscriptions were last compared. Lost with the shard.
    pub(in crate::group) compared_with: Offset,
    /// What SyncGroup returns to each classic member. Lost with the shard.
    pub(in crate::group) joined: BTreeMap<StrBytes, Bytes>,
}

impl ConsumerGroup {
    pub fn new(id: StrBytes) -> Self {
        Self {
            id,
            epoch: GroupEpoch::default(),
            assignment_epoch: 0,
            assigned_at: 0,
            joined: BTreeMap::new(),
            members: BTreeMap::new(),
            instances: BTreeMap::new(),
            targets: BTreeMap::new(),
            regexes: BTreeMap::new(),
            owners: BTreeMap::new(),
            compared_with: -1,
        }
    }

    /// The part that survives a restart.
    pub fn stored(&self) -> Self {
        Self {
            compared_with: -1,
            joined: BTreeMap::new(),
            ..self.clone()
        }
    }

    pub fn epoch(&self) -> i32 {
        self.epoch.epoch
    }

    pub fn state(&self) -> ConsumerGroupState {
        let is_reconciled =
            |member: &Member| member.current.is_reconciled_to(self.assignment_epoch);
        if self.members.is_empty() {
            ConsumerGroupState::Empty
        } else if self.epoch.epoch > self.assignment_epoch {
            ConsumerGroupState::Assigning
        } else if self.members.values().all(is_reconciled) {
            ConsumerGroupState::Stable
        } else {
            ConsumerGroupState::Reconciling
        }
    }

    pub fn members(&self) -> impl ExactSizeIterator<Item = (&StrBytes, &Member)> {
        self.members.iter()
    }

    pub fn member(&self, id: &StrBytes) -> Option<&Member> {
        self.members.get(id)
    }

    pub(super) fn target(&self, member: &StrBytes) -> Option<&BTreeSet<Partition>> {
        self.targets.get(member)
    }

    /// Whether a member holds this partition.
    pub(super) fn is_held(&self, partition: &Partition) -> bool {
        self.owners.contains_key(partition)
    }

    /// Whether a member subscribes to a topic, by its name or a regular expression.
    pub fn is_subscribed_to(&self, topic: &StrBytes) -> bool {
        let by_name = |member: &Member| member.subscription.topics.contains(topic);
        self.members.values().any(by_name)
            || self
                .regexes
                .values()
                .any(|regex| regex.topics.contains(topic))
    }

    /// With repetitions.
    pub fn subscribed_topics(&self) -> impl Iterator<Item = &StrBytes> {
        let named = self.members.values().flat_map(|it| &it.subscription.topics);
        named.chain(self.regexes.values().flat_map(|it| &it.topics))
    }

    pub fn listed(&self) -> ListedGroup {
        ListedGroup::default()
            .with_group_id(self.id.clone().into())
            .with_protocol_type(StrBytes::from_static_str(CONSUMER))
            .with_group_state(StrBytes::from_static_str(self.state().name()))
            .with_group_type(StrBytes::from_static_str(CONSUMER))
    }

    /// A record about this group.
    pub(super) fn record(&self, fact: Fact) -> Record {
        Record::Consumer(Box::new(ConsumerRecord {
            group: self.id.clone(),
            fact,
        }))
    }

    /// Removes a member from the log. Its assignment goes first, so that a part of these records
    /// never leaves partitions without a member.
    pub(super) fn tombstones_of(&self, member: &StrBytes) -> [Record; 3] {
        [
            self.record(Fact::Current(member.clone(), None)),
            self.record(Fact::Target(member.clone(), None)),
            self.record(Fact::Member(member.clone(), None)),
        ]
    }

    /// Removes the whole group from the log.
    pub fn tombstones(&self) -> Vec<Record> {
        let members = self.members.keys().flat_map(|id| self.tombstones_of(id));
        let regexes = self.regexes.keys().cloned();
        members
            .chain(regexes.map(|regex| self.record(Fact::Regex(regex, None))))
            .chain([
                self.record(Fact::TargetEpoch(None)),
                self.record(Fact::Group(None)),
            ])
            .collect()
    }

    /// Applies a record, except for the tombstone of the group itself.
    pub(in crate::group) fn replay(&mut self, fact: Fact) {
        match fact {
            Fact::Group(epoch) => self.epoch = epoch.unwrap_or_default(),
            Fact::TargetEpoch(epoch) => {
                let target = epoch.unwrap_or_default();
                (self.assignment_epoch, self.assigned_at) = (target.epoch, target.timestamp);
            }
            Fact::Target(member, Some(partitions)) => {
                self.targets.insert(member, partitions);
            }
            Fact::Target(member, None) => drop(self.targets.remove(&member)),
            Fact::Regex(regex, Some(resolved)) => {
                self.regexes.insert(regex, resolved);
            }
            Fact::Regex(regex, None) => drop(self.regexes.remove(&regex)),
            Fact::Member(id, Some(subscription)) => {
                if let Some(instance_id) = &subscription.instance_id {
                    self.instances.insert(instance_id.clone(), id.clone());
                }
                self.members.entry(id).or_default().subscription = subscription;
            }
            Fact::Member(id, None) => self.remove_member(&id),
            Fact::Current(id, None) => {
                self.release(&id);
                if let Some(member) = self.members.get_mut(&id) {
                    member.current = Current::default();
                }
            }
            Fact::Current(id, Some(current)) => {
                self.release(&id);
                for partition in current.held() {
                    self.owners.insert(*partition, id.clone());
                }
                self.members.entry(id).or_default().current = current;
            }
        }
    }

    fn remove_member(&mut self, id: &StrBytes) {
        self.release(id);
        self.joined.remove(id);
        let Some(gone) = self.members.remove(id) else {
            return;
        };
        if let Some(instance_id) = &gone.subscription.instance_id
            && self.instances.get(instance_id) == Some(id)
        {
            self.instances.remove(instance_id);
        }
    }

    /// The partitions of a member have no owner any more.
    fn release(&mut self, id: &StrBytes) {
        let Some(member) = self.members.get(id) else {
            return;
        };
        for partition in member.current.held() {
            if self.owners.get(partition) == Some(id) {
                self.owners.remove(partition);
            }
        }
    }

    /// Whether a static member has left for a while.
    pub(super) fn is_away(member: &Member) -> bool {
        member.current.epoch == AWAY
    }

    #[cfg(test)]
    pub fn assert_invariants(&self) {
        let held = |(id, member): (&StrBytes, &Member)| {
            let held = member.current.held().copied().collect::<Vec<_>>();
            held.into_iter()
                .map(|partition| (partition, id.clone()))
                .collect::<Vec<_>>()
        };
        let held: Vec<_> = self.members.iter().flat_map(held).collect();
        assert_eq!(
            held.len(),
            self.owners.len(),
            "a partition has two owners: {self:?}"
        );
        assert_eq!(BTreeMap::from_iter(held), self.owners);
        assert!(self.assignment_epoch <= self.epoch.epoch);
        for member in self.members.values() {
            assert!(member.current.epoch <= self.assignment_epoch);
        }
        let instances = self.members.iter().filter_map(|(id, member)| {
            Some((member.subscription.instance_id.clone()?, id.clone()))
        });
        assert_eq!(instances.collect::<BTreeMap<_, _>>(), self.instances);
    }
}
