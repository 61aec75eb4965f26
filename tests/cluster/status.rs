//! The status and the metrics name what is wrong with a cluster, and nothing else.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use serde_json::{Value, json};

use crate::cli::terminal::Terminal;
use crate::support::cluster::Cluster;
use crate::support::everyday::{text, topic_name};
use crate::support::process::{Launch, own_port};

fn json_of(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&cluster.runs(&format!("{line} --output json"))).unwrap()
}

/// Runs the `klamm` command that the advice of a problem or warning names first.
fn follow_advice(cluster: &Cluster, findings: &Value, kind: &str) {
    let mut all = findings.as_array().unwrap().iter();
    let advice = &all.find(|it| it["kind"] == kind).expect(kind)["advice"];
    let command = advice.as_str().unwrap().split('`').nth(1).unwrap();
    cluster.runs(command.strip_prefix("klamm ").unwrap());
}

pub(super) fn metric(address: impl ToSocketAddrs, name: &str) -> Option<i64> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[test]
fn controller_without_a_majority_is_not_reported_as_active() {
    const ACTIVE: &str = "kafka_controller_kafkacontroller_activecontrollercount";
    const LEADER: &str = "kafka_server_raftmetrics_current_leader";
    let ports = [own_port(), own_port(), own_port()];
    let launch = |port: u16| {
        let listener = format!("http.listener=127.0.0.1:{port}");
        Launch::with(&[&listener]).in_memory().on_own_port()
    };
    let mut cluster = Cluster::of(launch(ports[0]).start());
    for port in &ports[1..] {
        let joining = launch(*port).joining(cluster.nodes[0].address());
        cluster.nodes.push(joining.start());
    }
    cluster.wait_for_members();
    let active = cluster.wait_for("an active controller", || {
        ports
            .iter()
            .position(|port| metric(("127.0.0.1", *port), ACTIVE) == Some(1))
    });
    for node in (0..3).filter(|node| *node != active) {
        cluster.nodes[node].kill();
    }
    cluster.wait_for("neither a controller nor a leader", || {
        let values = [ACTIVE, LEADER].map(|name| metric(("127.0.0.1", ports[active]), name));
        (values == [Some(0), Some(-1)]).then_some(())
    });
}

#[test]
fn advice_on_throttles_cordons_and_a_low_minimum_ends_them() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create orders --replica-assignment 1:2:3 --config min.insync.replicas=1");
    cluster.runs("config alter --broker 3 --add-config cordoned.log.dirs=*");
    cluster.wait_for_status("node 3 is cordoned");
    let status = cluster.wait_for_status("low_min_isr");
    assert!(
        cluster.runs("cluster status").contains("ok,cordoned"),
        "warnings keep the exit code"
    );
    follow_advice(&cluster, &status["warnings"], "low_min_isr");
    follow_advice(&cluster, &status["warnings"], "cordoned");
    cluster.wait_for_status("\"warnings\": []");

    for side in ["leader", "follower"] {
        let key = format!("{side}.replication.throttled");
        cluster.runs(&format!(
            "config alter --broker-defaults --add-config {key}.rate=0"
        ));
        cluster.runs(&format!("topic alter orders --config {key}.replicas=*"));
    }
    cluster.nodes[2].stop();
    // Each throttle lets its first batch pass.
    (0..5).for_each(|_| cluster.write("orders", 1));
    cluster.nodes[2].start_again();
    for words in [
        "throttled by leader.replication",
        "node 3 is throttled by follower.replication",
    ] {
        let status = cluster.wait_for_status(words);
        follow_advice(&cluster, &status["problems"], "throttled");
        cluster.wait_for("the end of the throttle", || {
            let output = cluster.klamm(&["cluster", "status"], "");
            (!String::from_utf8_lossy(&output.stdout).contains(words)).then_some(())
        });
    }
    cluster.wait_until_in_sync("orders", 3);
}

#[test]
fn replica_that_a_move_adds_does_not_make_its_partition_under_replicated() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create orders --replica-assignment 1:2");
    (0..3).for_each(|_| cluster.write("orders", 1));
    cluster.runs("config alter --broker 3 --add-config follower.replication.throttled.rate=0");
    cluster.runs("topic alter orders --config follower.replication.throttled.replicas=0:3");
    cluster.runs("topic reassign orders:0 --replicas 1,3 --no-wait");
    cluster.wait_for_status("some partitions are being reassigned");
    let counts = |cluster: &Cluster| {
        let described = json_of(
            cluster,
            "topic describe orders --under-replicated-partitions",
        );
        [
            json!(described.as_array().unwrap().len()),
            json_of(cluster, "topic list orders")[0]["under_replicated"].clone(),
            json_of(cluster, "cluster info")["under_replicated"].clone(),
        ]
    };
    assert_eq!(counts(&cluster), [0; 3]);
    assert_eq!(
        json_of(&cluster, "topic list orders")[0]["replication_factor"],
        2
    );

    cluster.nodes[1].stop();
    cluster.wait_for("an under-replicated partition", || {
        (counts(&cluster) == [1; 3]).then_some(())
    });
}

#[test]
fn third_node_names_the_remedy_for_a_topic_with_one_replica() {
    let mut cluster = Cluster::start(1, &[]);
    cluster.runs("topic create orders -r 1");
    cluster.runs("topic create growing");
    cluster.add();
    cluster.add();
    let remedy = "1 topic has fewer than 3 replicas; 'klamm cluster rebalance --raise 3'";
    cluster.nodes[0].wait_until_it_says(remedy);
    for node in &cluster.nodes {
        assert!(!node.said().contains("may fail"), "{}", node.said());
    }
}

#[test]
fn advice_during_a_rolling_change_is_to_finish_the_restarts() {
    let mut cluster = Cluster::start(3, &[]);
    for node in 0..3 {
        cluster.nodes[node].stop();
        cluster.nodes[node].start_with(&["log.retention.hours=1"]);
        if node == 0 {
            let status =
                cluster.wait_for_status("if you are changing a config, finish the restarts");
            assert!(!status.to_string().contains("config alter"), "{status}");
        }
    }
    cluster.wait_for_status("3 nodes: everything works");
}

#[test]
fn resets_and_deletions_of_groups_are_events_with_their_client() {
    let cluster = Cluster::start(1, &["group.initial.rebalance.delay.ms=0"]);
    cluster.runs("topic create orders");
    cluster.write("orders", 10);
    let events = |group: &str| -> Vec<String> {
        let text = cluster.runs(&format!("cluster events --group {group}"));
        let changes = text
            .lines()
            .filter_map(|line| line.strip_suffix(" By User:ANONYMOUS from 127.0.0.1."));
        changes
            .map(|line| line.split_once("  ").unwrap().1.to_owned())
            .collect()
    };

    // A consumer that assigns its partitions itself.
    let mut connection = cluster.coordinator(0, "billing");
    for offset in 1..=3 {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name("orders"))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(text("billing").into())
            .with_topics(vec![topic]);
        cluster.wait_for("a commit", || {
            (connection.call(8, &request).topics[0].partitions[0].error_code == 0).then_some(())
        });
    }
    cluster.runs("config alter --group workers --add-config share.auto.offset.reset=earliest");
    cluster.runs("consume orders --share-group workers --max-messages 1");
    for group in ["billing", "workers"] {
        cluster.runs(&format!(
            "group reset-offsets {group} --topic orders --to-offset 7 --execute"
        ));
        cluster.runs(&format!("group delete-offsets {group} --topic orders"));
        cluster.runs(&format!("group delete {group}"));
    }
    cluster.wait_for("the last event", || {
        let last = events("workers").pop()?;
        last.contains("share group was deleted").then_some(())
    });
    assert_eq!(
        events("billing"),
        [
            "group billing on orders-0: The offset was reset from 3 to 7.",
            "group billing on orders-0: The committed offsets were deleted.",
            "group billing: The group was deleted with its offsets.",
        ]
    );
    assert_eq!(
        events("workers")[1..],
        [
            "group workers on orders-0: The start offset was reset to 7.",
            "group workers on orders: The start offsets were deleted.",
            "group workers: The share group was deleted with its offsets.",
        ]
    );
}

#[test]
fn reassignment_to_two_replicas_warns_of_the_lower_minimum() {
    let cluster = Cluster::start(3, &[]);
    cluster.runs("topic create orders -p 2");
    let line = ["topic", "reassign", "orders:0", "--replicas", "1,2"];
    let said = String::from_utf8(cluster.klamm(&line, "").stderr).unwrap();
    assert!(said.contains("falls from 2 to 1 for orders"), "{said}");
}

#[test]
fn nodes_without_the_listener_of_a_command_are_not_called_stopped() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create orders -p 3");
    let rescue = format!("127.0.0.1:{}", own_port());
    let listeners = format!(
        "listeners=PLAINTEXT://{},RESCUE://{rescue}",
        cluster.nodes[0].address()
    );
    cluster.nodes[0].stop();
    let protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,RESCUE:PLAINTEXT";
    cluster.nodes[0].start_with(&[&listeners, protocols]);
    cluster.wait_until_in_sync("orders", 3);
    let at = Terminal::of(rescue);
    for line in [
        "cluster status",
        "doctor",
        "cluster elect --unclean --dry-run",
    ] {
        let ran = at.run(line);
        let said = ran.stdout + &ran.stderr;
        assert!(said.contains("nodes 2, 3 is unknown"), "{line}: {said}");
        assert!(!said.contains("offline"), "{line}: {said}");
    }
}
