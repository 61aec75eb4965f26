//! Judges the state of a cluster from the facts: what is wrong, which node may stop, and what to do
//! next. Pure.
//!
//! A node may stop if everybody can still read and write everything without it: each partition
//! keeps a replica in sync and `min.insync.replicas` of them, and the metadata quorum its majority.

use std::collections::BTreeSet;

use serde::Serialize;

use super::facts::{Facts, Replicated};
use crate::base::ids::BrokerId;
use crate::cli::output::{list, size};
use crate::cli::plural::plural;

/// Number of partitions that a sentence names.
const NAMED: usize = 3;
/// Number of replicas that survives the loss of a node without rejecting writes.
const SAFE_REPLICAS: usize = 3;

#[derive(Debug, Serialize)]
pub struct Status {
    pub cluster_id: Option<String>,
    /// The state in one sentence.
    pub summary: String,
    pub nodes: Vec<NodeStatus>,
    pub problems: Vec<Problem>,
    /// What to do next; null if there is nothing.
    pub next_step: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct NodeStatus {
    pub id: BrokerId,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
    /// `controller` (the active one), `voter` or `broker`.
    pub role: &'static str,
    /// `ok`, `behind` (not all of its replicas are in sync), `down`, or `unreachable` (it serves the
    /// cluster, as far as known, but not this command).
    pub state: &'static str,
    pub leads: usize,
    pub replicas: usize,
    pub out_of_sync: usize,
    /// Bytes that its replicas have to copy until they are in sync; null if unknown.
    pub bytes_behind: Option<i64>,
    pub may_stop: bool,
    /// What would stop working without the node.
    pub stops_with_it: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    pub kind: Kind,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    NoController,
    /// Writes wait for a node that no controller can replace.
    Stalled,
    NoLeader,
    BelowMinIsr,
    NodeDown,
    Unreachable,
    CatchingUp,
}

pub fn judge(facts: &Facts) -> Status {
    let nodes: Vec<NodeStatus> = facts.nodes.keys().map(|id| node(facts, *id)).collect();
    let problems = problems(facts, &nodes);
    Status {
        cluster_id: facts.cluster_id.clone(),
        summary: summary(&nodes, &problems),
        next_step: next_step(facts, &nodes, &problems),
        nodes,
        problems,
    }
}

fn node(facts: &Facts, id: BrokerId) -> NodeStatus {
    let node = &facts.nodes[&id];
    let hosted = || facts.partitions.iter().filter(|p| p.replicas.contains(&id));
    let out_of_sync = hosted().filter(|p| !p.isr.contains(&id));
    let stops_with_it = if node.fenced {
        Vec::new()
    } else {
        stops_with(facts, id)
    };
    let role = match &facts.quorum {
        Some(quorum) if quorum.leader == id => "controller",
        Some(quorum) if quorum.voters.contains(&id) => "voter",
        _ => "broker",
    };
    let count = out_of_sync.clone().count();
    NodeStatus {
        id,
        host: node.broker.address.host.clone(),
        port: node.broker.address.port,
        rack: node.broker.rack.clone(),
        role,
        state: match (node.fenced, node.answers, count) {
            (true, _, _) => "down",
            (_, false, _) => "unreachable",
            (_, _, 0) => "ok",
            _ => "behind",
        },
        leads: hosted().filter(|p| p.leader == Some(id)).count(),
        replicas: hosted().count(),
        out_of_sync: count,
        bytes_behind: bytes_behind(facts, id, out_of_sync),
        may_stop: stops_with_it.is_empty(),
        stops_with_it,
    }
}

/// The difference in size between replicas and their leaders.
fn bytes_behind<'a>(
    facts: &Facts,
    id: BrokerId,
    replicas: impl Iterator<Item = &'a Replicated>,
) -> Option<i64> {
    let own = facts.nodes[&id].sizes.as_ref()?;
    let missing = replicas.filter_map(|p| {
        let leader = facts.nodes.get(&p.leader?)?.sizes.as_ref()?;
        let present = own.get(&p.name).copied().unwrap_or(0);
        Some((leader.get(&p.name)? - present).max(0))
    });
    Some(missing.sum())
}

/// What would stop working without this node.
fn stops_with(facts: &Facts, id: BrokerId) -> Vec<String> {
    let mut reasons = Vec::new();
    if facts.quorum.is_none() {
        reasons.push("the cluster has no active controller".into());
    }
    if let Some(quorum) = facts.quorum.as_ref().filter(|q| q.voters.contains(&id)) {
        let left: Vec<_> = quorum.live.iter().filter(|voter| **voter != id).collect();
        if quorum.voters.len() == 1 {
            reasons.push("it is the only voter of the metadata quorum".into());
        } else if left.len() <= quorum.voters.len() / 2 {
            reasons.push(format!(
                "the metadata quorum would lose its majority: only {} of {} voters would remain",
                left.len(),
                quorum.voters.len()
            ));
        }
    }
    let held = || facts.partitions.iter().filter(|p| p.isr.contains(&id));
    let only: Vec<_> = held().filter(|p| p.isr.len() == 1).collect();
    if !only.is_empty() {
        let count = plural(only.len() as i64, "partition");
        let have = if only.len() == 1 { "has" } else { "have" };
        reasons.push(format!(
            "{count} {have} no other replica in sync: {}",
            named(&only)
        ));
    }
    let short: Vec<_> = held()
        .filter(|p| p.isr.len() > 1 && p.isr.len() <= p.min_isr)
        .collect();
    if !short.is_empty() {
        reasons.push(format!(
            "{} would have fewer replicas in sync than min.insync.replicas and reject writes: {}",
            plural(short.len() as i64, "partition"),
            named(&short)
        ));
    }
    reasons
}

fn problems(facts: &Facts, nodes: &[NodeStatus]) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |kind, message| problems.push(Problem { kind, message });
    if facts.quorum.is_none() {
        add(
            Kind::NoController,
            "the cluster has no active controller: it needs more than half of the voters of the metadata quorum. \
             Nothing can be changed, and the state below may be old"
                .to_owned(),
        );
        let is_silent = |id: &BrokerId| facts.nodes.get(id).is_some_and(|node| !node.answers);
        let waits = |p: &&Replicated| p.leader.is_some() && p.isr.iter().any(is_silent);
        let stalled: Vec<_> = facts.partitions.iter().filter(waits).collect();
        if !stalled.is_empty() {
            add(
                Kind::Stalled,
                format!(
                    "{} cannot be written with acks=all, because an in-sync replica does not answer: {}",
                    plural(stalled.len() as i64, "partition"),
                    named(&stalled)
                ),
            );
        }
    }
    let offline: Vec<_> = facts
        .partitions
        .iter()
        .filter(|p| p.leader.is_none())
        .collect();
    if !offline.is_empty() {
        let awaited: BTreeSet<BrokerId> = offline
            .iter()
            .flat_map(|p| last_in_sync(p))
            .copied()
            .collect();
        add(
            Kind::NoLeader,
            format!(
                "{} cannot be read or written, because all replicas in sync are on stopped nodes ({}): {}",
                plural(offline.len() as i64, "partition"),
                list(&awaited),
                named(&offline)
            ),
        );
    }
    let short = |p: &&Replicated| p.leader.is_some() && p.isr.len() < p.min_isr;
    let short: Vec<_> = facts.partitions.iter().filter(short).collect();
    if !short.is_empty() {
        let reject = if short.len() == 1 {
            "rejects"
        } else {
            "reject"
        };
        add(
            Kind::BelowMinIsr,
            format!(
                "{} {reject} writes with acks=all, because fewer replicas than min.insync.replicas are in sync: {}",
                plural(short.len() as i64, "partition"),
                named(&short)
            ),
        );
    }
    for node in nodes {
        let replicas = plural(node.out_of_sync as i64, "replica");
        match node.state {
            "down" => add(
                Kind::NodeDown,
                format!("node {} is down, and with it {replicas}", node.id),
            ),
            "unreachable" => add(
                Kind::Unreachable,
                format!(
                    "node {} does not answer at {}:{}",
                    node.id, node.host, node.port
                ),
            ),
            "behind" => {
                let bytes = node.bytes_behind.filter(|bytes| *bytes > 0);
                let bytes = bytes.map(|bytes| format!(", about {}", size(bytes)));
                add(
                    Kind::CatchingUp,
                    format!(
                        "node {} is copying {replicas}{}",
                        node.id,
                        bytes.unwrap_or_default()
                    ),
                );
            }
            _ => {}
        }
    }
    problems
}

/// The replicas that may have all records of a partition without a leader.
fn last_in_sync(partition: &Replicated) -> &[BrokerId] {
    match &partition.isr[..] {
        [] => &partition.replicas,
        isr => isr,
    }
}

fn summary(nodes: &[NodeStatus], problems: &[Problem]) -> String {
    let has = |kind| problems.iter().any(|problem| problem.kind == kind);
    let state = if has(Kind::NoLeader) {
        "some partitions are offline"
    } else if has(Kind::Stalled) {
        "some partitions cannot be written, and nothing can be changed"
    } else if has(Kind::NoController) {
        "existing topics work, but nothing can be changed"
    } else if has(Kind::BelowMinIsr) {
        "some partitions reject writes"
    } else if !problems.is_empty() {
        "everything works, but some replicas are not in sync"
    } else if nodes.len() == 1 {
        "everything works. Nothing replaces the node while it is stopped"
    } else if nodes.iter().all(|node| node.may_stop) {
        "everything works, and would without any one of the nodes"
    } else {
        "everything works, but not without each of the nodes"
    };
    format!("{}: {state}.", plural(nodes.len() as i64, "node"))
}

fn next_step(facts: &Facts, nodes: &[NodeStatus], problems: &[Problem]) -> Option<String> {
    let down: Vec<BrokerId> = nodes
        .iter()
        .filter(|node| match node.state {
            "down" => true,
            // Without a controller, stopped nodes are not known as such.
            "unreachable" => facts.quorum.is_none(),
            _ => false,
        })
        .map(|node| node.id)
        .collect();
    if let Some(first) = down.first() {
        let nodes_are = if down.len() == 1 { "node" } else { "nodes" };
        let start = format!("start {nodes_are} {} again", list(&down));
        return Some(match facts.quorum {
            Some(_) => format!(
                "{start}. If a node is lost for good, add another one (`klamm cluster token` shows how) and run `klamm cluster remove {first}`"
            ),
            None => start,
        });
    }
    if facts.quorum.is_none() {
        return Some(
            "start the stopped nodes again; the logs of the running ones name them".into(),
        );
    }
    if problems.iter().any(|p| p.kind == Kind::CatchingUp) {
        return Some("wait until all replicas are in sync".into());
    }
    match nodes.len() {
        1 => return Some("`klamm cluster token` shows how to add nodes. With three, the cluster survives the loss of any one".into()),
        2 => return Some("add a third node, and the cluster survives the loss of any one. `klamm cluster token` shows how".into()),
        _ => {}
    }
    let few = |p: &&Replicated| !p.internal && p.replicas.len() < SAFE_REPLICAS;
    let few: BTreeSet<&str> = facts
        .partitions
        .iter()
        .filter(few)
        .map(|p| &*p.name.topic)
        .collect();
    if few.is_empty() {
        return None;
    }
    let which = match few.len() {
        1..=3 => few.iter().copied().collect::<Vec<_>>().join(" "),
        _ => "'*'".into(),
    };
    let have = if few.len() == 1 { "has" } else { "have" };
    Some(format!(
        "{} {have} fewer than {SAFE_REPLICAS} replicas. `klamm topic replicate {which} -r {SAFE_REPLICAS}` adds them",
        plural(few.len() as i64, "topic")
    ))
}

/// `orders-0, orders-1 and 7 more`.
fn named(partitions: &[&Replicated]) -> String {
    let some: Vec<String> = partitions
        .iter()
        .take(NAMED)
        .map(|p| p.name.to_string())
        .collect();
    match partitions.len() - some.len() {
        0 => some.join(", "),
        more => format!("{} and {more} more", some.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::facts::{Node, Quorum};
    use super::*;
    use crate::base::ids::TopicPartition;
    use crate::client::metadata::Broker;
    use crate::remote::Address;

    /// Nodes, `!` for stopped ones, and partitions as `replicas/isr/min.insync.replicas`. The first
    /// ISR member that runs leads. All nodes are voters.
    fn facts(nodes: &str, partitions: &[&str]) -> Facts {
        let mut facts = Facts::default();
        let mut quorum = Quorum::default();
        for node in nodes.split_whitespace() {
            let fenced = node.ends_with('!');
            let id: BrokerId = node.trim_end_matches('!').parse().unwrap();
            let broker = Broker {
                address: Address::new("h", 9092),
                rack: None,
            };
            let sizes = (!fenced).then(BTreeMap::new);
            let node = Node {
                broker,
                fenced,
                answers: !fenced,
                sizes,
            };
            facts.nodes.insert(id, node);
            quorum.voters.insert(id);
            if !fenced {
                quorum.live.insert(id);
            }
        }
        quorum.leader = quorum.live.first().copied().unwrap_or(-1);
        facts.quorum = Some(quorum);
        let ids = |text: &str| -> Vec<BrokerId> {
            text.chars()
                .map(|id| id.to_digit(10).unwrap() as i32)
                .collect()
        };
        for (index, partition) in (0..).zip(partitions) {
            let mut parts = partition.split('/');
            let (replicas, isr) = (ids(parts.next().unwrap()), ids(parts.next().unwrap()));
            let leader = isr.iter().copied().find(|id| !facts.nodes[id].fenced);
            facts.partitions.push(Replicated {
                name: TopicPartition::new("t", index),
                internal: false,
                leader,
                replicas,
                isr,
                min_isr: parts.next().unwrap().parse().unwrap(),
            });
        }
        facts
    }

    fn stoppable(status: &Status) -> Vec<BrokerId> {
        let may_stop = status.nodes.iter().filter(|node| node.may_stop);
        may_stop.map(|node| node.id).collect()
    }

    #[test]
    fn nodes_may_stop_if_everything_works_without_them() {
        for (nodes, partitions, expected) in [
            ("1", &["1/1/1"][..], &[][..]),
            ("1 2 3", &["123/123/2"], &[1, 2, 3]),
            ("1 2 3", &["123/123/2", "2/2/1"], &[1, 3]),
            // 3 is catching up: without 1 or 2, writes would be rejected.
            ("1 2 3", &["123/12/2"], &[3]),
            ("1 2 3", &["123/12/1"], &[1, 2, 3]),
            // The two remaining voters are needed; stopping the stopped one changes nothing.
            ("1 2 3!", &["12/12/1"], &[3]),
            ("1 2 3 4 5!", &["12/12/1"], &[1, 2, 3, 4, 5]),
        ] {
            let status = judge(&facts(nodes, partitions));
            assert_eq!(stoppable(&status), expected, "{nodes} {partitions:?}");
        }
    }

    #[test]
    fn problems_say_what_and_why() {
        let status = judge(&facts("1 2 3!", &["123/12/2", "3/3/1", "13/1/2"]));
        let messages: Vec<&str> = status.problems.iter().map(|p| &*p.message).collect();
        assert_eq!(
            messages,
            [
                "1 partition cannot be read or written, because all replicas in sync are on stopped nodes (3): t-1",
                "1 partition rejects writes with acks=all, because fewer replicas than min.insync.replicas are in sync: t-2",
                "node 3 is down, and with it 2 replicas",
            ]
        );
        assert_eq!(status.summary, "3 nodes: some partitions are offline.");
        assert!(status.next_step.unwrap().starts_with("start node 3 again."));
    }

    #[test]
    fn next_step_leads_to_three_replicas() {
        let step = |nodes, partitions: &[&str]| judge(&facts(nodes, partitions)).next_step;
        assert!(step("1", &[]).unwrap().contains("klamm cluster token"));
        assert!(step("1 2", &[]).unwrap().contains("third node"));
        assert_eq!(
            step("1 2 3", &["123/12/2"]).unwrap(),
            "wait until all replicas are in sync"
        );
        assert_eq!(
            step("1 2 3", &["1/1/1"]).unwrap(),
            "1 topic has fewer than 3 replicas. `klamm topic replicate t -r 3` adds them"
        );
        assert_eq!(step("1 2 3", &["123/123/2"]), None);
    }

    #[test]
    fn missing_bytes_are_counted_from_the_leader() {
        let mut facts = facts("1 2 3", &["123/12/2"]);
        let size = |bytes| Some(BTreeMap::from([(TopicPartition::new("t", 0), bytes)]));
        facts.nodes.get_mut(&1).unwrap().sizes = size(5 << 20);
        facts.nodes.get_mut(&3).unwrap().sizes = size(2 << 20);
        let status = judge(&facts);
        assert_eq!(
            status.problems[0].message,
            "node 3 is copying 1 replica, about 3.0 MiB"
        );
    }

    #[test]
    fn cluster_without_controller_is_described() {
        let mut facts = facts("1 2 3", &["123/123/2"]);
        facts.quorum = None;
        assert_eq!(
            judge(&facts).summary,
            "3 nodes: existing topics work, but nothing can be changed."
        );
        facts.nodes.get_mut(&2).unwrap().answers = false;
        let status = judge(&facts);
        assert!(stoppable(&status).is_empty());
        assert_eq!(status.next_step.unwrap(), "start node 2 again");
        assert_eq!(status.problems[0].kind, Kind::NoController);
        assert_eq!(
            status.problems[1].message,
            "1 partition cannot be written with acks=all, because an in-sync replica does not answer: t-0"
        );
        assert_eq!(
            status.summary,
            "3 nodes: some partitions cannot be written, and nothing can be changed."
        );
    }
}
