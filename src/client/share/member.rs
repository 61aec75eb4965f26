//! The heartbeats of a member of a share group.

use std::collections::BTreeSet;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use crate::cluster::{Client, topic_name};
use crate::coordinator::Coordinated;
use crate::group::group_id;
use crate::name::NameOrPattern;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
use klamm_base::metadata::uuid64;
use klamm_base::time::millis;
use klamm_network::connection::ClientError;

/// Epochs with which a member joins and leaves.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

pub(super) struct Member {
    pub group: StrBytes,
    pub id: StrBytes,
    topics: Vec<NameOrPattern>,
    /// The existing ones of `topics`.
    pub subscribed: Vec<String>,
    pub assigned: BTreeSet<(TopicId, i32)>,
    epoch: i32,
    next_beat: Instant,
}

impl Member {
    pub fn new(group: &str, topics: Vec<NameOrPattern>) -> Self {
        Self {
            group: group_id(group).0,
            id: uuid64::to_string(uuid64::random()).into(),
            topics,
            subscribed: Vec::new(),
            assigned: BTreeSet::new(),
            epoch: JOIN,
            next_beat: Instant::now(),
        }
    }

    pub fn is_due(&self) -> bool {
        self.next_beat <= Instant::now()
    }

    /// Returns whether the coordinator has sent an assignment.
    pub async fn beat(&mut self, client: &Client) -> Result<bool, ClientError> {
        // Share groups have no patterns, so the member subscribes to the names that match now.
        let names = Vec::from_iter(client.partition_counts(&self.topics).await?.into_keys());
        if names.is_empty() {
            let subject = format!("topic {}", self.topics[0]);
            return Err(ClientError::refused(
                subject,
                ErrorCode::UnknownTopicOrPartition,
            ));
        }
        let is_new = self.epoch == JOIN || names != self.subscribed;
        let subscription = is_new.then(|| names.iter().map(|it| topic_name(it)).collect());
        let request = self
            .request(self.epoch)
            .with_subscribed_topic_names(subscription);
        let response = match self.send(client, request).await {
            Err(error) if self.epoch != JOIN && is_removed(&error) => {
                self.epoch = JOIN;
                return Ok(false);
            }
            response => response?,
        };
        (self.subscribed, self.epoch) = (names, response.member_epoch);
        self.next_beat = Instant::now() + millis(response.heartbeat_interval_ms);
        let Some(assignment) = response.assignment else {
            return Ok(false);
        };
        let topics = assignment.topic_partitions.iter();
        self.assigned = topics
            .flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, *it)))
            .collect();
        Ok(true)
    }

    pub async fn leave(&mut self, client: &Client) -> Result<(), ClientError> {
        if std::mem::replace(&mut self.epoch, JOIN) == JOIN {
            return Ok(());
        }
        match self.send(client, self.request(LEAVE)).await {
            Err(error) if !is_removed(&error) => Err(error),
            _ => Ok(()),
        }
    }

    fn request(&self, epoch: i32) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone().into())
            .with_member_id(self.id.clone())
            .with_member_epoch(epoch)
    }

    async fn send(
        &self,
        client: &Client,
        request: ShareGroupHeartbeatRequest,
    ) -> Result<ShareGroupHeartbeatResponse, ClientError> {
        let group = Coordinated::Group(&self.group);
        let check = |it: &ShareGroupHeartbeatResponse| {
            let message = it.error_message.as_deref();
            let refused = |code| ClientError::refused_with(group.to_string(), code, message);
            it.error_code
                .err()
                .map_or(Ok(()), |code| Err(refused(code)))
        };
        (client.ask_coordinator(group, i16::MAX, |_| request.clone(), check)).await
    }
}

fn is_removed(error: &ClientError) -> bool {
    use ErrorCode::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
    matches!(
        error.code(),
        Some(FencedMemberEpoch | GroupIdNotFound | UnknownMemberId)
    )
}
