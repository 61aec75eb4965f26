//! A planned change of the leader loses nothing, even with `acks=1`.

use super::load::Load;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, produce_request};

/// A paused node stays in sync, and stands for a slow follower.
const PATIENT: &str = "broker.session.timeout.ms=60000";

/// Node 1 leads `orders`, and acknowledges a record that the paused node 2 lacks.
fn with_slow_follower(replicas: &str, settings: &[&str]) -> Cluster {
    let cluster = Cluster::start(3, &[&[PATIENT], settings].concat());
    cluster.runs(&format!(
        "topic create orders --replica-assignment {replicas}"
    ));
    cluster.write("orders", 1);
    cluster.nodes[1].pause();
    // More than the follower's socket takes.
    let value = vec![b'x'; 1_000_000];
    let mut client = cluster.connect(0);
    for _ in 0..LARGE_RECORDS {
        client
            .try_produce("orders", 0, 1, batch(&[&value]))
            .unwrap();
    }
    cluster
}

const LARGE_RECORDS: usize = 24;

fn leader_at(cluster: &Cluster, node: usize) -> i32 {
    let metadata = cluster.wait_for("metadata", || cluster.metadata_at(node, Some("orders")));
    metadata.topics[0].partitions[0].leader_id.0
}

#[test]
fn stops_elections_drains_and_moves_lose_no_record() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create orders --replica-assignment 1:2:3,2:3:1,3:1:2");
    let load = Load::start_with_acks_1(&cluster, "orders", 3);
    for node in 0..3 {
        load.wait_for_each_partition();
        cluster.nodes[node].terminate();
        let (status, said) = cluster.nodes[node].wait();
        assert!(
            status.success() && !said.contains("stopping before"),
            "{said}"
        );
        cluster.nodes[node].start_again();
        cluster.wait_until_in_sync("orders", 3);
        cluster.wait_for("the preferred leader", || {
            cluster.klamm(&["cluster", "elect"], "");
            (cluster.leader("orders", node) == node).then_some(())
        });
    }
    for line in [
        "cluster drain 2",
        "cluster resume 2",
        "topic reassign orders:0 --replicas 3,2",
    ] {
        load.wait_for_each_partition();
        cluster.runs(line);
    }
    cluster.leader_besides("orders", 0, Some(0));
    load.wait_for_each_partition();
    load.finish_without_order(&cluster);
}

#[test]
fn stop_passes_over_a_slow_follower() {
    let mut cluster = with_slow_follower("1:2:3", &[]);
    cluster.nodes[0].terminate();
    cluster.wait_for("node 3 as the leader", || {
        (leader_at(&cluster, 2) == 3).then_some(())
    });
    cluster.nodes[1].resume();
    assert!(cluster.nodes[0].wait().0.success());
    cluster.wait_for_records("orders", 1 + LARGE_RECORDS);
}

#[test]
fn stop_waits_until_its_only_follower_has_caught_up() {
    let mut cluster = with_slow_follower("1:2", &[]);
    cluster.nodes[0].terminate();
    cluster.wait_for("the beginning of the hand-over", || {
        let words = [
            "cluster",
            "events",
            "--bootstrap-server",
            &cluster.nodes[2].bootstrap(),
        ];
        let events = String::from_utf8(cluster.klamm(&words, "").stdout).unwrap();
        events.contains("began a controlled shutdown").then_some(())
    });
    assert_eq!(leader_at(&cluster, 2), 1);
    cluster.nodes[1].resume();
    assert!(cluster.nodes[0].wait().0.success());
    cluster.wait_for_records("orders", 1 + LARGE_RECORDS);
}

#[test]
fn stop_that_must_go_on_reports_what_it_may_lose() {
    let mut cluster = with_slow_follower("1:2", &["shutdown.timeout.ms=6000"]);
    cluster.nodes[0].terminate();
    let (status, said) = cluster.nodes[0].wait();
    assert!(status.success(), "{said}");
    let report = said
        .lines()
        .find(|it| it.contains("no follower has confirmed these records"));
    let report = report.expect(&said);
    assert!(
        report.contains("orders-0") && report.contains("last_offset=24"),
        "{report}"
    );
    cluster.nodes[1].resume();
    cluster.wait_for("the event", || {
        let events = String::from_utf8(cluster.klamm(&["cluster", "events"], "").stdout).unwrap();
        events.contains("Up to 24 of the records").then_some(())
    });
}

#[test]
fn last_node_acknowledges_nothing_that_its_report_lacks() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create orders --replica-assignment 1:2:3");
    cluster.write("orders", 1);
    cluster.nodes[2].stop();
    cluster.nodes[1].stop();
    let mut client = cluster.connect(0);
    let request = produce_request("orders", 0, 1, batch(&[b"alone"]));
    let mut write = || {
        let response = client.try_call(9, &request).ok()?;
        let row = &response.responses[0].partition_responses[0];
        (row.error_code == 0).then_some(row.base_offset)
    };
    let first = write().unwrap();
    cluster.nodes[0].terminate();
    let last = std::iter::from_fn(write).last().unwrap_or(first);
    let said = cluster.nodes[0].wait().1;
    assert!(
        said.contains(&format!("first_offset=1 last_offset={last}")),
        "{said}"
    );
}

#[test]
fn reassignment_passes_over_a_node_that_stands_still_and_says_that_it_does_not_lead() {
    let cluster = Cluster::start(3, &[]);
    cluster.runs("topic create orders --replica-assignment 1:2:3");
    cluster.write("orders", 1);
    cluster.nodes[1].pause();
    let first = cluster.nodes[0].bootstrap();
    let words = [
        "topic",
        "reassign",
        "orders:0",
        "--replicas",
        "2,1,3",
        "--bootstrap-server",
        &first,
    ];
    let ran = cluster.klamm(&words, "");
    let said = String::from_utf8(ran.stderr).unwrap();
    assert!(
        ran.status.success() && said.contains("the first replica does not lead 1 partition"),
        "{said}"
    );
}
