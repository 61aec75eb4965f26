//! One slow disk does not slow a cluster, and slow flushes overlap.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::everyday::{batch, produce_request};
use crate::support::waiting::wait_until;
use klamm_base::disk::simulated::{Operation, SimulatedDisk};
use klamm_node::Machine;

/// The syncs of records on one disk.
#[derive(Default)]
struct Syncs {
    take_ms: AtomicU64,
    running: AtomicU64,
    most_at_once: AtomicU64,
}

fn start(set: &[&str]) -> (TestNode, Arc<Syncs>) {
    let syncs = Arc::new(Syncs::default());
    let own = syncs.clone();
    // The file with the cluster secret is always on the real disk.
    let data = tempfile::tempdir().unwrap();
    std::fs::create_dir(data.path().join("metadata")).unwrap();
    let log_dirs = format!("log.dirs={}", data.path().display());
    let disk = SimulatedDisk::default().with_delay(move |operation, path| {
        let has_records =
            path.ends_with("journal") || path.extension().is_some_and(|it| it == "log");
        let is_metadata = path.starts_with(data.path().join("metadata"));
        if operation == Operation::Sync && has_records && !is_metadata {
            let running = own.running.fetch_add(1, Relaxed) + 1;
            own.most_at_once.fetch_max(running, Relaxed);
            std::thread::sleep(Duration::from_millis(own.take_ms.load(Relaxed)));
            own.running.fetch_sub(1, Relaxed);
        }
    });
    let machine = Machine {
        disk: Arc::new(disk),
        ..Machine::real()
    };
    let set = [set, &[&log_dirs]].concat();
    (TestNode::start_on(machine, &set, None), syncs)
}

/// Three nodes with a partition that the first one leads.
fn cluster() -> [(TestNode, Arc<Syncs>); 3] {
    let secret = "cluster.secret=a-secret-of-sufficient-length";
    let first = start(&[secret]);
    let join = format!("controller.quorum.bootstrap.servers={}", first.0.address());
    let nodes = [first, start(&[secret, &join]), start(&[secret, &join])];
    Terminal::at(&nodes[0].0).ok("topic create t --replica-assignment 1:2:3");
    nodes
}

/// Writes with `acks=all` until the leader and the ISR are as wanted.
fn write_until(node: &TestNode, what: &str, is_so: impl Fn(i32, &[i32]) -> bool) {
    let mut client = node.connect();
    wait_until(what, || {
        let _ = client.try_produce("t", 0, -1, batch(&[b"a"]));
        let image = node.node().broker().metadata.image();
        let partition = image.topic("t").and_then(|it| it.partition(0));
        partition.is_some_and(|it| is_so(it.leader, &it.isr))
    });
}

#[test]
fn follower_stays_out_of_the_isr_while_its_disk_is_slow() {
    let [(leader, _), _second, (_third, syncs)] = &cluster();
    syncs.take_ms.store(2000, Relaxed);
    write_until(leader, "the follower to leave", |_, isr| isr == [1, 2]);
    let status = || Terminal::at(leader).run("cluster status").stdout;
    wait_until("the status to name it", || {
        leader.connect().produce("t", &[b"a"]);
        status().contains("Node 3 is a slow follower")
    });
    syncs.take_ms.store(0, Relaxed);
    write_until(leader, "the follower to return", |_, isr| isr.len() == 3);
}

#[test]
fn leader_with_a_slow_disk_hands_over() {
    let nodes = cluster();
    let (leader, syncs) = &nodes[0];
    leader.connect().produce("t", &[b"a"]);
    syncs.take_ms.store(400, Relaxed);
    write_until(leader, "another leader", |id, _| id > 1);
    syncs.take_ms.store(0, Relaxed);
}

#[test]
fn large_batches_of_one_request_are_synced_at_the_same_time() {
    let (node, syncs) = start(&["num.partitions=8"]);
    let mut client = node.connect();
    client.make_topic("t");
    let to = |partition| produce_request("t", partition, -1, batch(&[&[0; 200 << 10]]));
    let mut request = to(0);
    let others = (1..8).map(|it| to(it).topic_data.remove(0).partition_data.remove(0));
    request.topic_data[0].partition_data.extend(others);
    syncs.take_ms.store(100, Relaxed);
    wait_until("eight syncs at once", || {
        let response = client.call(9, &request);
        let mut partitions = response.responses[0].partition_responses.iter();
        assert!(partitions.all(|it| it.error_code == 0));
        syncs.most_at_once.load(Relaxed) >= 8
    });
    syncs.take_ms.store(0, Relaxed);
}
