//! Asks the share coordinator of a partition, on this node or another one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use kafka_protocol::protocol::StrBytes;
use tokio::time::{sleep, timeout};

use crate::Broker;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::SHARE_GROUP_STATE;
use klamm_base::ids::{LeaderEpoch, TopicPartition};
use klamm_base::tasks::{catching, spawn_isolated};
use klamm_base::time::millis;
use klamm_coordinator::group::request::GroupRequest;
use klamm_coordinator::group::share::state_change::{OffsetChange, StateChange, TIMEOUT};
use klamm_coordinator::mailbox::client_error;
use klamm_coordinator::share_state::record::ShareKey;
use klamm_coordinator::share_state::shard::ShareRequest;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::peer::Purpose;
use klamm_protocol::share_state::{DELETE, INITIALIZE, PartitionState, StateRequest};

const RETRY_AFTER: Duration = Duration::from_millis(20);

/// Partitions of one change that wait for their coordinators at the same time.
pub const AT_ONCE: usize = 256;

impl Broker {
    /// Submits a request to the coordinator on this node. `api` is its api key.
    pub fn ask_own_share_coordinator(
        &self,
        api: i16,
        key: ShareKey,
        asked: PartitionState,
    ) -> impl Future<Output = Result<PartitionState, ErrorCode>> + use<> {
        let shards = &self.shares.coordinator;
        let mailbox = shards.mailbox(shards.partition_for(&key.text()));
        let answer = mailbox.map(|it| it.submit(ShareRequest::State { api, key, asked }));
        async move {
            answer
                .ok_or(ErrorCode::NotCoordinator)?
                .await
                .map_err(client_error)?
                .into()
        }
    }

    /// Tries again while the coordinator moves or loads. All these requests can be repeated safely.
    pub async fn ask_share_coordinator<const API: i16>(
        &self,
        key: &ShareKey,
        asked: PartitionState,
    ) -> Result<PartitionState, ErrorCode> {
        use ErrorCode::*;
        let asking = async {
            loop {
                match self
                    .ask_share_coordinator_once::<API>(key, asked.clone())
                    .await
                {
                    Err(
                        NotCoordinator
                        | CoordinatorNotAvailable
                        | CoordinatorLoadInProgress
                        | UnknownTopicOrPartition,
                    ) => sleep(RETRY_AFTER).await,
                    result => return result,
                }
            }
        };
        let limit = millis(self.config().share.write_timeout_ms);
        timeout(limit, asking)
            .await
            .unwrap_or(Err(CoordinatorNotAvailable))
    }

    /// The partition of `__share_group_state` that has this state.
    pub(crate) fn share_state_log(&self, key: &ShareKey) -> TopicPartition {
        let partition = self.shares.coordinator.partition_for(&key.text());
        TopicPartition::new(SHARE_GROUP_STATE, partition)
    }

    pub(crate) async fn ask_share_coordinator_once<const API: i16>(
        &self,
        key: &ShareKey,
        mut asked: PartitionState,
    ) -> Result<PartitionState, ErrorCode> {
        let unavailable = ErrorCode::CoordinatorNotAvailable;
        let log = self.share_state_log(key);
        let leader = self.leader_of(&log).ok_or(unavailable)?;
        if leader == self.id {
            return self
                .ask_own_share_coordinator(API, key.clone(), asked)
                .await;
        }
        asked.partition = key.partition;
        let request = StateRequest::<API> {
            group_id: key.group.clone(),
            topics: ByTopic::group([(key.topic_id, asked)]),
        };
        let sending = async {
            self.peers
                .connection(leader, Purpose::ShareState)
                .await?
                .send(&request)
                .await
        };
        let response = tokio::select! {
            response = sending => response.map_err(|_| unavailable)?,
            () = self.leader_changes(&log, Some(leader)) => return Err(unavailable),
        };
        let state = response
            .results
            .into_iter()
            .flat_map(|it| it.partitions)
            .next()
            .ok_or(unavailable)?;
        ErrorCode::try_from_code(state.error_code).map_or(Ok(state), Err)
    }

    /// Resets or deletes offsets of a share group that this node coordinates.
    pub async fn change_share_offsets(
        self: &Arc<Self>,
        group: &StrBytes,
        change: OffsetChange,
    ) -> Result<(), ApiError> {
        let request = GroupRequest::ChangeShareOffsets {
            group: group.clone(),
            change,
            metadata: self.metadata.image().clone(),
        };
        self.complete_state_change(self.groups.submit(group, request).await?)
            .await
    }

    /// Does the work that a group has asked for, and tells it the result. A task does it, so that it
    /// does not end with the client's connection.
    pub async fn complete_state_change(
        self: &Arc<Self>,
        change: StateChange,
    ) -> Result<(), ApiError> {
        let broker = self.clone();
        let task = spawn_isolated(async move {
            let result = timeout(TIMEOUT, catching(broker.apply_state_change(&change))).await;
            let result = result
                .ok()
                .and_then(Result::ok)
                .unwrap_or(Err(ErrorCode::CoordinatorNotAvailable));
            let (group, is_done) = (change.group.clone(), result.is_ok());
            broker
                .groups
                .submit::<()>(&group, GroupRequest::EndStateChange { change, is_done })
                .await?;
            Ok(result?)
        });
        task.await.unwrap_or(Err(ErrorCode::NotCoordinator.into()))
    }

    fn leader_epoch_of(&self, key: &ShareKey) -> Option<LeaderEpoch> {
        let image = self.metadata.image();
        let partition = image.topic_by_id(key.topic_id)?.partition(key.partition)?;
        // Later leaders may copy the records below the start offset.
        let is_copied = image.is_being_restored(key.topic_id)
            || image
                .links()
                .recopied_end(key.topic_id, key.partition)
                .is_some();
        (!is_copied).then_some(partition.leader_epoch)
    }

    async fn apply_state_change(&self, change: &StateChange) -> Result<(), ErrorCode> {
        if self.metadata.image().topic(SHARE_GROUP_STATE).is_none() {
            self.create_missing_topics(&self.controller, vec![SHARE_GROUP_STATE.into()])
                .await;
        }
        let delete = |partition| async move {
            let key = ShareKey::new(&change.group, partition);
            self.ask_share_coordinator::<DELETE>(&key, PartitionState::default())
                .await
                .map(drop)
        };
        stream::iter(change.delete.clone())
            .map(Ok)
            .try_for_each_concurrent(AT_ONCE, delete)
            .await?;
        let initialize = |(partition, start_offset)| async move {
            let key = ShareKey::new(&change.group, partition);
            let asked = PartitionState {
                state_epoch: change.state_epoch,
                start_offset,
                log_epoch: self.leader_epoch_of(&key),
                ..PartitionState::default()
            };
            self.ask_share_coordinator::<INITIALIZE>(&key, asked)
                .await
                .map(drop)
        };
        stream::iter(change.initialize.clone())
            .map(Ok)
            .try_for_each_concurrent(AT_ONCE, initialize)
            .await
    }
}
