//! What the status says about given facts.

use std::collections::BTreeMap;

use super::facts::{Facts, MoveRate, Node, Quorum, Replicated, Stranger};
use super::judgement::*;
use super::throttles::{Side, Throttle};
use crate::configs::ConfigSource;
use crate::metadata::Broker;
use klamm_base::ids::BrokerId;
use klamm_base::ids::TopicPartition;
use klamm_network::connection::Address;
use klamm_protocol::node_state::NodeConcern;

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
            roles: Default::default(),
            fenced,
            answers: !fenced,
            runs: !fenced,
            is_given_up: false,
            is_cordoned: false,
            sizes,
            concerns: Vec::new(),
            stranger: None,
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
            replication_factor: replicas.len(),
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
fn summary_names_the_nodes_that_must_not_stop() {
    for (partitions, expected) in [
        (&["123/123/2"][..], "and any one node may stop"),
        (&["123/123/2", "2/2/1"], "but node 2 must not stop"),
        (&["1/1/1", "3/3/1"], "but nodes 1,3 must not stop"),
        (&["1/1/1", "2/2/1", "3/3/1"], "but no node may stop"),
    ] {
        let status = judge(&facts("1 2 3", partitions));
        assert_eq!(
            status.summary,
            format!("3 nodes: everything works, {expected}.")
        );
    }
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
fn chosen_replication_factor_blocks_no_stop() {
    for (partitions, is_growing, expected) in [
        (
            &["1/1/1", "23/23/2", "123/123/3"][..],
            false,
            &[1, 2, 3][..],
        ),
        (&["1/1/1"], true, &[2, 3]),
        // Waiting helps in these.
        (&["1/1/1", "123/12/2"], false, &[3]),
        (&["12/1/1"], false, &[2, 3]),
    ] {
        let mut facts = facts("1 2 3", partitions);
        facts.growing = Some(is_growing.then(|| "t".into()).into_iter().collect());
        let status = judge(&facts);
        assert_eq!(stoppable(&status), expected, "{partitions:?}");
        assert!(!status.nodes[0].stops_with_it.is_empty());
        assert!(!status.summary.ends_with("any one node may stop."));
    }
}

#[test]
fn problems_say_what_and_why() {
    let status = judge(&facts("1 2 3!", &["123/12/2", "3/3/1", "13/1/2"]));
    let messages: Vec<&str> = status.problems.iter().map(|p| &*p.message).collect();
    assert_eq!(
        messages,
        [
            "1 partition cannot be read or written, because the latest records may be on stopped node 3: t-1",
            "1 partition rejects writes with acks=all, because fewer replicas than min.insync.replicas are in sync: t-2",
            "node 3 is down, with 2 replicas",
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
    let stopped = facts.nodes.get_mut(&2).unwrap();
    (stopped.answers, stopped.runs) = (false, false);
    let status = judge(&facts);
    assert!(stoppable(&status).is_empty());
    assert_eq!(
        status.next_step.unwrap(),
        format!("start node 2 again. {RECOVER}")
    );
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

fn concern(kind: &'static str, is_past: bool) -> NodeConcern {
    NodeConcern {
        kind: kind.into(),
        problem: "It has happened.".into(),
        advice: "Do this.".into(),
        is_past,
    }
}

#[test]
fn status_does_not_say_that_everything_works_while_a_node_has_a_problem() {
    let mut facts = facts("1 2 3", &["123/123/2"]);
    for id in [1, 2] {
        facts.nodes.get_mut(&id).unwrap().concerns = vec![concern("wrong-clock", false)];
    }
    let status = judge(&facts);
    assert!(
        status
            .summary
            .starts_with("3 nodes: 1 problem needs attention; the cluster runs")
    );
    let json = serde_json::to_value(&status.problems).unwrap();
    let expected = serde_json::json!([{"kind": "wrong_clock", "message": "It has happened.", "advice": "Do this.", "is_fault": true}]);
    assert_eq!(json, expected);
}

#[test]
fn past_events_are_no_problems() {
    let mut facts = facts("1 2 3", &["123/123/2"]);
    facts.nodes.get_mut(&1).unwrap().concerns = vec![concern("unclean-election", true)];
    let status = judge(&facts);
    assert_eq!((status.problems.len(), status.events.len()), (0, 1));
}

#[test]
fn stuck_replica_is_not_described_as_copying() {
    let mut facts = facts("1 2 3", &["123/12/2"]);
    facts.nodes.get_mut(&3).unwrap().concerns = vec![concern("full-disk", false)];
    let status = judge(&facts);
    assert_eq!(status.problems[0].kind, Kind::Stuck);
    assert_eq!(status.next_step.unwrap(), "follow the advice above");
}

#[test]
fn election_is_advised_only_if_a_replica_runs() {
    let step = |partition| judge(&facts("1 2 3!", &[partition])).next_step.unwrap();
    assert!(step("123//2").contains("`klamm cluster elect --unclean`"));
    assert!(!step("3/3/1").contains("elect"));
}

#[test]
fn node_of_another_cluster_at_the_address_of_a_member_is_named() {
    let mut facts = facts("1! 2 3", &["123/23/2"]);
    facts.nodes.get_mut(&1).unwrap().stranger = Some(Stranger {
        id: 1,
        is_of_this_cluster: false,
    });
    assert_eq!(
        judge(&facts).problems[0].message,
        "node 1 of another cluster answers at h:9092, the address of node 1"
    );
}

#[test]
fn no_node_may_stop_while_topics_are_hidden_from_the_user() {
    let mut facts = facts("1 2 3", &["123/123/2"]);
    facts.hides_topics = true;
    let status = judge(&facts);
    assert!(stoppable(&status).is_empty());
    assert!(!status.summary.contains("everything works"));
}

#[test]
fn node_is_not_to_be_started_if_it_runs_or_was_given_up() {
    let mut facts = facts("1 2 3!", &["123/12/2"]);
    facts.nodes.get_mut(&3).unwrap().is_given_up = true;
    assert!(
        judge(&facts)
            .next_step
            .unwrap()
            .contains("do not start its old directory")
    );
    let node = facts.nodes.get_mut(&3).unwrap();
    (node.is_given_up, node.runs) = (false, true);
    node.concerns = vec![concern("hung-disk", false)];
    assert_eq!(judge(&facts).next_step.unwrap(), "follow the advice above");
}

#[test]
fn removed_end_of_a_log_is_an_event_even_if_no_node_knows_of_a_loss() {
    let mut facts = facts("1 2 3", &["123/123/2"]);
    let mut set_aside = concern("end-set-aside", true);
    set_aside.problem = "Records were set aside.".into();
    facts.nodes.get_mut(&3).unwrap().concerns = vec![set_aside];
    let status = judge(&facts);
    assert_eq!((status.problems.len(), status.events.len()), (0, 1));
    facts.nodes.get_mut(&1).unwrap().concerns = vec![concern("unclean-election", true)];
    assert_eq!(judge(&facts).events.len(), 2);
}

#[test]
fn rack_may_fail_if_the_quorum_and_all_partitions_work_without_it() {
    let tolerance = |voters: [BrokerId; 3], partitions: &[&str]| {
        let mut facts = facts("1 2 3 4 5 6", partitions);
        for (node, rack) in facts.nodes.values_mut().zip("aabbcc".chars()) {
            node.broker.rack = Some(rack.into());
        }
        let quorum = facts.quorum.as_mut().unwrap();
        (quorum.voters, quorum.live) = (voters.into(), voters.into());
        judge(&facts).tolerance
    };
    let spread = tolerance([1, 3, 5], &["135/135/2", "14/14/1"]);
    assert!(spread.racks.iter().all(|rack| rack.may_fail));
    assert_eq!(
        (spread.spare_voters, spread.topics_in_too_few_racks.len()),
        (1, 0)
    );
    let crowded = tolerance([1, 2, 3], &["345/345/2", "56/56/1"]);
    let reasons: Vec<_> = crowded
        .racks
        .iter()
        .map(|it| it.stops_with_it.join("; "))
        .collect();
    assert_eq!(
        reasons,
        [
            "the metadata quorum would lose its majority: only 1 of 3 voters would remain",
            "1 partition would have fewer replicas in sync than min.insync.replicas and reject writes: t-0",
            "1 partition has no other replica in sync: t-1",
        ]
    );
    assert_eq!(crowded.topics_in_too_few_racks, ["t"]);
}

#[test]
fn partition_that_moves_is_no_fault_until_an_old_replica_is_behind() {
    let faults = |partition| {
        let mut facts = facts("1 2 3", &[partition]);
        facts.arriving.insert(TopicPartition::new("t", 0), vec![3]);
        let status = judge(&facts);
        assert!(!status.problems.is_empty());
        status.problems.iter().any(|problem| problem.is_fault)
    };
    assert!(!faults("123/12/1"));
    assert!(faults("123/1/1"));
}

#[test]
fn controller_without_a_vote_is_not_called_a_broker() {
    let mut facts = facts("1 2", &[]);
    facts.quorum.as_mut().unwrap().voters.remove(&2);
    facts.nodes.get_mut(&2).unwrap().roles = klamm_base::metadata::Roles::Controller;
    assert_eq!(judge(&facts).nodes[1].role, "observer");
}

#[test]
fn throttle_is_named_with_the_command_that_removes_it() {
    let key = "follower.replication.throttled";
    for (source, command) in [
        (
            ConfigSource::Broker,
            format!("--broker 3 --delete-config {key}.rate"),
        ),
        (
            ConfigSource::BrokerDefault,
            format!("--broker-defaults --delete-config {key}.rate"),
        ),
        (
            ConfigSource::StaticBroker,
            format!("topic alter t --delete-config {key}.replicas"),
        ),
    ] {
        let mut facts = facts("1 2 3", &["123/12/2"]);
        facts.throttles.push(Throttle {
            node: 3,
            side: Side::Follower,
            rate: 2048,
            source,
            partitions: vec![TopicPartition::new("t", 0)],
        });
        let status = judge(&facts);
        let Problem {
            message, advice, ..
        } = &status.problems[1];
        assert!(message.contains("at most 2.0 KiB/s"), "{message}");
        assert!(advice.as_ref().unwrap().contains(&command), "{advice:?}");
        assert_eq!(status.next_step.unwrap(), "follow the advice above");
    }
}

#[test]
fn rate_of_moves_is_named_while_they_copy() {
    let mut facts = facts("1 2 3", &["123/12/1"]);
    facts.move_rate = Some(MoveRate {
        bytes_per_second: 1 << 20,
        is_planned: true,
    });
    let step = judge(&facts).next_step.unwrap();
    assert!(
        step.contains("throttled to 1.0 MiB/s") && step.contains("--rate"),
        "{step}"
    );
}

#[test]
fn cordon_is_a_warning_only_if_too_few_nodes_remain() {
    let status = |nodes, leaving: &[BrokerId]| {
        let mut facts = facts(nodes, &["1/1/1"]);
        facts.nodes.get_mut(&3).unwrap().is_cordoned = true;
        facts.leaving.extend(leaving);
        judge(&facts)
    };
    let three = status("1 2 3", &[]);
    assert!(
        three.warnings[0]
            .message
            .starts_with("node 3 is cordoned, so no partition with 3 replicas")
    );
    assert!(
        three
            .next_step
            .unwrap()
            .ends_with("after the cordon is lifted")
    );
    let four = status("1 2 3 4", &[]);
    assert!(four.nodes[2].cordoned && four.warnings.is_empty());
    assert_eq!(status("1 2 3 4", &[1]).warnings[0].kind, "cordoned");
}

#[test]
fn leaving_nodes_are_warnings_and_no_problems() {
    let mut facts = facts("1 2 3 4", &["123/123/2"]);
    facts.leaving = [3, 4].into();
    let status = judge(&facts);
    let messages: Vec<&str> = status.warnings.iter().map(|it| &*it.message).collect();
    assert_eq!(
        messages,
        [
            "node 3 is leaving, and still has 1 replica",
            "node 4 is leaving: it is empty, and gets no replicas"
        ]
    );
    assert!(status.problems.is_empty() && status.nodes[3].leaving);
}

#[test]
fn minimum_of_one_is_a_warning_only_with_three_replicas_in_all_partitions() {
    let named = |partitions: &[&str], is_known: bool| {
        let mut facts = facts("1 2 3", partitions);
        facts
            .min_isr_of_one
            .extend(is_known.then(|| "t".to_owned()));
        let status = judge(&facts);
        assert!(status.problems.is_empty());
        status.warnings.iter().any(|it| it.kind == "low_min_isr")
    };
    assert!(named(&["123/123/1"], true));
    assert!(!named(&["123/123/1"], false));
    assert!(!named(&["123/123/1", "12/12/1"], true));
}

#[test]
fn more_nodes_are_not_promised_to_protect_topics_with_one_replica() {
    for nodes in ["1", "1 2"] {
        let step = judge(&facts(nodes, &["1/1/1"])).next_step.unwrap();
        assert!(step.contains("klamm cluster rebalance --raise 3"), "{step}");
    }
}

#[test]
fn topics_that_grow_with_the_cluster_need_no_command() {
    for (nodes, words) in [
        ("1", "how to add nodes"),
        ("1 2", "add a third node"),
        ("1 2 3", "The cluster adds the replicas"),
    ] {
        let mut facts = facts(nodes, &["1/1/1"]);
        facts.growing = Some(["t".into()].into());
        let step = judge(&facts).next_step.unwrap();
        assert!(step.contains(words), "{step}");
        assert!(
            !step.contains("--raise") && !step.contains("replicate"),
            "{step}"
        );
    }
}

#[test]
fn node_with_a_closed_port_is_not_to_be_started() {
    let mut facts = facts("1 2 3!", &["123/12/2"]);
    let mut closed = concern("unreachable", false);
    closed.problem = "Node 3 runs, but the other nodes cannot connect to it.".into();
    facts.nodes.get_mut(&1).unwrap().concerns = vec![closed];
    assert_eq!(judge(&facts).next_step.unwrap(), "follow the advice above");
}

#[test]
fn node_whose_followers_do_not_catch_up_may_not_stop() {
    let mut facts = facts("1 2 3", &["123/123/2"]);
    facts.nodes.get_mut(&1).unwrap().concerns = vec![concern("no-successor", false)];
    assert_eq!(stoppable(&judge(&facts)), [2, 3]);
}

#[test]
fn leader_is_ahead_only_if_all_its_followers_lack_much() {
    let is_ahead = |sizes: [i64; 3]| {
        let mut facts = facts("1 2 3", &["123/123/2"]);
        for (node, size) in facts.nodes.values_mut().zip(sizes) {
            node.sizes = Some([(TopicPartition::new("t", 0), size << 20)].into());
        }
        facts.is_ahead_of_followers(1)
    };
    assert!(is_ahead([30, 2, 3]));
    assert!(!is_ahead([30, 2, 29]));
}
