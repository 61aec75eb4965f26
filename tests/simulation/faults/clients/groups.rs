//! A member of a consumer group that commits offsets, and a member of a share group.

use std::net::SocketAddr;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, OffsetCommitRequest, ShareFetchRequest,
    ShareGroupHeartbeatRequest,
};
use uuid::Uuid;

use super::client::{COMMITTED, Client, batches, input_of, records_of};
use crate::faults::history::{Delivery, Register, Span};
use crate::faults::plan::{Partition, Plan, Topic, Workload};
use crate::faults::wire::{Attempt, Coordinator, Failure, check, text, topic_in};
use klamm_base::ErrorCode;
use klamm_base::ids::Offset;
use klamm_client::cluster::topic_name;
use klamm_protocol::share::ShareTopic;

pub const GROUP: &str = "readers";
pub const SHARE_GROUP: &str = "workers";
/// It begins at the end of a run.
pub const LATE_SHARE_GROUP: &str = "latecomers";
pub const SLOW_GROUP: &str = "sleepers";
pub const MOVING_GROUP: &str = "movers";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

#[derive(Default)]
pub struct GroupMember {
    /// 0 after a failure, to join again.
    epoch: i32,
    offset: i64,
}

impl GroupMember {
    pub async fn round(&mut self, client: &mut Client) -> Attempt<()> {
        let coordinator = Coordinator::Group(GROUP);
        let register = Register::CommittedOffset;
        client.look_up_offset(GROUP, register).await?;

        let mut heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text("reader"))
            .with_member_epoch(std::mem::take(&mut self.epoch));
        if heartbeat.member_epoch == 0 {
            heartbeat = heartbeat
                .with_rebalance_timeout_ms(60_000)
                .with_subscribed_topic_names(Some(vec![topic_name(COMMITTED.0.name())]))
                .with_topic_partitions(Some(Vec::new()));
        }
        let asking = client.wire.ask_coordinator(coordinator, 1, &heartbeat);
        let member = asking.await?;
        check("ConsumerGroupHeartbeat", member.error_code)?;

        self.offset += 1;
        let commit = commit_request(GROUP, self.offset)
            .with_member_id(heartbeat.member_id)
            .with_generation_id_or_member_epoch(member.member_epoch);
        let update = client.begin_update(register, self.offset, None);
        let response = client.wire.ask_coordinator(coordinator, 9, &commit).await?;
        check("OffsetCommit", response.topics[0].partitions[0].error_code)?;
        client.end_update(update);
        self.epoch = member.member_epoch;
        Ok(())
    }
}

/// For members that were cancelled. Their sessions would last another 45 s.
pub async fn remove_members(client: &mut Client) -> Attempt<()> {
    const LEAVING: i32 = -1;
    let reader = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text("reader"))
        .with_member_epoch(LEAVING);
    let worker = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(SHARE_GROUP).into())
        .with_member_id(text("worker"))
        .with_member_epoch(LEAVING);
    let late = worker.clone().with_group_id(text(LATE_SHARE_GROUP).into());
    let wire = &mut client.wire;
    let codes = [
        wire.ask_coordinator(Coordinator::Group(GROUP), 1, &reader)
            .await?
            .error_code,
        wire.ask_coordinator(Coordinator::Group(SHARE_GROUP), 1, &worker)
            .await?
            .error_code,
        wire.ask_coordinator(Coordinator::Group(LATE_SHARE_GROUP), 1, &late)
            .await?
            .error_code,
    ];
    let absent = [ErrorCode::UnknownMemberId, ErrorCode::GroupIdNotFound].map(|it| it.code());
    codes
        .into_iter()
        .filter(|it| !absent.contains(it))
        .try_for_each(|it| check("leaving", it))
}

fn commit_request(group: &str, offset: Offset) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(input_of(group).1)
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(input_of(group).0.name()))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic])
}

/// Commits for a group without members.
pub async fn commit(client: &mut Client, group: &'static str, offset: Offset) -> Attempt<()> {
    let (coordinator, request) = (Coordinator::Group(group), commit_request(group, offset));
    let response = client
        .wire
        .ask_coordinator(coordinator, 9, &request)
        .await?;
    check("OffsetCommit", response.topics[0].partitions[0].error_code)
}

/// Accepts every record with its next fetch. Some jobs fail at first.
pub struct ShareMember {
    has_jobs: bool,
    group: &'static str,
    /// `None` after a failure.
    session: Option<ShareSession>,
}

struct ShareSession {
    leader: SocketAddr,
    member: String,
    epoch: i32,
    acquired: Vec<AcknowledgementBatch>,
    /// The deliveries in the history that these end.
    accepted: Vec<usize>,
}

impl ShareMember {
    const PARTITION: Partition = Partition(Topic::Queue, 0);

    pub fn of(group: &'static str, plan: &Plan) -> Self {
        Self {
            has_jobs: plan.has(Workload::Jobs),
            group,
            session: None,
        }
    }

    pub async fn round(&mut self, client: &mut Client) -> Attempt<()> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => self.join(client).await?,
        };
        let topic =
            topic_in(&client.wire.view.metadata.borrow(), Topic::Queue).map(|it| it.topic_id);
        let topic = topic.ok_or(Failure::Other("the topic is unknown".into()))?;
        let acknowledgements = FetchPartition::default()
            .with_partition_index(Self::PARTITION.1)
            .with_acknowledgement_batches(std::mem::take(&mut session.acquired));
        // The other worker then gets the next jobs of these keys.
        let only_acknowledges = self.has_jobs && client.random.chance(3);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(text(self.group).into()))
            .with_member_id(Some(text(&session.member)))
            .with_share_session_epoch(session.epoch)
            .with_max_wait_ms(50)
            .with_min_bytes(1)
            .with_max_records(if only_acknowledges { 0 } else { 50 })
            .with_batch_size(50)
            .with_topics(FetchTopic::group([(topic, acknowledgements)]));
        let accepted = std::mem::take(&mut session.accepted);
        let (recorder, from) = (client.recorder.clone(), client.recorder.now());
        let note_accepted = |until| {
            for at in &accepted {
                recorder.history().deliveries[*at].ended = Some(Span { from, until });
            }
        };
        note_accepted(None);
        let response = client.wire.send(session.leader, 1, &request).await?;
        check("ShareFetch", response.error_code)?;
        for partition in response.responses.iter().flat_map(|it| &it.partitions) {
            note_accepted((partition.acknowledge_error_code == 0).then(|| recorder.now()));
            check("ShareFetch", partition.error_code)?;
            let batches = batches(&partition.records.clone().unwrap_or_default())?;
            for range in &partition.acquired_records {
                let offsets = range.first_offset..=range.last_offset;
                let records = batches.iter().flat_map(records_of);
                let fails = self.has_jobs && range.delivery_count < 3 && client.random.chance(6);
                let is_rejected = self.has_jobs && !fails && client.random.chance(10);
                let mut history = recorder.history();
                for (offset, id) in records.filter(|(at, _)| offsets.contains(at)) {
                    if !fails {
                        history.delivered.insert(id);
                        session.accepted.push(history.deliveries.len());
                    }
                    history.deliveries.push(Delivery {
                        group: self.group,
                        id,
                        offset,
                        asked: from,
                        received: recorder.now(),
                        ended: None,
                        is_rejected,
                    });
                }
                let kind = match (fails, is_rejected) {
                    (true, _) => RELEASE,
                    (_, true) => REJECT,
                    _ => ACCEPT,
                };
                session.acquired.push(
                    AcknowledgementBatch::default()
                        .with_first_offset(range.first_offset)
                        .with_last_offset(range.last_offset)
                        .with_acknowledge_types(vec![kind]),
                );
            }
        }
        session.epoch += 1;
        self.session = Some(session);
        Ok(())
    }

    async fn join(&self, client: &mut Client) -> Attempt<ShareSession> {
        let heartbeat = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(self.group).into())
            .with_member_id(text("worker"))
            .with_subscribed_topic_names(Some(vec![topic_name(Topic::Queue.name())]));
        let coordinator = Coordinator::Group(self.group);
        let asking = client.wire.ask_coordinator(coordinator, 1, &heartbeat);
        let member = asking.await?;
        check("ShareGroupHeartbeat", member.error_code)?;
        let assigned = member.assignment.map(|it| it.topic_partitions);
        if assigned.is_none_or(|topics| topics.is_empty()) {
            return Err(Failure::Other("the member has no assignment".into()));
        }
        Ok(ShareSession {
            leader: client.wire.view.leader(Self::PARTITION)?.0,
            // Leaders do not check membership. A new name keeps late requests out of the session.
            member: Uuid::new_v4().to_string(),
            epoch: 0,
            acquired: Vec::new(),
            accepted: Vec::new(),
        })
    }
}
