//! Idempotent producers.

use std::time::Duration;

use rdkafka::ClientContext;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};

use super::super::history::{Key, Outcome, Recorder, Step, Value};
use super::{PARTITIONS, Run, TIMEOUT, TOPIC};

/// Most records in flight of an idempotent producer.
const IN_FLIGHT: i32 = 40;

/// A record of an idempotent producer in flight.
struct Sent {
    invoked: u64,
    key: Key,
    value: Value,
}

/// Records the result of each delivery.
struct Recording {
    process: usize,
    recorder: Recorder,
}

impl ClientContext for Recording {}

impl ProducerContext for Recording {
    type DeliveryOpaque = Box<Sent>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Box<Sent>) {
        let (outcome, offset) = match result {
            // Without an offset if librdkafka concludes the success from a later acknowledgement.
            Ok(message) => (
                Outcome::Ok,
                Some(message.offset()).filter(|offset| *offset >= 0),
            ),
            Err(_) => (Outcome::Unknown, None),
        };
        let step = Step::Send {
            key: sent.key,
            value: sent.value,
            offset,
        };
        self.recorder
            .record(self.process, false, sent.invoked, outcome, vec![step]);
    }
}

/// Generates the unique values of a process.
pub fn values(process: usize) -> impl Iterator<Item = Value> {
    (0..).map(move |n| (process as u64) << 32 | n)
}

/// Writes records with an idempotent producer until the run stops.
pub fn produce(run: &Run, process: usize) {
    let mut random = run.random(process);
    let context = Recording {
        process,
        recorder: run.recorder.clone(),
    };
    let mut config = run.config();
    config
        .set("enable.idempotence", "true")
        .set("linger.ms", "1")
        .set("batch.num.messages", "10")
        .set("message.timeout.ms", "120000");
    let producer: ThreadedProducer<Recording> = config
        .create_with_context(context)
        .expect("the configuration is valid");
    for value in values(process) {
        while producer.in_flight_count() >= IN_FLIGHT {
            std::thread::sleep(Duration::from_millis(5));
        }
        if run.stopped() {
            break;
        }
        let (key, invoked) = (random.below(PARTITIONS as u64) as Key, run.recorder.now());
        let payload = value.to_string();
        let sent = Box::new(Sent {
            invoked,
            key,
            value,
        });
        let message = BaseRecord::<str, str, _>::with_opaque_to(TOPIC, sent)
            .partition(key)
            .payload(&payload)
            .key("");
        // Rejected by the client because its queue is full; never sent.
        drop(producer.send(message));
        std::thread::sleep(Duration::from_micros(random.below(1000)));
    }
    producer
        .flush(2 * TIMEOUT)
        .expect("every write has a result");
}
