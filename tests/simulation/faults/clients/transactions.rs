//! A transactional producer, in version 1 or 2 of the protocol (KIP-890).
//!
//! In version 1, its epoch stays the same between transactions. After a failed round it gets a new epoch,
//! so that a late request of its own cannot end its next transaction.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, TxnOffsetCommitRequest,
};
use tokio::time::sleep;

use super::client::{COMMITTED, Client};
use crate::faults::history::{Outcome, Register, Span, Transaction};
use crate::faults::plan::Partition;
use crate::faults::wire::{Attempt, Coordinator, Failure, check, text};
use klamm_base::ErrorCode;
use klamm_base::ids::{ProducerEpoch, ProducerId};
use klamm_client::cluster::topic_name;
use klamm_protocol::record::builder::Producer;

pub const VERSIONS: [u8; 2] = [1, 2];
/// How long a long transaction stays open after its last write.
const OPEN_TIME: Duration = Duration::from_millis(300);
/// How long the producer of long transactions retries a request.
const RETRY_TIME: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The transactional id, which is also the group of the offsets.
pub fn id_of(version: u8) -> &'static str {
    match version {
        1 => "version-1",
        _ => "version-2",
    }
}

pub struct TransactionalProducer {
    version: u8,
    partitions: Vec<Partition>,
    /// See [`Workload::LongTransactions`](crate::faults::plan::Workload::LongTransactions).
    is_long: bool,
    session: Option<Session>,
    /// Transactions whose markers are not known to be written.
    unfinished: Vec<usize>,
}

struct Session {
    id: ProducerId,
    epoch: ProducerEpoch,
    sequences: BTreeMap<Partition, i32>,
}

impl Session {
    fn new((id, epoch): (ProducerId, ProducerEpoch)) -> Self {
        Self {
            id,
            epoch,
            sequences: BTreeMap::new(),
        }
    }
}

impl TransactionalProducer {
    pub fn new(version: u8, partitions: Vec<Partition>, is_long: bool) -> Self {
        Self {
            version,
            partitions,
            is_long,
            session: None,
            unfinished: Vec::new(),
        }
    }

    pub async fn round(&mut self, client: &mut Client) -> Attempt<()> {
        let id = id_of(self.version);
        let mut session = match self.session.take() {
            Some(session) => session,
            None => {
                let producer = after_markers(async || client.init_producer(Some(id)).await);
                Session::new(producer.await?)
            }
        };
        let register = Register::TransactionalOffset(self.version);
        let look_up = async |client: &mut Client| client.look_up_offset(id, register).await;
        self.retry(client, look_up).await?;

        let transaction = client.recorder.history().transactions.len();
        client.recorder.history().transactions.push(Transaction {
            span: Span::begun(client.recorder.now()),
            outcome: Outcome::Aborted,
        });
        self.unfinished.push(transaction);
        for partition in self.choose_partitions(client) {
            self.write(client, &mut session, transaction, partition)
                .await?;
            // The coordinator begins a transaction only after it has completed the previous one.
            for earlier in self.unfinished.drain(..self.unfinished.len() - 1) {
                let now = client.recorder.now();
                client.recorder.history().transactions[earlier].span.until = Some(now);
            }
        }
        if client.random.chance(2) {
            self.commit_offset(client, &session, transaction).await?;
        }
        if self.is_long {
            sleep(OPEN_TIME).await;
        }
        self.session = Some(self.end(client, session, transaction).await?);
        Ok(())
    }

    fn choose_partitions(&self, client: &mut Client) -> Vec<Partition> {
        if self.is_long {
            return self.partitions.clone();
        }
        let writes = 0..1 + client.random.below(3);
        writes
            .map(|_| client.random.pick(&self.partitions))
            .collect()
    }

    /// Only for requests that do no harm if they arrive after their retry.
    async fn retry<T>(
        &self,
        client: &mut Client,
        mut request: impl AsyncFnMut(&mut Client) -> Attempt<T>,
    ) -> Attempt<T> {
        let deadline = client.recorder.counted_time() + RETRY_TIME;
        loop {
            let result = after_markers(async || request(client).await).await;
            let is_retriable = match &result {
                Ok(_) => false,
                Err(Failure::Refused(_, code)) => {
                    code.is_retriable() || *code == ErrorCode::ConcurrentTransactions
                }
                Err(Failure::Other(_)) => true,
            };
            if !self.is_long || !is_retriable || client.recorder.counted_time() >= deadline {
                return result;
            }
            sleep(RETRY_PAUSE).await;
            client.wire.refresh().await;
        }
    }

    async fn write(
        &self,
        client: &mut Client,
        session: &mut Session,
        transaction: usize,
        partition: Partition,
    ) -> Attempt<()> {
        let id = id_of(self.version);
        if self.version == 1 {
            let topic = AddPartitionsToTxnTopic::default()
                .with_name(topic_name(partition.0.name()))
                .with_partitions(vec![partition.1]);
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(text(id).into())
                .with_v3_and_below_producer_id(session.id.into())
                .with_v3_and_below_producer_epoch(session.epoch)
                .with_v3_and_below_topics(vec![topic]);
            self.retry(client, async |client| {
                let coordinator = Coordinator::Transaction(id);
                let response = client
                    .wire
                    .ask_coordinator(coordinator, 3, &request)
                    .await?;
                let result = &response.results_by_topic_v3_and_below[0].results_by_partition[0];
                check("AddPartitionsToTxn", result.partition_error_code)
            })
            .await?;
        }
        let count = client.random.pick(&[1, 1, 1, 2, 2, 3, 5, 40]);
        let sequence = session.sequences.entry(partition).or_default();
        let producer = Producer {
            id: session.id,
            epoch: session.epoch,
            base_sequence: std::mem::replace(sequence, *sequence + count as i32),
        };
        let batch = client.batch(partition, producer, Some(transaction), &vec![None; count]);
        let version = if self.version == 1 { 11 } else { 12 };
        let produce = async |client: &mut Client| client.produce(&batch, version, Some(id)).await;
        self.retry(client, produce).await?;
        Ok(())
    }

    /// The offset is the number of the transaction.
    async fn commit_offset(
        &self,
        client: &mut Client,
        session: &Session,
        transaction: usize,
    ) -> Attempt<()> {
        let id = id_of(self.version);
        if self.version == 1 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(text(id).into())
                .with_producer_id(session.id.into())
                .with_producer_epoch(session.epoch)
                .with_group_id(text(id).into());
            let coordinator = Coordinator::Transaction(id);
            let response = client
                .wire
                .ask_coordinator(coordinator, 3, &request)
                .await?;
            check("AddOffsetsToTxn", response.error_code)?;
        }
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(COMMITTED.1)
            .with_committed_offset(transaction as i64);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(COMMITTED.0.name()))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(id).into())
            .with_group_id(text(id).into())
            .with_producer_id(session.id.into())
            .with_producer_epoch(session.epoch)
            .with_topics(vec![topic]);
        let register = Register::TransactionalOffset(self.version);
        client.begin_update(register, transaction as i64, Some(transaction));
        let (group, version) = (Coordinator::Group(id), self.request_version());
        let response = client
            .wire
            .ask_coordinator(group, version, &request)
            .await?;
        let result = &response.topics[0].partitions[0];
        check("TxnOffsetCommit", result.error_code)
    }

    async fn end(
        &self,
        client: &mut Client,
        session: Session,
        transaction: usize,
    ) -> Attempt<Session> {
        let (id, commits) = (id_of(self.version), client.random.chance(2));
        let request = EndTxnRequest::default()
            .with_transactional_id(text(id).into())
            .with_producer_id(session.id.into())
            .with_producer_epoch(session.epoch)
            .with_committed(commits);
        let recorder = client.recorder.clone();
        let record = |outcome| {
            if commits {
                recorder.history().transactions[transaction].outcome = outcome;
            }
        };
        record(Outcome::Unknown);
        let (coordinator, version) = (Coordinator::Transaction(id), self.request_version());
        let asking = client.wire.ask_coordinator(coordinator, version, &request);
        let response = asking.await?;
        check("EndTxn", response.error_code)?;
        record(Outcome::Committed(recorder.now()));
        Ok(match self.version {
            1 => session,
            _ => Session::new((response.producer_id.0, response.producer_epoch)),
        })
    }

    /// Of EndTxn and TxnOffsetCommit.
    fn request_version(&self) -> i16 {
        if self.version == 1 { 3 } else { 5 }
    }
}

/// Repeats a request for a while if the previous transaction is still ending.
async fn after_markers<T>(mut request: impl AsyncFnMut() -> Attempt<T>) -> Attempt<T> {
    use ErrorCode::{ConcurrentTransactions, UnstableOffsetCommit};
    for pause in (1..=10).map(|n| Duration::from_millis(5 * n * n)) {
        match request().await {
            Err(Failure::Refused(_, ConcurrentTransactions | UnstableOffsetCommit)) => {
                sleep(pause).await
            }
            other => return other,
        }
    }
    request().await
}
