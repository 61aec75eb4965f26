//! ConsumerGroupHeartbeat and ConsumerGroupDescribe: finds or creates the consumer group, and keeps
//! the timers of its members. Pure.

use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::consumer::beat::beat;
use crate::group::consumer::describe::{Description, describe, describe_error};
use crate::group::consumer::group::ConsumerGroup;
use crate::group::consumer::heartbeat::{Heartbeat, refused};
use crate::group::consumer::leave::{leave, removal};
use crate::group::consumer::migration::upgrade;
use crate::group::record::member::{AWAY, LEAVE};
use crate::group::record::{Record, fits, owned};
use crate::group::refusal::{refuse, too_large};
use crate::shard::{At, Effects, RequestId, Write};
use klamm_base::{ApiError, ErrorCode};

impl GroupShard {
    pub(super) fn consumer_heartbeat(
        &mut self,
        at: &At,
        id: RequestId,
        heartbeat: &Heartbeat,
    ) -> Effects<Self> {
        let request = &heartbeat.request;
        let decided = match request.member_epoch {
            LEAVE | AWAY => self.leave_consumer_group(request).inspect(|(records, _)| {
                self.report_heartbeat(records, &request.member_id, LEAVE, &heartbeat.client);
            }),
            _ => self.consumer_beat(at, heartbeat),
        };
        match decided {
            Ok((records, response)) => Effects {
                write: Write::Records(records),
                replies: vec![(id, response.into())],
            },
            Err(refusal) => Effects::reply(id, refused(refusal).into()),
        }
    }

    pub(super) fn consumer_beat(
        &mut self,
        at: &At,
        heartbeat: &Heartbeat,
    ) -> Result<(Vec<Record>, ConsumerGroupHeartbeatResponse), ApiError> {
        let request = &heartbeat.request;
        let group_id = &request.group_id.0;
        let joins = request.member_epoch == 0;
        let mut records = Vec::new();
        let new;
        let group = match self.groups.get(group_id) {
            Some(Group::Consumer(group)) => &**group,
            Some(group @ Group::Classic(classic)) if joins && group.is_empty() => {
                // The offsets of the group stay.
                records.extend(classic.stored().map(|_| Record::group_tombstone(group_id)));
                new = ConsumerGroup::new(owned(group_id));
                &new
            }
            Some(Group::Classic(classic)) if joins => {
                new = upgrade(classic, &self.config, at, &heartbeat.metadata, &mut records)?;
                &new
            }
            Some(_) => {
                let message = format!("Group {group_id} is not a consumer group.");
                return refuse(ErrorCode::GroupIdNotFound, message);
            }
            None if joins => {
                new = ConsumerGroup::new(owned(group_id));
                &new
            }
            None => {
                return refuse(
                    ErrorCode::GroupIdNotFound,
                    format!("Consumer group {group_id} not found."),
                );
            }
        };
        let beat = beat(group, &self.config, at, heartbeat)?;
        if !beat
            .records
            .iter()
            .all(|record| fits(at, [record].into_iter()))
        {
            return too_large();
        }
        let (epoch, client) = (request.member_epoch, &heartbeat.client);
        self.report_heartbeat(&beat.records, &beat.member_id, epoch, client);
        records.extend(beat.records);
        if let Some(replaced) = &beat.replaced {
            self.forget_timers(group_id, replaced);
        }
        let session_ms = heartbeat.config.session_timeout_ms;
        self.renew_timers(at, group_id, &beat.member_id, session_ms, beat.revocation);
        if let Some(Group::Consumer(group)) = self.groups.get_mut(group_id) {
            group.compared_with = heartbeat.metadata.offset();
        }
        self.schedule_expiry_check(at);
        Ok((records, beat.response))
    }

    fn leave_consumer_group(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(Vec<Record>, ConsumerGroupHeartbeatResponse), ApiError> {
        let group_id = &request.group_id.0;
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else {
            let message = format!("Consumer group {group_id} not found.");
            return refuse(ErrorCode::GroupIdNotFound, message);
        };
        let (records, id) = (leave(group, request)?, &request.member_id);
        if request.member_epoch != AWAY {
            self.forget_timers(group_id, id);
        }
        let response = ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(id.clone()))
            .with_member_epoch(request.member_epoch);
        Ok((records, response))
    }

    /// Does nothing for an unknown member.
    pub(super) fn remove_consumer(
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

    pub(super) fn describe_consumer_groups(&self, asked: &Description) -> Vec<DescribedGroup> {
        let groups = asked.groups.iter();
        let described = groups.map(|id| match self.groups.get(id) {
            Some(Group::Consumer(group)) => describe(group, &asked.metadata),
            other => {
                let reason = match other {
                    Some(_) => format!("Group {id} is not a consumer group."),
                    None => format!("Group {id} not found."),
                };
                describe_error(id, ErrorCode::GroupIdNotFound)
                    .with_error_message(Some(StrBytes::from_string(reason)))
            }
        });
        described.collect()
    }
}
