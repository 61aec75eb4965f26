//! The groups and offsets of one partition of `__consumer_offsets`: dispatches requests and applies
//! records. The other files each decide some requests, with the groups, offsets and timers of the
//! shard. Pure.
//!
//! The last record of each group and all offsets are durable ([`GroupShard::durable`]). The rest
//! (waiting requests, sessions, groups in a rebalance) is lost with the shard, and the members
//! restore it. Invariant: durable state changes only by replay. Classic groups change their live
//! state when they decide, and replay only stores the record.

mod assignments;
mod classic_members;
pub mod commit;
mod consumer;
mod delete;
pub mod describe;
mod expiry;
mod facts;
pub mod fetch;
pub mod group;
mod idle;
mod late_members;
mod membership;
mod rebalances;
mod renames;
mod resets;
mod restores;
mod sessions;
mod share;
mod starts;
mod stored;
mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use self::group::Group;
use self::renames::Misplaced;
use super::churn::Churn;
use super::classic::ClassicGroup;
use super::classic::step::{Reply, Step};
use super::config::GroupConfig;
use super::consumer::ConsumerGroup;
use super::offsets::Offsets;
use super::record::classic::GroupMetadataValue;
use super::record::consumer::{ConsumerRecord, Fact};
use super::record::share::Share;
use super::record::streams::Streams;
use super::record::{Record, owned};
use super::request::{GroupRequest, GroupResponse, Sender};
use super::share::group::ShareGroup;
use super::streams::group::StreamsGroup;
use super::timer::Timer;
use crate::shard::{
    At, Effects, Position, RequestId, Shard, TransactionResult, Undecodable, Write,
};
use crate::timers::Timers;
use klamm_base::events::Event;
use klamm_base::ids::{ProducerId, TimestampMs};
use klamm_base::time::{ExpiryClock, Mono};

/// The results of a decision about classic groups.
fn finish(step: Step<'_>) -> Effects<GroupShard> {
    let replies = step.replies.into_iter().map(|(id, reply)| match reply {
        Reply::Join(response) => (id, response.into()),
        Reply::Sync(response) => (id, response.into()),
    });
    Effects {
        write: Write::Records(step.records),
        replies: replies.collect(),
    }
}

/// A decision with records and one reply.
fn decide<R: Into<GroupResponse>>(
    id: RequestId,
    decision: impl FnOnce(&mut Vec<Record>) -> R,
) -> Effects<GroupShard> {
    let mut records = Vec::new();
    let replies = vec![(id, decision(&mut records).into())];
    Effects {
        write: Write::Records(records),
        replies,
    }
}

/// Everything of a shard that survives a restart.
#[derive(Debug, Default, PartialEq)]
pub struct Durable {
    pub classic: BTreeMap<StrBytes, GroupMetadataValue>,
    pub consumer: Vec<ConsumerGroup>,
    pub share: Vec<ShareGroup>,
    pub streams: Vec<StreamsGroup>,
    pub offsets: Offsets,
}

#[derive(Debug)]
pub struct GroupShard {
    config: Arc<GroupConfig>,
    pub(super) groups: BTreeMap<StrBytes, Group>,
    pub(super) offsets: Offsets,
    misplaced: Misplaced,
    timers: Timers<Timer>,
    expiry_clock: ExpiryClock,
    /// The events of the current decision.
    events: Vec<Event>,
    /// Of the groups whose members have changed lately.
    churn: Churn,
    /// The groups whose last commit from outside came from a tool, and not from a consumer.
    set_by_tool: BTreeSet<StrBytes>,
    /// The groups that existed when the shard was loaded.
    inherited: BTreeSet<StrBytes>,
    /// The time of the last record of each group. The last member writes one when it leaves.
    last_active: BTreeMap<StrBytes, TimestampMs>,
    grown_by: usize,
}

impl GroupShard {
    pub fn new(config: Arc<GroupConfig>) -> Self {
        Self {
            config,
            groups: BTreeMap::new(),
            offsets: Offsets::default(),
            misplaced: Misplaced::default(),
            timers: Timers::default(),
            expiry_clock: ExpiryClock::default(),
            events: Vec::new(),
            churn: Churn::default(),
            set_by_tool: BTreeSet::new(),
            inherited: BTreeSet::new(),
            last_active: BTreeMap::new(),
            grown_by: 0,
        }
    }

    pub fn group(&self, id: &StrBytes) -> Option<&Group> {
        self.groups.get(id)
    }

    /// Everything that survives a restart.
    pub fn durable(&self) -> Durable {
        let mut durable = Durable {
            offsets: self.offsets.clone(),
            ..Durable::default()
        };
        for (id, group) in &self.groups {
            match group {
                Group::Classic(group) => {
                    let stored = group.stored().map(|stored| (id.clone(), stored.clone()));
                    durable.classic.extend(stored);
                }
                Group::Consumer(group) => durable.consumer.push(group.stored()),
                Group::Share(group) => durable.share.push(group.stored()),
                Group::Streams(group) => durable.streams.push(group.stored()),
            }
        }
        durable
    }

    /// Runs a decision about a classic group; `None` if the group does not exist.
    fn with_classic<R>(
        &mut self,
        at: &At,
        id: &StrBytes,
        decide: impl FnOnce(&mut ClassicGroup, &mut Step<'_>) -> R,
    ) -> Option<(Effects<Self>, R)> {
        let Self {
            config,
            groups,
            timers,
            events,
            ..
        } = self;
        let Some(Group::Classic(group)) = groups.get_mut(id) else {
            return None;
        };
        let mut step = Step::new(at, config, timers, events);
        let outcome = decide(group, &mut step);
        Some((finish(step), outcome))
    }

    /// Handles an expired timer of a group, if the group still exists.
    fn timed(
        &mut self,
        at: &At,
        id: &StrBytes,
        act: impl FnOnce(&mut ClassicGroup, &mut Step<'_>),
    ) -> Effects<Self> {
        self.with_classic(at, id, act)
            .map(|(effects, ())| effects)
            .unwrap_or_default()
    }

    /// Creates a classic group unless there is a group with this id.
    fn create_classic(&mut self, at: &At, id: &StrBytes) {
        let id = owned(id);
        let new = || Group::Classic(ClassicGroup::new(id.clone(), Some(at.wall_ms)).into());
        self.groups.entry(id.clone()).or_insert_with(new);
    }

    /// The first record of a consumer group replaces a group that has only offsets.
    fn replay_consumer(&mut self, record: ConsumerRecord) {
        let ConsumerRecord { group: id, fact } = record;
        if let Some(Group::Consumer(group)) = self.groups.get_mut(&id) {
            match fact {
                Fact::Group(None) => self.remove_group(&id),
                fact => group.replay(fact),
            }
        } else if !fact.is_tombstone() {
            let mut group = Box::new(ConsumerGroup::new(id.clone()));
            group.replay(fact);
            self.groups.insert(id, Group::Consumer(group));
        }
    }

    /// A commit without a membership creates a simple group, which has only offsets.
    fn replay_commit_of(&mut self, id: &StrBytes, time: TimestampMs) {
        if self.note_activity(id, time) {
            let new = || Group::Classic(ClassicGroup::new(id.clone(), None).into());
            self.groups.entry(id.clone()).or_insert_with(new);
        }
    }

    fn remove_group(&mut self, id: &StrBytes) {
        self.groups.remove(id);
        self.churn.forget(id);
        self.set_by_tool.remove(id);
        self.inherited.remove(id);
        self.last_active.remove(id);
        self.timers.cancel(&Timer::Join(id.clone()));
        self.timers.cancel(&Timer::Sync(id.clone()));
    }
}

impl Shard for GroupShard {
    type Record = Record;
    type Request = GroupRequest;
    type Response = GroupResponse;

    fn encode(record: &Record) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, Undecodable> {
        Record::decode(key, value)
    }

    fn replay(&mut self, position: Position, record: Record) {
        match record {
            Record::OffsetCommit { key, value } => {
                if let Some(value) = &value {
                    self.replay_commit_of(&key.group, value.commit_timestamp);
                }
                self.grown_by += self.offsets.replay(position, key, value);
            }
            Record::Start(record) => {
                if record.value.is_some() {
                    self.replay_commit_of(&record.group, position.timestamp);
                }
                self.grown_by += self.offsets.replay_start(*record);
            }
            Record::GroupMetadata { group, value: None } => {
                if let Some(Group::Classic(_)) = self.groups.get(&group) {
                    self.remove_group(&group);
                }
            }
            Record::GroupMetadata {
                group,
                value: Some(value),
            } => {
                let new = || Group::Classic(ClassicGroup::new(group.clone(), None).into());
                if let Group::Classic(group) = self.groups.entry(group.clone()).or_insert_with(new)
                {
                    group.set_stored(value);
                }
                self.note_activity(&group, position.timestamp);
            }
            Record::Consumer(record) => {
                if !record.fact.is_tombstone() {
                    self.note_activity(&record.group, position.timestamp);
                }
                self.replay_consumer(*record);
            }
            Record::Share(record) => self.replay_stored(*record, position.timestamp),
            Record::Streams(record) => self.replay_stored(*record, position.timestamp),
        }
    }

    fn grown_by(&self) -> usize {
        self.grown_by
    }

    fn replay_end_transaction(&mut self, producer_id: ProducerId, result: TransactionResult) {
        self.offsets.replay_end_transaction(producer_id, result);
    }

    fn loaded(&mut self, at: &At) -> Effects<Self> {
        self.expiry_clock = ExpiryClock::new(at.now, at.wall_ms);
        self.restore_sessions(at);
        self.find_misplaced(at);
        self.inherited = self.groups.keys().cloned().collect();
        let Self {
            config,
            groups,
            timers,
            events,
            ..
        } = self;
        let mut step = Step::new(at, config, timers, events);
        for group in groups.values_mut() {
            let Group::Classic(group) = group else {
                continue;
            };
            group.restore();
            for member in group
                .members()
                .map(|member| member.id.clone())
                .collect::<Vec<_>>()
            {
                group.renew_session(&mut step, &member);
            }
            if group.members().len() > step.config.group.group_max_size as usize {
                // The limit may have been reduced. A rebalance lets the members commit before some
                // are removed.
                group
                    .prepare_rebalance(&mut step, "the group has more members than group.max.size");
            }
        }
        if !groups.is_empty() {
            step.schedule_expiry_check();
        }
        finish(step)
    }

    fn may_write(request: &GroupRequest) -> bool {
        !matches!(
            request,
            GroupRequest::Heartbeat(_)
                | GroupRequest::OffsetFetch { .. }
                | GroupRequest::Describe { .. }
                | GroupRequest::DescribeConsumer(_)
                | GroupRequest::ShareGroup(_)
                | GroupRequest::StreamsGroup(_)
                | GroupRequest::List(_)
                | GroupRequest::Facts(_)
                | GroupRequest::Readers(_)
                | GroupRequest::IdleGroups
        )
    }

    fn handle(&mut self, at: &At, id: RequestId, request: GroupRequest) -> Effects<Self> {
        self.follow_members(at);
        match request {
            GroupRequest::Join(joining) => self.join(at, id, *joining),
            GroupRequest::ShareHeartbeat(heartbeat) => decide(id, |records| {
                let (request, client) = (&heartbeat.request, &heartbeat.client);
                let beat = self.share_heartbeat(at, records, &heartbeat);
                self.report_heartbeat(records, &request.member_id, request.member_epoch, client);
                beat
            }),
            GroupRequest::StreamsHeartbeat(heartbeat) => decide(id, |records| {
                let (request, client) = (&heartbeat.request, &heartbeat.client);
                let beat = self.streams_heartbeat(at, records, &heartbeat);
                self.report_heartbeat(records, &request.member_id, request.member_epoch, client);
                beat
            }),
            GroupRequest::ShareGroup(group) => {
                Effects::reply(id, self.find::<Share>(&group).map(|it| it.stored()).into())
            }
            GroupRequest::StreamsGroup(group) => Effects::reply(
                id,
                self.find::<Streams>(&group)
                    .map(|it| Box::new(it.stored()))
                    .into(),
            ),
            GroupRequest::ChangeShareOffsets {
                group,
                change,
                metadata,
            } => decide(id, |records| {
                self.change_share_offsets(at, records, &group, change, &metadata)
            }),
            GroupRequest::EndStateChange { change, is_done } => decide(id, |records| {
                self.find::<Share>(&change.group)?
                    .end_change(records, &change, is_done)
            }),
            GroupRequest::ConsumerHeartbeat(heartbeat) => {
                self.consumer_heartbeat(at, id, &heartbeat)
            }
            GroupRequest::DescribeConsumer(asked) => {
                Effects::reply(id, self.describe_consumer_groups(&asked).into())
            }
            GroupRequest::Sync(request) => self.sync(at, id, request),
            GroupRequest::Heartbeat(request) => self.heartbeat(at, id, &request),
            GroupRequest::Leave(request) => self.leave(at, id, &request),
            GroupRequest::OffsetCommit { request, version } => {
                self.commit_offsets(at, id, version, &request, None)
            }
            GroupRequest::OutsideCommit {
                request,
                version,
                outsider,
            } => {
                let copier = Some(outsider.sender);
                let copier = copier.filter(|it| matches!(it, Sender::Link | Sender::Restore));
                let effects = self.commit_offsets(at, id, version, &request, copier);
                if copier.is_none()
                    && let Write::Records(records) = &effects.write
                {
                    self.report_reset(records, *outsider);
                }
                effects
            }
            GroupRequest::TxnOffsetCommit {
                request,
                version,
                topic_ids,
                guard,
            } => self.commit_transactional_offsets(at, id, version, &request, &topic_ids, guard),
            GroupRequest::OffsetFetch {
                request,
                require_stable,
                metadata,
            } => Effects::reply(
                id,
                self.fetch_offsets(&request, require_stable, &metadata)
                    .into(),
            ),
            GroupRequest::StoreStarts { group, starts } => {
                self.store_starts(at, id, &group, starts)
            }
            GroupRequest::OffsetDelete(request, by) => self.delete_offsets(at, id, &request, by),
            GroupRequest::Describe { groups, version } => {
                Effects::reply(id, self.describe(&groups, version).into())
            }
            GroupRequest::List(filter) => Effects::reply(id, self.list(&filter).into()),
            GroupRequest::Delete(groups, by) => self.delete_groups(id, &groups, &by),
            GroupRequest::Facts(inquiry) => Effects::reply(id, self.facts(at, &inquiry).into()),
            GroupRequest::Readers(inquiry) => Effects::reply(id, self.readers(at, &inquiry).into()),
            GroupRequest::IdleGroups => Effects::reply(id, self.idle_groups().into()),
            GroupRequest::ExpireIdle(time) => self.expire_idle(id, time),
            GroupRequest::EndTransaction(end) => {
                self.resume_moves(at);
                Effects {
                    write: Write::Marker(end),
                    replies: vec![(id, GroupResponse::Done(()))],
                }
            }
            GroupRequest::TopicsDeleted(topics) => self.topics_deleted(at, id, &topics),
            GroupRequest::RestoreBegan(topic) => self.restore_began(at, id, &topic),
            GroupRequest::Reconfigure(config) => self.reconfigure(at, id, config),
        }
    }

    fn take_events(&mut self) -> Vec<Event> {
        self.events.iter().for_each(|it| self.churn.note_event(it));
        std::mem::take(&mut self.events)
    }

    fn next_deadline(&self) -> Option<Mono> {
        self.timers.next_deadline()
    }

    fn on_time(&mut self, at: &At) -> Effects<Self> {
        self.follow_members(at);
        match self.timers.pop_due(at.now) {
            None => Effects::default(),
            Some(Timer::Expiry) => self.expire(at),
            Some(Timer::Names) => self.follow_names(at),
            Some(Timer::Session { group, member }) => match self.groups.get(&group) {
                Some(Group::Consumer(_) | Group::Share(_) | Group::Streams(_)) => {
                    self.fence(at, &group, &member, "its session expired")
                }
                _ => self.timed(at, &group, |group, step| {
                    group.on_session_timeout(step, &member)
                }),
            },
            Some(Timer::Revocation { group, member }) => {
                let why = "it did not revoke its partitions in time";
                self.fence(at, &group, &member, why)
            }
            Some(Timer::Restore { group, member }) => self.remove_for_restore(at, &group, member),
            Some(Timer::Join(group)) => self.timed(at, &group, ClassicGroup::on_join_timeout),
            Some(Timer::Sync(group)) => self.timed(at, &group, ClassicGroup::on_sync_timeout),
        }
    }
}
