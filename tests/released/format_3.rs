//! Data directories of commit 3a4fe06 open with everything in them. `3a4fe06/make` wrote the
//! fixtures with that commit's binary, and describes them.

use std::fs;
use std::path::{Path, PathBuf};

use klamm_base::time::Clock;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    SHORT_WAIT, holds, klamm, lines, login, printed, prints_the_same, reads, records, start,
    unpack, wait_for_conversion, wait_for_running_replicas, wait_for_upgrade,
};
use crate::cli::terminal::Terminal;
use crate::support::cluster::Cluster;
use crate::support::process::{BrokerProcess, Launch};

const COMMIT: &str = "3a4fe06";

fn start_three(dir: &TempDir) -> Cluster {
    let forever: &[&str] = &["log.retention.ms=-1"];
    let cluster = start(dir, &[("1", forever), ("2", &[]), ("3", &[])]);
    cluster.wait_for_members();
    cluster
}

/// The value that applies to a topic, whatever its source.
fn value_of(broker: &BrokerProcess, topic: &str, key: &str) -> String {
    let entries = printed(broker, &format!("config describe --topic {topic} --all"));
    let mut entries = entries.as_array().unwrap().iter();
    let entry = entries.find(|entry| entry["name"] == key).unwrap();
    entry["value"].as_str().unwrap().to_owned()
}

/// Makes the set-aside records of a node new, so that they have not expired. Returns their log.
fn renew_set_aside(data: &Path, partition: &str) -> PathBuf {
    let mut entries = fs::read_dir(data.join("set-aside")).unwrap();
    let entry = entries.next().unwrap().unwrap().path();
    let path = entry.join("records.json");
    let mut description: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    description["time"] = Clock::system().wall_ms().into();
    fs::write(path, description.to_string()).unwrap();
    entry.join(partition)
}

#[test]
fn cluster_keeps_its_records_schemas_events_and_set_aside_records() {
    let dir = unpack("3a4fe06/cluster.tar.gz");
    let set_aside = renew_set_aside(&dir.path().join("1"), "diverged-0");
    // This replica no longer has the size that its clean stop has recorded, so it must not lead.
    let segment = dir.path().join("1/flushed-0/00000000000000000000.log");
    fs::write(segment, "").unwrap();
    let cluster = start_three(&dir);
    for topic in ["default", "deleted", "flushed", "orders", "_schemas"] {
        cluster.wait_until_in_sync(topic, 3);
    }
    let broker = &cluster.nodes[0];
    prints_the_same(broker, COMMIT, "cluster", "");
    assert_eq!(records(broker, "default"), lines(0..20, 0));
    assert_eq!(records(broker, "flushed"), lines(5..20, 0));
    assert!(!records(broker, "diverged").contains("set aside"));
    assert_eq!(records(broker, "orders --decode"), "{\"id\":1}\n");

    let events = printed(broker, "cluster events --topic default --limit 1000");
    let mut events = events["events"].as_array().unwrap().iter();
    assert!(events.any(|event| event["kind"] == "topic_created"));
    let dumped = reads(
        broker,
        &format!("dump {} --print-data-log", set_aside.display()),
    );
    assert!(dumped.contains("set aside"), "{dumped}");
}

#[test]
fn topics_keep_their_minimum_of_in_sync_replicas() {
    let dir = unpack("3a4fe06/cluster.tar.gz");
    let mut cluster = start_three(&dir);
    let assert_values = |cluster: &Cluster| {
        wait_for_upgrade(cluster);
        for (topic, expected) in [
            ("default", "2"),
            ("deleted", "1"),
            ("own-1", "1"),
            ("own-2", "2"),
            ("own-3", "3"),
            ("diverged", "1"),
            ("__consumer_offsets", "2"),
            ("_schemas", "2"),
        ] {
            let value = value_of(&cluster.nodes[0], topic, "min.insync.replicas");
            assert_eq!(value, expected, "{topic}");
        }
    };
    assert_values(&cluster);
    cluster.runs("topic create new");
    cluster.wait_until_in_sync("new", 3);
    assert_eq!(
        value_of(&cluster.nodes[0], "new", "min.insync.replicas"),
        "2"
    );
    cluster.nodes.iter_mut().for_each(BrokerProcess::kill);
    cluster.start_together(&[0, 1, 2]);
    assert_values(&cluster);
}

#[test]
fn default_of_a_stopped_node_still_applies() {
    let dir = unpack("3a4fe06/cluster.tar.gz");
    let cluster = start(&dir, &[("2", &[]), ("3", &[])]);
    assert_eq!(value_of(&cluster.nodes[0], "default", "retention.ms"), "-1");
}

#[test]
fn cluster_is_converted_before_its_last_node_returns() {
    let dir = unpack("3a4fe06/cluster.tar.gz");
    let mut cluster = start(&dir, &[("2", SHORT_WAIT), ("3", SHORT_WAIT)]);
    let at = Terminal::of(cluster.bootstrap());
    let commits = |numbers| {
        at.ok_with(&lines(numbers, 0), "produce default --acks all");
        at.ok_with("durable\n", "produce flushed --acks all");
    };
    wait_for_conversion(&cluster);
    for topic in ["default", "flushed"] {
        wait_for_running_replicas(&cluster, topic);
    }
    commits(20..40);
    at.ok("topic alter default --config delivery.delay.max.ms=1h");

    let last = Launch::with(&["log.retention.ms=-1"]).on_own_port();
    let last = last.data(dir.path().join("1"));
    let last = last.joining(cluster.nodes[0].address()).start();
    cluster.nodes.push(last);
    wait_for_upgrade(&cluster);
    commits(40..60);
    cluster.wait_until_in_sync("flushed", 3);
    cluster.wait_until_in_sync("default", 3);
    cluster.assert_replicas_are_equal("default");
    assert_eq!(records(&cluster.nodes[2], "default"), lines(0..60, 0));
}

#[test]
fn rebalance_continues_after_a_power_failure_and_nodes_keep_their_roles() {
    let dir = unpack("3a4fe06/moves.tar.gz");
    let controller: &[&str] = &["process.roles=controller"];
    let cluster = start(
        &dir,
        &[("1", &[]), ("2", &[]), ("3", &[]), ("4", controller)],
    );
    wait_for_upgrade(&cluster);
    let broker = &cluster.nodes[0];
    let voters = json!([
        {"node": 1, "votes": true},
        {"node": 2, "votes": false, "decided_by": "operator"},
        {"node": 3, "votes": true},
        {"node": 4, "votes": true, "process_roles": "controller"},
    ]);
    holds(&printed(broker, "cluster voters"), &voters, "voters");
    let drained = json!([{"drained": false}, {"drained": false}, {"id": 3, "drained": true}]);
    holds(&printed(broker, "cluster brokers"), &drained, "brokers");

    // Three of the four moves are only planned. They wait for the drained node.
    cluster.runs("cluster resume 3 --no-wait");
    cluster.runs("cluster rebalance --rate 100MiB --no-wait");
    cluster.wait_until_in_sync("orders", 3);
    prints_the_same(broker, COMMIT, "moves", "");
    for partition in 0..4 {
        let read = records(broker, &format!("orders -p {partition}"));
        assert!(read == lines(0..100, 1000), "partition {partition} differs");
    }
    cluster.assert_replicas_are_equal("orders");
}

#[test]
fn interrupted_move_between_disks_ends_and_the_purged_offset_stays() {
    let dir = unpack("3a4fe06/disks.tar.gz");
    let (first, second) = (dir.path().join("a"), dir.path().join("b"));
    let cluster = Cluster::of(Launch::default().data(&first).data(&second).start());
    let broker = &cluster.nodes[0];
    let logs = |dir: &Path| -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.starts_with("orders")).collect()
    };
    cluster.wait_for("the end of the move", || {
        (logs(&first).is_empty() && logs(&second) == ["orders-0"]).then_some(())
    });
    prints_the_same(broker, COMMIT, "disks", "");
    assert_eq!(records(broker, "orders"), lines(0..100, 0));
    let keys = records(broker, r"compacted -f %k\n");
    assert!(keys.contains("kept") && !keys.contains("gone"), "{keys}");
    let purged = fs::read_to_string(first.join("compacted-0/purged-offset")).unwrap();
    assert_eq!(purged.trim(), "2");
}

#[test]
fn secured_node_keeps_the_rules_of_its_subjects() {
    let dir = unpack("3a4fe06/secure.tar.gz");
    let broker = Launch::default().data(dir.path().join("1")).start();
    prints_the_same(&broker, COMMIT, "secure", &login(&dir, "admin", None));
    let alice = login(&dir, "alice", Some("alice-secret"));
    assert!(reads(&broker, &format!("schema show orders-value {alice}")).contains("Order"));
    let denied = klamm(
        Some(&broker),
        &format!("schema show salaries-value {alice}"),
    );
    assert!(
        !denied.status.success() && denied.stdout.is_empty(),
        "{denied:?}"
    );
}
