//! Nodes leave a cluster, and topics get more or fewer replicas.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStderr, Command, Stdio};

use serde_json::{Value, json};

use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, produce_request};

/// So low that a partition of [`fill`] takes minutes.
const CRAWL: &str = "1KiB";

/// A command that runs beside the test.
struct Running {
    child: Child,
    said: BufReader<ChildStderr>,
}

impl Running {
    fn start(cluster: &Cluster, line: &str) -> Self {
        let mut child = Command::new(env!("CARGO_BIN_EXE_klamm"))
            .args(line.split(' '))
            .env_clear()
            .env("KLAMM_BOOTSTRAP_SERVER", cluster.bootstrap())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let said = BufReader::new(child.stderr.take().unwrap());
        Self { child, said }
    }

    fn wait_until_it_says(&mut self, words: &str) {
        let mut text = String::new();
        while !text.contains(words) {
            assert_ne!(self.said.read_line(&mut text).unwrap(), 0, "{text}");
        }
    }

    /// Whether it has succeeded, and the rest of its messages.
    fn end(mut self) -> (bool, String) {
        let mut text = String::new();
        self.said.read_to_string(&mut text).unwrap();
        (self.child.wait().unwrap().success(), text)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn answer(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&cluster.runs(&format!("{line} --output json"))).unwrap()
}

fn refuses(cluster: &Cluster, line: &str, words: &str) {
    let (has_succeeded, said) = Running::start(cluster, line).end();
    assert!(!has_succeeded && said.contains(words), "{line}: {said}");
}

/// Writes 10 records of 30 KB to each partition of topic `t`.
fn fill(cluster: &Cluster, partitions: i32) {
    for partition in 0..partitions {
        let mut leader = cluster.connect(cluster.leader("t", partition as usize));
        let request = produce_request("t", partition, -1, batch(&[&[b'x'; 30_000]]));
        for _ in 0..10 {
            let response = leader.call(9, &request);
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
    }
}

/// Waits until all partitions of a topic have these replicas, in any order.
fn wait_for_replicas(cluster: &Cluster, topic: &str, expected: &[i32]) {
    cluster.wait_for(&format!("{topic} on {expected:?}"), || {
        let are_there = cluster.partitions(topic)?.iter().all(|partition| {
            let mut ids: Vec<i32> = partition.replica_nodes.iter().map(|id| id.0).collect();
            ids.sort_unstable();
            ids == expected
        });
        are_there.then_some(())
    });
}

#[test]
fn voters_leave_together_and_an_empty_node_gets_nothing_back() {
    let mut cluster = Cluster::start(5, &[]);
    cluster.runs("topic create t --replica-assignment 1:2,2:3,3:4,5:1");
    cluster.write("t", 100);
    let mut first = Running::start(&cluster, "cluster remove 3");
    first.wait_until_it_says("Stop it");
    let mut second = Running::start(&cluster, "cluster remove 1 2");
    second.wait_until_it_says("Node 2 is empty");
    wait_for_replicas(&cluster, "t", &[4, 5]);
    refuses(&cluster, "topic reassign t:0 --replicas 3,4", "leaving");
    refuses(
        &cluster,
        "cluster remove 4",
        "only one other node is running",
    );

    // They were the first three voters.
    for node in &mut cluster.nodes[..3] {
        node.kill();
    }
    for removal in [first, second] {
        let (has_succeeded, said) = removal.end();
        assert!(has_succeeded, "{said}");
    }
    cluster.wait_for_records("t", 100);
    assert_eq!(
        answer(&cluster, "cluster brokers")
            .as_array()
            .unwrap()
            .len(),
        2
    );
}

#[test]
fn removal_has_a_plan_a_rate_and_a_limit_and_can_be_cancelled() {
    let cluster = Cluster::start(2, &["reassignment.max.moves.per.node=1"]);
    cluster.runs("topic create t --replica-assignment 2,2,2");
    fill(&cluster, 3);
    let plan = answer(&cluster, "cluster remove 2 --dry-run --rate 100KiB");
    assert_eq!(
        (&plan["copied_replicas"], &plan["seconds"]),
        (&json!(3), &json!(9))
    );

    let copying = || {
        let partitions = cluster.partitions("t")?;
        let count = partitions
            .iter()
            .filter(|p| p.replica_nodes.len() == 2)
            .count();
        (count > 0).then_some(count)
    };
    let removal = Running::start(&cluster, &format!("cluster remove 2 --rate {CRAWL}"));
    assert_eq!(cluster.wait_for("a copy", copying), 1);
    assert_eq!(
        answer(&cluster, "cluster remove 2 --cancel")["cancelled_moves"],
        3
    );
    let (has_succeeded, said) = removal.end();
    assert!(!has_succeeded && said.contains("was cancelled"), "{said}");
    wait_for_replicas(&cluster, "t", &[2]);

    cluster.runs(&format!("topic replicate t -r 2 --rate {CRAWL} --no-wait"));
    assert_eq!(cluster.wait_for("a copy", copying), 1);
    let cancelled = answer(&cluster, "topic replicate t --cancel");
    assert_eq!(cancelled["cancelled"], json!(["t-0", "t-1", "t-2"]));
    wait_for_replicas(&cluster, "t", &[2]);

    cluster.runs("cluster remove 2 --keep --rate 50MiB");
    cluster.runs("topic create u -p 4");
    wait_for_replicas(&cluster, "t", &[1]);
    wait_for_replicas(&cluster, "u", &[1]);
    cluster.runs("cluster remove 2 --cancel");
    cluster.runs("topic replicate t -r 2");
    cluster.wait_for_records("t", 30);
}

#[test]
fn lost_node_is_replaced_and_internal_topics_shrink() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.runs("topic create t --replica-assignment 3:1,2:3");
    cluster.write("t", 10);
    cluster.coordinator(0, "group");
    cluster.wait_until_in_sync("__consumer_offsets", 3);
    cluster.nodes[2].kill();
    cluster.runs("cluster remove 3");
    wait_for_replicas(&cluster, "t", &[1, 2]);
    wait_for_replicas(&cluster, "__consumer_offsets", &[1, 2]);
    cluster.wait_for_records("t", 10);
}
