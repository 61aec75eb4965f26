//! A steady producer, and the check that a topic has exactly what it sent.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rdkafka::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};

use crate::support::cluster::Cluster;
use crate::support::skip::repetitions;

const RECORDS_PER_SECOND: u32 = 1000;
/// Longest time until a record is acknowledged or has failed.
const TIMEOUT: Duration = Duration::from_secs(60);

/// An acknowledged record.
struct Acknowledged {
    partition: i32,
    number: u64,
    /// Negative if librdkafka has concluded the acknowledgement from that of a later record.
    offset: i64,
}

#[derive(Clone, Default)]
struct Deliveries {
    acknowledged: Arc<Mutex<Vec<Acknowledged>>>,
    failures: Arc<Mutex<Vec<String>>>,
}

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = Box<u64>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Box<u64>) {
        let number = *sent;
        match result {
            Ok(message) => self.acknowledged.lock().unwrap().push(Acknowledged {
                partition: message.partition(),
                number,
                offset: message.offset(),
            }),
            Err((error, _)) => {
                let failure = format!("record {number}: {error}");
                self.failures.lock().unwrap().push(failure);
            }
        }
    }
}

/// Produces numbered records to all partitions of a topic until it is stopped.
pub struct Load {
    topic: &'static str,
    partitions: i32,
    deliveries: Deliveries,
    stop: Arc<AtomicBool>,
    producing: JoinHandle<u64>,
}

impl Load {
    pub fn start(cluster: &Cluster, topic: &'static str, partitions: i32) -> Self {
        Self::start_with(cluster, topic, partitions, ("enable.idempotence", "true"))
    }

    /// End it with [`finish_without_order`](Self::finish_without_order).
    pub fn start_with_acks_1(cluster: &Cluster, topic: &'static str, partitions: i32) -> Self {
        Self::start_with(cluster, topic, partitions, ("acks", "1"))
    }

    fn start_with(
        cluster: &Cluster,
        topic: &'static str,
        partitions: i32,
        (key, value): (&str, &str),
    ) -> Self {
        let (deliveries, stop) = (Deliveries::default(), Arc::new(AtomicBool::new(false)));
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", cluster.bootstrap())
            .set(key, value)
            .set("linger.ms", "1")
            .set("message.timeout.ms", TIMEOUT.as_millis().to_string())
            // A paused broker keeps its connections.
            .set("socket.timeout.ms", "5000")
            .set("request.timeout.ms", "5000")
            .set("reconnect.backoff.ms", "20")
            .set("reconnect.backoff.max.ms", "100");
        let producing = std::thread::spawn({
            let (deliveries, stop) = (deliveries.clone(), stop.clone());
            move || {
                let producer: ThreadedProducer<Deliveries> = config
                    .create_with_context(deliveries)
                    .expect("the configuration is valid");
                let (mut number, bursts_per_second) = (0, repetitions(250));
                while !stop.load(Ordering::Relaxed) {
                    for _ in 0..RECORDS_PER_SECOND / bursts_per_second {
                        let payload = number.to_string();
                        let record =
                            BaseRecord::<(), str, _>::with_opaque_to(topic, Box::new(number));
                        let partition = (number % partitions as u64) as i32;
                        if producer
                            .send(record.payload(&payload).partition(partition))
                            .is_ok()
                        {
                            number += 1;
                        }
                    }
                    std::thread::sleep(Duration::from_secs(1) / bursts_per_second);
                }
                producer
                    .flush(2 * TIMEOUT)
                    .expect("every record has a result");
                number
            }
        });
        Self {
            topic,
            partitions,
            deliveries,
            stop,
            producing,
        }
    }

    /// Waits until this many more records are acknowledged.
    pub fn wait_for(&self, more: usize) {
        self.wait_for_records(more, |_| true);
    }

    /// Waits until each partition has acknowledged another record.
    pub fn wait_for_each_partition(&self) {
        for partition in 0..self.partitions {
            self.wait_for_records(1, |record| record.partition == partition);
        }
    }

    fn wait_for_records(&self, more: usize, counts: impl Fn(&&Acknowledged) -> bool) {
        let count = || {
            self.deliveries
                .acknowledged
                .lock()
                .unwrap()
                .iter()
                .filter(&counts)
                .count()
        };
        let (wanted, deadline) = (count() + more, Instant::now() + 2 * TIMEOUT);
        while count() < wanted {
            assert!(
                Instant::now() < deadline,
                "{} of {wanted} records are acknowledged; failures: {:?}",
                count(),
                self.deliveries.failures.lock().unwrap()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Stops, and asserts that every record was acknowledged and is in the topic once, in order, at
    /// its acknowledged offset.
    pub fn finish(self, cluster: &Cluster) {
        self.finish_after(cluster, 0)
    }

    /// Stops, and asserts that every acknowledged record is in the topic.
    pub fn finish_without_order(self, cluster: &Cluster) {
        self.stop.store(true, Ordering::Relaxed);
        self.producing.join().expect("the producer does not panic");
        let acknowledged = self.deliveries.acknowledged.lock().unwrap();
        cluster.wait_for("all acknowledged records", || {
            let words = ["consume", self.topic, "--from-beginning", "--exit-at-end"];
            let read = String::from_utf8(cluster.klamm(&words, "").stdout).unwrap();
            let found: HashSet<u64> = read.lines().map(|it| it.parse().unwrap()).collect();
            let mut numbers = acknowledged.iter().map(|it| it.number);
            numbers.all(|it| found.contains(&it)).then_some(())
        });
    }

    /// As [`finish`](Self::finish), for a topic whose partitions already had `first` records each.
    pub fn finish_after(self, cluster: &Cluster, first: i64) {
        self.stop.store(true, Ordering::Relaxed);
        let sent = self.producing.join().expect("the producer does not panic");
        let failures = self.deliveries.failures.lock().unwrap();
        assert!(failures.is_empty(), "{failures:?}");
        let acknowledged = self.deliveries.acknowledged.lock().unwrap();
        assert_eq!(acknowledged.len() as u64, sent);
        for partition in 0..self.partitions {
            let leader = cluster.leader(self.topic, partition as usize);
            let found = cluster
                .connect(leader)
                .read_from(self.topic, partition, first)
                .into_iter()
                .map(|(offset, value)| (offset, String::from_utf8(value).unwrap()));
            let mut expected: Vec<(u64, i64)> = acknowledged
                .iter()
                .filter(|record| record.partition == partition)
                .map(|record| (record.number, record.offset))
                .collect();
            expected.sort();
            let found: Vec<(i64, String)> = found.collect();
            let differs = found
                .iter()
                .zip(&expected)
                .find(|((at, value), (number, offset))| {
                    *value != number.to_string() || (*offset >= 0 && offset != at)
                });
            assert_eq!(
                (differs, found.len()),
                (None, expected.len()),
                "{}-{partition}: found and acknowledged",
                self.topic
            );
        }
    }
}
