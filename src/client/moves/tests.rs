//! The plans of removals, of other numbers of replicas, and of assignments by hand.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use super::{Facts, Plan};
use crate::log_dirs::{Dir, Replica};
use crate::metadata::{Partition, Topic};
use crate::reassignments::Reassignment;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_protocol::balance::BalancedNode;

/// Nodes from 1 on, with one letter for the rack of each. Those with a capital letter are down. Every
/// partition has 100 bytes, and every node has `room` bytes beyond its reserve.
fn cluster(racks: &str, room: i64, partitions: &[&[BrokerId]]) -> Facts {
    let node = |(rack, id): (char, BrokerId)| BalancedNode {
        id,
        rack: Some(StrBytes::from_string(rack.to_lowercase().to_string())),
        is_active: !rack.is_uppercase(),
        holds_partitions: true,
        ..BalancedNode::default()
    };
    let mut facts = Facts {
        nodes: racks.chars().zip(1..).map(node).collect(),
        ..Facts::default()
    };
    let partition = |(replicas, partition): (&&[BrokerId], i32)| Partition {
        partition,
        leader: Some(replicas[0]),
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        ..Partition::default()
    };
    let topic = Topic {
        name: "t".into(),
        partitions: partitions.iter().zip(0..).map(partition).collect(),
        ..Topic::default()
    };
    facts.metadata.topics.insert("t".into(), topic);
    measure(&mut facts, room);
    facts
}

fn measure(facts: &mut Facts, room: i64) {
    let dir = |id: BrokerId| {
        let held = facts.metadata.topics["t"]
            .partitions
            .iter()
            .filter(|p| p.replicas.contains(&id));
        let replicas = held.map(|p| Replica {
            topic: "t".into(),
            partition: p.partition,
            size_bytes: 100,
            offset_lag: 0,
            future: false,
        });
        Dir {
            broker: id,
            log_dir: "data".into(),
            total_bytes: Some(5_000),
            usable_bytes: Some(500 + room),
            cordoned: false,
            full: false,
            error: None,
            partitions: replicas.collect(),
        }
    };
    let running = facts.nodes.iter().filter(|node| node.is_active);
    let dirs: BTreeMap<_, _> = running.map(|node| (node.id, vec![dir(node.id)])).collect();
    facts.measure(&dirs);
}

fn targets(plan: &Plan) -> Vec<&[BrokerId]> {
    plan.moves.iter().map(|it| &it.replicas[..]).collect()
}

fn replicate(facts: &Facts, factor: usize) -> Plan {
    facts
        .plan_replication(&BTreeSet::from(["t"]), factor)
        .unwrap()
}

#[test]
fn several_nodes_leave_and_none_gets_the_replicas_of_another() {
    let mut facts = cluster("-----", 999, &[&[4, 5, 1], &[1, 4, 2], &[1, 2, 3]]);
    let expected = [[3, 2, 1], [1, 3, 2]];
    assert_eq!(targets(&facts.plan_removal(&[4, 5]).unwrap()), expected);
    facts.nodes[4].is_leaving = true;
    assert_eq!(targets(&facts.plan_removal(&[4]).unwrap()), expected);
    let refused = facts.plan_removal(&[3, 4]).unwrap_err().to_string();
    assert_eq!(
        refused,
        "nodes 3,4 cannot be removed: 3 partitions such as t-0 have 3 replicas, but only 2 other nodes are running (node 5 is leaving)"
    );
    assert!(facts.plan_removal(&[1, 2, 3, 4]).is_err());
}

#[test]
fn only_topics_whose_replicas_the_cluster_chooses_get_fewer() {
    let mut facts = cluster("---", 999, &[&[1, 2, 3]]);
    assert!(facts.plan_removal(&[3]).is_err());
    facts.registry_topic = "t".into();
    assert_eq!(targets(&facts.plan_removal(&[3]).unwrap()), [[1, 2]]);

    let mut restarting = cluster("---A", 999, &[&[1, 2, 3]]);
    restarting.metadata.topics.get_mut("t").unwrap().internal = true;
    assert!(restarting.plan_removal(&[3]).is_err());
}

#[test]
fn every_plan_leaves_room_for_the_reserve_and_for_earlier_moves() {
    let verdicts = |facts: &Facts| {
        let chosen = BTreeSet::from([TopicPartition::new("t", 0)]);
        let by_hand = facts.plan_reassignment(&chosen, &[1, 3]);
        let errors = [
            facts.plan_removal(&[2]).err(),
            facts.plan_replication(&BTreeSet::from(["t"]), 3).err(),
            facts.check_room(&by_hand.moves).err(),
        ];
        errors.map(|error| error.is_some_and(|it| it.to_string().contains("too little free space")))
    };
    let partitions: [&[BrokerId]; 2] = [&[1, 2], &[1]];
    assert_eq!(verdicts(&cluster("---", 99, &partitions)), [true; 3]);
    assert_eq!(verdicts(&cluster("---", 200, &partitions)), [false; 3]);

    let mut facts = cluster("---", 150, &partitions);
    let earlier = Reassignment {
        replicas: vec![3, 1],
        adding: vec![3],
        removing: vec![1],
    };
    facts.moving.insert(TopicPartition::new("t", 1), earlier);
    measure(&mut facts, 150);
    assert_eq!(verdicts(&facts), [true; 3]);
}

#[test]
fn small_required_moves_fit_on_a_disk_below_its_reserve() {
    let mut facts = cluster("--", -100, &[&[2], &[2]]);
    facts.sizes.values_mut().for_each(|size| *size = 20);
    assert_eq!(targets(&facts.plan_removal(&[2]).unwrap()), [[1], [1]]);
    assert!(facts.plan_rebalance(0).unwrap().moves.is_empty());
    facts.sizes.values_mut().for_each(|size| *size = 21);
    assert!(facts.plan_removal(&[2]).is_err());
}

#[test]
fn racks_are_kept_or_the_plan_says_why_not() {
    // Whether the plan warns, and whether it blames a stopped node.
    let verdict = |plan: Plan| {
        (
            plan.racks.warning().is_some(),
            plan.racks.check_stopped_nodes().is_err(),
        )
    };
    let removal = |racks| {
        verdict(
            cluster(racks, 999, &[&[1, 2, 3]])
                .plan_removal(&[3])
                .unwrap(),
        )
    };
    assert_eq!(removal("abcac"), (false, false));
    assert_eq!(removal("abCac"), (false, false));
    assert_eq!(removal("abcaC"), (true, true));
    assert_eq!(removal("abca"), (true, false));
    assert_eq!(removal("abbaC"), (false, false));

    let fewer = |racks| verdict(replicate(&cluster(racks, 999, &[&[1, 2, 3]]), 2));
    assert_eq!(fewer("aab"), (false, false));
    assert_eq!(fewer("abC"), (false, false));
    assert_eq!(fewer("aaB"), (true, true));

    let more = |racks| verdict(replicate(&cluster(racks, 999, &[&[1]]), 3));
    assert_eq!(more("aab"), (false, false));
    assert_eq!(more("aabC"), (true, true));

    let chosen = BTreeSet::from([TopicPartition::new("t", 0)]);
    let by_hand = cluster("aab", 999, &[&[1, 3]]).plan_reassignment(&chosen, &[1, 2]);
    assert_eq!(by_hand.racks.partitions, ["t-0"]);
}

#[test]
fn more_replicas_spread_the_leaders() {
    let plan = replicate(&cluster("---", 999, &[&[1], &[1], &[1]]), 3);
    let leaders: BTreeSet<BrokerId> = plan.moves.iter().map(|it| it.replicas[0]).collect();
    assert_eq!(leaders.len(), 3);
}

#[test]
fn replica_must_fit_into_one_log_directory() {
    let mut facts = cluster("aa", 150, &[&[1]]);
    let name = BTreeSet::from([TopicPartition::new("t", 0)]);
    let moves = facts.plan_reassignment(&name, &[2]).moves;
    assert!(facts.plan_removal(&[1]).is_ok() && facts.check_room(&moves).is_ok());
    facts.rooms.get_mut(&2).unwrap().directories = 2;
    assert!(facts.plan_removal(&[1]).is_err() && facts.check_room(&moves).is_err());
}
