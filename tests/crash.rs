//! kill −9 under load, with librdkafka's idempotent producer: every acknowledged record is stored
//! once and in order, and records whose deletion was acknowledged stay deleted. After a power
//! failure, the journal restores the records that the segments lack.

use crate::support;

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use klamm_base::disk::RealDisk;
use klamm_protocol::record::batches::batches;
use klamm_storage::journal::format::Entry;
use klamm_storage::journal::replay::read_rounds;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::{ClientContext, message::DeliveryResult};
use support::Client;
use support::everyday::batch;
use support::process::BrokerProcess;

const PARTITIONS: i32 = 4;

/// Records the partition and number of each acknowledged record.
#[derive(Clone, Default)]
struct Acknowledged(Arc<Mutex<Vec<(i32, u64, i64)>>>);

impl ClientContext for Acknowledged {}

impl ProducerContext for Acknowledged {
    type DeliveryOpaque = Box<u64>;

    fn delivery(&self, result: &DeliveryResult<'_>, number: Box<u64>) {
        if let Ok(message) = result {
            self.0
                .lock()
                .unwrap()
                .push((message.partition(), *number, message.offset()));
        }
    }
}

fn read_all(bootstrap: &str, topic: &str) -> Vec<Vec<(u64, i64)>> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "reader")
        .set("enable.auto.commit", "false")
        .create()
        .unwrap();
    let mut assignment = TopicPartitionList::new();
    let mut left = 0;
    let mut records = vec![Vec::new(); PARTITIONS as usize];
    for partition in 0..PARTITIONS {
        assignment
            .add_partition_offset(topic, partition, Offset::Beginning)
            .unwrap();
        let (low, high) = consumer
            .fetch_watermarks(topic, partition, Duration::from_secs(20))
            .unwrap();
        left += high - low;
    }
    consumer.assign(&assignment).unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while left > 0 {
        assert!(
            Instant::now() < deadline,
            "{left} records could not be read"
        );
        match consumer.poll(Duration::from_millis(500)) {
            Some(Ok(message)) => {
                let number = std::str::from_utf8(message.payload().unwrap())
                    .unwrap()
                    .trim()
                    .parse()
                    .unwrap();
                records[message.partition() as usize].push((number, message.offset()));
                left -= 1;
            }
            Some(Err(error)) => panic!("{error}"),
            None => {}
        }
    }
    records
}

fn crash_rounds(flush: &str, rounds: usize) {
    let mut broker = BrokerProcess::start(&[
        &format!("log.flush.policy={flush}"),
        "num.partitions=4",
        "log.segment.bytes=1048576",
    ]);
    let bootstrap = broker.bootstrap();
    let acknowledged = Acknowledged::default();
    let stop = Arc::new(AtomicBool::new(false));
    let producing = std::thread::spawn({
        let (acknowledged, stop) = (acknowledged.clone(), stop.clone());
        move || {
            let producer: BaseProducer<Acknowledged> = ClientConfig::new()
                .set("bootstrap.servers", &bootstrap)
                .set("enable.idempotence", "true")
                .set("linger.ms", "1")
                .set("batch.num.messages", "50")
                .set("message.timeout.ms", "120000")
                .set("retry.backoff.ms", "20")
                .set("reconnect.backoff.ms", "20")
                .set("reconnect.backoff.max.ms", "100")
                .create_with_context(acknowledged)
                .unwrap();
            let mut number = 0u64;
            while !stop.load(Ordering::Relaxed) {
                let payload = format!("{number:>100}");
                let partition = (number % PARTITIONS as u64) as i32;
                let record =
                    BaseRecord::<(), str, Box<u64>>::with_opaque_to("crash", Box::new(number))
                        .payload(&payload)
                        .partition(partition);
                if producer.send(record).is_ok() {
                    number += 1;
                }
                producer.poll(Duration::ZERO);
                if number.is_multiple_of(64) {
                    producer.poll(Duration::from_millis(1));
                }
            }
            producer.flush(Duration::from_secs(60)).unwrap();
            number
        }
    });
    for round in 1..=rounds {
        let before = acknowledged.0.lock().unwrap().len();
        let deadline = Instant::now() + Duration::from_secs(60);
        while acknowledged.0.lock().unwrap().len() < before + 2000 {
            assert!(
                Instant::now() < deadline,
                "round {round}: the producer does not get on"
            );
            std::thread::sleep(Duration::from_millis(5));
        }
        broker.kill();
        broker.start_again();
    }
    stop.store(true, Ordering::Relaxed);
    let sent = producing.join().unwrap();

    let records = read_all(&broker.bootstrap(), "crash");
    let acknowledged = acknowledged.0.lock().unwrap();
    assert_eq!(
        acknowledged.len() as u64,
        sent,
        "everything was acknowledged in the end"
    );
    for (partition, records) in records.iter().enumerate() {
        let numbers: Vec<u64> = records.iter().map(|(number, _)| *number).collect();
        assert!(
            numbers.is_sorted_by(|a, b| a < b),
            "partition {partition} is in order and without duplicates"
        );
    }
    let total: usize = records.iter().map(Vec::len).sum();
    assert_eq!(total as u64, sent, "nothing is there that was not sent");
    for (partition, number, offset) in acknowledged.iter() {
        let records = &records[*partition as usize];
        let at = records
            .binary_search_by_key(number, |(n, _)| *n)
            .unwrap_or_else(|_| panic!("record {number} was acknowledged and is lost"));
        assert_eq!(
            records[at].1, *offset,
            "record {number} is where its acknowledgement said"
        );
    }
}

#[test]
fn acknowledged_records_survive_kill_9_when_acknowledgements_wait_for_the_disk() {
    crash_rounds("on-ack", 4);
}

#[test]
fn acknowledged_records_survive_kill_9_when_they_are_only_in_the_page_cache() {
    crash_rounds("background", 4);
}

#[test]
fn deleted_records_stay_deleted_after_kill_9() {
    let mut broker = BrokerProcess::start(&[]);
    let mut client = Client::connect(broker.address());
    for (topic, policy) in [("deleted", "delete"), ("kept-forever", "")] {
        client.create_topic(topic, &[("cleanup.policy", policy)]);
        for _ in 0..10 {
            client.produce(topic, &[b"a", b"b"]);
        }
        assert_eq!(client.delete_records(topic, 13), Ok(13));
    }
    broker.kill();
    broker.start_again();
    let mut client = Client::connect(broker.address());
    for topic in ["deleted", "kept-forever"] {
        let fetched = client.try_fetch(topic, 0, 13, 1 << 20).unwrap();
        assert_eq!(fetched.log_start_offset, 13, "{topic}");
        assert_eq!(fetched.high_watermark, 20, "{topic}");
    }
}

/// Removes the records from the segments that only the journal has made durable, and changes the
/// boot ID. Returns how many logs are shorter now.
fn lose_power(broker: &BrokerProcess, topic: &str) -> usize {
    let mut unsynced: BTreeMap<i32, std::ops::Range<i64>> = BTreeMap::new();
    let rounds = read_rounds(&RealDisk, &broker.data().join("journal")).unwrap();
    for entry in rounds.iter().flat_map(|round| round.entries()) {
        if let Entry::Records { log, offsets, .. } = entry {
            let known = unsynced.entry(log.partition).or_insert(offsets.clone());
            // A gap means that the segments were synced in between.
            let start = if known.end < offsets.start {
                offsets.start
            } else {
                known.start
            };
            *known = start..offsets.end;
        }
    }
    for (partition, offsets) in &unsynced {
        let path = broker
            .log_of(topic, *partition)
            .join("00000000000000000000.log");
        let contents = fs::read(&path).unwrap();
        let kept: usize = batches(&contents)
            .map(|batch| batch.unwrap())
            .take_while(|batch| batch.header.base_offset < offsets.start)
            .map(|batch| batch.bytes().len())
            .sum();
        fs::File::options()
            .write(true)
            .open(path)
            .unwrap()
            .set_len(kept as u64)
            .unwrap();
    }
    let running = broker.data().join(".klamm-running");
    let mut marker: serde_json::Value =
        serde_json::from_slice(&fs::read(&running).unwrap()).unwrap();
    marker["bootId"] = "an earlier boot".into();
    fs::write(&running, marker.to_string()).unwrap();
    unsynced.len()
}

#[test]
fn records_return_from_the_journal_after_a_power_failure() {
    let mut broker = BrokerProcess::start(&["log.journal.bytes=1048576", "num.partitions=4"]);
    let mut client = Client::connect(broker.address());
    client.make_topic("t");
    let mut written = vec![0; PARTITIONS as usize];
    let mut produce = |client: &mut Client, n: i64| {
        let partition = (n % i64::from(PARTITIONS)) as i32;
        let offset = client.try_produce("t", partition, -1, batch(&[n.to_string().as_bytes()]));
        assert_eq!(offset, Ok(written[partition as usize]));
        written[partition as usize] += 1;
    };
    // The broker creates the journal when it would have saved many flushes.
    let mut count = 0;
    while !broker.data().join("journal").exists() {
        produce(&mut client, count);
        count += 1;
        assert!(count < 100_000, "there is no journal");
    }
    // If the broker has just made room in the journal, some partitions have nothing to lose.
    let (mut failures, mut of_all_partitions) = (0, 0);
    while of_all_partitions < 2 {
        failures += 1;
        assert!(failures <= 10, "the journal is not used for all partitions");
        for n in count..count + 200 {
            produce(&mut client, n);
        }
        count += 200;
        broker.kill();
        of_all_partitions += usize::from(lose_power(&broker, "t") == PARTITIONS as usize);
        if of_all_partitions == 2 {
            fs::write(broker.data().join(".klamm-running"), "damaged").unwrap();
        }
        broker.start_again();
        client = Client::connect(broker.address());
        for partition in 0..PARTITIONS {
            let found = client.read_from("t", partition, 0);
            let numbers = (0..count).filter(|n| (n % i64::from(PARTITIONS)) as i32 == partition);
            let expected: Vec<_> = (0..)
                .zip(numbers.map(|n| n.to_string().into_bytes()))
                .collect();
            assert_eq!(found, expected, "partition {partition}");
        }
    }
}
