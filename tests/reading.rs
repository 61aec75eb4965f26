//! Records that are no longer at the end of a log: with a disk that fails to read them, on the
//! oldest kernel that klamm serves, and for consumers that wait for more.

use crate::support;

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use klamm_base::ErrorCode;
use support::everyday::{batch, fetch_request};
use support::process::{Launch, older_kernel};
use support::{Client, DEADLINE, TestNode, request_frame};

/// A record of 16 KiB that names its offset.
fn value(offset: i64) -> Vec<u8> {
    let mut value = format!("record {offset} ").into_bytes();
    value.resize(16 << 10, b'.');
    value
}

fn fill(client: &mut Client, topic: &str, records: i64) {
    for offset in 0..records {
        assert_eq!(client.produce(topic, &[&value(offset)]), offset);
    }
}

fn ready(http: SocketAddr) -> String {
    let mut stream = TcpStream::connect(http).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    write!(
        stream,
        "GET /readyz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

/// Fetches the intact start of a damaged segment, with retries like a consumer. While the node examines the damage, the
/// segment's map fails again. A fetch that uses that map gets a storage error, or loses its connection.
fn wait_for_first_records(node: &TestNode, topic: &str) {
    let request = fetch_request(topic, 0, 0, 64 << 10);
    let partition = support::waiting::eventually("the intact records", || {
        let mut response = node.connect().try_call(11, &request).ok()?;
        let partition = response.responses.remove(0).partitions.remove(0);
        (partition.error_code != ErrorCode::KafkaStorageError.code()).then_some(partition)
    });
    assert_eq!(partition.error_code, 0);
    assert!(partition.records.is_some_and(|records| !records.is_empty()));
}

#[test]
fn records_cut_off_from_outside_fail_their_reads_and_nothing_else() {
    let node = TestNode::start(&["http.listener=127.0.0.1:0"]);
    let mut client = node.connect();
    for topic in ["cut", "whole"] {
        client.create_topic(topic, &[]);
        fill(&mut client, topic, 20);
    }
    assert!(client.try_fetch("cut", 0, 15, 1 << 20).is_ok());
    let dir = node.node().data_dirs()[0].join("cut-0");
    let log = File::options()
        .write(true)
        .open(dir.join("00000000000000000000.log"))
        .unwrap();
    log.set_len(10 * (16 << 10)).unwrap();
    let http = node.node().http().unwrap();
    assert!(ready(http).contains("200 OK"));
    for offset in [15, 12, 15] {
        // Also a fetch of less than a page, whose records are copied.
        for max_bytes in [1, 1 << 20] {
            let failed = client.try_fetch("cut", 0, offset, max_bytes).err();
            assert_eq!(failed, Some(ErrorCode::KafkaStorageError), "{offset}");
        }
    }
    wait_for_first_records(&node, "cut");
    assert_eq!(client.read_from("whole", 0, 0).len(), 20);
    assert_eq!(client.produce("whole", &[b"another"]), 20);
    let told = ready(http);
    assert!(told.contains("503") && told.contains("cut-0"), "{told}");
}

/// Fetches 1,920 records of a new topic `t`, and reads only the length of the response. The rest waits in the
/// broker. Also returns the segment file.
fn unread_response(node: &TestNode) -> (TcpStream, usize, File) {
    let mut client = node.connect();
    client.create_topic("t", &[]);
    let records: Vec<Vec<u8>> = (0..60).map(value).collect();
    let records: Vec<&[u8]> = records.iter().map(Vec::as_slice).collect();
    for _ in 0..32 {
        client.produce("t", &records);
    }
    let request = fetch_request("t", 0, 0, 50 << 20);
    let frame = request_frame(1, 11, &request).unwrap();
    let mut slow = TcpStream::connect(node.address()).unwrap();
    slow.set_read_timeout(Some(DEADLINE)).unwrap();
    slow.write_all(&(frame.len() as u32).to_be_bytes()).unwrap();
    slow.write_all(&frame).unwrap();
    let mut length = [0; 4];
    slow.read_exact(&mut length).unwrap();
    let length = u32::from_be_bytes(length) as usize;
    assert!(length > 25 << 20, "more than sockets hold: {length}");
    let log = node.node().data_dirs()[0].join("t-0/00000000000000000000.log");
    (slow, length, File::options().write(true).open(log).unwrap())
}

#[test]
fn records_damaged_while_their_response_waits_are_not_sent() {
    let node = TestNode::start(&[]);
    let (mut slow, length, log) = unread_response(&node);
    let mut client = node.connect();
    log.write_all_at(b"damaged", log.metadata().unwrap().len() - 100)
        .unwrap();
    // After this empty fetch, the response has waited long enough to be verified again.
    let at_end = fetch_request("t", 0, 1920, 1).with_min_bytes(1);
    client.call(11, &at_end.with_max_wait_ms(150));
    let mut rest = Vec::new();
    let _ = Read::by_ref(&mut slow)
        .take(length as u64)
        .read_to_end(&mut rest);
    assert!(rest.len() < length - 100, "the damaged bytes were sent");
    let failed = client.try_fetch("t", 0, 1900, 1 << 20).err();
    assert_eq!(failed, Some(ErrorCode::CorruptMessage));
}

/// The kernel hits the missing pages only when it sends them.
#[test]
fn records_lost_while_they_are_sent_end_the_connection_and_the_next_fetch_has_the_error() {
    let node = TestNode::start(&[]);
    let (mut slow, length, log) = unread_response(&node);
    let mut client = node.connect();
    log.set_len(1 << 20).unwrap();
    let mut rest = Vec::new();
    let _ = slow.read_to_end(&mut rest);
    assert!(rest.len() < length, "the response cannot be whole");
    let failed = client.try_fetch("t", 0, 1900, 1 << 20).err();
    assert_eq!(failed, Some(ErrorCode::KafkaStorageError));
    wait_for_first_records(&node, "t");
}

#[test]
fn the_oldest_kernel_serves_old_records_and_groups() {
    if !older_kernel::is_possible() {
        return;
    }
    let mut broker = Launch::with(&["log.segment.bytes=1048576"])
        .on_older_kernel()
        .start();
    let mut client = Client::connect(broker.address());
    client.create_topic("old", &[]);
    fill(&mut client, "old", 150);
    assert_eq!(client.commit("readers", "old", 42), None);
    broker.stop();
    for entry in fs::read_dir(broker.log_of("old", 0)).unwrap() {
        let file = File::open(entry.unwrap().path()).unwrap();
        file.sync_all().unwrap();
        klamm_base::system::system().forget_cache(&file);
    }
    broker.start_again();
    let mut client = Client::connect(broker.address());
    let found = client.read_from("old", 0, 0);
    assert!(found.into_iter().eq((0..150).map(|n| (n, value(n)))));
    let deadline = Instant::now() + DEADLINE;
    let committed = loop {
        match client.committed("readers", "old") {
            Err(ErrorCode::CoordinatorLoadInProgress) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(5));
            }
            committed => break committed,
        }
    };
    assert_eq!(committed, Ok(42));
}

/// Kafka answers at once, too (`DelayedFetch.tryComplete`, `KafkaApis.handleFetchRequest`).
#[test]
fn a_fetch_does_not_wait_for_bytes_that_it_cannot_get() {
    let node = TestNode::start(&["log.segment.bytes=1048576"]);
    let mut client = node.connect();
    client.create_topic("t", &[]);
    fill(&mut client, "t", 100);
    let wait = 2 * DEADLINE.as_millis() as i32;
    // The end of an older segment, a minimum above the limit of the response, and above that of the
    // partition. The client gives up before the wait is over.
    for (offset, max_bytes, partition_max_bytes) in [
        (60, 50 << 20, 50 << 20),
        (90, 20_000, 20_000),
        (90, 50 << 20, 20_000),
    ] {
        let mut request = fetch_request("t", 0, offset, partition_max_bytes)
            .with_max_bytes(max_bytes)
            .with_min_bytes(10 << 20)
            .with_max_wait_ms(wait);
        request.isolation_level = 0;
        let response = client.call(11, &request);
        let records = response.responses[0].partitions[0].records.as_ref();
        assert!(records.is_some_and(|records| records.len() > 16 << 10));
    }
    // At the end of the log, the fetch waits for more records.
    let request = fetch_request("t", 0, 99, 1 << 20)
        .with_min_bytes(17 << 10)
        .with_max_wait_ms(wait);
    let address = node.address();
    let waiting = std::thread::spawn(move || Client::connect(address).call(11, &request));
    while !waiting.is_finished() {
        client
            .try_produce("t", 0, 1, batch(&[&value(100)]))
            .unwrap();
    }
    let response = waiting.join().unwrap();
    let records = response.responses[0].partitions[0].records.as_ref();
    assert!(records.is_some_and(|records| records.len() > 17 << 10));
}
