//! A disk that does not answer delays only the requests that need it, and busy workers delay no heartbeat.

use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::RwLock;

use crate::support::TestNode;
use crate::support::everyday::{batch, produce_request};
use crate::support::node::{DEADLINE, request_frame};
use crate::support::waiting::eventually;
use klamm_base::disk::Disk;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_node::Machine;

#[test]
fn writers_of_a_frozen_disk_take_few_threads_and_do_not_stop_the_other_disk() {
    let gate = Arc::new(RwLock::new(()));
    let waiting = Arc::new(AtomicUsize::new(0));
    let (own_gate, counted) = (gate.clone(), waiting.clone());
    let disk = SimulatedDisk::default().with_delay(move |_, path| {
        if path.starts_with("/frozen") {
            counted.fetch_add(1, Relaxed);
            drop(own_gate.read());
            counted.fetch_sub(1, Relaxed);
        }
    });
    let machine = Machine {
        disk: Arc::new(disk.clone()),
        ..Machine::real()
    };
    let node = TestNode::start_on(
        machine,
        &[
            "log.dirs=/good,/frozen",
            "num.partitions=400",
            "http.listener=127.0.0.1:0",
        ],
        None,
    );
    node.connect().make_topic("t");
    let (frozen, good): (Vec<i32>, Vec<i32>) =
        (0..400).partition(|it| disk.exists(Path::new(&format!("/frozen/t-{it}"))));
    let closed = gate.write();
    // The first partition has writers that wait for its lock.
    let writers = Vec::from_iter([frozen[0]; 5].iter().chain(&frozen).map(|partition| {
        let mut writer = node.connect();
        let request = produce_request("t", *partition, -1, batch(&[b"a"]));
        writer
            .send_frame(&request_frame(1, 9, &request).unwrap())
            .unwrap();
        writer
    }));
    eventually("writers that wait", || {
        (waiting.load(Relaxed) >= 4).then_some(())
    });
    for partition in good {
        let mut client = node.connect();
        assert_eq!(
            client.try_produce("t", partition, -1, batch(&[b"a"])),
            Ok(0)
        );
        assert_eq!(client.read_from("t", partition, 0).len(), 1);
    }
    let threads = waiting.load(Relaxed);
    assert!(
        threads <= 32 + klamm_base::tasks::workers::processors(),
        "{threads}"
    );
    let mut scrape = TcpStream::connect(node.node().http().unwrap()).unwrap();
    scrape.set_read_timeout(Some(DEADLINE)).unwrap();
    scrape.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let metrics = std::io::read_to_string(scrape).unwrap();
    assert!(
        metrics.contains("offlinereplicacount ") && !metrics.contains("offlinereplicacount 0"),
        "{metrics}"
    );
    drop(closed);
    for mut writer in writers {
        writer.receive_frame().unwrap();
    }
    assert_eq!(node.connect().read_from("t", frozen[0], 0).len(), 6);
}

#[test]
fn nodes_keep_their_sessions_while_all_their_workers_are_stuck() {
    let quick = [
        "cluster.secret=a-secret-of-sufficient-length",
        "broker.heartbeat.interval.ms=50",
    ];
    let first = TestNode::start(&quick);
    let join = format!("controller.quorum.bootstrap.servers={}", first.address());
    let second = TestNode::start(&[quick[0], quick[1], &join]);
    let gate = Arc::new(RwLock::new(()));
    let stuck = Arc::new(AtomicUsize::new(0));
    let _closed = gate.write();
    let mut rounds = 0;
    eventually("all workers to be stuck", || {
        for node in [&first, &second] {
            let runtime = node.block_on(async { tokio::runtime::Handle::current() });

            let (gate, stuck) = (gate.clone(), stuck.clone());
            runtime.spawn(async move {
                stuck.fetch_add(1, Relaxed);
                drop(gate.read());
            });
        }
        // The spare workers are in reserve, or get the last two tasks.
        rounds += 1;
        (rounds >= 3 && stuck.load(Relaxed) >= 4).then_some(())
    });
    let session = || second.node().broker().membership.session_end();
    for _ in 0..10 {
        let before = session();
        eventually("an accepted heartbeat", || {
            (session() > before).then_some(())
        });
    }
}
