//! Producers that write and commit one transaction after the other, each on its own thread.
//!
//! A producer uses the newest protocol that the cluster has enabled, as clients do. With
//! `transaction.version` 2, produce requests add their partitions to the transaction, and every
//! commit increments the epoch (KIP-890). Before, AddPartitionsToTxn adds the partition. While the
//! broker writes the markers of the last transaction, it returns CONCURRENT_TRANSACTIONS. The
//! producer then retries after 20 ms, as Kafka's does.

use std::time::{Duration, Instant};

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ApiKey, ApiVersionsRequest, EndTxnRequest, FindCoordinatorRequest,
    InitProducerIdRequest, ProduceRequest, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;

use super::admin::Leader;
use super::blocking::{Blocking, refused};
use super::error::Result;
use super::figure::Figure;
use super::frame::{PRODUCE_VERSIONS, ProduceFrame};
use super::series::{Series, Window};
use super::{Broker, Plan, batch, measure_by};
use crate::cluster::topic_name;
use klamm_base::ids::{ProducerEpoch, ProducerId};
use klamm_base::time::Clock;

/// Series of a run: from the commit request to its response, and from the first record of a
/// transaction to that response.
const NAMES: [&str; 2] = ["commit", "transaction"];
const TRANSACTION_VERSION: &str = "transaction.version";
/// Feature level and request versions with which a produce request adds its partition and EndTxn
/// increments the epoch.
const BUMPING: (i16, i16, i16) = (2, 12, 5);
const TIMEOUT_MS: i32 = 60_000;
const RETRY_AFTER: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(60);

/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR, NOT_ENOUGH_REPLICAS,
/// CONCURRENT_TRANSACTIONS.
const PASSING: [i16; 5] = [14, 15, 16, 19, 51];

pub struct TransactionLoad<'a> {
    pub topic: &'a str,
    /// Each producer writes to one of these partitions.
    pub leaders: &'a [Leader],
    pub producers: u16,
    /// Records in each transaction, in one batch.
    pub records: u32,
    pub record_size: u64,
    /// Maximum transactions per second over all producers.
    pub rate: Option<f64>,
}

impl TransactionLoad<'_> {
    pub fn measure(&self, broker: &Broker, plan: &Plan) -> Result<Figure> {
        let producers = f64::from(self.producers);
        // A producer's share of the rate. Without a rate, every transaction is due at the start.
        let pause = self.rate.map_or(0.0, |rate| producers / rate);
        measure_by(broker, plan, self.producers.into(), &NAMES, |number| {
            let producer = Producer::start(broker, number, self)?;
            let phase = number as f64 / producers;
            Ok(move |start, window, series: &mut [Series]| {
                let at = |turn: u64| start + Duration::from_secs_f64(pause * (turn as f64 + phase));
                producer.work(window, (0..).map(at), series)
            })
        })
    }
}

/// A producer that has no request in flight.
struct Producer {
    transactional_id: StrBytes,
    topic: String,
    partition: i32,
    leader: Blocking,
    coordinator: Blocking,
    bumps: bool,
    produce_version: i16,
    frame: ProduceFrame,
    id: (ProducerId, ProducerEpoch),
    sequence: i32,
    records: u32,
}

/// Whether the cluster has enabled `transaction.version` 2.
fn bumps_epochs(connection: &mut Blocking) -> Result<bool> {
    let (level, produce, end) = BUMPING;
    if connection
        .version(ApiKey::Produce, produce, produce)
        .and(connection.version(ApiKey::EndTxn, end, end))
        .is_err()
    {
        return Ok(false);
    }
    let software = StrBytes::from_static_str("klamm-bench");
    let request = ApiVersionsRequest::default()
        .with_client_software_name(software)
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    let answer = connection.call(&request, 3, 4)?;
    refused(ApiKey::ApiVersions, answer.error_code, None)?;
    let finalized = answer
        .finalized_features
        .iter()
        .find(|feature| &*feature.name == TRANSACTION_VERSION);
    Ok(finalized.is_some_and(|feature| feature.max_version_level >= level))
}

/// Retries until the response has no retriable error.
fn persistently<T>(api: ApiKey, mut ask: impl FnMut() -> Result<(i16, T)>) -> Result<T> {
    let start = Instant::now();
    loop {
        let (code, answer) = ask()?;
        if !PASSING.contains(&code) || start.elapsed() > TIMEOUT {
            return refused(api, code, None).map(|()| answer);
        }
        std::thread::sleep(RETRY_AFTER);
    }
}

impl Producer {
    /// Finds the coordinator and initializes the producer id.
    fn start(broker: &Broker, number: usize, load: &TransactionLoad<'_>) -> Result<Self> {
        let mut connection = Blocking::connect(&broker.address)?;
        let transactional_id = StrBytes::from_string(format!("{}-{number}", load.topic));
        let find = FindCoordinatorRequest::default()
            .with_key(transactional_id.clone())
            .with_key_type(1);
        let address = persistently(ApiKey::FindCoordinator, || {
            let answer = connection.call(&find, 1, 3)?;
            Ok((
                answer.error_code,
                format!("{}:{}", answer.host, answer.port),
            ))
        })?;
        let mut coordinator = Blocking::connect(&address)?;
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(transactional_id.clone())))
            .with_transaction_timeout_ms(TIMEOUT_MS)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        let id = persistently(ApiKey::InitProducerId, || {
            let answer = coordinator.call(&request, 0, 5)?;
            Ok((
                answer.error_code,
                (answer.producer_id.0, answer.producer_epoch),
            ))
        })?;
        let leader = &load.leaders[number % load.leaders.len()];
        let bumps = bumps_epochs(&mut connection)?;
        let (partition, leader) = (leader.partition, Blocking::connect(&leader.address)?);
        let newest = if bumps {
            PRODUCE_VERSIONS.1
        } else {
            BUMPING.1 - 1
        };
        let produce_version = leader.version(ApiKey::Produce, PRODUCE_VERSIONS.0, newest)?;
        let size = batch::value_size(load.records, load.record_size)?;
        let batch = batch::build(load.records, size, Clock::system().wall_ms(), Some(id));
        Ok(Self {
            frame: ProduceFrame::new(
                produce_version,
                load.topic,
                -1,
                Some(&*transactional_id),
                batch,
            ),
            transactional_id,
            topic: load.topic.to_owned(),
            partition,
            leader,
            coordinator,
            bumps,
            produce_version,
            id,
            sequence: 0,
            records: load.records,
        })
    }

    fn write(&mut self) -> Result<()> {
        if !self.bumps {
            self.add_partition()?;
        }
        let mut bytes = std::mem::take(&mut self.frame.bytes);
        self.frame.set_partition(&mut bytes, self.partition);
        batch::set_transaction(self.frame.batch_mut(&mut bytes), self.id, self.sequence);
        let written = persistently(ApiKey::Produce, || {
            let answer = self
                .leader
                .send::<ProduceRequest>(&bytes, self.produce_version)?;
            Ok((
                answer
                    .responses
                    .first()
                    .and_then(|topic| topic.partition_responses.first())
                    .map_or(0, |it| it.error_code),
                (),
            ))
        });
        self.frame.bytes = bytes;
        self.sequence = self.sequence.wrapping_add(self.records as i32) & i32::MAX;
        written
    }

    fn add_partition(&mut self) -> Result<()> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partitions(vec![self.partition]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(TransactionalId(self.transactional_id.clone()))
            .with_v3_and_below_producer_id(self.id.0.into())
            .with_v3_and_below_producer_epoch(self.id.1)
            .with_v3_and_below_topics(vec![topic]);
        persistently(ApiKey::AddPartitionsToTxn, || {
            let answer = self.coordinator.call(&request, 0, 3)?;
            let results = answer
                .results_by_topic_v3_and_below
                .iter()
                .flat_map(|topic| &topic.results_by_partition);
            Ok((
                results
                    .map(|it| it.partition_error_code)
                    .find(|code| *code != 0)
                    .unwrap_or(0),
                (),
            ))
        })
    }

    fn commit(&mut self) -> Result<()> {
        let request = EndTxnRequest::default()
            .with_transactional_id(TransactionalId(self.transactional_id.clone()))
            .with_producer_id(self.id.0.into())
            .with_producer_epoch(self.id.1)
            .with_committed(true);
        let newest = if self.bumps { BUMPING.2 } else { BUMPING.2 - 1 };
        let next = persistently(ApiKey::EndTxn, || {
            let answer = self.coordinator.call(&request, 0, newest)?;
            Ok((
                answer.error_code,
                (answer.producer_id.0, answer.producer_epoch),
            ))
        })?;
        if self.bumps {
            self.id = next;
            self.sequence = 0;
        }
        Ok(())
    }

    /// Runs transactions one after the other until the window is over. Each begins when it is
    /// `due`, or immediately if it is late.
    fn work(
        mut self,
        window: Window,
        mut due: impl Iterator<Item = Instant>,
        series: &mut [Series],
    ) -> Result<()> {
        let bytes = self.frame.batch_mut(&mut self.frame.bytes.clone()).len() as u64;
        loop {
            let due = due.next().unwrap_or(window.to).min(window.to);
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            let begun = Instant::now();
            if begun >= window.to {
                return Ok(());
            }
            self.write()?;
            let ending = Instant::now();
            self.commit()?;
            let ended = Instant::now();
            let [commit, transaction] = series else {
                unreachable!("a run has the series of its names")
            };
            if window.contains(ending) {
                commit.record_latency(ended - ending);
            }
            if window.contains(begun) {
                transaction.record_latency(ended - begun);
            }
            if window.contains(ended) {
                transaction.requests += 1;
                transaction.records += u64::from(self.records);
                transaction.bytes += bytes;
            }
        }
    }
}
