//! Consumers that read, seek, and commit offsets.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset as Place, TopicPartitionList};

use super::super::history::{Key, Offset, Outcome, Step, Value};
use super::{PARTITIONS, Run, TIMEOUT, TOPIC};

/// Added to the number of a process that was given up. It is above the numbers of all others.
const SUCCESSOR: usize = 1000;

/// A consumer that is closed on another thread. librdkafka can block there forever after a network failure.
pub struct Detached(Option<BaseConsumer>);

impl Detached {
    pub fn new(config: &ClientConfig) -> Self {
        Self(Some(config.create().expect("the configuration is valid")))
    }
}

impl Deref for Detached {
    type Target = BaseConsumer;

    fn deref(&self) -> &BaseConsumer {
        self.0.as_ref().expect("it is not dropped")
    }
}

impl Drop for Detached {
    fn drop(&mut self) {
        let consumer = self.0.take();
        std::thread::spawn(|| drop(consumer));
    }
}

/// The partition, offset and value of a record.
pub fn record(message: &impl Message) -> (Key, Offset, Value) {
    let value = std::str::from_utf8(message.payload().expect("every record has a value"))
        .ok()
        .and_then(|text| text.parse().ok());
    (
        message.partition(),
        message.offset(),
        value.expect("every value is a number"),
    )
}

/// Assigns all partitions, each at its place.
pub fn assign(consumer: &BaseConsumer, place: impl Fn(Key) -> Place) {
    let mut partitions = TopicPartitionList::new();
    (0..PARTITIONS).for_each(|key| {
        partitions
            .add_partition_offset(TOPIC, key, place(key))
            .expect("the offset is valid")
    });
    consumer.assign(&partitions).expect("the partitions exist");
}

/// Polls up to `most` records; returns fewer if no more are available.
pub fn poll(consumer: &BaseConsumer, most: u64) -> Vec<(Key, Offset, Value)> {
    let mut records = Vec::new();
    let mut wait = Duration::from_millis(30);
    while (records.len() as u64) < most {
        match consumer.poll(wait) {
            Some(Ok(message)) => records.push(record(&message)),
            Some(Err(_)) => {}
            None => break,
        }
        // The library spins in the last millisecond of a wait.
        wait = Duration::ZERO;
    }
    records
}

/// Gets the committed offsets of the process's group and records them.
pub fn ask_committed(run: &Run, process: usize, consumer: &BaseConsumer) -> HashMap<Key, Offset> {
    let mut partitions = TopicPartitionList::new();
    (0..PARTITIONS).for_each(|key| {
        partitions.add_partition(TOPIC, key);
    });
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let invoked = run.recorder.now();
        let result = consumer.committed_offsets(partitions.clone(), Duration::from_secs(10));
        if let Ok(answer) = &result {
            let committed = |key| match answer
                .find_partition(TOPIC, key)
                .map(|found| found.offset())
            {
                Some(Place::Offset(offset)) => Some(offset),
                _ => None,
            };
            let steps = (0..PARTITIONS)
                .map(|key| Step::Committed {
                    key,
                    offset: committed(key),
                })
                .collect();
            run.recorder
                .record(process, false, invoked, Outcome::Ok, steps);
            return (0..PARTITIONS)
                .filter_map(|key| Some((key, committed(key)?)))
                .collect();
        }
        assert!(
            Instant::now() < deadline,
            "process {process} gets no committed offsets: {result:?}"
        );
    }
}

/// A new consumer, like that of a restarted process. It begins at the group's committed offsets, or at
/// the beginning. Reusing the old one is not possible: librdkafka can fail an assertion when the same
/// partitions are assigned a second time.
pub fn start_over(run: &Run, process: usize) -> Detached {
    let consumer = run.consumer(process);
    let committed = ask_committed(run, process, &consumer);
    assign(&consumer, |key| {
        committed
            .get(&key)
            .map_or(Place::Beginning, |offset| Place::Offset(*offset))
    });
    run.note(process, Step::Seek);
    consumer
}

/// The next offset to read of each key.
pub fn positions(positions: &HashMap<Key, Offset>) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    positions.iter().for_each(|(key, offset)| {
        list.add_partition_offset(TOPIC, *key, Place::Offset(*offset))
            .expect("the offset is valid")
    });
    list
}

/// Commits on a separate thread, because the call can block forever while the broker is
/// unreachable. `false`: no result yet, and the consumer is still in use.
fn commit(
    run: &Run,
    process: usize,
    consumer: &Arc<Detached>,
    read: &HashMap<Key, Offset>,
) -> bool {
    let (invoked, places) = (run.recorder.now(), positions(read));
    let (told, answer) = mpsc::channel();
    std::thread::spawn({
        let consumer = Arc::clone(consumer);
        move || told.send(consumer.commit(&places, CommitMode::Sync).is_ok())
    });
    let answer = answer.recv_timeout(Duration::from_secs(15));
    let outcome = if answer == Ok(true) {
        Outcome::Ok
    } else {
        Outcome::Unknown
    };
    let steps = read
        .iter()
        .map(|(key, offset)| Step::Commit {
            key: *key,
            offset: *offset,
        })
        .collect();
    run.recorder.record(process, false, invoked, outcome, steps);
    answer.is_ok()
}

fn poll_and_record(
    run: &Run,
    process: usize,
    consumer: &BaseConsumer,
    most: u64,
    read: &mut HashMap<Key, Offset>,
) {
    let invoked = run.recorder.now();
    let records = poll(consumer, most);
    read.extend(records.iter().map(|(key, offset, _)| (*key, offset + 1)));
    run.recorder.record(
        process,
        false,
        invoked,
        Outcome::Ok,
        vec![Step::Poll(records)],
    );
}

/// Reads and commits until the run stops.
pub fn read(run: &Run, mut process: usize) {
    let mut random = run.random(process);
    let mut consumer = Arc::new(start_over(run, process));
    let mut read: HashMap<Key, Offset> = HashMap::new();
    while !run.stopped() {
        match random.below(40) {
            0 => {
                consumer = Arc::new(run.consumer(process));
                assign(&consumer, |_| Place::Beginning);
                read.clear();
                run.note(process, Step::Seek);
            }
            1 => {
                consumer = Arc::new(start_over(run, process));
                read.clear();
            }
            2..8 if !read.is_empty() => {
                if !commit(run, process, &consumer, &read) {
                    // The old consumer may still send its commit, so the new one gets another group.
                    process += SUCCESSOR;
                    consumer = Arc::new(start_over(run, process));
                    read.clear();
                }
            }
            8 => {
                ask_committed(run, process, &consumer);
            }
            _ => poll_and_record(run, process, &consumer, 1 + random.below(200), &mut read),
        }
    }
}
