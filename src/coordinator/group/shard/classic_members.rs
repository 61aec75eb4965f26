//! The requests of [classic members](crate::group::consumer::classic_members) in a consumer group,
//! and its downgrade to a classic group. Pure.

use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{
    JoinGroupRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::classic::ClassicGroup;
use crate::group::classic::member::protocols;
use crate::group::consumer::classic_data::{read_subscription, write_assignment};
use crate::group::consumer::classic_members::as_heartbeat;
use crate::group::consumer::group::{CONSUMER, ConsumerGroup};
use crate::group::consumer::heartbeat::Heartbeat;
use crate::group::consumer::migration::classic_member;
use crate::group::consumer::subscriptions::Visible;
use crate::group::record::member::Member;
use crate::group::record::{Record, fits, owned};
use crate::group::request::Joining;
use crate::shard::At;
use klamm_base::ErrorCode;
use klamm_base::config::ConsumerGroupConfig;
use klamm_base::metadata::{MetadataImage, uuid64};

/// From this version on, a new member gets its id before it joins (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;

impl GroupShard {
    fn consumer_group(&mut self, id: &StrBytes) -> Result<&mut ConsumerGroup, ErrorCode> {
        match self.groups.get_mut(id) {
            Some(Group::Consumer(group)) => Ok(group),
            _ => Err(ErrorCode::UnknownMemberId),
        }
    }

    pub(super) fn join_consumer_group(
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
        let is_allowed = self.config.upgrades() || self.config.downgrades();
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
        let (written, beat) = self
            .consumer_beat(at, &heartbeat)
            .map_err(|error| error.code)?;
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

    pub(super) fn sync_consumer_group(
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
    pub(super) fn hear_classic(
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
        let must_join = group.must_join(id, current);
        let join_ms = must_join.then_some(subscription.rebalance_timeout_ms);
        self.renew_timers(at, group_id, id, session_ms, join_ms);
        Ok(must_join)
    }

    /// Operators also remove members of the new protocol in this way, by their instance id.
    pub(super) fn leave_classic(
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
        let name = self.name_of(group_id, &id);
        self.remove_consumer(at, records, group_id, &id);
        self.report_rebalance(records, || format!("{name} left"));
        Ok(())
    }

    /// Makes a consumer group a classic one if it has only classic members, and one of them joins
    /// again. Returns the records of that change.
    pub(super) fn downgrade(
        &mut self,
        at: &At,
        request: &JoinGroupRequest,
        metadata: &MetadataImage,
    ) -> Option<Vec<Record>> {
        let Some(Group::Consumer(group)) = self.groups.get(&request.group_id.0) else {
            return None;
        };
        if !self.config.downgrades()
            || group.members().len() > self.config.group.group_max_size as usize
        {
            return None;
        }
        let value = Box::new(group.as_classic(at, request, metadata)?);
        let mut records = group.tombstones();
        records.push(Record::GroupMetadata {
            group: group.id.clone(),
            value: Some(value.clone()),
        });
        if !fits(at, records.iter()) {
            return None;
        }
        let mut classic = ClassicGroup::new(group.id.clone(), None);
        classic.set_stored(value);
        classic.restore();
        for member in classic.members() {
            self.renew_timers(at, &classic.id, &member.id, member.session_timeout_ms, None);
        }
        self.groups
            .insert(classic.id.clone(), Group::Classic(classic.into()));
        Some(records)
    }
}
