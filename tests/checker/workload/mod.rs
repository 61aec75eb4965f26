//! Random clients, most through librdkafka: idempotent producers, transactional producers that also
//! read, and readers that commit.
//!
//! Each process has its own random generator, seeded by the run's seed, and records its operations
//! and results. Readers use `read_committed`. Each process has its own group with all partitions
//! assigned, so only faults can explain an anomaly. `members` and `workers` form groups with several
//! members, and have their own checks.

pub mod consumers;
mod members;
mod producers;
pub mod transactions;
mod workers;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::topic_partition_list::Offset as Place;
use rdkafka::util::Timeout;

use self::consumers::{Detached, ask_committed, assign, read, record};
use self::producers::produce;
use self::transactions::{transact, transactional_producer};
use super::history::{Key, Offset, Outcome, Recorder, Step};
use crate::support::process::BrokerProcess;
use klamm_base::random::Random;

pub const PARTITIONS: Key = 3;

pub const TOPIC: &str = "checked";
/// Limit for any single operation. A killed broker is back long before.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Number of processes of each kind.
#[derive(Clone, Copy, Debug)]
pub struct Crowd {
    pub producers: usize,
    pub transactional: usize,
    pub readers: usize,
    /// Members of the consumer group, and of the share group.
    pub members: usize,
}

/// A run: the addresses of the brokers and the recorded history.
#[derive(Clone)]
pub struct Run {
    pub bootstrap: String,
    /// Replicas of each partition. A write needs a majority of them.
    replicas: i32,
    pub seed: u64,
    pub recorder: Recorder,
    deliveries: Arc<workers::Deliveries>,
    read_by_members: Arc<Mutex<BTreeSet<(Key, Offset)>>>,
    stop: Arc<AtomicBool>,
}

impl Run {
    /// A run on these brokers, with a replica on each.
    pub fn of(brokers: &[BrokerProcess], seed: u64) -> Self {
        let addresses: Vec<String> = brokers.iter().map(BrokerProcess::bootstrap).collect();
        Self {
            replicas: brokers.len() as i32,
            ..Self::new(addresses.join(","), seed)
        }
    }

    pub fn new(bootstrap: String, seed: u64) -> Self {
        Self {
            bootstrap,
            replicas: 1,
            seed,
            recorder: Recorder::default(),
            deliveries: Arc::default(),
            read_by_members: Arc::default(),
            stop: Arc::default(),
        }
    }

    /// Creates the topic, runs the clients while `disturb` runs, then reads all records.
    pub fn work(&self, crowd: Crowd, disturb: impl FnOnce(&Run)) {
        self.create_topic();
        if crowd.members > 0 {
            workers::prepare(self);
        }
        std::thread::scope(|scope| {
            let mut process = 0;
            let mut start = |kind: fn(&Run, usize), count: usize| {
                for _ in 0..count {
                    process += 1;
                    let (run, process) = (self.clone(), process);
                    scope.spawn(move || kind(&run, process));
                }
            };
            start(produce, crowd.producers);
            start(transact, crowd.transactional);
            start(read, crowd.readers);
            start(members::work, crowd.members);
            start(workers::work, crowd.members);
            // If `disturb` panics, the processes must end too, so that the test fails instead of
            // hanging.
            let ends = StopsAtTheEnd(&self.stop);
            disturb(self);
            drop(ends);
        });
        let first = crowd.producers + 1;
        for process in first..first + crowd.transactional {
            // Aborts the transaction that a dead producer left open.
            drop(transactional_producer(self, process));
        }
        let committed =
            self.read_to_the_end(crowd.producers + crowd.transactional + crowd.readers + 1);
        if crowd.members > 0 {
            workers::finish(self, &committed);
            members::finish(self, &committed);
        }
        for process in first..first + crowd.transactional + crowd.readers {
            ask_committed(self, process, &self.consumer(process));
        }
    }

    /// Waits until this many more writes are acknowledged.
    pub fn wait_for_writes(&self, more: usize) {
        let wanted = self.recorder.acknowledged() + more;
        self.wait_until(|| self.recorder.acknowledged() >= wanted);
    }

    /// Waits until records were read: the disturbances may have prevented all reads so far.
    pub fn wait_for_reads(&self) {
        self.wait_until(|| self.recorder.read() > 0);
    }

    #[track_caller]
    pub fn wait_until(&self, mut happened: impl FnMut() -> bool) {
        let deadline = Instant::now() + 2 * TIMEOUT;
        while !happened() {
            assert!(Instant::now() < deadline, "the clients make no progress");
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Records a step that has succeeded just now.
    fn note(&self, process: usize, step: Step) {
        let now = self.recorder.now();
        self.recorder
            .record(process, false, now, Outcome::Ok, vec![step]);
    }

    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn random(&self, process: usize) -> Random {
        Random(self.seed.wrapping_mul(1000).wrapping_add(process as u64))
    }

    fn config(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.bootstrap)
            .set("socket.timeout.ms", "10000");
        config
            .set("reconnect.backoff.ms", "20")
            .set("reconnect.backoff.max.ms", "100")
            .set("retry.backoff.ms", "20");
        config
    }

    fn create_topic(&self) {
        let admin: AdminClient<DefaultClientContext> =
            self.config().create().expect("the configuration is valid");
        let majority = (self.replicas / 2 + 1).to_string();
        let topic = NewTopic::new(TOPIC, PARTITIONS, TopicReplication::Fixed(self.replicas));
        let topic = [topic.set("min.insync.replicas", &majority)];
        let options = AdminOptions::new().operation_timeout(Some(Timeout::After(TIMEOUT)));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        let created = runtime
            .block_on(admin.create_topics(&topic, &options))
            .expect("the request is sent");
        created
            .into_iter()
            .for_each(|created| drop(created.expect("the topic is new")));
    }

    /// A consumer in the group of that process, without partitions.
    pub fn consumer(&self, process: usize) -> Detached {
        let mut config = self.config();
        config
            .set("group.id", format!("process-{process}"))
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "earliest");
        config
            .set("isolation.level", "read_committed")
            .set("enable.partition.eof", "true")
            .set("fetch.wait.max.ms", "50");
        Detached::new(&config)
    }

    fn read_to_the_end(&self, process: usize) -> BTreeSet<(Key, Offset)> {
        let mut all = BTreeSet::new();
        let consumer = self.consumer(process);
        assign(&consumer, |_| Place::Beginning);
        let (mut ended, deadline) = (
            vec![false; PARTITIONS as usize],
            Instant::now() + 2 * TIMEOUT,
        );
        while ended.iter().any(|ended| !ended) {
            assert!(
                Instant::now() < deadline,
                "cannot read to the end of all partitions: {ended:?}"
            );
            match consumer.poll(Duration::from_millis(200)) {
                Some(Ok(message)) => {
                    ended[message.partition() as usize] = false;
                    all.insert((message.partition(), message.offset()));
                    self.note(process, Step::Poll(vec![record(&message)]));
                }
                Some(Err(KafkaError::PartitionEOF(partition))) => ended[partition as usize] = true,
                Some(Err(_)) | None => {}
            }
        }
        all
    }
}

struct StopsAtTheEnd<'a>(&'a AtomicBool);

impl Drop for StopsAtTheEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
