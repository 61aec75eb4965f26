//! Logins through librdkafka.

use std::sync::Mutex;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::client::ClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::sasl::login::launch;
use crate::support::DEADLINE;
use crate::support::process::BrokerProcess;
use crate::support::waiting::eventually;

const MECHANISMS: [&str; 1] = ["PLAIN"];

/// Keeps the reasons for errors.
#[derive(Default)]
struct Reasons(Mutex<String>);

impl ClientContext for Reasons {
    fn error(&self, _: KafkaError, reason: &str) {
        *self.0.lock().unwrap() += reason;
    }
}

impl ConsumerContext for Reasons {}

fn config(broker: &BrokerProcess, mechanism: &str, password: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", broker.bootstrap())
        .set("security.protocol", "sasl_plaintext")
        .set("sasl.mechanism", mechanism)
        .set("sasl.username", "alice")
        .set("sasl.password", password)
        .set("group.id", mechanism)
        .set("auto.offset.reset", "earliest");
    config
}

#[test]
fn librdkafka_writes_and_reads_after_a_login() {
    let settings = [
        "connections.max.reauth.ms=2000",
        "group.initial.rebalance.delay.ms=0",
    ];
    let broker = launch(&settings).start();
    for mechanism in MECHANISMS {
        let right = config(&broker, mechanism, "alice-secret");
        let producer: BaseProducer = right.create().unwrap();
        let record = BaseRecord::<str, str>::to(mechanism).payload("hello");
        producer.send(record).unwrap();
        producer.flush(DEADLINE).unwrap();
        let consumer: BaseConsumer = right.create().unwrap();
        consumer.subscribe(&[mechanism]).unwrap();
        let read = eventually("the record", || {
            let record = consumer.poll(Duration::from_millis(100))?.ok()?;
            record.payload().map(<[u8]>::to_vec)
        });
        assert_eq!(read, b"hello");

        let wrong = config(&broker, mechanism, "wrong");
        let client: BaseConsumer<Reasons> = wrong.create_with_context(Reasons::default()).unwrap();
        client.subscribe(&[mechanism]).unwrap();
        eventually("the reason", || {
            client.poll(Duration::from_millis(100));
            let reasons = client.context().0.lock().unwrap();
            reasons.contains("Authentication failed").then_some(())
        });
    }
}
