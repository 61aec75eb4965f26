//! Judges the state of a cluster from the facts: what is wrong, which node may stop, and what to do
//! next. Pure.

use std::collections::BTreeSet;

use serde::Serialize;

use super::facts::{Facts, Node, Replicated};
use super::throttles::{Side, Throttle};
use super::tolerance::{Tolerance, named, some_of, stops_without};
use super::warnings::{self, Warning, warning_kind};
use crate::bucket::Backup;
use crate::configs::ConfigSource;
use crate::words::{list, named_nodes, plural, size};
use klamm_base::config::replicas::SAFE_REPLICAS;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::Roles;
use klamm_protocol::node_state::{NO_SUCCESSOR, UNCLEAN_ELECTION};

pub const RECOVER: &str = "If the majority is permanently lost, `klamm cluster recover` continues from a node that remains";
/// The kind of the problem that the user lacks rights. It says nothing about the cluster.
const HIDDEN_TOPICS: &str = "hidden_topics";
/// The kind of the problem that the nodes have different values for a setting.
const DIFFERENT_DEFAULTS: &str = "different_defaults";
/// The kind of the problem that the leader of a partition does not serve it.
const UNSERVED_PARTITION: &str = "unserved_partition";
/// The kind of the problem that the leader of a partition commits nothing.
const STALLED_PARTITION: &str = "stalled_partition";
/// Kinds of concerns with which the replicas of a node do not catch up.
const STOP_COPYING: [&str; 5] = [
    "stuck-replica",
    "failing-replica",
    "full-disk",
    "failed-disk",
    "unopened-log",
];

#[derive(Debug, Serialize)]
pub struct Status {
    pub cluster_id: Option<String>,
    /// The state in one sentence.
    pub summary: String,
    pub nodes: Vec<NodeStatus>,
    pub tolerance: Tolerance,
    pub problems: Vec<Problem>,
    /// Risks and restrictions that do not change the exit code.
    pub warnings: Vec<Warning>,
    /// What has happened and is over, such as unclean elections.
    pub events: Vec<Problem>,
    /// Null if the cluster has no bucket.
    pub backup: Option<Backup>,
    /// What to do next; null if there is nothing.
    pub next_step: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct NodeStatus {
    pub id: BrokerId,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
    /// `controller` (the active one), `voter`, `broker`, `observer` (it has neither a vote nor
    /// the role of a broker), or `unknown` without a controller.
    pub role: &'static str,
    /// As in `process.roles`.
    pub process_roles: &'static str,
    /// `ok`, `behind` (not all of its replicas are in sync), `down`, or `unreachable` (it serves the
    /// cluster, as far as known, but not this command).
    pub state: &'static str,
    /// Leads only partitions that no other node can lead, until `klamm cluster resume`.
    pub drained: bool,
    /// Takes no new replicas, because of `cordoned.log.dirs`.
    pub cordoned: bool,
    /// Takes no new replicas, and its replicas move to other nodes (`klamm cluster remove`).
    pub leaving: bool,
    pub leads: usize,
    pub replicas: usize,
    pub out_of_sync: usize,
    /// Bytes that its replicas have to copy until they are in sync; null if unknown.
    pub bytes_behind: Option<i64>,
    /// Whether a stop interrupts nothing, or only partitions for which a user has chosen too few replicas.
    pub may_stop: bool,
    /// What would stop working without the node.
    pub stops_with_it: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    pub kind: Kind,
    pub message: String,
    /// What to do about it; null if the next step says that.
    pub advice: Option<String>,
    /// False for what is planned, and for what is only missing in this status.
    pub is_fault: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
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
    /// One of Kafka's throttles slows replicas that are out of sync.
    Throttled,
    /// Replicas are out of sync, and waiting does not help.
    Stuck,
    /// Another node answers at the address of a node.
    WrongNode,
    /// A node has found it, and names the kind.
    #[serde(untagged)]
    Found(String),
}

pub fn judge(facts: &Facts) -> Status {
    let nodes: Vec<NodeStatus> = facts.nodes.keys().map(|id| node(facts, *id)).collect();
    let mut problems = problems(facts, &nodes);
    problems.extend(facts.throttles.iter().map(throttled));
    problems.extend(found_by_nodes(facts, false));
    problems.extend(facts.hides_topics.then(|| Problem {
        kind: Kind::Found(HIDDEN_TOPICS.into()),
        message: "This user may not describe all topics, so this status leaves some out.".into(),
        advice: Some("An administrator can allow it: `klamm acl allow USER describe '*'`.".into()),
        is_fault: false,
    }));
    let tolerance = Tolerance::of(facts);
    Status {
        cluster_id: facts.cluster_id.clone(),
        summary: summary(&nodes, &problems),
        next_step: next_step(facts, &nodes, &problems),
        nodes,
        warnings: warnings::warnings(facts, &tolerance),
        tolerance,
        problems,
        events: found_by_nodes(facts, true),
        backup: facts.backup.clone(),
    }
}

/// The cause of another problem, so no fault of its own.
fn throttled(throttle: &Throttle) -> Problem {
    let (node, key) = (throttle.node, throttle.side.rate_key());
    let verb = match throttle.side {
        Side::Leader => "sends",
        Side::Follower => "receives",
    };
    let command = match throttle.source {
        ConfigSource::Broker => format!("config alter --broker {node} --delete-config {key}"),
        ConfigSource::BrokerDefault => {
            format!("config alter --broker-defaults --delete-config {key}")
        }
        _ => format!(
            "topic alter {} --delete-config {}",
            throttle.partitions[0].topic,
            throttle.side.replicas_key()
        ),
    };
    Problem {
        kind: Kind::Throttled,
        message: format!(
            "node {node} is throttled by {key}: it {verb} at most {}/s for replicas that are not in sync: {}",
            size(throttle.rate),
            some_of(throttle.partitions.iter())
        ),
        advice: Some(format!(
            "They catch up only while producers write less than that. Unless a reassignment needs the throttle, remove it: `klamm {command}`."
        )),
        is_fault: false,
    }
}

/// The problems that nodes report, or with `is_past` the events. Several may report the same.
fn found_by_nodes(facts: &Facts, is_past: bool) -> Vec<Problem> {
    let mut seen = BTreeSet::new();
    let concerns = facts.nodes.values().flat_map(|node| &node.concerns);
    let concerns = concerns.filter(|it| warning_kind(&it.kind).is_none());
    let concerns = concerns.filter(|it| it.is_past == is_past && seen.insert(it.problem.as_str()));
    let problems = concerns.map(|concern| Problem {
        kind: Kind::Found(concern.kind.replace('-', "_")),
        message: concern.problem.to_string(),
        advice: Some(concern.advice.to_string()),
        is_fault: true,
    });
    problems.collect()
}

/// A node whose port is closed cannot answer, but the voters report that it runs.
fn runs(facts: &Facts, id: BrokerId) -> bool {
    let subject = format!("Node {id} ");
    let mut concerns = facts.nodes.values().flat_map(|node| &node.concerns);
    facts.nodes[&id].runs
        || concerns.any(|it| *it.kind == *"unreachable" && it.problem.starts_with(&subject))
}

/// Whether the node has replicas that copy from a leader and make progress.
fn is_copying(facts: &Facts, id: BrokerId) -> bool {
    let is_behind = |p: &Replicated| p.replicas.contains(&id) && !p.isr.contains(&id);
    let mut concerns = facts.nodes[&id].concerns.iter();
    !concerns.any(|concern| STOP_COPYING.contains(&concern.kind.as_str()))
        && facts
            .partitions
            .iter()
            .any(|p| p.leader.is_some() && is_behind(p))
}

/// Whether all replicas that are out of sync are new ones that replace others.
fn only_moves_are_behind(facts: &Facts) -> bool {
    facts.partitions.iter().all(|p| {
        let arriving = facts.arriving.get(&p.name).map_or(&[][..], Vec::as_slice);
        let mut replicas = p.replicas.iter();
        replicas.all(|id| p.isr.contains(id) || arriving.contains(id))
    })
}

fn node(facts: &Facts, id: BrokerId) -> NodeStatus {
    let node = &facts.nodes[&id];
    let hosted = || facts.partitions.iter().filter(|p| p.replicas.contains(&id));
    let out_of_sync = hosted().filter(|p| !p.isr.contains(&id));
    let (mut stops_with_it, mut must_wait) = (Vec::new(), false);
    if !node.fenced {
        stops_with_it = stops_without(facts, hosted(), &[id]);
        let with_spare = hosted().filter(|p| !facts.needs_every_replica(p));
        must_wait = !stops_without(facts, with_spare, &[id]).is_empty();
    }
    if node.concerns.iter().any(|it| &*it.kind == NO_SUCCESSOR) {
        must_wait = true;
        stops_with_it.push("no follower catches up with some partitions that it leads, so it cannot transfer their leadership".into());
    }
    let role = match &facts.quorum {
        None => "unknown",
        Some(quorum) if quorum.leader == id => "controller",
        Some(quorum) if quorum.voters.contains(&id) => "voter",
        _ if node.roles == Roles::Controller => "observer",
        _ => "broker",
    };
    let count = out_of_sync.clone().count();
    NodeStatus {
        id,
        host: node.broker.address.host.clone(),
        port: node.broker.address.port,
        rack: node.broker.rack.clone(),
        role,
        process_roles: node.roles.name(),
        state: match (node.fenced, node.answers, count) {
            (true, _, _) => "down",
            (_, false, _) => "unreachable",
            (_, _, 0) => "ok",
            _ => "behind",
        },
        drained: facts.drained.contains(&id),
        cordoned: node.is_cordoned,
        leaving: facts.leaving.contains(&id),
        leads: hosted().filter(|p| p.leader == Some(id)).count(),
        replicas: hosted().count(),
        out_of_sync: count,
        bytes_behind: bytes_behind(facts, id, out_of_sync),
        may_stop: !must_wait,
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

fn problems(facts: &Facts, nodes: &[NodeStatus]) -> Vec<Problem> {
    let mut problems = Vec::new();
    let is_planned = only_moves_are_behind(facts);
    let mut add = |kind, message| {
        problems.push(Problem {
            is_fault: kind != Kind::CatchingUp || !is_planned,
            kind,
            message,
            advice: None,
        })
    };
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
        let cause = match awaited(facts) {
            awaited if awaited.is_empty() => "no replica can lead".to_owned(),
            awaited => format!(
                "the latest records may be on stopped {}",
                named_nodes(&awaited)
            ),
        };
        add(
            Kind::NoLeader,
            format!(
                "{} cannot be read or written, because {cause}: {}",
                plural(offline.len() as i64, "partition"),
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
        if let Some(stranger) = facts.nodes[&node.id].stranger {
            let who = match (stranger.id, stranger.is_of_this_cluster) {
                (..0, _) => "an empty node that waits to join".to_owned(),
                (id, true) => format!("node {id}"),
                (id, false) => format!("node {id} of another cluster"),
            };
            add(
                Kind::WrongNode,
                format!(
                    "{who} answers at {}:{}, the address of node {}",
                    node.host, node.port, node.id
                ),
            );
        }
        match node.state {
            "down" if runs(facts, node.id) => add(
                Kind::NodeDown,
                format!("node {} runs, but does not serve its {replicas}", node.id),
            ),
            "down" => add(
                Kind::NodeDown,
                format!("node {} is down, with {replicas}", node.id),
            ),
            "unreachable" => add(
                Kind::Unreachable,
                format!(
                    "node {} does not answer at {}:{}",
                    node.id, node.host, node.port
                ),
            ),
            "behind" if !is_copying(facts, node.id) => add(
                Kind::Stuck,
                format!(
                    "node {} has {replicas} out of sync, and does not catch up",
                    node.id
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

/// The stopped nodes for which partitions without a leader wait.
fn awaited(facts: &Facts) -> BTreeSet<BrokerId> {
    let offline = facts.partitions.iter().filter(|p| p.leader.is_none());
    let is_stopped = |id: &BrokerId| facts.nodes.get(id).is_none_or(|node| !node.answers);
    let replicas = offline.flat_map(last_in_sync).copied();
    replicas.filter(is_stopped).collect()
}

/// The replicas that may have all records of a partition without a leader.
fn last_in_sync(partition: &Replicated) -> &[BrokerId] {
    match &partition.isr[..] {
        [] => &partition.replicas,
        isr => isr,
    }
}

fn summary(nodes: &[NodeStatus], problems: &[Problem]) -> String {
    const AVAILABLE: &str = "; all partitions are available";
    let has = |kind| problems.iter().any(|problem| problem.kind == kind);
    let is_found = |problem: &&Problem| matches!(problem.kind, Kind::Found(_));
    let found = problems.iter().filter(is_found).count();
    let needed = nodes.iter().filter(|node| !node.may_stop);
    let needed: Vec<BrokerId> = needed.map(|node| node.id).collect();
    let down = nodes.iter().filter(|node| node.state == "down").count();
    let is_stalled = has(Kind::Found(STALLED_PARTITION.into()));
    let state = if has(Kind::NoLeader) || has(Kind::Found(UNSERVED_PARTITION.into())) {
        "some partitions are offline"
    } else if has(Kind::Stalled) || (is_stalled && has(Kind::NoController)) {
        "some partitions cannot be written, and nothing can be changed"
    } else if has(Kind::NoController) {
        "existing topics work, but nothing can be changed"
    } else if has(Kind::BelowMinIsr) {
        "some partitions reject writes"
    } else if is_stalled {
        "some partitions cannot be written"
    } else if nodes.iter().any(|node| node.state == "unreachable") {
        "some nodes do not answer this command"
    } else if has(Kind::CatchingUp) && !problems.iter().any(|problem| problem.is_fault) {
        "everything works, and some partitions are being reassigned"
    } else if has(Kind::NodeDown) && nodes.iter().all(|node| node.out_of_sync == 0) {
        "everything works, but a node without replicas is down"
    } else if down > 0 {
        let verb = if down == 1 { "is" } else { "are" };
        &format!("{down} {verb} down{AVAILABLE}")
    } else if found < problems.len() {
        &format!("some replicas are not in sync{AVAILABLE}")
    } else if nodes.len() == 1 {
        "everything works, but no other node takes over if this one stops"
    } else if nodes.iter().all(|node| node.stops_with_it.is_empty()) {
        "everything works, and any one node may stop"
    } else if needed.is_empty() {
        "everything works, and any one node may stop, but that interrupts topics with too few replicas"
    } else if needed.len() == nodes.len() {
        "everything works, but no node may stop"
    } else {
        &format!(
            "everything works, but {} must not stop",
            named_nodes(&needed)
        )
    };
    let nodes = plural(nodes.len() as i64, "node");
    if found == 0 {
        return format!("{nodes}: {state}.");
    }
    let need = if found == 1 { "needs" } else { "need" };
    let state = state
        .replace("everything works", "the cluster runs")
        .replace(AVAILABLE, "");
    format!(
        "{nodes}: {} {need} attention; {state}.",
        plural(found as i64, "problem")
    )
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
        .filter(|id| !runs(facts, *id))
        .collect();
    let has = |kind| problems.iter().any(|problem| problem.kind == kind);
    let has_advice = problems.iter().any(|problem| problem.advice.is_some());
    let is_electable = |p: &Replicated| {
        let runs = |id| facts.nodes.get(id).is_some_and(|node| node.answers);
        p.leader.is_none() && p.replicas.iter().any(runs)
    };
    let can_elect = facts.quorum.is_some() && facts.partitions.iter().any(is_electable);
    if let Some(id) = down.iter().find(|id| facts.nodes[*id].is_given_up) {
        return Some(format!(
            "the cluster has continued without node {id}, so do not start its old directory. Start an empty node with `--join` and `--set node.id={id}`, or run `klamm cluster remove {id}`"
        ));
    }
    if let Some(first) = down.first() {
        let nodes_are = if down.len() == 1 { "node" } else { "nodes" };
        let mut step = format!("start {nodes_are} {} again", list(&down));
        let mut strangers = facts.nodes.values().filter_map(|node| node.stranger);
        if strangers.clone().any(|stranger| stranger.id < 0) {
            step.push_str(" with the old data; empty nodes join only while a majority runs");
        }
        if strangers.any(|stranger| stranger.id >= 0) {
            step = format!("give each node an address of its own, and {step}");
        }
        if has_advice {
            step = format!("follow the advice above, and {step}");
        }
        return Some(match facts.quorum {
            Some(_) if can_elect => format!(
                "{step}. After a clean stop, partitions wait a minute for their last leader, and then return by themselves. If they do not, and a node is permanently lost, `klamm cluster elect --unclean` shows what would be lost, and continues with the other replicas"
            ),
            Some(_) if facts.leaving.contains(first) => {
                format!("{step}, or finish the removal with `klamm cluster remove {first}`")
            }
            Some(_) => format!(
                "{step}. If a node is permanently lost, add another one (`klamm cluster token` shows how) and run `klamm cluster remove {first}`"
            ),
            None => format!("{step}. {RECOVER}"),
        });
    }
    if facts.quorum.is_none() && !has_advice {
        return Some(format!(
            "start the stopped nodes again; the logs of the running ones list them. {RECOVER}"
        ));
    }
    if can_elect {
        return Some("wait some seconds for the elections. If the partitions stay offline, `klamm cluster elect --unclean` shows what each replica has, and elects the best one".into());
    }
    if has(Kind::Found(DIFFERENT_DEFAULTS.into())) {
        return Some(
            "if you are changing a config, finish the restarts. Otherwise, follow the advice above"
                .into(),
        );
    }
    if has_advice {
        return Some("follow the advice above".into());
    }
    if has(Kind::Unreachable) {
        return Some("check the network, advertised.listeners and the certificates of the nodes that do not answer: clients may not reach them either".into());
    }
    if has(Kind::NodeDown) {
        return Some(
            "wait until the nodes that are starting serve; their logs say what they do".into(),
        );
    }
    if has(Kind::CatchingUp) {
        return Some(wait_for_replicas(facts));
    }
    let mut concerns = facts.nodes.values().flat_map(|node| &node.concerns);
    if concerns.any(|it| *it.kind == *UNCLEAN_ELECTION) {
        // More replicas would make the loss final if a disk is only not mounted.
        return Some("check the events above before you change any replicas".into());
    }
    step_towards_replicas(facts)
}

fn wait_for_replicas(facts: &Facts) -> String {
    let step = "wait until all replicas are in sync";
    let Some(rate) = facts.move_rate else {
        return step.into();
    };
    let command = if rate.is_planned {
        "cluster rebalance --rate RATE"
    } else {
        "config alter --broker-defaults --config reassignment.throttled.rate=RATE"
    };
    format!(
        "{step}. Reassignments are throttled to {}/s for each node; `klamm {command}` changes that",
        size(rate.bytes_per_second)
    )
}

/// What a working cluster lacks to survive the loss of a node.
fn step_towards_replicas(facts: &Facts) -> Option<String> {
    let is_few = |p: &&Replicated| !p.internal && p.replication_factor < SAFE_REPLICAS;
    let few = facts.partitions.iter().filter(is_few);
    let (growing, few): (BTreeSet<&str>, BTreeSet<&str>) =
        few.map(|p| &*p.name.topic).partition(|topic| {
            facts
                .growing
                .as_ref()
                .is_some_and(|all| all.contains(*topic))
        });
    let raise = format!("`klamm cluster rebalance --raise {SAFE_REPLICAS}`");
    let condition = if few.is_empty() {
        String::new()
    } else {
        format!(", after {raise} has added replicas to the topics with a chosen replication factor")
    };
    let holds_partitions = |node: &&Node| node.roles != Roles::Controller;
    match facts.nodes.values().filter(holds_partitions).count() {
        0 => return Some("add nodes that hold partitions: all have process.roles=controller. `klamm cluster token` shows how".into()),
        1 => return Some(format!("`klamm cluster token` shows how to add nodes. With three, the cluster survives the loss of one{condition}")),
        2 => return Some(format!("add a third node, and the cluster survives the loss of one{condition}. `klamm cluster token` shows how")),
        _ => {}
    }
    if few.is_empty() && !growing.is_empty() {
        let have = if growing.len() == 1 { "has" } else { "have" };
        return Some(format!(
            "{} {have} fewer than {SAFE_REPLICAS} replicas. The cluster adds the replicas automatically. For that, {SAFE_REPLICAS} nodes must have enough free space, and be neither cordoned nor leaving. `klamm cluster log-dirs` shows the disks",
            plural(growing.len() as i64, "topic")
        ));
    }
    // With a pattern, `topic replicate` would also lower the topics that have more replicas.
    let command = match few.len() {
        0 => return None,
        1..=3 => {
            let names = Vec::from_iter(few.iter().copied()).join(" ");
            format!("`klamm topic replicate {names} -r {SAFE_REPLICAS}`")
        }
        _ => raise,
    };
    let have = if few.len() == 1 { "has" } else { "have" };
    let stays =
        |(id, node): &(&BrokerId, &Node)| holds_partitions(node) && !facts.leaving.contains(id);
    let after = if facts.nodes.iter().filter(stays).count() < SAFE_REPLICAS {
        " after the removal is cancelled, or a node is added"
    } else if warnings::cordoned(facts).is_some() {
        " after the cordon is lifted"
    } else {
        ""
    };
    Some(format!(
        "{} {have} fewer than {SAFE_REPLICAS} replicas. {command} adds them{after}",
        plural(few.len() as i64, "topic")
    ))
}
