//! Transactional producers that also read.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rdkafka::ClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};

use super::super::history::{Key, Offset, Outcome, Step, Value};
use super::consumers::{poll, positions, start_over};
use super::producers::values;
use super::{PARTITIONS, Run, TIMEOUT, TOPIC};
use klamm_base::random::Random;

/// Offsets of the records in the open transaction.
#[derive(Clone, Default)]
pub struct Delivered(Arc<Mutex<HashMap<Value, Option<Offset>>>>);

impl ClientContext for Delivered {}

impl ProducerContext for Delivered {
    type DeliveryOpaque = Box<Value>;

    fn delivery(&self, result: &DeliveryResult<'_>, value: Box<Value>) {
        let offset = result.as_ref().ok().map(Message::offset);
        let offset = offset.filter(|offset| *offset >= 0);
        self.0.lock().unwrap().insert(*value, offset);
    }
}

pub type Transactional = ThreadedProducer<Delivered>;

pub fn transactional_producer(run: &Run, process: usize) -> Transactional {
    let mut config = run.config();
    config
        .set("transactional.id", format!("process-{process}"))
        .set("transaction.timeout.ms", "60000");
    config
        .set("message.timeout.ms", "50000")
        .set("linger.ms", "0");
    // librdkafka looks for the new coordinator of a group only when the state of a connection
    // changes (confluentinc/librdkafka#5511). Without this, it can wait for ever.
    config.set("connections.max.idle.ms", "2000");
    let producer: Transactional = config
        .create_with_context(Delivered::default())
        .expect("the configuration is valid");
    let deadline = Instant::now() + TIMEOUT;
    while let Err(error) = producer.init_transactions(Duration::from_secs(10)) {
        assert!(
            Instant::now() < deadline,
            "cannot start a transactional producer: {error}"
        );
    }
    producer
}

/// What the producer can do after a transaction.
#[derive(PartialEq)]
enum Left {
    Usable,
    /// Must be replaced by a new producer with the same id.
    Broken,
}

/// Runs transactions that read, write and commit offsets until the run stops.
pub fn transact(run: &Run, process: usize) {
    let mut random = run.random(process);
    let mut values = values(process);
    while !run.stopped() {
        // The producer comes first: it aborts an open transaction, whose offsets would keep the
        // consumer waiting until the transaction times out.
        let producer = transactional_producer(run, process);
        let mut consumer = start_over(run, process);
        while !run.stopped() {
            let (outcome, left) =
                transaction(run, process, &producer, &consumer, &mut random, &mut values);
            // A producer sometimes disappears between two transactions.
            if left == Left::Broken || random.below(50) == 0 {
                break;
            }
            if outcome != Outcome::Ok {
                consumer = start_over(run, process);
            }
        }
    }
}

/// Returns the outcome, and whether the producer is still usable.
fn transaction(
    run: &Run,
    process: usize,
    producer: &Transactional,
    consumer: &BaseConsumer,
    random: &mut Random,
    values: &mut impl Iterator<Item = Value>,
) -> (Outcome, Left) {
    let invoked = run.recorder.now();
    producer.context().0.lock().unwrap().clear();
    if producer.begin_transaction().is_err() {
        return (Outcome::Fail, Left::Broken);
    }
    let mut steps = Vec::new();
    let mut read: HashMap<Key, Offset> = HashMap::new();
    let mut wanted = true;
    for _ in 0..=random.below(5) {
        if random.below(3) == 0 {
            let records = poll(consumer, 1 + random.below(500));
            read.extend(records.iter().map(|(key, offset, _)| (*key, offset + 1)));
            steps.push(Step::Poll(records));
        } else {
            let (key, value) = (
                random.below(PARTITIONS as u64) as Key,
                values.next().expect("values are unlimited"),
            );
            let payload = value.to_string();
            let message = BaseRecord::<str, str, _>::with_opaque_to(TOPIC, Box::new(value))
                .partition(key)
                .payload(&payload)
                .key("");
            steps.push(Step::Send {
                key,
                value,
                offset: None,
            });
            wanted &= producer.send(message).is_ok();
        }
        if random.below(15) == 0 {
            wanted = false;
            break;
        }
    }
    if wanted && !read.is_empty() && random.below(2) == 0 {
        let group = consumer.group_metadata().expect("the consumer has a group");
        let sent = retried(|| {
            producer.send_offsets_to_transaction(&positions(&read), &group, Duration::from_secs(10))
        });
        steps.extend(read.iter().map(|(key, offset)| Step::Commit {
            key: *key,
            offset: *offset,
        }));
        wanted = sent == Ended::Yes;
    }
    let mut ended = if wanted {
        retried(|| producer.commit_transaction(Duration::from_secs(10)))
    } else {
        Ended::MustAbort
    };
    let mut outcome = if ended == Ended::Yes {
        Outcome::Ok
    } else {
        Outcome::Unknown
    };
    if ended == Ended::MustAbort {
        ended = retried(|| producer.abort_transaction(Duration::from_secs(10)));
        outcome = if ended == Ended::Yes {
            Outcome::Fail
        } else {
            Outcome::Unknown
        };
    }
    let delivered = producer.context().0.lock().unwrap();
    for step in &mut steps {
        if let Step::Send { value, offset, .. } = step {
            *offset = delivered.get(value).copied().flatten();
        }
    }
    // On an abort, librdkafka forgets unacknowledged records and gives their sequence numbers to
    // the next records. A broker that has the old records treats the new ones as duplicates, so
    // they are lost (with Kafka, too). A new producer avoids this, because it gets a new epoch.
    let forgotten = steps
        .iter()
        .any(|step| matches!(step, Step::Send { offset: None, .. }));
    run.recorder.record(process, true, invoked, outcome, steps);
    (
        outcome,
        if ended == Ended::Yes && !forgotten {
            Left::Usable
        } else {
            Left::Broken
        },
    )
}

#[derive(PartialEq)]
enum Ended {
    Yes,
    MustAbort,
    Unknown,
}

/// Retries until the result is final.
fn retried(mut call: impl FnMut() -> Result<(), KafkaError>) -> Ended {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match call() {
            Ok(()) => return Ended::Yes,
            Err(KafkaError::Transaction(error)) if error.txn_requires_abort() => {
                return Ended::MustAbort;
            }
            Err(KafkaError::Transaction(error))
                if error.is_retriable() && Instant::now() < deadline => {}
            Err(error) => {
                println!("a transaction has an unknown outcome: {error}");
                return Ended::Unknown;
            }
        }
    }
}
