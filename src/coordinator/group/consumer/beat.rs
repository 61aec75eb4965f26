//! Decides a ConsumerGroupHeartbeat: members join, report what they have, and learn what they
//! should have. Pure.
//!
//! One heartbeat takes these steps, each only if necessary:
//! 1. find the member, or create it;
//! 2. store its subscription;
//! 3. raise the epoch of the group, if subscriptions or their topics have changed;
//! 4. compute the target assignment of all members, unless a large group has just got one;
//! 5. move this member towards its target.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::consumer_group_heartbeat_response::{
    Assignment, TopicPartitions as Assigned,
};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use super::assignor::{Assignor, Subscriber, prefer_own_racks};
use super::find::{Found, find};
use super::group::ConsumerGroup;
use super::heartbeat::Heartbeat;
use super::subscribe::update;
use super::subscriptions::{Topics, names};
use crate::group::config::GroupConfig;
use crate::group::pace::{interval_ms, may_assign};
use crate::group::reconcile::{Target, reconcile};
use crate::group::record::Record;
use crate::group::record::consumer::{Fact, GroupEpoch, ResolvedRegex, TargetEpoch};
use crate::group::record::member::{Current, Member, MemberState, Owned, Partition, by_topic};
use crate::group::refusal::refuse;
use crate::shard::At;
use klamm_base::{ApiError, ErrorCode};

/// The decision about a heartbeat.
pub struct Beat {
    pub response: ConsumerGroupHeartbeatResponse,
    pub records: Vec<Record>,
    pub member_id: StrBytes,
    /// Milliseconds for the member to revoke partitions, if it must.
    pub revocation: Option<i32>,
    /// The member that this one replaces.
    pub replaced: Option<StrBytes>,
}

pub fn beat(
    group: &ConsumerGroup,
    config: &GroupConfig,
    at: &At,
    heartbeat: &Heartbeat,
) -> Result<Beat, ApiError> {
    let reported = reported(&heartbeat.request);
    let Found {
        id,
        member,
        replaces,
    } = find(group, config, heartbeat, reported.as_ref())?;
    let mut decision = Decision {
        group,
        at,
        heartbeat,
        reported,
        id,
        member,
        replaces,
        regexes: Cow::Borrowed(&group.regexes),
        epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        records: Vec::new(),
    };
    decision.replace_predecessor();
    let is_changed = decision.update_subscription()?;
    let topics = decision.update_epoch(is_changed);
    let target = decision.update_target(topics.as_ref());
    let next = decision.move_towards(&target)?;
    let revokes = next.state == MemberState::UnrevokedPartitions;
    Ok(Beat {
        response: decision.respond(&next),
        records: decision.records,
        member_id: decision.id,
        revocation: revokes.then_some(decision.member.subscription.rebalance_timeout_ms),
        replaced: decision.replaces,
    })
}

/// The partitions that the member has, if it says so.
fn reported(request: &ConsumerGroupHeartbeatRequest) -> Option<BTreeSet<Partition>> {
    let topics = request.topic_partitions.as_ref()?.iter();
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(|n| (topic.topic_id, *n)));
    Some(partitions.collect())
}

/// A decision in progress. The group changes only when the records are replayed, so the steps keep
/// its new values here.
struct Decision<'a> {
    group: &'a ConsumerGroup,
    at: &'a At,
    heartbeat: &'a Heartbeat,
    reported: Option<BTreeSet<Partition>>,
    id: StrBytes,
    /// With its new subscription and its old assignment.
    member: Member,
    /// The id of the member whose place this one takes.
    replaces: Option<StrBytes>,
    regexes: Cow<'a, BTreeMap<StrBytes, ResolvedRegex>>,
    epoch: GroupEpoch,
    assignment_epoch: i32,
    records: Vec<Record>,
}

impl Decision<'_> {
    fn write(&mut self, fact: Fact) {
        self.records.push(self.group.record(fact));
    }

    /// Whether the member needs all its records, also those that have not changed.
    fn is_new_member(&self) -> bool {
        self.replaces.is_some() || self.group.member(&self.id).is_none()
    }

    fn is_assignment_due(&self) -> bool {
        self.epoch.epoch > self.group.assignment_epoch
    }

    fn may_assign(&self) -> bool {
        let group = self.group;
        may_assign(group.members().len(), self.at.wall_ms - group.assigned_at)
    }

    fn others(&self) -> impl Iterator<Item = (&StrBytes, &Member)> {
        let members = self.group.members();
        members.filter(|(id, _)| **id != self.id && Some(*id) != self.replaces.as_ref())
    }

    /// A static member with a new id takes over the target of its old id.
    fn replace_predecessor(&mut self) {
        if let Some(old) = &self.replaces {
            self.records.extend(self.group.tombstones_of(old));
            self.write(Fact::Target(
                self.id.clone(),
                self.group.target(old).cloned(),
            ));
        }
    }

    /// Returns whether the change can affect the assignment.
    fn update_subscription(&mut self) -> Result<bool, ApiError> {
        let before = self.member.subscription.clone();
        self.regexes = update(
            self.group,
            &self.id,
            &mut self.member,
            self.heartbeat,
            self.at.wall_ms,
            &mut self.records,
        )?;
        let now = &self.member.subscription;
        let is_changed = before.topics != now.topics
            || before.regex != now.regex
            || before.rack_id != now.rack_id;
        if self.is_new_member() || before != *now {
            self.write(Fact::Member(self.id.clone(), Some(now.clone())));
        }
        Ok(is_changed)
    }

    /// Returns the subscribed topics, if they were compared with the metadata.
    fn update_epoch(&mut self, is_subscription_changed: bool) -> Option<Topics> {
        let (group, metadata) = (self.group, &self.heartbeat.metadata);
        // A member must get an epoch above 0, also without topics.
        let mut is_changed = is_subscription_changed || group.epoch() == 0;
        let is_due = self.is_assignment_due();
        let must_compare = is_changed
            || is_due
            || matches!(&self.regexes, Cow::Owned(new) if *new != group.regexes)
            || group.compared_with != metadata.offset();
        if !must_compare {
            return None;
        }
        if (is_changed || is_due) && !self.may_assign() {
            // The heartbeat that computes the assignment compares the topics.
            self.set_epoch(is_changed, group.epoch.metadata_hash);
            return None;
        }
        let others = self.others().map(|(_, other)| &other.subscription);
        let all = others.chain([&self.member.subscription]);
        let topics = Topics::of(all.flat_map(|it| names(it, &self.regexes)), metadata);
        let metadata_hash = topics.hash();
        // If an assignment is due anyway, it takes the new topics into account.
        is_changed |= metadata_hash != group.epoch.metadata_hash && !is_due;
        self.set_epoch(is_changed, metadata_hash);
        Some(topics)
    }

    fn set_epoch(&mut self, is_changed: bool, metadata_hash: i64) {
        self.epoch = GroupEpoch {
            epoch: self.group.epoch() + i32::from(is_changed),
            metadata_hash,
        };
        if self.epoch != self.group.epoch {
            self.write(Fact::Group(Some(self.epoch)));
        }
    }

    /// Computes the targets of all members if they are outdated. Returns the target of this member.
    fn update_target(&mut self, topics: Option<&Topics>) -> BTreeSet<Partition> {
        let Some(topics) = topics.filter(|_| self.is_assignment_due() && self.may_assign()) else {
            let id = self.replaces.as_ref().unwrap_or(&self.id);
            return self.group.target(id).cloned().unwrap_or_default();
        };
        let (changed, own) = self.assign(topics);
        self.records.extend(changed);
        self.assignment_epoch = self.epoch.epoch;
        self.write(Fact::TargetEpoch(Some(TargetEpoch {
            epoch: self.epoch.epoch,
            timestamp: self.at.wall_ms,
        })));
        own
    }

    /// The records of the targets that change, and the target of this member.
    fn assign(&self, topics: &Topics) -> (Vec<Record>, BTreeSet<Partition>) {
        let group = self.group;
        let members: Vec<_> = [(&self.id, &self.member)]
            .into_iter()
            .chain(self.others())
            .collect();
        let mut subscribers: Vec<Subscriber<'_>> = members
            .iter()
            .map(|(id, member)| Subscriber {
                id,
                instance_id: member.subscription.instance_id.as_ref(),
                topics: topics.subscribed(&member.subscription, &self.regexes),
                present: group.target(id),
            })
            .collect();
        // A new id of a static member has the target of the old one.
        if let Some(old) = &self.replaces {
            subscribers[0].present = group.target(old);
        }
        let assignor = preferred_assignor(&members);
        let mut targets = assignor.assign(&subscribers, &topics.partitions);
        if assignor == Assignor::Uniform {
            let racks: Vec<_> = members
                .iter()
                .map(|(_, it)| it.subscription.rack_id.as_deref())
                .collect();
            prefer_own_racks(&mut targets, &racks, &topics.racks);
        }
        let changed = subscribers
            .iter()
            .zip(&targets)
            .filter(|(member, target)| member.present != Some(target));
        let records = changed
            .map(|(member, target)| {
                group.record(Fact::Target(member.id.clone(), Some(target.clone())))
            })
            .collect();
        (records, targets.swap_remove(0))
    }

    /// Returns the next assignment of the member.
    fn move_towards(&mut self, partitions: &BTreeSet<Partition>) -> Result<Current, ApiError> {
        let target = Target {
            epoch: self.assignment_epoch,
            partitions,
        };
        let (current, reported) = (&self.member.current, self.reported.as_ref());
        let Some(next) = reconcile(current, target, reported, |it| self.group.is_held(it)) else {
            return refuse(
                ErrorCode::FencedMemberEpoch,
                "The consumer group member is in a unknown state. The member must abandon all its partitions and rejoin.",
            );
        };
        if next != *current || self.is_new_member() {
            self.write(Fact::Current(self.id.clone(), Some(next.clone())));
        }
        Ok(next)
    }

    fn respond(&self, next: &Current) -> ConsumerGroupHeartbeatResponse {
        let request = &self.heartbeat.request;
        let is_full = request.member_epoch == 0
            || request.rebalance_timeout_ms != -1
                && (request.subscribed_topic_names.is_some()
                    || request.subscribed_topic_regex.is_some())
                && self.reported.is_some();
        let is_new = !next.assigned.keys().eq(self.member.current.assigned.keys());
        let interval = interval_ms(
            self.heartbeat.config.heartbeat_interval_ms,
            next.state != MemberState::Stable || self.is_assignment_due(),
            self.at.wall_ms - self.group.assigned_at,
        );
        ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(self.id.clone()))
            .with_member_epoch(next.epoch)
            .with_heartbeat_interval_ms(interval)
            .with_assignment((is_full || is_new).then(|| to_response(&next.assigned)))
    }
}

/// The assignor that most members ask for.
fn preferred_assignor(members: &[(&StrBytes, &Member)]) -> Assignor {
    let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, member) in members {
        if let Some(assignor) = &member.subscription.assignor {
            *votes.entry(assignor.as_str()).or_default() += 1;
        }
    }
    let preferred = votes.into_iter().max_by_key(|(_, votes)| *votes);
    let assignor = preferred.and_then(|(name, _)| Assignor::named(name));
    assignor.unwrap_or(Assignor::ALL[0])
}

/// An assignment as heartbeats return it.
fn to_response(assigned: &Owned) -> Assignment {
    let topics = by_topic(assigned.keys())
        .into_iter()
        .map(|(topic, partitions)| {
            Assigned::default()
                .with_topic_id(topic)
                .with_partitions(partitions)
        });
    Assignment::default().with_topic_partitions(topics.collect())
}
