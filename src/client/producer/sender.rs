//! The task of a producer: collects records into batches, sends them to the partitions' leaders,
//! and reports the results.
//!
//! Invariants:
//! - each broker has at most one request at a time
//! - each record is reported exactly once
//!
//! The first batch that fails for good stops the producer. Records that were never sent fail too.
//! Batches that were already sent are retried, each until its operation times out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep_until;
use tokio_util::sync::CancellationToken;

use super::accumulator::{Accumulator, BatchLimits, NewRecord, SealedBatch};
use super::delivery::{Delivered, Delivery};
use super::options::{Acks, Identity, ProducerOptions};
use super::partitioner::{Partitioner, StickyPartitioner};
use super::request::produce;
use crate::cluster::Client;
use crate::metadata::Topic;
use crate::retry;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, NO_LEADER};
use klamm_base::time::{Clock, Mono};
use klamm_network::connection::ClientError;

/// Size of unsent records at which [`super::Producer::send`] starts to wait.
const BUFFERED: usize = 32 << 20;
/// Maximum size of the batches in a request. Brokers accept 100 MiB.
const REQUEST_BYTES: usize = 8 << 20;

pub(super) struct Sender {
    client: Arc<Client>,
    topic: Topic,
    acks: Acks,
    /// See [`ProducerOptions::ONE_BATCH`].
    is_one_batch: bool,
    accumulator: Accumulator,
    partitioner: Partitioner,
    sticky: StickyPartitioner,
    leaders: Leaders,
    clock: Clock,
    /// Brokers that have not responded yet.
    busy: BTreeSet<BrokerId>,
    under_way: JoinSet<Outcome>,
    refresh: Refresh,
    failures: u32,
    /// The first final error. After it, no more records are accepted.
    failed: Option<ClientError>,
    delivered: mpsc::UnboundedSender<Delivery>,
}

/// When to look up the leaders again. Nothing is sent until that is done.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Refresh {
    NotNeeded,
    At(Mono),
    UnderWay,
}

/// The result of a spawned task.
enum Outcome {
    Answered(Answered),
    Topic(Result<Topic, ClientError>),
}

/// The result of one request.
struct Answered {
    broker: BrokerId,
    batches: Vec<SealedBatch>,
    answer: Result<BTreeMap<i32, Result<Delivered, ClientError>>, ClientError>,
}

impl Sender {
    /// Without an identity, the batches are not idempotent.
    pub(super) fn new(
        client: Arc<Client>,
        topic: Topic,
        options: &ProducerOptions,
        identity: Option<Identity>,
        delivered: mpsc::UnboundedSender<Delivery>,
    ) -> Self {
        let limits = BatchLimits {
            bytes: options.batch_bytes,
            linger: options.linger,
            compression: options.compression,
            compresses_to_fit: options.compresses_to_fit,
        };
        let mut accumulator =
            Accumulator::new(limits, identity.as_ref().map(|it| (it.id, it.epoch)));
        for (partition, sequence) in identity.into_iter().flat_map(|it| it.sequences) {
            accumulator.begin_at(partition, sequence);
        }
        let clock = Clock::system();
        let start = usize::try_from(clock.wall_ms()).unwrap_or(0);
        Self {
            client,
            acks: options.acks,
            is_one_batch: options.batch_bytes == ProducerOptions::ONE_BATCH,
            partitioner: options.partitioner,
            sticky: StickyPartitioner::new(options.batch_bytes, start),
            leaders: Leaders::new(&topic),
            topic,
            accumulator,
            clock,
            busy: BTreeSet::new(),
            under_way: JoinSet::new(),
            refresh: Refresh::NotNeeded,
            failures: 0,
            failed: None,
            delivered,
        }
    }

    // Not part of an `async fn`, or the task would be compiled in the unoptimized crate that awaits it.
    pub(super) fn spawn(
        self,
        records: mpsc::Receiver<(Option<i32>, NewRecord)>,
        stop: CancellationToken,
    ) -> JoinSet<()> {
        let mut task = JoinSet::new();
        task.spawn(self.run(records, stop));
        task
    }

    async fn run(
        mut self,
        mut records: mpsc::Receiver<(Option<i32>, NewRecord)>,
        stop: CancellationToken,
    ) {
        let mut open = true;
        if self.is_one_batch {
            while let Some((partition, record)) = records.recv().await {
                self.push(partition, &record);
            }
            open = false;
        }
        while open || !self.accumulator.is_empty() {
            if self.failed.is_some() {
                records.close();
            }
            self.send_what_is_due(!open);
            let could_go = |partition| !self.busy.contains(&self.leaders.of(partition));
            let wake = match self.refresh {
                Refresh::NotNeeded => self.accumulator.next_due(could_go),
                Refresh::At(at) => Some(at),
                Refresh::UnderWay => None,
            };
            let wake = wake.map(|at| self.clock.instant_of(at).into());
            tokio::select! {
                biased;
                Some(outcome) = self.under_way.join_next() => {
                    match outcome.expect("a request neither panics nor is cancelled") {
                        Outcome::Answered(answered) => self.on_answer(answered),
                        Outcome::Topic(topic) => self.on_topic(topic),
                    }
                }
                received = records.recv(), if open && self.accumulator.bytes() < BUFFERED => match received {
                    Some((partition, record)) => {
                        self.push(partition, &record);
                        while self.accumulator.bytes() < BUFFERED && let Ok((partition, record)) = records.try_recv() {
                            self.push(partition, &record);
                        }
                    }
                    None => open = false,
                },
                () = stop.cancelled(), if !records.is_closed() => records.close(),
                () = async { sleep_until(wake.expect("the branch requires a time")).await }, if wake.is_some() => {}
            }
        }
    }

    fn push(&mut self, partition: Option<i32>, record: &NewRecord) {
        let partition = match (partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => self
                .partitioner
                .partition(key, self.topic.partitions.len() as i32),
            (None, None) => self.sticky.next(&self.leaders.available, record.size()),
        };
        match self.failed.clone() {
            None => self.accumulator.push(partition, record, self.clock.mono()),
            Some(error) => self.tell(partition, 1, Err(error)),
        }
    }

    fn send_what_is_due(&mut self, flush: bool) {
        let now = self.clock.mono();
        match self.refresh {
            Refresh::NotNeeded => {}
            Refresh::At(at) if at <= now => {
                self.refresh = Refresh::UnderWay;
                let (client, name) = (self.client.clone(), self.topic.name.clone());
                self.under_way
                    .spawn(async move { Outcome::Topic(client.try_topic(&name, false).await) });
                return;
            }
            Refresh::At(_) | Refresh::UnderWay => return,
        }
        for &broker in &self.leaders.brokers {
            if self.busy.contains(&broker) {
                continue;
            }
            let batches = self.accumulator.take(
                now,
                flush,
                REQUEST_BYTES,
                |partition| self.leaders.of(partition),
                broker,
            );
            if batches.is_empty() {
                continue;
            }
            self.busy.insert(broker);
            let (client, name, id, acks) = (
                self.client.clone(),
                self.topic.name.clone(),
                self.topic.id,
                self.acks,
            );
            self.under_way.spawn(async move {
                let answer = produce(&client, broker, &name, id, acks, &batches).await;
                Outcome::Answered(Answered {
                    broker,
                    batches,
                    answer,
                })
            });
        }
    }

    fn on_topic(&mut self, topic: Result<Topic, ClientError>) {
        self.refresh = Refresh::NotNeeded;
        // If the lookup fails, continue with the known leaders.
        if let Ok(topic) = topic {
            self.leaders = Leaders::new(&topic);
            self.topic = topic;
        }
    }

    fn on_answer(&mut self, answered: Answered) {
        self.busy.remove(&answered.broker);
        let mut passing = false;
        for batch in answered.batches {
            let result = match &answered.answer {
                Ok(rows) => rows.get(&batch.partition).cloned().unwrap_or_else(|| {
                    let missing = format!("partition {}", batch.partition);
                    Err(ClientError::Incomplete {
                        api: "Produce",
                        missing,
                    })
                }),
                Err(error) => Err(error.clone()),
            };
            let result = match result {
                // The batch is already in the log; the first response was lost.
                Err(error) if error.code() == Some(ErrorCode::DuplicateSequenceNumber) => {
                    Ok(Delivered {
                        base_offset: -1,
                        log_append_time: None,
                    })
                }
                other => other,
            };
            match result {
                Ok(delivered) => {
                    self.accumulator.accepted(&batch);
                    self.tell(batch.partition, batch.records, Ok(delivered));
                }
                Err(error)
                    if error.code() == Some(ErrorCode::MessageTooLarge)
                        && (batch.records == 1 || !self.is_one_batch)
                        && self.accumulator.shrink(&batch) => {}
                Err(error) if self.is_worth_another(&error, &batch) => {
                    passing = true;
                    self.accumulator.again(batch);
                }
                Err(error) => {
                    self.tell(batch.partition, batch.records, Err(error.clone()));
                    for (partition, records) in self.accumulator.refused(&batch) {
                        self.tell(partition, records, Err(error.clone()));
                    }
                    self.failed.get_or_insert(error);
                }
            }
        }
        self.failures = if passing { self.failures + 1 } else { 0 };
        if passing {
            self.refresh = Refresh::At(self.clock.mono() + retry::pause(self.failures - 1));
        }
    }

    fn is_worth_another(&self, error: &ClientError, batch: &SealedBatch) -> bool {
        retry::is_temporary(error)
            && self.clock.mono().since(batch.sent) < self.client.options().operation_timeout
    }

    fn tell(&self, partition: i32, records: usize, result: Result<Delivered, ClientError>) {
        // The receiver may have been dropped. The records are in the log nevertheless.
        let _ = self.delivered.send(Delivery {
            partition,
            records,
            result,
        });
    }
}

/// The known leaders of the partitions. Partitions without a leader are assigned to [`NO_LEADER`];
/// requests to it always fail.
struct Leaders {
    by_partition: BTreeMap<i32, BrokerId>,
    brokers: BTreeSet<BrokerId>,
    /// Partitions for records without a key: those with a leader, or all if none has one.
    available: Vec<i32>,
}

impl Leaders {
    fn new(topic: &Topic) -> Self {
        let by_partition: BTreeMap<_, _> = topic
            .partitions
            .iter()
            .filter_map(|p| p.leader.map(|leader| (p.partition, leader)))
            .collect();
        let led = by_partition.keys().copied();
        let available = if by_partition.is_empty() {
            (0..topic.partitions.len() as i32).collect()
        } else {
            led.collect()
        };
        let brokers = by_partition.values().copied().chain([NO_LEADER]).collect();
        Self {
            by_partition,
            brokers,
            available,
        }
    }

    fn of(&self, partition: i32) -> BrokerId {
        self.by_partition
            .get(&partition)
            .copied()
            .unwrap_or(NO_LEADER)
    }
}
