//! The status as text. That of a large cluster is shortened to fit on a screen.

use crate::output::{Table, or_dash};
use klamm_base::visible::escaped;
use klamm_client::status::judgement::{Kind, NodeStatus, Problem, Status};
use klamm_client::status::tolerance::{RackStatus, some_of};
use klamm_client::status::warnings::Warning;
use klamm_client::words::{list, plural, size};

/// Most nodes of a cluster that is always shown in full.
const SMALL: usize = 12;

/// How much is shown.
#[derive(Clone, Copy)]
struct Limits {
    nodes: usize,
    /// Problems of one kind.
    similar: usize,
    /// Items of a list.
    items: usize,
}

const FULL: Limits = Limits {
    nodes: usize::MAX,
    similar: usize::MAX,
    items: usize::MAX,
};
const SHORT: Limits = Limits {
    nodes: 8,
    similar: 2,
    items: 6,
};

pub fn of(status: &Status, shows_all: bool) -> String {
    let is_short = !shows_all && status.nodes.len() > SMALL;
    let limits = if is_short { SHORT } else { FULL };
    let mut text = format!("{}\n\n", status.summary);
    let mut nodes: Vec<&NodeStatus> = status.nodes.iter().collect();
    if is_short {
        text.push_str(&totals(&status.nodes));
        let votes = |node: &NodeStatus| matches!(node.role, "controller" | "voter");
        nodes.retain(|node| state(node) != "ok" || votes(node));
        nodes.sort_by_key(|node| (!votes(node), node.state == "behind"));
        nodes.truncate(limits.nodes);
    }
    if !nodes.is_empty() {
        text.push_str(&table(&nodes));
    }
    if is_short {
        let more = plural((status.nodes.len() - nodes.len()) as i64, "more node");
        text.push_str(&format!("and {more}; --all shows everything\n"));
    }
    if let Some(backup) = &status.backup {
        text.push_str(&format!("\nBackup: {}\n", backup.summary));
    }
    text.push_str(&findings("Problems", &status.problems, limits));
    text.push_str(&warnings(&status.warnings, limits));
    text.push_str(&findings("Events", &status.events, limits));
    // With a single node, this is obvious.
    if status.nodes.len() > 1 {
        text.push_str(&needed(&status.nodes, limits));
    }
    text.push_str(&tolerance(status, limits));
    if let Some(step) = &status.next_step {
        text.push_str(&format!("\nNext step: {}.\n", escaped(step)));
    }
    text
}

/// `Nodes: 118 ok, 2 down. Replicas: 300000, 5000 out of sync.`
fn totals(nodes: &[NodeStatus]) -> String {
    let states = ["ok", "behind", "unreachable", "down"].into_iter();
    let states = states.filter_map(|state| {
        let count = nodes.iter().filter(|node| node.state == state).count();
        (count > 0).then(|| format!("{count} {state}"))
    });
    format!(
        "Nodes: {}. Replicas: {}, {} out of sync.\n",
        states.collect::<Vec<_>>().join(", "),
        nodes.iter().map(|node| node.replicas).sum::<usize>(),
        nodes.iter().map(|node| node.out_of_sync).sum::<usize>(),
    )
}

fn findings(heading: &str, all: &[Problem], limits: Limits) -> String {
    if all.is_empty() {
        return String::new();
    }
    let mut shown: Vec<&Problem> = Vec::new();
    for problem in all {
        let similar = shown.iter().filter(|it| it.kind == problem.kind).count();
        if similar < limits.similar && shown.len() < limits.items {
            shown.push(problem);
        }
    }
    let mut text = format!("\n{heading}:\n");
    for problem in &shown {
        text.push_str(&format!("- {}\n", escaped(&problem.message)));
        if let Some(advice) = &problem.advice {
            text.push_str(&format!("  {}\n", escaped(advice)));
        }
    }
    text + &rest(all.len() - shown.len())
}

fn warnings(all: &[Warning], limits: Limits) -> String {
    if all.is_empty() {
        return String::new();
    }
    let mut text = "\nWarnings:\n".to_owned();
    for warning in all.iter().take(limits.items) {
        let (message, advice) = (escaped(&warning.message), escaped(&warning.advice));
        text.push_str(&format!("- {message}\n  {advice}\n"));
    }
    text + &rest(all.len().saturating_sub(limits.items))
}

fn needed(nodes: &[NodeStatus], limits: Limits) -> String {
    let needed: Vec<_> = nodes.iter().filter(|node| !node.may_stop).collect();
    if needed.is_empty() {
        return String::new();
    }
    let mut text = "\nNodes that should not stop now:\n".to_owned();
    for node in needed.iter().take(limits.similar) {
        let reasons = node.stops_with_it.join("; ");
        text.push_str(&format!("- {}: {reasons}\n", node.id));
    }
    text + &rest(needed.len().saturating_sub(limits.similar))
}

/// The lines about voters and racks. Small clusters without racks need none.
fn tolerance(status: &Status, limits: Limits) -> String {
    let tolerance = &status.tolerance;
    let mut lines = Vec::new();
    if status.nodes.len() > 3 && !tolerance.voters.is_empty() {
        let (voters, spare) = (list(&tolerance.voters), tolerance.spare_voters);
        lines.push(format!(
            "Voters: {voters}. The quorum survives the loss of {spare} more."
        ));
    }
    if tolerance.racks.len() > 1 {
        let (spare, needed): (Vec<&RackStatus>, Vec<_>) =
            tolerance.racks.iter().partition(|rack| rack.may_fail);
        // The loss of a rack does not change a partition that is offline already.
        let is_online = status.problems.iter().all(|it| it.kind != Kind::NoLeader);
        if is_online && needed.is_empty() {
            lines.push("Any one rack may fail.".into());
        } else if is_online && !spare.is_empty() {
            let names = list(spare.iter().map(|rack| &rack.name));
            lines.push(format!("One of these racks may fail: {names}."));
        }
        lines.extend(needed.iter().take(limits.items).map(|rack| {
            let (name, reasons) = (escaped(&rack.name), rack.stops_with_it.join("; "));
            format!("Rack {name} must not fail: {reasons}.")
        }));
    }
    if let topics @ [_, ..] = &tolerance.topics_in_too_few_racks[..] {
        lines.push(format!(
            "Replicas share a rack in {}: {}. `klamm cluster rebalance` spreads them.",
            plural(topics.len() as i64, "topic"),
            some_of(topics.iter())
        ));
    }
    match lines.is_empty() {
        true => String::new(),
        false => format!("\n{}\n", lines.join("\n")),
    }
}

fn rest(count: usize) -> String {
    match count {
        0 => String::new(),
        count => format!("- and {count} more\n"),
    }
}

/// `ok`, or `behind,drained`.
fn state(node: &NodeStatus) -> String {
    let mut state = node.state.to_owned();
    for (applies, word) in [
        (node.drained, ",drained"),
        (node.cordoned, ",cordoned"),
        (node.leaving, ",leaving"),
    ] {
        if applies {
            state.push_str(word);
        }
    }
    state
}

fn table(nodes: &[&NodeStatus]) -> String {
    let mut table = Table::new(&[
        ">NODE",
        "ADDRESS",
        "RACK",
        "ROLE",
        "STATE",
        ">LEADS",
        ">REPLICAS",
        ">OUT-OF-SYNC",
        ">BEHIND",
        "MAY-STOP",
    ]);
    for node in nodes {
        table.row([
            node.id.to_string(),
            format!("{}:{}", node.host, node.port),
            or_dash(node.rack.as_ref()),
            node.role.to_owned(),
            state(node),
            node.leads.to_string(),
            node.replicas.to_string(),
            node.out_of_sync.to_string(),
            or_dash(node.bytes_behind.map(size)),
            if node.may_stop { "yes" } else { "no" }.to_owned(),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::ids::TopicPartition;
    use klamm_client::metadata::Broker;
    use klamm_client::status::facts::{Facts, Node, Quorum, Replicated};
    use klamm_client::status::judgement::judge;
    use klamm_network::connection::Address;

    #[test]
    fn status_of_120_nodes_without_one_rack_fits_on_a_screen() {
        let is_up = |id: &i32| id % 3 != 0;
        let node = |id: i32| Node {
            roles: Default::default(),
            broker: Broker {
                address: Address::new("node", 9092),
                rack: Some(format!("{}", id % 3)),
            },
            fenced: !is_up(&id),
            answers: is_up(&id),
            runs: is_up(&id),
            is_given_up: false,
            is_cordoned: false,
            sizes: None,
            concerns: Vec::new(),
            stranger: None,
        };
        let partition = |n: i32| {
            let replicas: Vec<i32> = (n..n + 3).map(|id| id % 120).collect();
            let isr: Vec<i32> = replicas.iter().copied().filter(is_up).collect();
            Replicated {
                name: TopicPartition::new("t", n),
                internal: false,
                leader: Some(isr[0]),
                replicas,
                isr,
                replication_factor: 3,
                min_isr: 2,
            }
        };
        let status = judge(&Facts {
            nodes: (0..120).map(|id| (id, node(id))).collect(),
            quorum: Some(Quorum {
                leader: 1,
                voters: [0, 1, 2].into(),
                live: [1, 2].into(),
            }),
            partitions: (0..1200).map(partition).collect(),
            ..Facts::default()
        });
        let short = of(&status, false);
        assert!(short.lines().count() <= 30, "{short}");
        for words in [
            "Nodes: 80 ok, 40 down. Replicas: 3600, 1200 out of sync.",
            "controller",
            "node 0 is down",
            "- and 38 more",
            "- and 78 more",
            "Next step: start nodes 0,3,",
        ] {
            assert!(short.contains(words), "{words}: {short}");
        }
        assert!(of(&status, true).contains("node 117 is down"));
    }
}
