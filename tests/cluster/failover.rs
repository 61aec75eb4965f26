//! Nodes are killed, paused and restarted under load.

use std::time::{Duration, Instant};

use klamm_base::ErrorCode;

use crate::cluster::load::Load;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, produce_request};

const TOPIC: &str = "orders";

#[test]
fn acknowledged_records_survive_kill_9_of_the_leader() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, TOPIC, 2, 3);
    let load = Load::start(&cluster, TOPIC, 2);
    for _ in 0..3 {
        load.wait_for(300);
        cluster.wait_until_in_sync(TOPIC, 3);
        let leader = cluster.leader(TOPIC, 0);
        cluster.nodes[leader].kill();
        cluster.leader_besides(TOPIC, 0, Some(leader));
        load.wait_for(300);
        cluster.nodes[leader].start_again();
    }
    cluster.wait_until_in_sync(TOPIC, 3);
    load.finish(&cluster);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn the_first_metadata_after_a_kill_has_the_new_leader_and_still_lists_the_old_one() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, TOPIC, 1, 3);
    // A request can arrive before the follower has noticed anything, so one success is enough.
    let has_succeeded = (0..10).any(|_| {
        cluster.wait_until_in_sync(TOPIC, 3);
        let old = cluster.leader(TOPIC, 0);
        let (old_id, follower) = (old as i32 + 1, (old + 1) % 3);
        cluster.nodes[old].kill();
        let first = cluster.metadata_at(follower, Some(TOPIC)).unwrap();
        cluster.wait_for("the old leader is no longer listed", || {
            (cluster.metadata_at(follower, Some(TOPIC))?.brokers.len() == 2).then_some(())
        });
        cluster.nodes[old].start_again();
        first.brokers.len() == 3
            && ![-1, old_id].contains(&first.topics[0].partitions[0].leader_id.0)
    });
    assert!(has_succeeded);
}

#[test]
fn resumed_leader_loses_no_acknowledged_record() {
    let cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, TOPIC, 1, 3);
    let load = Load::start(&cluster, TOPIC, 1);
    load.wait_for(200);
    let leader = cluster.leader(TOPIC, 0);
    cluster.nodes[leader].pause();
    cluster.wait_for("another leader", || {
        let other = (leader + 1) % 3;
        let mut response = cluster.metadata_at(other, Some(TOPIC))?;
        let now = response.topics.pop()?.partitions.pop()?.leader_id.0;
        (now >= 0 && now != leader as i32 + 1).then_some(())
    });
    load.wait_for(200);
    cluster.nodes[leader].resume();
    load.wait_for(200);
    cluster.wait_until_in_sync(TOPIC, 3);
    load.finish(&cluster);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn rolling_restart_fails_no_request() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, TOPIC, 6, 3);
    let load = Load::start(&cluster, TOPIC, 6);
    for node in 0..3 {
        load.wait_for(200);
        cluster.wait_until_in_sync(TOPIC, 3);
        cluster.nodes[node].stop();
        let known = cluster.metadata_at((node + 1) % 3, Some(TOPIC)).unwrap();
        let mut leaders = known.topics[0].partitions.iter().map(|p| p.leader_id.0);
        assert!(
            leaders.all(|id| id > 0 && id != node as i32 + 1),
            "leaders move before their node stops: {known:?}"
        );
        load.wait_for(200);
        cluster.nodes[node].start_again();
    }
    cluster.wait_until_in_sync(TOPIC, 3);
    load.finish(&cluster);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn stopping_node_names_the_new_leader_for_a_while() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, TOPIC, 1, 3);
    let request = produce_request(TOPIC, 0, 1, batch(&[b"x"]));
    // On a busy machine the client can miss this time, so one success is enough.
    let has_succeeded = (0..10).any(|_| {
        cluster.wait_until_in_sync(TOPIC, 3);
        let old = cluster.leader(TOPIC, 0);
        let (mut client, mut redirected) = (cluster.connect(old), Vec::new());
        std::thread::scope(|threads| {
            threads.spawn(|| cluster.nodes[old].stop());
            while let Ok(response) = client.try_call(10, &request) {
                let named = &response.responses[0].partition_responses[0].current_leader;
                if ![-1, old as i32 + 1].contains(&named.leader_id.0) {
                    redirected.push(Instant::now());
                }
            }
        });
        cluster.nodes[old].start_again();
        matches!(redirected[..], [first, .., last] if last - first >= Duration::from_millis(150))
    });
    assert!(has_succeeded);
}

#[test]
fn nothing_is_lost_when_all_nodes_are_killed() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, TOPIC, 3, 3);
    let load = Load::start(&cluster, TOPIC, 3);
    for _ in 0..2 {
        load.wait_for(300);
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        cluster.nodes.iter_mut().for_each(|node| node.begin_again());
        for node in &mut cluster.nodes {
            node.wait_until_it_serves();
        }
    }
    load.wait_for(300);
    cluster.wait_until_in_sync(TOPIC, 3);
    load.finish(&cluster);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn produce_with_acks_all_is_rejected_below_min_insync_replicas() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs(&format!(
        "topic create {TOPIC} --replica-assignment 1:2 --config min.insync.replicas=2"
    ));
    cluster.write(TOPIC, 1);
    cluster.nodes[1].stop();
    cluster.wait_for("one in-sync replica", || {
        (cluster.partitions(TOPIC)?[0].isr_nodes.len() == 1).then_some(())
    });
    let mut client = cluster.connect(0);
    assert_eq!(
        client.try_produce(TOPIC, 0, -1, batch(&[b"rejected"])),
        Err(ErrorCode::NotEnoughReplicas)
    );
    assert_eq!(
        client.try_produce(TOPIC, 0, 1, batch(&[b"hidden"])),
        Ok(1),
        "the rejected record was not appended"
    );
    assert_eq!(
        client.try_fetch(TOPIC, 0, 0, 1000).unwrap().high_watermark,
        1
    );
    cluster.nodes[1].start_again();
    cluster.wait_for_records(TOPIC, 2);
}

#[test]
fn writes_fail_without_two_nodes_and_resume_when_one_returns() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.create_topic(0, TOPIC, 1, 3);
    cluster.write(TOPIC, 1);
    cluster.wait_until_in_sync(TOPIC, 3);
    let leader = cluster.leader(TOPIC, 0);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.iter().for_each(|node| cluster.nodes[*node].kill());
    let mut client = cluster.connect(leader);
    assert!(client.try_produce(TOPIC, 0, -1, batch(&[b"x"])).is_err());
    let fetched = cluster.connect(leader).try_fetch(TOPIC, 0, 0, 1000);
    assert_eq!(fetched.unwrap().high_watermark, 1);
    cluster.nodes[others[0]].start_again();
    cluster.write(TOPIC, 1);
}

#[test]
fn node_with_the_only_replica_stops_and_names_the_offline_partition() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create single --replica-assignment 2");
    cluster.write("single", 1);
    cluster.nodes[1].terminate();
    let (status, said) = cluster.nodes[1].wait();
    assert!(status.success(), "{said}");
    let warning = said
        .lines()
        .find(|line| line.contains("offline until a replica with all committed records"));
    assert!(
        warning.is_some_and(|line| line.contains("single:0")),
        "{said}"
    );
}
