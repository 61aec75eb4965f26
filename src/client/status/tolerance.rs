//! Judges which nodes and racks may fail. Pure.
//!
//! Nodes may fail if clients can still read and write everything without them: each partition keeps a
//! replica in sync and `min.insync.replicas` of them, and the metadata quorum its majority.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::facts::{Facts, Quorum, Replicated};
use crate::words::plural;
use klamm_base::config::replicas::SAFE_REPLICAS;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::Roles;

/// Number of partitions that a sentence names.
const NAMED: usize = 3;

#[derive(Debug, Serialize)]
pub struct Tolerance {
    /// Empty without an active controller.
    pub voters: Vec<BrokerId>,
    /// How many more voters may fail.
    pub spare_voters: usize,
    pub racks: Vec<RackStatus>,
    /// Topics with a partition whose replicas are in fewer racks than they could be.
    pub topics_in_too_few_racks: Vec<String>,
    /// Topics with three or more replicas whose `min.insync.replicas` is 1.
    pub topics_with_low_min_isr: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct RackStatus {
    pub name: String,
    pub nodes: Vec<BrokerId>,
    pub may_fail: bool,
    /// What would stop working without the rack.
    pub stops_with_it: Vec<String>,
}

impl Tolerance {
    pub fn of(facts: &Facts) -> Self {
        let mut racks: BTreeMap<&str, Vec<BrokerId>> = BTreeMap::new();
        for (id, node) in &facts.nodes {
            if let Some(rack) = &node.broker.rack {
                racks.entry(rack).or_default().push(*id);
            }
        }
        let rack = |(name, nodes): (&str, Vec<BrokerId>)| {
            let running = nodes.iter().copied().filter(|id| !facts.nodes[id].fenced);
            let stops_with_it =
                stops_without(facts, &facts.partitions, &running.collect::<Vec<_>>());
            RackStatus {
                name: name.to_owned(),
                nodes,
                may_fail: stops_with_it.is_empty(),
                stops_with_it,
            }
        };
        let quorum = facts.quorum.clone().unwrap_or_default();
        Self {
            spare_voters: quorum.live.len().saturating_sub(majority(&quorum)),
            voters: quorum.voters.into_iter().collect(),
            racks: racks.into_iter().map(rack).collect(),
            topics_in_too_few_racks: in_too_few_racks(facts),
            topics_with_low_min_isr: with_low_min_isr(facts),
        }
    }
}

fn majority(quorum: &Quorum) -> usize {
    quorum.voters.len() / 2 + 1
}

/// What would stop working without these nodes, in the cluster and in these of its partitions.
pub(super) fn stops_without<'a>(
    facts: &Facts,
    partitions: impl IntoIterator<Item = &'a Replicated>,
    failed: &[BrokerId],
) -> Vec<String> {
    let mut reasons = Vec::new();
    if facts.hides_topics {
        reasons.push("it may be needed for topics that this user may not describe".into());
    }
    reasons.extend(match &facts.quorum {
        None => Some("the cluster has no active controller".into()),
        Some(quorum) => quorum_without(quorum, failed),
    });
    let (mut offline, mut short) = (Vec::new(), Vec::new());
    for partition in partitions {
        match partition
            .isr
            .iter()
            .filter(|id| !failed.contains(id))
            .count()
        {
            left if left == partition.isr.len() => {}
            0 => offline.push(partition),
            left if left < partition.min_isr => short.push(partition),
            _ => {}
        }
    }
    if !offline.is_empty() {
        let count = plural(offline.len() as i64, "partition");
        let have = if offline.len() == 1 { "has" } else { "have" };
        reasons.push(format!(
            "{count} {have} no other replica in sync: {}",
            named(&offline)
        ));
    }
    if !short.is_empty() {
        reasons.push(format!(
            "{} would have fewer replicas in sync than min.insync.replicas and reject writes: {}",
            plural(short.len() as i64, "partition"),
            named(&short)
        ));
    }
    reasons
}

fn quorum_without(quorum: &Quorum, failed: &[BrokerId]) -> Option<String> {
    let left = quorum.live.iter().filter(|id| !failed.contains(id)).count();
    if left >= majority(quorum) || !failed.iter().any(|id| quorum.voters.contains(id)) {
        return None;
    }
    Some(match (quorum.voters.len(), failed.len()) {
        (1, 1) => "it is the only voter of the metadata quorum".into(),
        (1, _) => "it has the only voter of the metadata quorum".into(),
        (voters, _) => format!(
            "the metadata quorum would lose its majority: only {left} of {voters} voters would remain"
        ),
    })
}

/// Nodes without a rack count as one rack, as in the placement of replicas.
fn in_too_few_racks(facts: &Facts) -> Vec<String> {
    let rack_of = |id: &BrokerId| facts.nodes.get(id).map(|node| node.broker.rack.as_deref());
    let hosts = facts
        .nodes
        .iter()
        .filter(|(_, node)| node.roles != Roles::Controller);
    let racks = hosts
        .map(|(id, _)| rack_of(id))
        .collect::<BTreeSet<_>>()
        .len();
    if racks < 2 {
        return Vec::new();
    }
    let is_crowded = |p: &&Replicated| {
        let used: BTreeSet<_> = p.replicas.iter().map(rack_of).collect();
        used.len() < racks.min(p.replicas.len())
    };
    let crowded = facts.partitions.iter().filter(is_crowded);
    let topics: BTreeSet<&str> = crowded.map(|p| &*p.name.topic).collect();
    topics.into_iter().map(str::to_owned).collect()
}

/// Leaves out topics with a partition of fewer replicas: with a minimum of 2, it would reject writes
/// while a node is stopped.
fn with_low_min_isr(facts: &Facts) -> Vec<String> {
    let mut topics = facts.min_isr_of_one.clone();
    for partition in &facts.partitions {
        if partition.replication_factor < SAFE_REPLICAS {
            topics.remove(&*partition.name.topic);
        }
    }
    topics.into_iter().collect()
}

/// `orders-0, orders-1 and 7 more`.
pub(super) fn named(partitions: &[&Replicated]) -> String {
    some_of(partitions.iter().map(|p| &p.name))
}

/// The first few names, and the number of the others.
pub fn some_of(names: impl ExactSizeIterator<Item = impl ToString>) -> String {
    let count = names.len();
    let some: Vec<String> = names.take(NAMED).map(|name| name.to_string()).collect();
    match count - some.len() {
        0 => some.join(", "),
        more => format!("{} and {more} more", some.join(", ")),
    }
}
