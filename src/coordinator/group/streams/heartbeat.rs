//! StreamsGroupHeartbeat: members join, report their tasks, and learn which they should have. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;

use super::assignor::assign;
use super::group::{Live, StreamsGroup};
use super::progress::REPORTED_SINCE;
use super::reconcile::{next_step, reported};
use super::tasks::{Task, assignment, ids};
use super::topology::{Configured, MISSING_SOURCE_TOPICS, inputs, status};
use crate::group::client::Client;
use crate::group::pace::interval_ms;
use crate::group::record::Record;
use crate::group::record::member::{Current, MemberState};
use crate::group::record::stored::Fact;
use crate::group::record::streams::{CurrentAssignment, GroupMetadata, MemberMetadata, OwnedTasks};
use crate::group::refusal::{require, too_large};
use crate::group::stored::fits;
use crate::shard::At;
use klamm_base::ApiError;
use klamm_base::config::StreamsGroupConfig;
use klamm_base::metadata::MetadataImage;
use klamm_base::time::millis;
use klamm_protocol::fields::Field;
use klamm_protocol::streams::{
    EndpointPartitions, KeyValue, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    TopicInfo, TopicPartitions, Topology,
};

const STALE_TOPOLOGY: i8 = 0;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;

/// A heartbeat with everything that its answer depends on.
#[derive(Clone, Debug)]
pub struct StreamsHeartbeat {
    pub request: StreamsGroupHeartbeatRequest,
    pub version: i16,
    pub client: Client,
    pub metadata: Arc<MetadataImage>,
    pub config: StreamsGroupConfig,
}

/// The response, and the internal topics that the handler must create.
pub type StreamsBeat = (StreamsGroupHeartbeatResponse, Vec<TopicInfo>);

/// A topology as a group stores it.
pub fn sorted(topology: &Topology) -> Topology {
    let mut topology = topology.detached();
    topology
        .subtopologies
        .sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
    topology
}

impl StreamsGroup {
    /// Takes the topology of a member that joins an empty group, or compares it with the group's.
    pub fn accept_topology(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        topology: &Topology,
        config: &StreamsGroupConfig,
    ) -> Result<(), ApiError> {
        let topology = sorted(topology);
        if !self.members.is_empty() {
            return require(
                topology == self.topics || topology.epoch < self.topics.epoch,
                "The group has another topology. Stop all its members to change it.",
            );
        }
        self.live = Live {
            assign_from: at.now + millis(config.initial_rebalance_delay_ms),
            ..Live::default()
        };
        self.write(records, Fact::Topics(Some(topology)));
        Ok(())
    }

    /// Decides the heartbeat of a member that was admitted, or whose epoch was checked. Also returns
    /// the milliseconds for the member to revoke tasks, if it must.
    pub fn beat(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        id: &StrBytes,
        heartbeat: &StreamsHeartbeat,
    ) -> Result<(StreamsBeat, Option<i32>), ApiError> {
        let StreamsHeartbeat {
            request, config, ..
        } = heartbeat;
        let is_changed = self.update_member(at, records, id, heartbeat)?;
        self.configure(&heartbeat.metadata);
        let is_warmed_up = self.update_progress(at, id, heartbeat);
        self.update_epoch(records, heartbeat, is_changed || is_warmed_up);
        let is_outdated = self.metadata.epoch > self.target.assignment_epoch;
        if is_outdated && at.now >= self.live.assign_from && self.may_assign(at) {
            let (progress, members) = (&mut self.live.progress, &self.members);
            progress.retain(|id, _| members.contains_key(id));
            let targets = assign(self, config, at.now);
            self.set_targets(at, records, targets);
        }
        let before = self.member(id)?.current.read();
        let reported = reported(request, &before);
        let next = next_step(self, id, &before, reported.as_ref())?;
        if let Some(progress) = self.live.progress.get_mut(id) {
            progress.assigned(next.assigned.keys(), at.now);
        }
        if next != before {
            self.write(
                records,
                Fact::Current(id.clone(), Some(CurrentAssignment::of(&next))),
            );
        }

        let mut response = self.respond(at, id, &next, heartbeat);
        // A member reports its tasks again after it has lost a response.
        if reported.is_some() || !next.assigned.keys().eq(before.assigned.keys()) {
            let all = assignment(next.assigned.keys());
            response.active_tasks = Some(all.active_tasks);
            response.standby_tasks = Some(all.standby_tasks);
            response.warmup_tasks = Some(all.warmup_tasks);
        }
        let missing = self.live.configured.missing.clone();
        let revocation =
            (!next.revoking.is_empty()).then_some(self.member(id)?.metadata.rebalance_timeout_ms);
        Ok(((response, missing), revocation))
    }

    /// Returns whether the member is new or different.
    fn update_member(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        id: &StrBytes,
        heartbeat: &StreamsHeartbeat,
    ) -> Result<bool, ApiError> {
        let StreamsHeartbeat {
            request, client, ..
        } = heartbeat;
        let known = self.members.get(id).map(|it| &it.metadata);
        let before = known.cloned().unwrap_or_default();
        let member = MemberMetadata {
            instance_id: request.instance_id.clone().or(before.instance_id),
            rack_id: request.rack_id.clone().or(before.rack_id),
            client_id: client.id.clone(),
            client_host: client.host.clone(),
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                -1 => before.rebalance_timeout_ms,
                timeout => timeout,
            },
            topology_epoch: request
                .topology
                .as_ref()
                .map_or(before.topology_epoch, |it| it.epoch),
            process_id: request.process_id.clone().unwrap_or(before.process_id),
            user_endpoint: request.user_endpoint.clone().or(before.user_endpoint),
            client_tags: request.client_tags.clone().unwrap_or(before.client_tags),
        };
        if known == Some(&member) {
            return Ok(false);
        }
        if !fits(at, &member) {
            return too_large();
        }
        self.write(records, Fact::Member(id.clone(), Some(member.detached())));
        Ok(true)
    }

    /// Compares the topology with the topics, if the metadata has changed.
    fn configure(&mut self, metadata: &MetadataImage) {
        if self.live.configured_at < Some(metadata.offset()) {
            self.live.configured = Configured::of(&self.topics, metadata);
            self.live.configured_at = Some(metadata.offset());
        }
    }

    /// Returns whether a warm-up task of the member has ended, so that the tasks must be assigned again.
    fn update_progress(&mut self, at: &At, id: &StrBytes, heartbeat: &StreamsHeartbeat) -> bool {
        if heartbeat.version < REPORTED_SINCE {
            return false;
        }
        let (config, live) = (&heartbeat.config, &mut self.live);
        let progress = live.progress.entry(id.clone()).or_default();
        progress.update(&heartbeat.request, &live.configured.tasks);
        let caught_up = progress.caught_up(config, at.now);
        ids(&self.members[id].target.warmup_tasks)
            .any(|task| caught_up.contains(&task) || config.num_warmup_replicas == 0)
    }

    /// Raises the epoch if a member, the topics or the configuration have changed.
    fn update_epoch(
        &mut self,
        records: &mut Vec<Record>,
        heartbeat: &StreamsHeartbeat,
        is_member_changed: bool,
    ) {
        let standby = KeyValue {
            key: "num.standby.replicas".into(),
            value: heartbeat.config.num_standby_replicas.to_string().into(),
        };
        let metadata = GroupMetadata {
            epoch: self.metadata.epoch,
            metadata_hash: self.live.configured.hash(),
            validated_topology_epoch: match self.live.configured.problem {
                None => self.topics.epoch,
                Some(_) => -1,
            },
            last_assignment_configs: Some(vec![standby]),
        };
        if is_member_changed || metadata != self.metadata {
            self.raise_epoch(records, |old| *old = metadata);
        }
    }

    /// The response without the tasks.
    fn respond(
        &self,
        at: &At,
        id: &StrBytes,
        current: &Current<Task>,
        heartbeat: &StreamsHeartbeat,
    ) -> StreamsGroupHeartbeatResponse {
        let mut statuses = Vec::from_iter(self.live.configured.problem.clone());
        if self.members[id].metadata.topology_epoch < self.topics.epoch {
            statuses.push(status(
                STALE_TOPOLOGY,
                "The group has a newer topology.".into(),
            ));
        }
        let is_delayed = at.now < self.live.assign_from;
        if is_delayed {
            statuses.push(status(
                ASSIGNMENT_DELAYED,
                "The group waits for more members.".into(),
            ));
        }
        if let Some(member) = &self.live.shutdown_by {
            let detail = format!(
                "Member {:.100} has asked the application to stop.",
                &**member
            );
            statuses.push(status(SHUTDOWN_APPLICATION, detail));
        }
        let endpoints = self.endpoints();
        // A checksum needs no record, and is the same at the next coordinator.
        let endpoint_information_epoch = (crc32c::crc32c(&endpoints.encoded()) >> 1) as i32;
        let is_known = endpoint_information_epoch == heartbeat.request.endpoint_information_epoch;
        let configured_ms = heartbeat.config.heartbeat_interval_ms;
        let heartbeat_interval_ms = match &self.live.configured.problem {
            // Clients wait two intervals for their source topics, and then stop.
            Some(problem) if problem.status_code == MISSING_SOURCE_TOPICS => configured_ms,
            _ => interval_ms(
                configured_ms,
                is_delayed || current.state != MemberState::Stable,
                at.wall_ms - self.target.assignment_timestamp,
            ),
        };
        StreamsGroupHeartbeatResponse {
            member_id: id.clone(),
            member_epoch: current.epoch,
            heartbeat_interval_ms,
            task_offset_interval_ms: heartbeat.config.task_offset_interval_ms,
            acceptable_recovery_lag: heartbeat.config.acceptable_recovery_lag,
            status: Some(statuses),
            endpoint_information_epoch,
            partitions_by_user_endpoint: (!is_known).then_some(endpoints),
            ..Default::default()
        }
    }

    /// Which process has the state of which partitions, for interactive queries.
    fn endpoints(&self) -> Vec<EndpointPartitions> {
        let mut all: BTreeMap<_, EndpointPartitions> = BTreeMap::new();
        for member in self.members.values() {
            let Some(endpoint) = &member.metadata.user_endpoint else {
                continue;
            };
            let entry = all.entry((&endpoint.host, endpoint.port)).or_default();
            entry.user_endpoint = endpoint.clone();
            entry
                .active_partitions
                .extend(self.partitions_of(&member.current.active_tasks));
            for copies in [&member.current.standby_tasks, &member.current.warmup_tasks] {
                entry.standby_partitions.extend(self.partitions_of(copies));
            }
        }
        all.into_values().collect()
    }

    fn partitions_of(&self, lists: &[OwnedTasks]) -> Vec<TopicPartitions> {
        let mut all = Vec::new();
        for list in lists {
            let parts = self
                .topics
                .subtopologies
                .iter()
                .filter(|it| it.subtopology_id == list.subtopology_id);
            for topic in parts.flat_map(inputs) {
                let count = self.live.configured.partitions.get(topic);
                let partitions = list
                    .partitions
                    .iter()
                    .filter(|n| Some(*n) < count)
                    .copied()
                    .collect();
                all.push(TopicPartitions {
                    topic: topic.clone(),
                    partitions,
                });
            }
        }
        all
    }
}
