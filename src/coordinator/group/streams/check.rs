//! Checks the fields of a StreamsGroupHeartbeat by themselves. Pure.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;

use super::progress::REPORTED_SINCE;
use super::topology::{inputs, topics, with_repartition_topics};
use crate::group::record::member::AWAY;
use crate::group::refusal::{refuse, require, require_ids};
use klamm_base::topic_name::validate_topic_name;
use klamm_base::{ApiError, ErrorCode, coordinator_topics};
use klamm_protocol::streams::{StreamsGroupHeartbeatRequest, Topology};

/// Limits for the work that a topology causes.
const SUBTOPOLOGIES_MAX: usize = 1000;
const TOPICS_MAX: usize = 10_000;

pub fn check(request: &StreamsGroupHeartbeatRequest, version: i16) -> Result<(), ApiError> {
    require_ids(
        &request.group_id,
        &request.member_id,
        request.rack_id.as_deref(),
    )?;
    require(
        (request.instance_id.as_ref()).is_none_or(|id| !id.trim().is_empty()),
        "InstanceId can't be empty.",
    )?;
    if version < REPORTED_SINCE {
        require(
            request.task_offsets.is_none() && request.task_end_offsets.is_none(),
            "TaskOffsets are not supported yet.",
        )?;
        require(
            request.warmup_tasks.as_ref().is_none_or(Vec::is_empty),
            "WarmupTasks are not supported yet.",
        )?;
    }
    require(request.member_epoch >= AWAY, "MemberEpoch is invalid.")?;
    require(
        request.member_epoch != AWAY || request.instance_id.is_some(),
        "InstanceId can't be null.",
    )?;
    let lists = [
        &request.active_tasks,
        &request.standby_tasks,
        &request.warmup_tasks,
    ];
    require(
        lists.iter().all(|it| it.is_some() == lists[0].is_some()),
        "A member must report all kinds of tasks, or none.",
    )?;
    let joins = request.member_epoch == 0;
    require(
        request.topology.is_some() == joins,
        "A member sends its topology when it joins, and only then.",
    )?;
    let Some(topology) = &request.topology else {
        return Ok(());
    };
    require(
        request.rebalance_timeout_ms != -1,
        "RebalanceTimeoutMs must be provided in first request.",
    )?;
    require(
        lists
            .iter()
            .all(|it| it.as_ref().is_some_and(Vec::is_empty)),
        "A member that joins must report that it has no tasks.",
    )?;
    require(
        topology
            .subtopologies
            .iter()
            .all(|it| it.source_topic_regex.is_empty()),
        "Regular expressions for source topics are not supported yet.",
    )?;
    match problem(topology) {
        Some(problem) => refuse(ErrorCode::StreamsInvalidTopology, problem),
        None => Ok(()),
    }
}

fn problem(topology: &Topology) -> Option<String> {
    let parts = &topology.subtopologies;
    if parts.len() > SUBTOPOLOGIES_MAX || topics(topology).count() > TOPICS_MAX {
        return Some(format!(
            "A topology can have {SUBTOPOLOGIES_MAX} subtopologies and {TOPICS_MAX} topics."
        ));
    }
    let is_wrong = |name: &&StrBytes| {
        validate_topic_name(name).is_err() || coordinator_topics::content(name).is_some()
    };
    if let Some(name) = topics(topology).find(is_wrong) {
        return Some(format!(
            "A topology cannot use the topic name {:.249}.",
            &**name
        ));
    }
    let counts = with_repartition_topics(parts, |_| 1);
    let mut ids = BTreeSet::new();
    for part in parts {
        if part.subtopology_id.len() > 100
            || !ids.insert(&part.subtopology_id)
            || inputs(part).next().is_none()
        {
            return Some(
                "Each subtopology needs a short id of its own and a topic to read.".into(),
            );
        }
        if let Some(name) = inputs(part).find(|name| !counts.contains_key(*name)) {
            return Some(format!(
                "No subtopology writes to the repartition topic {name}."
            ));
        }
        if let Some(topic) = part
            .state_changelog_topics
            .iter()
            .find(|it| it.partitions != 0)
        {
            return Some(format!(
                "The broker chooses the partitions of the changelog topic {}.",
                topic.name
            ));
        }
    }
    None
}
