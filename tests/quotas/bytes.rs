//! Produced and fetched bytes, through librdkafka.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use rdkafka::Offset;
use rdkafka::consumer::Consumer;
use rdkafka::topic_partition_list::TopicPartitionList;

use crate::librdkafka::client::{Admin, Record, Sender, TIMEOUT, consumer};
use crate::quotas::{broker, quota};
use crate::support::Client;
use crate::support::everyday::{batch, fetch_request, produce_request};
use crate::support::node::request_frame;
use crate::support::process::BrokerProcess;

const RECORDS: usize = 5_000;
const RECORD_BYTES: usize = 1_000;

/// Sends 5 MB and returns how long that takes.
fn produce(broker: &BrokerProcess, client_id: &str) -> Duration {
    let settings = [("client.id", client_id), ("batch.size", "50000")];
    let sender = Sender::new(broker, &settings);
    let record = Record::value(0, "x".repeat(RECORD_BYTES));
    let started = Instant::now();
    (0..RECORDS).for_each(|_| sender.send("t", &record));
    assert_eq!(sender.acknowledged().len(), RECORDS);
    started.elapsed()
}

/// Fetches 5 MB and returns how long that takes.
fn fetch(broker: &BrokerProcess, client_id: &str) -> Duration {
    let consumer = consumer(broker, &[("client.id", client_id), ("group.id", client_id)]);
    let mut assignment = TopicPartitionList::new();
    assignment
        .add_partition_offset("t", 0, Offset::Beginning)
        .unwrap();
    consumer.assign(&assignment).unwrap();
    let started = Instant::now();
    let mut fetched = 0;
    while fetched < RECORDS {
        assert!(
            started.elapsed() < TIMEOUT,
            "{fetched} of {RECORDS} records arrived"
        );
        // Returns nothing after events that are no records.
        if let Some(record) = consumer.poll(TIMEOUT) {
            assert_eq!(record.unwrap().payload_len(), RECORD_BYTES);
            fetched += 1;
        }
    }
    started.elapsed()
}

/// 5 MB at 1 MB/s take about 4 s, because the quota of the first second can be used at once, and up
/// to a second less if the client begins late in a sample. A busy machine takes longer.
fn assert_limited(took: Duration) {
    let least = Duration::from_millis(2500);
    assert!(took > least, "5 MB at 1 MB/s took {took:?}");
}

/// Fetches and produces 5 MB with the client id `test`. Each is one request, so it would exceed the
/// quota on any machine.
fn throttle_times(broker: &BrokerProcess) -> [i32; 2] {
    let mut client = Client::connect(broker.address());
    let fetched = client.call(12, &fetch_request("large", 0, 0, 1));
    let records = batch(&[&vec![b'x'; RECORDS * RECORD_BYTES]]);
    let produced = client.call(9, &produce_request("large", 0, -1, records));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    [fetched.throttle_time_ms, produced.throttle_time_ms]
}

#[test]
fn producer_and_consumer_keep_their_quotas_and_others_are_not_slowed() {
    let broker = broker();
    Admin::new(&broker).create("t", 1, &[]);
    Admin::new(&broker).create("large", 1, &[("max.message.bytes", "6000000")]);
    quota(
        &broker,
        &[
            "set",
            "--client-id",
            "slow",
            "--produce",
            "1MB",
            "--fetch",
            "1MB",
        ],
    )
    .unwrap();
    for work in [produce, fetch] {
        std::thread::scope(|scope| {
            let slow = scope.spawn(|| work(&broker, "slow"));
            assert_eq!(throttle_times(&broker), [0, 0]);
            assert_limited(slow.join().unwrap());
        });
    }

    let set = ["set", "--client-id", "test", "--produce", "1MB"];
    quota(&broker, &set).unwrap();
    assert!(throttle_times(&broker)[1] > 0);
    quota(&broker, &["remove", "--client-id", "test"]).unwrap();
    assert_eq!(throttle_times(&broker), [0, 0]);
}

#[test]
fn requests_that_arrive_together_are_not_appended_beyond_the_quota() {
    let broker = broker();
    Admin::new(&broker).create("t", 1, &[]);
    quota(&broker, &["set", "--client-id", "test", "--produce", "1"]).unwrap();
    let request = produce_request("t", 0, -1, batch(&[&[b'x'; 200]]));
    let frame = request_frame(1, 9, &request).unwrap();
    let frame = [&(frame.len() as u32).to_be_bytes(), &frame[..]].concat();
    let mut producer = TcpStream::connect(broker.address()).unwrap();
    producer.write_all(&frame.repeat(10)).unwrap();
    producer.read_exact(&mut [0; 4]).unwrap();

    // The first request has used the quota of several minutes.
    let next = Client::connect(broker.address()).call(9, &request);
    assert_eq!(next.responses[0].partition_responses[0].base_offset, 1);
}
