//! Members that leave a consumer group, or are removed from it. Pure.

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use super::group::ConsumerGroup;
use super::member::{AWAY, Current, MemberState, Owned};
use super::record::{Fact, GroupEpoch};
use crate::group::record::{Record, owned};
use crate::group::refusal::refuse;
use crate::group::shard::{Group, GroupShard};
use crate::shard::At;
use klamm_base::ApiError;
use klamm_base::ErrorCode;

impl GroupShard {
    pub(super) fn leave_consumer_group(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(Vec<Record>, ConsumerGroupHeartbeatResponse), ApiError> {
        let group_id = &request.group_id.0;
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else {
            let message = format!("Consumer group {group_id} not found.");
            return refuse(ErrorCode::GroupIdNotFound, message);
        };
        let id = &request.member_id;
        let unknown = |message: String| refuse(ErrorCode::UnknownMemberId, message);
        if let Some(instance_id) = &request.instance_id {
            let Some(present) = group.instances.get(instance_id) else {
                return unknown(format!("Instance id {instance_id} is unknown."));
            };
            if present != id {
                let message = format!(
                    "Static member {id} with instance id {instance_id} was fenced by member {present}."
                );
                return refuse(ErrorCode::FencedInstanceId, message);
            }
        }
        let Some(member) = group.member(id) else {
            return unknown(format!("Member {id} is not a member of group {group_id}."));
        };
        let records = match request.member_epoch {
            AWAY => {
                // It keeps its partitions until its session expires.
                let current = Current {
                    epoch: AWAY,
                    revoking: Owned::new(),
                    state: MemberState::Stable,
                    ..member.current.clone()
                };
                vec![group.record(Fact::Current(owned(id), Some(current)))]
            }
            _ => {
                let records = removal(group, id);
                let id = id.clone();
                self.forget_timers(group_id, &id);
                records
            }
        };
        let response = ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(id.clone()))
            .with_member_epoch(request.member_epoch);
        Ok((records, response))
    }

    /// Does nothing for an unknown member.
    pub(in crate::group) fn remove_consumer(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        group_id: &StrBytes,
        member: &StrBytes,
    ) {
        if let Some(Group::Consumer(group)) = self.groups.get(group_id)
            && group.member(member).is_some()
        {
            records.extend(removal(group, member));
            self.forget_timers(group_id, member);
            self.schedule_expiry_check(at);
        }
    }
}

/// The records that remove a member. The next heartbeat of another member assigns its partitions.
fn removal(group: &ConsumerGroup, id: &StrBytes) -> Vec<Record> {
    let mut records = Vec::from(group.tombstones_of(id));
    let regex = group
        .member(id)
        .and_then(|member| member.subscription.regex.clone());
    if let Some(regex) = regex.filter(|regex| !group.uses_regex(regex, id)) {
        records.push(group.record(Fact::Regex(regex, None)));
    }
    let epoch = GroupEpoch {
        epoch: group.epoch.epoch + 1,
        ..group.epoch
    };
    records.push(group.record(Fact::Group(Some(epoch))));
    records
}
