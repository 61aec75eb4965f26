//! Members that leave a consumer group, or are removed from it. Pure.

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;

use super::group::ConsumerGroup;
use crate::group::record::consumer::{Fact, GroupEpoch};
use crate::group::record::member::{AWAY, Current, MemberState, Owned};
use crate::group::record::{Record, owned};
use crate::group::refusal::refuse;
use klamm_base::{ApiError, ErrorCode};

/// The records for a member that leaves, for good or for a while.
pub fn leave(
    group: &ConsumerGroup,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<Vec<Record>, ApiError> {
    let (group_id, id) = (&request.group_id.0, &request.member_id);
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
    Ok(match request.member_epoch {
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
        _ => removal(group, id),
    })
}

/// The records that remove a member. The next heartbeat of another member assigns its partitions.
pub fn removal(group: &ConsumerGroup, id: &StrBytes) -> Vec<Record> {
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
