//! Partitions move under load, while commands, nodes and controllers are killed: by `cluster rebalance`,
//! by `topic reassign`, and to a new node by themselves. Drained nodes lead nothing.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, Stdio};

use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse};
use serde_json::{Value, json};

use crate::cluster::load::Load;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, produce_request};
use crate::support::process::Launch;

/// So low that a partition of [`Moving::fill`] takes minutes.
const CRAWL: &str = "1KiB";

/// A cluster, with what these tests ask of it.
struct Moving(Cluster);

impl Deref for Moving {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.0
    }
}

impl DerefMut for Moving {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.0
    }
}

impl Moving {
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.runs(&format!("{line} --output json"))).unwrap()
    }

    fn refuses(&self, line: &str, words: &str) {
        let output = self.klamm(&Vec::from_iter(line.split(' ')), "");
        let says_it = String::from_utf8_lossy(&output.stderr).contains(words);
        assert!(says_it && !output.status.success(), "{line}: {output:?}");
    }

    /// Starts a command, and returns when it has written these words to standard error.
    fn begin(&self, line: &str, words: &str) -> Child {
        let mut child = self.command(line).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.as_mut().unwrap()).lines();
        assert!(lines.any(|it| it.unwrap().contains(words)), "{line}");
        child
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_klamm"));
        command
            .args(line.split(' '))
            .env_clear()
            .env("KLAMM_BOOTSTRAP_SERVER", self.bootstrap())
            .stdout(Stdio::null());
        command
    }

    /// Starts a command, and returns when its moves are under way.
    fn begin_moves(&self, line: &str) -> Child {
        let child = self.command(line).spawn().unwrap();
        self.wait_for_balance("a copy", |it| {
            it.moves_left > it.moves_waiting && it.bytes_left > 0
        });
        child
    }

    fn wait_for_balance(
        &self,
        what: &str,
        test: impl Fn(&BalanceResponse) -> bool,
    ) -> BalanceResponse {
        let request = BalanceRequest::of(Action::Describe);
        self.wait_for(what, || {
            let mut answers = (0..self.nodes.len()).filter_map(|node| self.ask(node, 0, &request));
            answers.find(|it| it.error_code == 0).filter(&test)
        })
    }

    /// Writes 10 records of 30 KB to each partition.
    fn fill(&self, topic: &str, partitions: i32) {
        let records = batch(&[&[b'x'; 30_000]]);
        for partition in 0..partitions {
            let mut leader = self.connect(self.leader(topic, partition as usize));
            let request = produce_request(topic, partition, -1, records.clone());
            for _ in 0..10 {
                assert_eq!(
                    leader.call(9, &request).responses[0].partition_responses[0].error_code,
                    0
                );
            }
        }
    }

    /// For each partition, its leader and its replicas.
    fn layout(&self, topic: &str) -> Vec<(i32, Vec<i32>)> {
        let partitions = self.wait_for(topic, || self.partitions(topic)).into_iter();
        let ids =
            |ids: Vec<kafka_protocol::messages::BrokerId>| ids.iter().map(|id| id.0).collect();
        partitions
            .map(|p| (p.leader_id.0, ids(p.replica_nodes)))
            .collect()
    }

    /// By node id from 1 on: its leads, and its replicas.
    fn counts(&self, topic: &str) -> (Vec<usize>, Vec<usize>) {
        let layout = self.layout(topic);
        let ids = 1..=self.nodes.len() as i32;
        let leads = |id| layout.iter().filter(|(leader, _)| *leader == id).count();
        let replicas = |id| layout.iter().filter(|(_, all)| all.contains(&id)).count();
        (
            ids.clone().map(leads).collect(),
            ids.map(replicas).collect(),
        )
    }

    fn kill_controller_and_restart(&mut self) {
        let controller = self.wait_for("a controller", || self.node_of(self.quorum()?.leader_id.0));
        self.nodes[controller].kill();
        self.nodes[controller].start_again();
    }
}

#[test]
fn rebalance_after_growth_survives_kills_and_leaves_no_throttle() {
    let mut cluster = Moving(Cluster::start(1, &["reassignment.max.moves.per.node=2"]));
    cluster.create_topic(0, "t", 6, 1);
    cluster.fill("t", 6);
    let load = Load::start(&cluster, "t", 6);
    cluster.add();
    cluster.add();
    cluster.wait_for_members();

    let plan = cluster.json("cluster rebalance --raise 3 --dry-run --rate 1MiB");
    assert_eq!(
        (&plan["copied_replicas"], &plan["leader_changes"]),
        (&json!(12), &json!(4)),
        "{plan}"
    );
    assert!(plan["copied_bytes"].as_i64() > Some(3_600_000) && plan["seconds"].as_i64() >= Some(4));
    cluster.refuses("cluster rebalance --raise 4", "the cluster has 3 nodes");
    assert_eq!(cluster.counts("t").1, [6, 0, 0]);

    let command = format!("cluster rebalance --raise 3 --rate {CRAWL}");
    let mut cancelled = cluster.begin_moves(&command);
    let listed = cluster.json("topic reassign");
    assert!(
        (1..=2).contains(&listed.as_array().unwrap().len()),
        "{listed}"
    );
    cluster.refuses("cluster rebalance --raise 2 --no-wait", "added no replicas");
    let mut watching = cluster.begin("cluster rebalance", "in progress");
    let mut raising = cluster.begin("cluster rebalance --raise 3", "in progress");
    assert_eq!(
        cluster.json("cluster rebalance --cancel")["cancelled_moves"],
        6
    );
    assert!(!cancelled.wait().unwrap().success());
    assert!(watching.wait().unwrap().success());
    assert!(!raising.wait().unwrap().success());
    assert_eq!(cluster.counts("t").1, [6, 0, 0]);

    let mut killed = cluster.begin_moves(&command);
    killed.kill().unwrap();
    killed.wait().unwrap();
    cluster.kill_controller_and_restart();
    let state = cluster.wait_for_balance("the moves", |_| true);
    assert_eq!((state.moves_left, state.rate), (6, 1024));
    load.wait_for_each_partition();
    let done = cluster.json("cluster rebalance --raise 3 --rate 50MiB");
    assert_eq!(done["copied_replicas"], 0, "the first plan has done that");
    assert_eq!(cluster.counts("t"), (vec![2, 2, 2], vec![6, 6, 6]));
    cluster.wait_for_balance("the default rate", |it| it.rate == 100 << 20);
    load.wait_for_each_partition();
    load.finish_after(&cluster, 10);
    cluster.assert_replicas_are_equal("t");
}

#[test]
fn new_node_gets_its_share_in_its_rack_under_a_new_controller() {
    let launch = |rack: &str| {
        let rack = format!("broker.rack={rack}");
        let settings = [
            rack.as_str(),
            "auto.balance.delay.ms=300",
            "reassignment.max.moves.per.node=1",
        ];
        Launch::with(&settings).in_memory().on_own_port()
    };
    let mut cluster = Moving(Cluster::of(launch("a").start()));
    let first = cluster.nodes[0].address();
    cluster
        .nodes
        .extend(["a", "b"].map(|rack| launch(rack).joining(first).start()));
    cluster.wait_for_members();
    cluster.runs("topic create t -p 8 -r 2 --config min.insync.replicas=1");
    assert_eq!(
        cluster.counts("t").1[2],
        8,
        "each partition is in both racks"
    );
    cluster.fill("t", 8);
    let load = Load::start(&cluster, "t", 8);
    let set_rate = |cluster: &Moving, rate| {
        cluster.runs(&format!(
            "config alter --broker-defaults --add-config reassignment.throttled.rate={rate}"
        ))
    };
    set_rate(&cluster, 1024);

    cluster.nodes.push(launch("b").joining(first).start());
    cluster.wait_for_balance("the share", |it| {
        it.moves_waiting > 0 && it.moves_left > it.moves_waiting
    });
    cluster.kill_controller_and_restart();
    set_rate(&cluster, 50 << 20);
    cluster.wait_for_balance("the end of the moves", |it| it.moves_left == 0);
    let (leads, replicas) = cluster.counts("t");
    assert_eq!(
        (&replicas[2..], leads[3] >= 2),
        (&[4, 4][..], true),
        "{leads:?}"
    );
    for (_, replicas) in cluster.layout("t") {
        let racks: BTreeSet<bool> = replicas.iter().map(|id| *id <= 2).collect();
        assert_eq!((racks.len(), replicas.len()), (2, 2), "{replicas:?}");
    }
    load.wait_for_each_partition();
    load.finish_after(&cluster, 10);
    cluster.assert_replicas_are_equal("t");
}

#[test]
fn drained_node_leads_nothing_over_restarts_until_it_resumes() {
    let mut cluster = Moving(Cluster::start(
        3,
        &["leader.imbalance.check.interval.seconds=1"],
    ));
    cluster.create_topic(0, "t", 3, 3);
    let load = Load::start(&cluster, "t", 3);
    load.wait_for_each_partition();
    // One kill then restarts both the drained node and the controller.
    let id = cluster
        .wait_for("a controller", || cluster.quorum())
        .leader_id
        .0;
    let leads = |cluster: &Moving, topic| cluster.counts(topic).0[id as usize - 1];
    let drained = cluster.json(&format!("cluster drain {id}"));
    assert_eq!(
        (&drained["moved_leads"], &drained["remaining_leads"]),
        (&json!(1), &json!([]))
    );
    cluster.kill_controller_and_restart();
    cluster.wait_until_in_sync("t", 3);
    cluster.klamm(&["cluster", "elect"], "");
    cluster.create_topic(0, "new", 6, 3);
    assert_eq!((leads(&cluster, "t"), leads(&cluster, "new")), (0, 0));
    assert_eq!(
        cluster.json("cluster brokers")[id as usize - 1]["drained"],
        true
    );
    cluster.wait_for_status("\"drained\": true");

    assert_eq!(
        cluster.json(&format!("cluster resume {id}"))["missing_leads"],
        0
    );
    assert_eq!(leads(&cluster, "t"), 1);
    assert!(!cluster.runs("cluster brokers").contains("drained"));
    load.wait_for_each_partition();
    load.finish(&cluster);
}

#[test]
fn reassignment_keeps_the_old_replica_until_the_new_one_is_in_sync() {
    let mut cluster = Moving(Cluster::start(3, &[]));
    cluster.create_topic(0, "t", 2, 1);
    cluster.runs("topic reassign t --replicas 1");
    cluster.fill("t", 2);
    let load = Load::start(&cluster, "t", 2);
    cluster.runs(&format!(
        "topic reassign t:0 --replicas 2 --rate {CRAWL} --no-wait"
    ));
    assert_eq!(
        cluster.json("topic reassign t:0 --cancel"),
        json!({ "cancelled": ["t-0"] })
    );

    let mut command =
        cluster.begin_moves(&format!("topic reassign t:0 --replicas 3 --rate {CRAWL}"));
    cluster.nodes[2].kill();
    cluster.wait_for_balance("node 3 is missed", |it| it.awaited == [3]);
    let listed = cluster.json("topic reassign t");
    assert_eq!(
        (&listed[0]["adding"], &listed[0]["removing"]),
        (&json!([3]), &json!([1]))
    );
    // The dead target does not hold up another move.
    cluster.runs("topic reassign t:1 --replicas 2,1 --rate 50MiB");
    assert_eq!(cluster.layout("t"), [(1, vec![3, 1]), (2, vec![2, 1])]);
    let old = cluster.nodes[0].log_of("t", 0);
    assert!(old.exists());

    cluster.nodes[2].start_again();
    assert!(command.wait().unwrap().success());
    assert_eq!(cluster.layout("t")[0], (3, vec![3]));
    cluster.wait_for("the old replica is deleted", || {
        (!old.exists()).then_some(())
    });
    load.wait_for_each_partition();
    load.finish_after(&cluster, 10);
}

#[test]
fn node_with_the_only_complete_replica_is_not_removed() {
    let mut cluster = Moving(Cluster::start(2, &[]));
    cluster.runs("topic create t --replica-assignment 2");
    cluster.fill("t", 1);
    cluster.runs(&format!(
        "topic reassign t --replicas 1 --rate {CRAWL} --no-wait"
    ));
    let planned = cluster.json("cluster remove 2 --dry-run");
    assert_eq!(planned["partitions"][0]["replicas"], json!([1]));

    let mut removing = cluster.command("cluster remove 2").spawn().unwrap();
    cluster.nodes[1].stop();
    assert!(!removing.wait().unwrap().success());
    cluster.refuses("cluster remove 2", "t-0 is offline");

    cluster.nodes[1].start_again();
    cluster.runs("cluster rebalance --rate 50MiB");
    assert_eq!(cluster.layout("t"), [(1, vec![1])]);
}
