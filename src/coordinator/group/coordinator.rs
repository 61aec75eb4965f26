//! The group coordinator of this broker (Kafka's `GroupCoordinatorService`): routes requests to the
//! shard of their group, starts and stops shards when the leadership of their partitions changes,
//! and translates internal errors into those that clients expect.
//!
//! Every call puts its request into the shard's mailbox before it returns, so requests of one
//! connection are decided in order. The returned [`Later`] resolves to the response.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, SyncGroupRequest,
    SyncGroupResponse, TopicName, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
    consumer_group_describe_response,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::classic::join::refuse_join;
use super::client::Client;
use super::config::GroupConfig;
use super::consumer;
use super::consumer::describe::Description;
use super::consumer::heartbeat::Heartbeat;
use super::facts::{Census, IdleGroup, Inquiry, ReadersInquiry};
use super::record::start::TopicStart;
use super::request::{
    CommitOutcome, DeletedTopic, GroupFilter, GroupRequest, GroupResponse, Joining, Outsider,
};
use super::shard::GroupShard;
use super::shard::commit::{refuse_commit, refuse_transactional_commit};
use super::shard::describe::describe_error;
use super::shard::fetch::group_error;
use crate::log::CoordinatorLog;
use crate::shard::EndOfTransaction;
use crate::shards::{Later, Shards, now};
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::events::{Actor, Events};
use klamm_base::ids::{LeaderEpoch, TimestampMs, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::{Restarter, join_all};
use klamm_base::{ApiError, ErrorCode};
use klamm_storage::producer_state::VerificationGuard;

pub struct GroupCoordinator {
    shards: Shards<GroupShard>,
    /// Called for each new shard. A shard may be loaded again at any time and needs the current
    /// settings.
    config: Arc<ArcSwap<GroupConfig>>,
}

impl GroupCoordinator {
    pub fn new(config: GroupConfig, clock: ClusterClock, events: Arc<Events>) -> Self {
        Self {
            shards: Shards::new(config.group.offsets_topic_num_partitions, clock)
                .reporting_to(events),
            config: Arc::new(ArcSwap::from_pointee(config)),
        }
    }

    pub fn report_panics_to(&mut self, restarter: Restarter) {
        self.shards.report_panics_to(restarter);
    }

    /// The partition of the offsets topic that stores a group.
    pub fn partition_for(&self, group: &str) -> i32 {
        self.shards.partition_for(group)
    }

    /// Sets the number of partitions of the offsets topic. Until it exists, this is the number it
    /// would be created with.
    pub fn set_partitions(&self, partitions: i32) {
        self.shards.set_partitions(partitions);
    }

    /// Called when this broker becomes the leader of a partition of the offsets topic. Its shard
    /// starts to load.
    pub fn on_elected<L: CoordinatorLog>(
        &self,
        partition: i32,
        leader_epoch: LeaderEpoch,
        log: Arc<L>,
    ) {
        let config = self.config.clone();
        let write_timeout =
            Duration::from_millis(config.load().group.offsets_commit_timeout_ms.max(0) as u64);
        self.shards
            .on_elected(partition, leader_epoch, log, write_timeout, move || {
                GroupShard::new(config.load_full())
            });
    }

    /// Called when this broker stops leading a partition of the offsets topic, as of `leader_epoch`
    /// (`None`: the replica was removed).
    pub fn on_resigned(&self, partition: i32, leader_epoch: Option<LeaderEpoch>) {
        self.shards.on_resigned(partition, leader_epoch);
    }

    /// Stops all shards. Waiting requests get NOT_COORDINATOR.
    pub fn shutdown(&self) {
        self.shards.shutdown();
    }

    /// The current settings.
    pub fn config(&self) -> Arc<GroupConfig> {
        self.config.load_full()
    }

    /// Replaces the settings of all groups.
    pub fn reconfigure(&self, config: GroupConfig) {
        let config = Arc::new(config);
        self.config.store(config.clone());
        self.shards.notify_all(&GroupRequest::Reconfigure(config));
    }

    /// Deletes the offsets of deleted topics. Each broker does so for its own shards.
    pub fn on_topics_deleted(&self, topics: Vec<DeletedTopic>) {
        self.shards
            .notify_all(&GroupRequest::TopicsDeleted(topics.into()));
    }

    /// Makes the subscribers of a topic join again. Each broker does so for its own shards.
    pub fn on_restore_began(&self, topic: &str) {
        self.shards
            .notify_all(&GroupRequest::RestoreBegan(topic.to_owned().into()));
    }

    /// Submits a request about a share group or a streams group.
    pub fn submit<T: Send + 'static>(
        &self,
        group: &str,
        request: GroupRequest,
    ) -> Later<Result<T, ApiError>>
    where
        Result<T, ApiError>: From<GroupResponse>,
    {
        self.shards.ask(
            self.partition_for(group),
            request,
            |error| Err(error.into()),
        )
    }

    pub fn join(
        &self,
        client: Client,
        version: i16,
        request: JoinGroupRequest,
        metadata: Arc<MetadataImage>,
    ) -> Later<JoinGroupResponse> {
        let refused = JoinGroupResponse::default().with_member_id(request.member_id.clone());
        if let Some(error) = refuse_join(&request, &client, &self.config.load()) {
            return now(refused.with_error_code(error.code()));
        }
        let partition = self.partition_for(&request.group_id);
        let request = GroupRequest::Join(Box::new(Joining {
            request,
            version,
            client,
            member_uuid: Uuid::new_v4(),
            metadata,
        }));
        self.shards.ask(partition, request, |error| {
            JoinGroupResponse::default().with_error_code(error.code())
        })
    }

    /// The handler has checked the fields of the request.
    pub fn consumer_heartbeat(
        &self,
        heartbeat: Heartbeat,
    ) -> Later<ConsumerGroupHeartbeatResponse> {
        let partition = self.partition_for(&heartbeat.request.group_id);
        let request = GroupRequest::ConsumerHeartbeat(Box::new(heartbeat));
        self.shards.ask(partition, request, |error| {
            ConsumerGroupHeartbeatResponse::default().with_error_code(error.code())
        })
    }

    pub fn describe_consumer_groups(
        &self,
        groups: Vec<StrBytes>,
        metadata: &Arc<MetadataImage>,
    ) -> Later<Vec<consumer_group_describe_response::DescribedGroup>> {
        let request = |groups| {
            let metadata = metadata.clone();
            GroupRequest::DescribeConsumer(Description { groups, metadata })
        };
        self.shards
            .ask_each(groups, request, consumer::describe::describe_error)
    }

    pub fn sync(&self, request: SyncGroupRequest) -> Later<SyncGroupResponse> {
        let failed = |error: ErrorCode| {
            let error = match error {
                // The rebalance was lost with the shard, so the member has to join again. Clients
                // would treat the true error as fatal.
                ErrorCode::CoordinatorLoadInProgress => ErrorCode::RebalanceInProgress,
                error => error,
            };
            SyncGroupResponse::default().with_error_code(error.code())
        };
        if request.group_id.is_empty() {
            return now(failed(ErrorCode::InvalidGroupId));
        }
        let partition = self.partition_for(&request.group_id);
        self.shards
            .ask(partition, GroupRequest::Sync(request), failed)
    }

    pub fn heartbeat(&self, request: HeartbeatRequest) -> Later<HeartbeatResponse> {
        let failed = |error: ErrorCode| {
            let code = match error {
                // The group is still loading. The member is alive, and its next heartbeat will
                // count.
                ErrorCode::CoordinatorLoadInProgress => 0,
                error => error.code(),
            };
            HeartbeatResponse::default().with_error_code(code)
        };
        if request.group_id.is_empty() {
            return now(failed(ErrorCode::InvalidGroupId));
        }
        let partition = self.partition_for(&request.group_id);
        self.shards
            .ask(partition, GroupRequest::Heartbeat(request), failed)
    }

    /// Takes `request` in the form of version 3 and later.
    pub fn leave(&self, request: LeaveGroupRequest) -> Later<LeaveGroupResponse> {
        let failed = |error: ErrorCode| LeaveGroupResponse::default().with_error_code(error.code());
        if request.group_id.is_empty() {
            return now(failed(ErrorCode::InvalidGroupId));
        }
        let partition = self.partition_for(&request.group_id);
        self.shards
            .ask(partition, GroupRequest::Leave(request), failed)
    }

    /// The handler has checked that the topics exist. An empty group id is valid here. With
    /// `outsider`, a reset is recorded as an event.
    pub fn commit_offsets(
        &self,
        version: i16,
        request: OffsetCommitRequest,
        outsider: Option<Outsider>,
    ) -> Later<CommitOutcome<OffsetCommitResponse>> {
        let partition = self.partition_for(&request.group_id);
        let refused = request.clone();
        let failed = move |error| CommitOutcome::refused(refuse_commit(&refused, error));
        let request = match outsider {
            None => GroupRequest::OffsetCommit { request, version },
            Some(outsider) => GroupRequest::OutsideCommit {
                request,
                version,
                outsider: Box::new(outsider),
            },
        };
        self.shards.ask(partition, request, failed)
    }

    /// `topic_ids` are the ids of the topics in `request`, which has only names. `guard` proves
    /// that the transaction includes the group's partition; `None` if the transaction already has
    /// records there.
    pub fn commit_transactional_offsets(
        &self,
        version: i16,
        request: TxnOffsetCommitRequest,
        topic_ids: HashMap<TopicName, TopicId>,
        guard: Option<VerificationGuard>,
    ) -> Later<CommitOutcome<TxnOffsetCommitResponse>> {
        if request.group_id.is_empty() {
            return now(CommitOutcome::refused(refuse_transactional_commit(
                &request,
                ErrorCode::InvalidGroupId,
            )));
        }
        let partition = self.partition_for(&request.group_id);
        let refused = request.clone();
        let failed =
            move |error| CommitOutcome::refused(refuse_transactional_commit(&refused, error));
        self.shards.ask(
            partition,
            GroupRequest::TxnOffsetCommit {
                request,
                version,
                topic_ids,
                guard,
            },
            failed,
        )
    }

    /// After a failure, the next commit of the group reports the topics again.
    pub fn store_starts(&self, group: StrBytes, starts: Vec<(StrBytes, TopicStart)>) -> Later<()> {
        let partition = self.partition_for(&group);
        (self.shards).ask(partition, GroupRequest::StoreStarts { group, starts }, drop)
    }

    /// Writes the end marker of a transaction to a partition of the offsets topic, which commits or
    /// drops its offsets.
    pub fn complete_transaction(
        &self,
        partition: i32,
        led_since: LeaderEpoch,
        end: EndOfTransaction,
    ) -> Later<Result<(), ErrorCode>> {
        let Some(mailbox) = self.shards.mailbox_in(partition, led_since) else {
            return now(Err(ErrorCode::NotCoordinator));
        };
        let answer = mailbox.submit(GroupRequest::EndTransaction(end));
        Box::pin(async move { answer.await.map(<()>::from) })
    }

    /// The committed offsets of a group; all of them if `request` names no topics.
    pub fn fetch_offsets(
        &self,
        version: i16,
        request: OffsetFetchRequestGroup,
        require_stable: bool,
        metadata: Arc<MetadataImage>,
    ) -> Later<OffsetFetchResponseGroup> {
        let partition = self.partition_for(&request.group_id);
        let refused = request.clone();
        let failed = move |error| {
            let error = match error {
                // Older consumers do not retry on the more precise error.
                ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
                error => error,
            };
            group_error(&refused, error, version)
        };
        self.shards.ask(
            partition,
            GroupRequest::OffsetFetch {
                request,
                require_stable,
                metadata,
            },
            failed,
        )
    }

    pub fn delete_offsets(
        &self,
        request: OffsetDeleteRequest,
        by: Actor,
    ) -> Later<OffsetDeleteResponse> {
        let failed =
            |error: ErrorCode| OffsetDeleteResponse::default().with_error_code(error.code());
        if request.group_id.is_empty() {
            return now(failed(ErrorCode::InvalidGroupId));
        }
        let partition = self.partition_for(&request.group_id);
        self.shards
            .ask(partition, GroupRequest::OffsetDelete(request, by), failed)
    }

    pub fn describe_groups(
        &self,
        version: i16,
        groups: Vec<StrBytes>,
    ) -> Later<Vec<DescribedGroup>> {
        let request = |groups| GroupRequest::Describe { groups, version };
        self.shards.ask_each(groups, request, describe_error)
    }

    pub fn delete_groups(
        &self,
        groups: Vec<StrBytes>,
        by: &Actor,
    ) -> Later<Vec<DeletableGroupResult>> {
        let request = |groups| GroupRequest::Delete(groups, by.clone());
        self.shards.ask_each(groups, request, |group, error| {
            DeletableGroupResult::default()
                .with_group_id(group.clone().into())
                .with_error_code(error.code())
        })
    }

    /// The state of this broker's groups, for metrics and `klamm doctor`.
    pub fn census(&self, inquiry: &Inquiry) -> Later<Census> {
        let mut shards = self.shards.led();
        if let Some(group) = &inquiry.group {
            shards.retain(|it| *it == self.partition_for(group));
        }
        self.collect_facts(shards, &GroupRequest::Facts(inquiry.clone()))
    }

    /// The positions of this broker's groups in some partitions.
    pub fn readers(&self, inquiry: ReadersInquiry) -> Later<Census> {
        self.collect_facts(self.shards.led(), &GroupRequest::Readers(inquiry))
    }

    fn collect_facts(&self, shards: Vec<i32>, request: &GroupRequest) -> Later<Census> {
        let answers = self.ask_briefly::<Census>(shards, request);
        Box::pin(async move {
            let mut census = Census::default();
            for (shard, answer) in answers.await {
                let Some(mut answer) = answer.filter(|it| !it.is_incomplete) else {
                    census.is_incomplete = true;
                    continue;
                };
                census.groups.append(&mut answer.groups);
                census.left_out.groups += answer.left_out.groups;
                census.left_out.offsets += answer.left_out.offsets;
                census.shards.push(shard);
            }
            census
        })
    }

    /// The answer of each shard; `None` for one that is loading, or too slow.
    fn ask_briefly<T: From<GroupResponse> + Send + 'static>(
        &self,
        shards: Vec<i32>,
        request: &GroupRequest,
    ) -> Later<Vec<(i32, Option<T>)>> {
        /// A shard does not answer while its disk or its followers hang.
        const TIMEOUT: Duration = Duration::from_secs(2);
        Box::pin(join_all(shards.into_iter().filter_map(|shard| {
            let answer = self.shards.mailbox(shard)?.submit(request.clone());
            Some(async move {
                let answer = tokio::time::timeout(TIMEOUT, answer).await.ok();
                (shard, answer.and_then(Result::ok).map(T::from))
            })
        })))
    }

    /// Waits until the groups may need more than their share of the memory.
    pub async fn has_grown(&self) {
        self.shards.growth.review_is_due().await;
    }

    /// Deletes the groups that have been idle longest, until the others without members fit into their share of the
    /// memory. Returns their number, and the last time at which one of them was in use.
    pub async fn expire_idle_groups(&self) -> Option<(usize, TimestampMs)> {
        let answers =
            self.ask_briefly::<Vec<IdleGroup>>(self.shards.led(), &GroupRequest::IdleGroups);
        let answers = answers.await.into_iter();
        let idle = answers.filter_map(|(_, groups)| groups).flatten().collect();
        let time = IdleGroup::last_to_expire(idle, self.shards.growth.limit)?;
        let counts = self.ask_briefly::<usize>(self.shards.led(), &GroupRequest::ExpireIdle(time));
        Some((counts.await.iter().filter_map(|it| it.1).sum(), time))
    }

    /// Lists the groups that this broker coordinates. Fails while some of them are loading.
    pub fn list_groups(
        &self,
        states: &[StrBytes],
        types: &[StrBytes],
    ) -> Later<Result<Vec<ListedGroup>, ErrorCode>> {
        let filter = Arc::new(GroupFilter::of(states, types));
        self.shards.ask_all(&GroupRequest::List(filter))
    }
}
