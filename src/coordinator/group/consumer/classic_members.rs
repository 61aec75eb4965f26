//! Members of the classic protocol in a consumer group. Pure.
//!
//! JoinGroup is their ConsumerGroupHeartbeat, SyncGroup returns its assignment, and Heartbeat tells them
//! when to join again. None of them waits for other members.

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, JoinGroupRequest};
use kafka_protocol::protocol::StrBytes;

use super::classic_data::ClassicSubscription;
use super::group::ConsumerGroup;
use crate::group::record::member::{Current, Member, MemberState, by_topic};
use klamm_base::ErrorCode;

impl ConsumerGroup {
    /// The member that sent a request of the classic protocol.
    pub fn identify(
        &self,
        id: &StrBytes,
        instance_id: Option<&StrBytes>,
    ) -> Result<&Member, ErrorCode> {
        match instance_id.map(|it| self.instances.get(it)) {
            Some(None) => Err(ErrorCode::UnknownMemberId),
            Some(Some(present)) if present != id => Err(ErrorCode::FencedInstanceId),
            _ => self.member(id).ok_or(ErrorCode::UnknownMemberId),
        }
    }

    /// Whether a classic member must send JoinGroup to take its next step.
    pub fn must_join(&self, id: &StrBytes, current: &Current) -> bool {
        let mut target = self.target(id).into_iter().flatten();
        current.epoch < self.epoch()
            || match current.state {
                MemberState::Stable => false,
                MemberState::UnreleasedPartitions => {
                    target.all(|it| current.assigned.contains_key(it) || !self.is_held(it))
                }
                MemberState::UnrevokedPartitions | MemberState::Unknown => true,
            }
    }
}

/// The ConsumerGroupHeartbeat that a JoinGroup stands for.
pub fn as_heartbeat(
    request: &JoinGroupRequest,
    told: ClassicSubscription,
) -> ConsumerGroupHeartbeatRequest {
    let owned = by_topic(&told.owned).into_iter().map(|(id, partitions)| {
        TopicPartitions::default()
            .with_topic_id(id)
            .with_partitions(partitions)
    });
    // Version 0 has one timeout for both.
    let timeout = match request.rebalance_timeout_ms {
        ..0 => request.session_timeout_ms,
        timeout => timeout,
    };
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(request.group_id.clone())
        .with_instance_id(request.group_instance_id.clone())
        .with_rack_id(told.rack)
        .with_rebalance_timeout_ms(timeout)
        .with_subscribed_topic_names(Some(told.topics.into_iter().map(Into::into).collect()))
        .with_subscribed_topic_regex(Some(StrBytes::new()))
        .with_topic_partitions(Some(owned.collect()))
}
