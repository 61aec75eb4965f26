//! ShareGroupHeartbeat: members join, leave, and learn their partitions. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use super::assignor::assign;
use super::group::{ShareGroup, Width};
use super::state_change::StateChange;
use crate::group::client::Client;
use crate::group::pace::interval_ms;
use crate::group::record::member::LEAVE;
use crate::group::record::share::{CurrentAssignment, MemberMetadata};
use crate::group::record::stored::Fact;
use crate::group::record::{Record, owned};
use crate::group::refusal::{require, require_ids, too_large};
use crate::group::stored::fits;
use crate::shard::At;
use klamm_base::ApiError;
use klamm_base::config::ShareGroupConfig;
use klamm_base::metadata::MetadataImage;
use klamm_protocol::fields::ByTopic;

/// A heartbeat with everything that its answer depends on.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat {
    pub request: ShareGroupHeartbeatRequest,
    pub client: Client,
    pub metadata: Arc<MetadataImage>,
    pub config: Arc<ShareGroupConfig>,
    pub width: Width,
}

/// The response, and what the handler must do before it sends it.
pub type ShareBeat = (ShareGroupHeartbeatResponse, Option<StateChange>);

/// Checks the fields of a request by themselves.
pub fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), ApiError> {
    require_ids(
        &request.group_id,
        &request.member_id,
        request.rack_id.as_deref(),
    )?;
    let has_topics = request
        .subscribed_topic_names
        .as_ref()
        .is_some_and(|it| !it.is_empty());
    require(
        has_topics || request.member_epoch != 0,
        "SubscribedTopicNames must be set in first request.",
    )?;
    require(request.member_epoch >= LEAVE, "MemberEpoch is invalid.")
}

impl ShareGroup {
    /// Decides the heartbeat of a member that was admitted, or whose epoch was checked.
    pub fn beat(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        id: &StrBytes,
        heartbeat: &ShareHeartbeat,
    ) -> Result<ShareBeat, ApiError> {
        let ShareHeartbeat {
            request, config, ..
        } = heartbeat;
        update_member(self, at, records, id, heartbeat)?;
        let change = self.follow_topics(at, records, &heartbeat.metadata)?;
        self.reassign(at, records, heartbeat.width);

        let (member, epoch) = (self.member(id)?, self.target.assignment_epoch);
        let is_news = request.member_epoch != epoch || request.subscribed_topic_names.is_some();
        let assignment = is_news.then(|| to_response(&member.target.topic_partitions));
        if member.current.member_epoch != epoch {
            let current = CurrentAssignment {
                member_epoch: epoch,
                previous_member_epoch: request.member_epoch,
                state: 0,
                assigned_partitions: member.target.topic_partitions.clone(),
            };
            self.write(records, Fact::Current(id.clone(), Some(current)));
        }
        let age = at.wall_ms - self.target.assignment_timestamp;
        let interval = interval_ms(
            config.heartbeat_interval_ms,
            self.live.complete_at.is_none(),
            age,
        );
        Ok((
            ShareGroupHeartbeatResponse::default()
                .with_member_id(Some(id.clone()))
                .with_member_epoch(epoch)
                .with_heartbeat_interval_ms(interval)
                .with_assignment(assignment),
            change,
        ))
    }

    fn reassign(&mut self, at: &At, records: &mut Vec<Record>, width: Width) {
        if !self.may_assign(at) {
            return;
        }
        let is_outdated = self.metadata.epoch > self.target.assignment_epoch;
        let has_width = self.live.width.replace(width) == Some(width);
        if has_width && !is_outdated {
            return;
        }
        let targets = assign(self, width);
        if !is_outdated {
            if self.members.values().map(|it| &it.target).eq(&targets) {
                return;
            }
            self.raise_epoch(records, |_| {});
        }
        self.set_targets(at, records, targets);
    }
}

fn update_member(
    group: &mut ShareGroup,
    at: &At,
    records: &mut Vec<Record>,
    id: &StrBytes,
    heartbeat: &ShareHeartbeat,
) -> Result<(), ApiError> {
    let ShareHeartbeat {
        request, client, ..
    } = heartbeat;
    let before = group
        .members
        .get(id)
        .map(|it| it.metadata.clone())
        .unwrap_or_default();
    let names = request.subscribed_topic_names.as_ref().map(|names| {
        let sorted: BTreeSet<StrBytes> = names.iter().map(|name| owned(name)).collect();
        Vec::from_iter(sorted)
    });
    let member = MemberMetadata {
        rack_id: request
            .rack_id
            .as_deref()
            .map(owned)
            .or(before.rack_id.clone()),
        client_id: client.id.clone(),
        client_host: client.host.clone(),
        subscribed_topic_names: names.unwrap_or_else(|| before.subscribed_topic_names.clone()),
    };
    if member == before {
        return Ok(());
    }
    if !fits(at, &member) {
        return too_large();
    }
    if member.subscribed_topic_names != before.subscribed_topic_names {
        group.raise_epoch(records, |_| {});
        group.live.complete_at = None;
    }
    group.write(records, Fact::Member(id.clone(), Some(member)));
    Ok(())
}

fn to_response(topics: &[ByTopic<i32>]) -> Assignment {
    let topics = topics.iter().map(|topic| {
        TopicPartitions::default()
            .with_topic_id(topic.topic_id)
            .with_partitions(topic.partitions.clone())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
