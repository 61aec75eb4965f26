//! Members of the classic protocol in a consumer group. Pure.
//!
//! JoinGroup is their ConsumerGroupHeartbeat, SyncGroup returns its assignment, and Heartbeat tells them
//! when to join again. None of them waits for other members.

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::classic_data::{ClassicSubscription, read_subscription, write_assignment};
use super::group::{CONSUMER, ConsumerGroup};
use super::heartbeat::Heartbeat;
use super::member::{Member, MemberState, by_topic};
use super::migration::classic_member;
use super::subscriptions::Visible;
use crate::group::classic::member::protocols;
use crate::group::record::{Record, owned};
use crate::group::request::Joining;
use crate::group::shard::{Group, GroupShard};
use crate::shard::At;
use klamm_base::ErrorCode;
use klamm_base::config::ConsumerGroupConfig;
use klamm_base::metadata::uuid64;

/// From this version on, a new member gets its id before it joins (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;

impl ConsumerGroup {
    fn identify(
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
}

impl GroupShard {
    fn consumer_group(&mut self, id: &StrBytes) -> Result<&mut ConsumerGroup, ErrorCode> {
        match self.groups.get_mut(id) {
            Some(Group::Consumer(group)) => Ok(group),
            _ => Err(ErrorCode::UnknownMemberId),
        }
    }

    pub(in crate::group) fn join_consumer_group(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        joining: Joining,
    ) -> Result<JoinGroupResponse, ErrorCode> {
        let Joining {
            request,
            version,
            client,
            member_uuid,
            metadata,
        } = joining;
        let is_allowed = self.config.upgrades || self.config.downgrades;
        let group = self.consumer_group(&request.group_id)?;
        let first = request
            .protocols
            .first()
            .filter(|_| is_allowed && group.common_protocol(&request).is_some());
        let first = first.ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let told = read_subscription(&first.metadata, &metadata)
            .ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let (is_new, instance_id) = (
            request.member_id.is_empty(),
            request.group_instance_id.as_ref(),
        );
        let id = match is_new {
            true => uuid64::to_string(member_uuid).into(),
            false => owned(&request.member_id),
        };
        let response = JoinGroupResponse::default().with_member_id(id.clone());
        if is_new && instance_id.is_none() && version >= MEMBER_ID_REQUIRED_SINCE {
            return Ok(response.with_error_code(ErrorCode::MemberIdRequired.code()));
        }
        if !is_new && instance_id.is_some() {
            group.identify(&id, instance_id)?;
        }
        let session_timeout_ms = request.session_timeout_ms;
        let heartbeat = Heartbeat {
            request: as_heartbeat(&request, told).with_member_id(id.clone()),
            client,
            member_uuid,
            metadata,
            visible: Visible::all(),
            config: ConsumerGroupConfig {
                heartbeat_interval_ms: 0,
                session_timeout_ms,
            },
            classic: Some(classic_member(
                session_timeout_ms,
                &protocols(&request.protocols),
            )),
        };
        let (written, beat) = self.beat(at, &heartbeat).map_err(|error| error.code)?;
        records.extend(written);
        let topics = beat
            .assignment
            .unwrap_or_default()
            .topic_partitions
            .into_iter();
        let assignment = write_assignment(
            topics.map(|it| (it.topic_id, it.partitions)),
            &heartbeat.metadata,
        );
        self.consumer_group(&request.group_id)?
            .joined
            .insert(id, assignment);
        Ok(response
            .with_generation_id(beat.member_epoch)
            .with_protocol_type(Some(CONSUMER.into()))
            .with_protocol_name(Some(first.name.clone())))
    }

    pub(in crate::group) fn sync_consumer_group(
        &mut self,
        at: &At,
        request: &SyncGroupRequest,
    ) -> Result<SyncGroupResponse, ErrorCode> {
        let (group, id) = (&request.group_id, &request.member_id);
        self.hear_classic(
            at,
            group,
            id,
            request.group_instance_id.as_ref(),
            request.generation_id,
        )?;
        let assignment = self
            .consumer_group(group)?
            .joined
            .get(id)
            .ok_or(ErrorCode::RebalanceInProgress)?;
        Ok(SyncGroupResponse::default()
            .with_protocol_type(request.protocol_type.clone())
            .with_protocol_name(request.protocol_name.clone())
            .with_assignment(assignment.clone()))
    }

    /// Renews the session of a classic member. Returns whether it must join again.
    pub(in crate::group) fn hear_classic(
        &mut self,
        at: &At,
        group_id: &StrBytes,
        id: &StrBytes,
        instance_id: Option<&StrBytes>,
        generation: i32,
    ) -> Result<bool, ErrorCode> {
        let group = self.consumer_group(group_id)?;
        let Member {
            subscription,
            current,
        } = group.identify(id, instance_id)?;
        let session_ms = subscription
            .classic
            .as_ref()
            .ok_or(ErrorCode::UnknownMemberId)?
            .session_timeout_ms;
        if generation != current.epoch {
            return Err(ErrorCode::IllegalGeneration);
        }
        let mut target = group.target(id).into_iter().flatten();
        let must_join = current.epoch < group.epoch()
            || match current.state {
                MemberState::Stable => false,
                MemberState::UnreleasedPartitions => {
                    target.all(|it| current.assigned.contains_key(it) || !group.is_held(it))
                }
                MemberState::UnrevokedPartitions | MemberState::Unknown => true,
            };
        let join_ms = must_join.then_some(subscription.rebalance_timeout_ms);
        self.renew_timers(at, group_id, id, session_ms, join_ms);
        Ok(must_join)
    }

    /// Operators also remove members of the new protocol in this way, by their instance id.
    pub(in crate::group) fn leave_classic(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        group_id: &StrBytes,
        member: &MemberIdentity,
    ) -> Result<(), ErrorCode> {
        let group = self.consumer_group(group_id)?;
        let instance_id = member.group_instance_id.as_ref();
        let by_instance = instance_id
            .and_then(|it| group.instances.get(it))
            .filter(|_| member.member_id.is_empty());
        let id = owned(by_instance.unwrap_or(&member.member_id));
        group.identify(&id, instance_id)?;
        self.remove_consumer(at, records, group_id, &id);
        Ok(())
    }
}

fn as_heartbeat(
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
