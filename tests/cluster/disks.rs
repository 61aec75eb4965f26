//! Nodes with several log directories: moves between them, and disks that fail or are lost.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::load::Load;
use crate::support::Client;
use crate::support::cluster::Cluster;
use crate::support::everyday::batch;
use crate::support::process::Launch;

const TOPIC: &str = "orders";

/// Two log directories.
struct Disks(TempDir);

impl Disks {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn dir(&self, n: usize) -> PathBuf {
        self.0.path().join(["a", "b"][n])
    }

    fn name(&self, n: usize) -> String {
        self.dir(n).display().to_string()
    }

    fn launch(&self, settings: &[&str]) -> Launch {
        let launch = Launch::with(settings).on_own_port();
        launch.data(self.dir(0)).data(self.dir(1))
    }

    /// The directories of the topic's logs, and of their moves.
    fn logs(&self, n: usize) -> Vec<String> {
        let entries = fs::read_dir(self.dir(n)).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.filter(|name| name.starts_with(TOPIC)).collect();
        names.sort();
        names
    }

    /// Open files still work, but new ones cannot be created.
    fn take_away(&self, n: usize) {
        fs::rename(self.dir(n), self.0.path().join("away")).unwrap();
    }
}

fn join(cluster: &mut Cluster, launch: Launch) {
    let first = cluster.nodes[0].address();
    cluster.nodes.push(launch.joining(first).start());
    cluster.wait_for_members();
}

fn json_of(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&cluster.runs(&format!("{line} --output json"))).unwrap()
}

fn in_sync(cluster: &Cluster, partition: usize) -> Option<Vec<i32>> {
    let partitions = cluster.partitions(TOPIC)?;
    Some(
        partitions[partition]
            .isr_nodes
            .iter()
            .map(|id| id.0)
            .collect(),
    )
}

#[test]
fn disk_is_emptied_under_load_although_its_node_is_killed_in_a_switch() {
    let (mut cluster, disks) = (Cluster::start(2, &[]), Disks::new());
    join(
        &mut cluster,
        disks.launch(&[]).crashing_at("move-original-renamed:2"),
    );
    cluster.create_topic(0, TOPIC, 6, 3);
    let load = Load::start(&cluster, TOPIC, 6);
    load.wait_for(300);
    let empty = format!("cluster move-logs 3 --from {}", disks.name(1));
    let plan = json_of(&cluster, &format!("{empty} --dry-run"));
    assert_eq!(plan["partitions"].as_array().unwrap().len(), 3, "{plan}");
    assert_eq!(plan["partitions"][0]["to"], json!(disks.name(0)));
    assert_eq!((&plan["changed"], disks.logs(0).len()), (&json!(false), 3));

    cluster.runs(&format!("{empty} --no-wait"));
    cluster.nodes[2].wait();
    load.wait_for_each_partition();
    cluster.nodes[2].start_again();
    cluster.runs(&empty);
    cluster.wait_for("an empty disk", || disks.logs(1).is_empty().then_some(()));
    assert_eq!(disks.logs(0).len(), 6);
    cluster.wait_until_in_sync(TOPIC, 3);

    let slow = json_of(&cluster, "cluster move-logs 3 --even --rate 1 --no-wait");
    assert_eq!(slow["partitions"].as_array().unwrap().len(), 3, "{slow}");
    let listed = cluster.runs(&format!("cluster log-dirs --broker 3 --topic {TOPIC}"));
    assert_eq!(listed.matches("moving here").count(), 3, "{listed}");
    let cancelled = cluster.runs("cluster move-logs 3 --cancel");
    assert!(cancelled.starts_with("Canceled the move of 3 replicas"));
    assert_eq!(disks.logs(1), [""; 0]);
    let events = cluster.runs("cluster events --node 3");
    for words in [
        "began to move logs",
        "finished moving logs",
        "canceled the move of logs",
    ] {
        assert!(events.contains(words), "{words}: {events}");
    }
    load.wait_for_each_partition();
    load.finish(&cluster);
    cluster.wait_until_in_sync(TOPIC, 3);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn move_to_a_new_disk_fails_no_request_and_leaves_no_empty_log_when_that_disk_is_missing() {
    let disks = Disks::new();
    let mut first = Launch::default().data(disks.dir(0)).start();
    Client::connect(first.address()).make_topic(TOPIC);
    first.stop();
    let mut cluster = Cluster::of(disks.launch(&[]).start());
    let (mut client, mut count) = (cluster.connect(0), 0);
    let mut write_and_read = || {
        assert_eq!(client.produce(TOPIC, &[b"value"]), count);
        let fetched = client.try_fetch(TOPIC, 0, count, 1000).unwrap();
        count += 1;
        assert_eq!(fetched.high_watermark, count);
    };
    write_and_read();
    cluster.runs(&format!("cluster move-logs 1 {TOPIC}:0 --no-wait"));
    cluster.wait_for("the move", || {
        write_and_read();
        disks.logs(0).is_empty().then_some(())
    });
    cluster.nodes[0].kill();
    disks.take_away(1);
    fs::write(disks.dir(1), "the mount point").unwrap();
    cluster.nodes[0].start_again();
    cluster.nodes[0].wait_until_it_says("partitions are not served");
    assert_eq!(disks.logs(0), [""; 0]);

    cluster.nodes[0].stop();
    fs::remove_file(disks.dir(1)).unwrap();
    fs::rename(disks.0.path().join("away"), disks.dir(1)).unwrap();
    cluster.nodes[0].start_again();
    cluster.wait_for_records(TOPIC, count as usize);

    // The disk is replaced.
    cluster.nodes[0].stop();
    fs::remove_dir_all(disks.dir(1)).unwrap();
    cluster.nodes[0].start_again();
    let mut client = cluster.connect(0);
    let written = cluster.wait_for("a leader", || {
        client.try_produce(TOPIC, 0, -1, batch(&[b"new"])).ok()
    });
    assert_eq!(written, 0);
}

#[test]
fn replicas_of_a_directory_that_leaves_log_dirs_are_copied_again_with_a_warning() {
    let (mut cluster, disks) = (Cluster::start(1, &[]), Disks::new());
    join(&mut cluster, disks.launch(&[]));
    cluster.runs(&format!("topic create {TOPIC} --replica-assignment 1:2"));
    cluster.write(TOPIC, 5);
    cluster.runs(&format!(
        "cluster move-logs 2 {TOPIC} --to {}",
        disks.name(1)
    ));
    cluster.wait_for("the move", || disks.logs(0).is_empty().then_some(()));
    cluster.nodes[1].stop();
    let with_one_disk = Launch::default().on_own_port().data(disks.dir(0));
    cluster.nodes[1] = with_one_disk.start();
    cluster.nodes[1].wait_until_it_says("no longer in log.dirs");
    cluster.wait_until_in_sync(TOPIC, 2);
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn failed_directory_loses_only_its_partitions_also_if_the_controller_has_missed_a_move() {
    let settings = [
        "broker.session.timeout.ms=60000",
        "log.flush.offset.checkpoint.interval.ms=100",
    ];
    let (mut cluster, disks) = (Cluster::start(1, &settings), Disks::new());
    join(&mut cluster, disks.launch(&settings));
    cluster.runs(&format!(
        "topic create {TOPIC} --replica-assignment 2:1,2:1,2:1,2:1"
    ));
    let write = |partition, acks| {
        let mut leader = cluster.connect(1);
        leader.try_produce(TOPIC, partition, acks, batch(&[b"value"]))
    };
    (0..4).for_each(|n| _ = cluster.wait_for("a write", || write(n, -1).ok()));
    assert_eq!(disks.logs(0), ["orders-0", "orders-2"]);

    // The only voter is away while partition 0 moves, and while its new directory fails.
    cluster.nodes[0].pause();
    let asked = [(TOPIC, 0, &*disks.name(1))];
    assert_eq!(cluster.connect(1).alter_log_dirs(2, &asked), [None]);
    cluster.wait_for("the move", || {
        (write(0, 1).is_ok() && disks.dir(1).join("orders-0").exists()).then_some(())
    });
    disks.take_away(1);
    cluster.wait_for("the failure", || write(0, 1).err());
    assert!(disks.logs(0)[0].ends_with("-moved"), "{:?}", disks.logs(0));
    cluster.nodes[0].resume();

    for partition in [0, 1, 3] {
        assert_eq!(cluster.leader_besides(TOPIC, partition, Some(1)), 0);
        assert_eq!(
            cluster.wait_for("the ISR", || in_sync(&cluster, partition)),
            [1]
        );
        let records = cluster.connect(0).read_from(TOPIC, partition as i32, 0);
        assert!(!records.is_empty());
    }
    assert_eq!((cluster.leader(TOPIC, 2), write(2, -1)), (1, Ok(1)));
    assert_eq!(in_sync(&cluster, 2), Some(vec![2, 1]));
}

#[test]
fn member_without_its_first_disk_keeps_the_others_unchanged_and_joins_again_empty() {
    let (mut cluster, disks) = (Cluster::start(2, &[]), Disks::new());
    join(&mut cluster, disks.launch(&["node.id=3"]));
    cluster.create_topic(0, TOPIC, 2, 3);
    cluster.write(TOPIC, 50);
    cluster.wait_until_in_sync(TOPIC, 3);
    cluster.nodes[2].kill();
    fs::remove_dir_all(disks.dir(0)).unwrap();
    let launch = disks.launch(&["node.id=3"]);
    let refusal = launch.joining(cluster.nodes[0].address()).refused();
    refusal.says(&["contains no metadata", "move the other directories away"]);
    assert_eq!(disks.logs(1).len(), 1);

    disks.take_away(1);
    cluster.nodes[2].start_again();
    cluster.wait_until_it_votes(2);
    cluster.wait_until_in_sync(TOPIC, 3);
    cluster.runs(&format!("cluster move-logs 3 --from {}", disks.name(1)));
    cluster.assert_replicas_are_equal(TOPIC);
}
