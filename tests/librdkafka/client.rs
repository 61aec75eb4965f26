//! Test clients on librdkafka: a producer that keeps all delivery reports, a reader of whole
//! partitions, and a blocking admin client.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rdkafka::ClientContext;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::{ClientConfig, FromClientConfig};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{DeliveryResult, Header, Headers, Message, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::support::process::BrokerProcess;

/// Limit for any operation, on a machine that runs other tests at the same time.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// A broker without the initial rebalance delay.
pub fn broker(settings: &[&str]) -> BrokerProcess {
    BrokerProcess::start(&[&["group.initial.rebalance.delay.ms=0"], settings].concat())
}

pub fn config(broker: &BrokerProcess, settings: &[(&str, &str)]) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.bootstrap());
    config
        .set("reconnect.backoff.ms", "20")
        .set("reconnect.backoff.max.ms", "100")
        .set("retry.backoff.ms", "20");
    for (key, value) in settings {
        config.set(*key, *value);
    }
    config
}

/// A record as a client sees it. The offset is −1 if the acknowledgement had none.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub partition: i32,
    pub offset: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    pub timestamp: Option<i64>,
}

impl Record {
    fn of(message: &impl Message) -> Self {
        let headers = message.headers().map_or_else(Vec::new, |headers| {
            headers
                .iter()
                .map(|header| (header.key.to_owned(), header.value.map(<[u8]>::to_vec)))
                .collect()
        });
        Self {
            partition: message.partition(),
            offset: message.offset(),
            key: message.key().map(<[u8]>::to_vec),
            value: message.payload().map(<[u8]>::to_vec),
            headers,
            timestamp: message.timestamp().to_millis(),
        }
    }

    /// A record with only a value.
    pub fn value(partition: i32, value: impl ToString) -> Self {
        let value = Some(value.to_string().into_bytes());
        Self {
            partition,
            offset: -1,
            key: None,
            value,
            headers: Vec::new(),
            timestamp: None,
        }
    }

    pub fn text(&self) -> String {
        String::from_utf8(self.value.clone().expect("the record has a value"))
            .expect("the value is text")
    }
}

/// Results of the records that were sent.
#[derive(Clone, Default)]
pub struct Answers(Arc<Mutex<Vec<Result<Record, KafkaError>>>>);

impl ClientContext for Answers {}

impl ProducerContext for Answers {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let answer = match result {
            Ok(message) => Ok(Record::of(message)),
            Err((error, _)) => Err(error.clone()),
        };
        self.0.lock().unwrap().push(answer);
    }
}

/// A producer and its delivery reports.
pub struct Sender {
    producer: BaseProducer<Answers>,
    answers: Answers,
}

impl Sender {
    pub fn new(broker: &BrokerProcess, settings: &[(&str, &str)]) -> Self {
        let answers = Answers::default();
        let config = config(broker, &[&[("linger.ms", "1")], settings].concat());
        Self {
            producer: config.create_with_context(answers.clone()).unwrap(),
            answers,
        }
    }

    pub fn send(&self, topic: &str, record: &Record) {
        let mut sent = BaseRecord::<[u8], [u8]>::to(topic).partition(record.partition);
        sent.key = record.key.as_deref();
        sent.payload = record.value.as_deref();
        sent.timestamp = record.timestamp;
        if !record.headers.is_empty() {
            let insert = |headers: OwnedHeaders, (key, value): &(String, Option<Vec<u8>>)| {
                headers.insert(Header {
                    key,
                    value: value.as_ref(),
                })
            };
            sent.headers = Some(record.headers.iter().fold(OwnedHeaders::new(), insert));
        }
        if let Err((error, _)) = self.producer.send(sent) {
            panic!("{topic}: {error}");
        }
        self.producer.poll(Duration::ZERO);
    }

    /// Waits for the results of all records sent since the last call.
    pub fn answers(&self) -> Vec<Result<Record, KafkaError>> {
        self.producer
            .flush(TIMEOUT)
            .expect("every record has a result in time");
        std::mem::take(&mut self.answers.0.lock().unwrap())
    }

    /// As [`answers`](Self::answers), but any error fails the test; sorted by partition and offset.
    pub fn acknowledged(&self) -> Vec<Record> {
        let mut records: Vec<Record> = self
            .answers()
            .into_iter()
            .map(|answer| answer.expect("the record is acknowledged"))
            .collect();
        records.sort_by_key(|record| (record.partition, record.offset));
        records
    }

    /// Number of results since they were taken last.
    pub fn answered(&self) -> usize {
        self.producer.poll(Duration::from_millis(1));
        self.answers.0.lock().unwrap().len()
    }
}

/// Sends values to the partitions of a topic in turn.
pub fn send_numbers(
    broker: &BrokerProcess,
    topic: &str,
    partitions: i32,
    numbers: std::ops::Range<i32>,
) {
    let sender = Sender::new(broker, &[]);
    numbers.for_each(|number| sender.send(topic, &Record::value(number % partitions, number)));
    sender.acknowledged();
}

/// Every record of a topic up to the current end, sorted by partition and offset. Fails the test if
/// they do not arrive within `TIMEOUT`.
pub fn read_all(broker: &BrokerProcess, topic: &str, partitions: i32) -> Vec<Record> {
    let consumer = consumer(
        broker,
        &[("group.id", "reader"), ("enable.auto.commit", "false")],
    );
    let mut assignment = TopicPartitionList::new();
    let mut ends = BTreeMap::new();
    for partition in 0..partitions {
        let (low, high) = consumer
            .fetch_watermarks(topic, partition, TIMEOUT)
            .unwrap();
        if low < high {
            assignment
                .add_partition_offset(topic, partition, Offset::Beginning)
                .unwrap();
            ends.insert(partition, high);
        }
    }
    consumer.assign(&assignment).unwrap();
    let mut records = Vec::new();
    let deadline = Instant::now() + TIMEOUT;
    while !ends.is_empty() {
        assert!(
            Instant::now() < deadline,
            "cannot read {topic} to the offsets {ends:?}; read {} records",
            records.len()
        );
        let Some(message) = consumer.poll(Duration::from_millis(200)) else {
            continue;
        };
        let record = Record::of(&message.unwrap());
        if ends
            .get(&record.partition)
            .is_some_and(|end| record.offset + 1 >= *end)
        {
            ends.remove(&record.partition);
        }
        records.push(record);
    }
    records.sort_by_key(|record| (record.partition, record.offset));
    records
}

pub fn consumer(broker: &BrokerProcess, settings: &[(&str, &str)]) -> BaseConsumer {
    config(broker, settings).create().unwrap()
}

/// An admin client that waits for each call.
pub struct Admin {
    pub client: AdminClient<DefaultClientContext>,
    runtime: tokio::runtime::Runtime,
}

impl Admin {
    pub fn new(broker: &BrokerProcess) -> Self {
        let client = AdminClient::from_config(&config(broker, &[])).unwrap();
        Self {
            client,
            runtime: tokio::runtime::Builder::new_current_thread()
                .build()
                .unwrap(),
        }
    }

    /// The complete response. The call must succeed, but single resources may have errors.
    pub fn done<T>(&self, call: impl Future<Output = KafkaResult<T>>) -> T {
        self.runtime.block_on(call).unwrap()
    }

    /// As [`done`](Self::done), for a call about one resource.
    pub fn one<T>(&self, call: impl Future<Output = KafkaResult<Vec<T>>>) -> T {
        let mut answers = self.done(call);
        assert_eq!(answers.len(), 1, "expected one result");
        answers.remove(0)
    }

    pub fn create(&self, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
        let asked = configs
            .iter()
            .fold(new_topic(topic, partitions), |topic, (key, value)| {
                topic.set(key, value)
            });
        assert_eq!(
            self.one(self.client.create_topics([&asked], &options())),
            Ok(topic.to_owned())
        );
    }
}

pub fn new_topic(name: &str, partitions: i32) -> NewTopic<'_> {
    NewTopic::new(name, partitions, TopicReplication::Fixed(1))
}

pub fn options() -> AdminOptions {
    AdminOptions::new()
        .operation_timeout(Some(TIMEOUT))
        .request_timeout(Some(TIMEOUT))
}
