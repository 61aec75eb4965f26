//! What an operator has chosen or left as it is, and should know about. A warning is no problem, and
//! does not change the exit code (decision 46). Pure.

use serde::Serialize;

use super::facts::Facts;
use super::tolerance::{Tolerance, some_of};
use crate::words::{list, plural};
use klamm_base::config::replicas::SAFE_REPLICAS;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::Roles;
use klamm_protocol::node_state::{
    DOWNLOADING, NO_ACLS, NO_SUCCESSOR, RESTORING_TOPIC, SLOW_LOOKUPS,
};

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Warning {
    /// `low_min_isr`, `cordoned`, `leaving`, `slow_lookups`, `restoring_topic`, `downloading`, `no_successor`
    /// or `no_acls`.
    pub kind: &'static str,
    pub message: String,
    pub advice: String,
}

pub(super) fn warnings(facts: &Facts, tolerance: &Tolerance) -> Vec<Warning> {
    let leaving = facts.leaving.iter().map(|id| leaving(facts, *id));
    let others = [
        low_min_isr(&tolerance.topics_with_low_min_isr),
        cordoned(facts),
    ];
    others
        .into_iter()
        .flatten()
        .chain(leaving)
        .chain(found_by_nodes(facts))
        .collect()
}

/// The kind of the warning for a concern that is no problem.
pub(super) fn warning_kind(concern: &str) -> Option<&'static str> {
    match concern {
        SLOW_LOOKUPS => Some("slow_lookups"),
        RESTORING_TOPIC => Some("restoring_topic"),
        DOWNLOADING => Some("downloading"),
        NO_SUCCESSOR => Some("no_successor"),
        NO_ACLS => Some("no_acls"),
        _ => None,
    }
}

fn found_by_nodes(facts: &Facts) -> impl Iterator<Item = Warning> {
    let concerns = facts.nodes.values().flat_map(|node| &node.concerns);
    concerns.filter_map(|concern| {
        Some(Warning {
            kind: warning_kind(&concern.kind)?,
            message: concern.problem.to_string(),
            advice: concern.advice.to_string(),
        })
    })
}

fn low_min_isr(topics: &[String]) -> Option<Warning> {
    let first = topics.first()?;
    let (has, rest) = match topics.len() {
        1 => ("has", ""),
        _ => ("have", " Do the same for the others."),
    };
    Some(Warning {
        kind: "low_min_isr",
        message: format!(
            "{} {has} {SAFE_REPLICAS} or more replicas but min.insync.replicas=1, so a single disk may hold the only copy of an acknowledged record: {}",
            plural(topics.len() as i64, "topic"),
            some_of(topics.iter())
        ),
        advice: format!(
            "`klamm topic alter {first} --config min.insync.replicas=2` raises it.{rest}"
        ),
    })
}

/// `None` unless cordons leave too few nodes for the replicas of a partition.
pub(super) fn cordoned(facts: &Facts) -> Option<Warning> {
    let (mut open, mut cordoned): (usize, Vec<BrokerId>) = (0, Vec::new());
    for (id, node) in &facts.nodes {
        if node.roles == Roles::Controller || facts.leaving.contains(id) {
            continue;
        }
        if node.is_cordoned {
            cordoned.push(*id);
        } else {
            open += 1;
        }
    }
    let first = cordoned.first()?;
    let factors = facts.partitions.iter().map(|it| it.replication_factor);
    let needed = factors.fold(SAFE_REPLICAS, usize::max);
    if open >= needed {
        return None;
    }
    let nodes = match cordoned.len() {
        1 => format!("node {first} is"),
        _ => format!("nodes {} are", list(&cordoned)),
    };
    Some(Warning {
        kind: "cordoned",
        message: format!(
            "{nodes} cordoned, so no partition with {} can be created, and no replica can move there",
            plural(open as i64 + 1, "replica")
        ),
        advice: format!(
            "`klamm config alter --broker {first} --config cordoned.log.dirs=` lifts the cordon."
        ),
    })
}

fn leaving(facts: &Facts, id: BrokerId) -> Warning {
    let hosted = facts
        .partitions
        .iter()
        .filter(|it| it.replicas.contains(&id));
    let (message, effect) = match hosted.count() {
        0 if facts.hides_topics => (format!("node {id} is leaving"), "shows the progress"),
        0 => (
            format!("node {id} is leaving: it is empty, and gets no replicas"),
            "removes it",
        ),
        count => (
            format!(
                "node {id} is leaving, and still has {}",
                plural(count as i64, "replica")
            ),
            "shows the progress",
        ),
    };
    Warning {
        kind: "leaving",
        message,
        advice: format!(
            "`klamm cluster remove {id}` {effect}. With `--cancel`, the node stays and takes replicas again."
        ),
    }
}
