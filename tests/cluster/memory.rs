//! Full request memory slows clients down, and stops nothing.

use std::io::Write;
use std::net::TcpStream;

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use parking_lot::Mutex;

use crate::http::client::Http;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, fetch_request, produce_request};
use crate::support::node::{decode_response, request_frame};
use crate::support::process::Launch;

const SMALL_POOL: [&str; 3] = [
    "queued.max.request.bytes=8388608",
    "socket.request.max.bytes=4000000",
    "message.max.bytes=3500000",
];

/// Unoptimized code writes base64 much faster than text.
const BINARY: &str = "application/vnd.kafka.binary.v2+json";

/// Each test that holds it keeps a core busy for seconds. Together, they would make each other's requests time out.
static HEAVY: Mutex<()> = Mutex::new(());

fn produce(bytes: usize, acks: i16) -> ProduceRequest {
    produce_request("orders", 0, acks, batch(&[&vec![b'x'; bytes]]))
}

fn with_length(request: &ProduceRequest) -> Vec<u8> {
    let frame = request_frame(1, 9, request).unwrap();
    [&(frame.len() as u32).to_be_bytes()[..], &frame].concat()
}

fn single_node(settings: &[&str]) -> Cluster {
    let cluster = Cluster::of(Launch::with(settings).in_memory().start());
    cluster.create_topic(0, "orders", 1, 1);
    cluster
}

#[test]
fn large_requests_that_arrive_in_pieces_do_not_block_each_other() {
    let cluster = single_node(&SMALL_POOL);
    let request = with_length(&produce(3_000_000, 1));
    let (beginning, rest) = request.split_at(20_000);
    let connect = |_| {
        let mut socket = TcpStream::connect(cluster.nodes[0].address()).unwrap();
        socket.write_all(beginning).unwrap();
        socket
    };
    let sockets = Vec::from_iter((0..16).map(connect));
    std::thread::scope(|threads| {
        for mut socket in &sockets {
            threads.spawn(move || {
                rest.chunks(1400)
                    .for_each(|it| socket.write_all(it).unwrap())
            });
        }
    });
    cluster.wait_for("all records", || {
        let fetched = cluster.connect(0).try_fetch("orders", 0, 0, 1).ok()?;
        (fetched.high_watermark == 16).then_some(())
    });
}

#[test]
fn writes_that_wait_for_a_follower_keep_no_memory() {
    let cluster = Cluster::start(
        3,
        &[&SMALL_POOL[..], &["broker.session.timeout.ms=60000"]].concat(),
    );
    cluster.runs("topic create orders --replica-assignment 1:2:3");
    cluster.write("orders", 1);
    cluster.nodes[2].pause();
    let frame = request_frame(1, 9, &produce(900_000, -1)).unwrap();
    let mut writers = Vec::from_iter((0..20).map(|_| cluster.connect(0)));
    writers
        .iter_mut()
        .for_each(|it| it.send_frame(&frame).unwrap());
    let log = cluster.nodes[1]
        .log_of("orders", 0)
        .join("00000000000000000000.log");
    cluster.wait_for("all records at the other follower", || {
        (log.metadata().ok()?.len() > 20 * 900_000).then_some(())
    });
    cluster.nodes[2].resume();
    writers
        .iter_mut()
        .for_each(|it| drop(it.receive_frame().unwrap()));
    cluster.wait_for_records("orders", 21);
}

#[test]
fn requests_that_never_arrive_starve_no_smaller_ones_and_show_in_the_status() {
    let cluster = single_node(&SMALL_POOL);
    let request = with_length(&produce(3_000_000, 1));
    let announce = |_| {
        let mut socket = TcpStream::connect(cluster.nodes[0].address()).unwrap();
        socket.write_all(&request[..20_000]).unwrap();
        socket
    };
    let sockets = Vec::from_iter((0..50).map(announce));
    for bytes in [100, 100_000, 900_000] {
        let response = cluster.connect(0).call(9, &produce(bytes, 1));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
    cluster.wait_for_status("have had to wait for memory");
    drop(sockets);
    cluster.wait_for("a healthy node", || {
        cluster
            .klamm(&["cluster", "status"], "")
            .status
            .success()
            .then_some(())
    });
}

/// Names a partition `count` times, without records.
fn empty_batches(count: usize) -> ProduceRequest {
    let mut request = produce_request("orders", 0, 1, Bytes::new());
    let batches = &mut request.topic_data[0].partition_data;
    *batches = vec![batches[0].clone(); count];
    request
}

#[cfg(target_os = "linux")]
#[test]
fn small_requests_with_many_elements_take_turns() {
    use kafka_protocol::messages::offset_commit_request::{
        OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    };
    use kafka_protocol::messages::{GroupId, OffsetCommitRequest};

    use crate::support::everyday::{text, topic_name};

    const ELEMENTS: usize = 40_000;
    let _alone = HEAVY.lock();
    let cluster = single_node(&[&SMALL_POOL[..], &["offsets.topic.num.partitions=1"]].concat());
    assert_eq!(cluster.connect(0).commit("g", "orders", 0), None);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(vec![OffsetCommitRequestPartition::default(); ELEMENTS]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_topics(vec![topic]);
    let frames = [
        request_frame(1, 9, &empty_batches(ELEMENTS)),
        request_frame(1, 8, &commit),
    ];
    let before = cluster.nodes[0].reset_peak_memory();
    std::thread::scope(|threads| {
        for frame in frames.iter().cycle().take(12) {
            let mut client = cluster.connect(0);
            threads.spawn(move || {
                client.send_frame(frame.as_ref().unwrap()).unwrap();
                client.receive_frame().unwrap();
            });
        }
    });
    let grown = cluster.nodes[0].peak_memory() - before;
    assert!(grown < 64 << 20, "{grown} bytes");
}

#[test]
fn request_behind_a_waiting_fetch_keeps_no_memory_for_its_work() {
    let cluster = single_node(&SMALL_POOL);
    let fetch = fetch_request("orders", 0, 0, 1000)
        .with_min_bytes(1)
        .with_max_wait_ms(600_000);
    let request = empty_batches(2000);
    let mut blocked = cluster.connect(0);
    blocked
        .send_frame(&request_frame(1, 11, &fetch).unwrap())
        .unwrap();
    blocked
        .send_frame(&request_frame(2, 9, &request).unwrap())
        .unwrap();
    let response = cluster.connect(0).call(9, &request);
    assert_eq!(response.responses[0].partition_responses.len(), 2000);

    cluster.connect(0).produce("orders", &[b"ends the fetch"]);
    blocked.receive_frame().unwrap();
    let frame = blocked.receive_frame().unwrap();
    assert_eq!(
        decode_response::<ProduceRequest>(9, frame),
        Ok((2, response))
    );
}

#[cfg(target_os = "linux")]
#[test]
fn no_node_keeps_copies_of_a_large_record() {
    const RECORD: usize = 40_000_000;
    let _alone = HEAVY.lock();
    let cluster = Cluster::start(3, &["message.max.bytes=50000000"]);
    cluster.runs("topic create orders --replica-assignment 1:2:3");
    cluster.write("orders", 1);
    let before = Vec::from_iter(cluster.nodes.iter().map(|it| it.reset_peak_memory()));
    let (mut client, request) = (cluster.connect(0), produce(RECORD, -1));
    for _ in 0..3 {
        let response = client.call(9, &request);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
    // The leader's peak includes the mapped segment, which the kernel can drop.
    for (node, before) in cluster.nodes.iter().zip(before).skip(1) {
        let grown = node.peak_memory() - before;
        assert!(grown < 2 * RECORD as u64, "{grown} bytes");
    }
    cluster.wait_for("free memory at the leader", || {
        (cluster.nodes[0].memory() < RECORD as u64).then_some(())
    });
}

#[cfg(target_os = "linux")]
#[test]
fn http_readers_of_large_records_take_turns() {
    const RECORD: usize = 30_000_000;
    const READERS: usize = 24;
    let _alone = HEAVY.lock();
    let cluster = single_node(&["message.max.bytes=50000000"]);
    cluster.connect(0).call(9, &produce(RECORD, 1));
    let (node, address) = (&cluster.nodes[0], cluster.nodes[0].address());
    let before = node.reset_peak_memory();
    let read = || {
        Http::to(address)
            .with("accept", BINARY)
            .get("/topics/orders/partitions/0/records")
            .status
    };
    let statuses = std::thread::scope(|threads| {
        let readers = Vec::from_iter((0..READERS).map(|_| threads.spawn(read)));
        Vec::from_iter(readers.into_iter().map(|it| it.join().unwrap()))
    });
    assert!(statuses.contains(&200), "{statuses:?}");
    let grown = node.peak_memory() - before;
    assert!(grown < (READERS * RECORD * 3 / 4) as u64, "{grown} bytes");
}

#[test]
fn record_that_takes_most_of_a_users_share_of_responses_can_be_read_over_http() {
    let _alone = HEAVY.lock();
    let cluster = single_node(&["message.max.bytes=60000000"]);
    cluster.connect(0).call(9, &produce(52_000_000, 1));
    let read = Http::to(cluster.nodes[0].address())
        .with("accept", BINARY)
        .get("/topics/orders/partitions/0/records");
    assert_eq!(read.status, 200);
    assert!(read.body.len() > 64 << 20);
}

#[test]
fn console_page_has_more_large_records_than_fit_into_memory_at_once() {
    let _alone = HEAVY.lock();
    let cluster = single_node(&["message.max.bytes=50000000"]);
    cluster.create_topic(0, "files", 8, 1);
    let records = batch(&[&vec![0xff; 35_000_000]]);
    for partition in 0..8 {
        let produced = (cluster.connect(0)).try_produce("files", partition, 1, records.clone());
        produced.unwrap();
    }
    let console = Http::to(cluster.nodes[0].address());
    let page = console.post("/console/api/topics/files/read", "{}");
    assert_eq!(page.body.matches(r#""size":35000000"#).count(), 8);
}
