//! Finds the member that sent a heartbeat, or creates it. A static member may replace its
//! predecessor. Pure.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;

use super::group::ConsumerGroup;
use super::heartbeat::Heartbeat;
use crate::group::config::GroupConfig;
use crate::group::reconcile::check_epoch;
use crate::group::record::member::{Current, Member, Partition};
use crate::group::record::owned;
use crate::group::refusal::refuse;
use klamm_base::metadata::uuid64;
use klamm_base::{ApiError, ErrorCode};

pub struct Found {
    pub id: StrBytes,
    pub member: Member,
    /// The id of the member whose place this one takes.
    pub replaces: Option<StrBytes>,
}

/// Finds the member of a heartbeat, or creates it.
pub fn find(
    group: &ConsumerGroup,
    config: &GroupConfig,
    heartbeat: &Heartbeat,
    reported: Option<&BTreeSet<Partition>>,
) -> Result<Found, ApiError> {
    let request = &heartbeat.request;
    let joins = request.member_epoch == 0;
    let id = match request.member_id.is_empty() {
        true => StrBytes::from_string(uuid64::to_string(heartbeat.member_uuid)),
        false => owned(&request.member_id),
    };
    let max_size = config.group.group_consumer_max_size as usize;
    if group.members().len() >= max_size && group.member(&id).is_none() {
        let message =
            format!("The consumer group has reached its maximum capacity of {max_size} members.");
        return refuse(ErrorCode::GroupMaxSizeReached, message);
    }
    let new = || Found {
        id: id.clone(),
        member: Member {
            current: Current::joining(),
            ..Member::default()
        },
        replaces: None,
    };
    let Some(instance_id) = &request.instance_id else {
        return match group.member(&id) {
            Some(member) => {
                check_epoch(&member.current, request.member_epoch, reported)?;
                Ok(Found {
                    id,
                    member: member.clone(),
                    replaces: None,
                })
            }
            None if joins => Ok(new()),
            None => refuse(
                ErrorCode::UnknownMemberId,
                format!("Member {id} is not a member of group {}.", group.id),
            ),
        };
    };
    let present = group.instances.get(instance_id);
    let Some((present, member)) = present.and_then(|id| Some((id, group.member(id)?))) else {
        return match joins {
            true => Ok(new()),
            false => refuse(
                ErrorCode::UnknownMemberId,
                format!("Instance id {instance_id} is unknown."),
            ),
        };
    };
    if *present == id {
        check_epoch(&member.current, request.member_epoch, reported)?;
        let mut member = member.clone();
        if ConsumerGroup::is_away(&member) {
            member.current = returning(&member.current);
        }
        return Ok(Found {
            id,
            member,
            replaces: None,
        });
    }
    if !joins {
        let message = format!(
            "Static member {id} with instance id {instance_id} was fenced by member {present}."
        );
        return refuse(ErrorCode::FencedInstanceId, message);
    }
    // Static members of the classic protocol do not announce their restart.
    let is_classic = member.subscription.classic.is_some() || heartbeat.classic.is_some();
    if !ConsumerGroup::is_away(member) && !is_classic {
        let message = format!(
            "Static member {id} with instance id {instance_id} cannot join the group because the instance id is owned by {present} member."
        );
        return refuse(ErrorCode::UnreleasedInstanceId, message);
    }
    Ok(Found {
        id,
        member: Member {
            subscription: member.subscription.clone(),
            current: returning(&member.current),
        },
        replaces: Some(present.clone()),
    })
}

/// A static member that comes back has what it had.
fn returning(current: &Current) -> Current {
    Current {
        epoch: 0,
        previous_epoch: 0,
        ..current.clone()
    }
}
