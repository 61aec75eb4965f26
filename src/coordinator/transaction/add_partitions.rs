//! AddPartitionsToTxn: adds partitions to a transaction, or verifies that they are included
//! (`TransactionCoordinator.handleAddPartitionsToTransaction`,
//! `handleVerifyPartitionsInTransaction`). Pure.
//!
//! A producer may start its next transaction while the markers of the last one are still being
//! written. Kafka rejects this with CONCURRENT_TRANSACTIONS, and the producer retries after 20 ms.
//! In klamm the request waits for the end, which takes a few milliseconds, and is rejected only
//! after `add.partitions.to.txn.retry.backoff.max.ms`.

use kafka_protocol::protocol::StrBytes;

use super::metadata::TransactionMetadata;
use super::record::Record;
use super::request::{AddPartitions, TransactionResponse, Verified, Waiting};
use super::shard::{Timer, TransactionShard};
use super::state::TransactionState;
use crate::group::record::owned;
use crate::shard::{At, Effects, Producer, RequestId, Write};
use klamm_base::ErrorCode;
use klamm_base::ids::{NO_PRODUCER_ID, TopicPartition};
use klamm_base::time::millis;

/// Maximum requests that wait for the end of one transaction. A producer sends one to each broker.
const WAITING_MAX: usize = 128;

enum Added {
    /// The transaction already includes the partitions.
    Already,
    Now(TransactionMetadata),
}

impl TransactionShard {
    pub(super) fn add_partitions(
        &mut self,
        at: &At,
        id: RequestId,
        request: AddPartitions,
    ) -> Effects<Self> {
        let Some(current) = self.transactions.get(&request.id) else {
            return refuse(id, ErrorCode::InvalidProducerIdMapping);
        };
        match add(at, current, &request) {
            Ok(Added::Already) => Effects::reply(id, TransactionResponse::Added(Ok(()))),
            Ok(Added::Now(next)) => match self.record(at, &owned(&request.id), next) {
                Ok(record) => Effects {
                    write: Write::Records(vec![record]),
                    replies: vec![(id, TransactionResponse::Added(Ok(())))],
                },
                Err(error) => refuse(id, error),
            },
            Err(ErrorCode::ConcurrentTransactions) => self.wait(at, id, request),
            Err(error) => refuse(id, error),
        }
    }

    fn wait(&mut self, at: &At, request_id: RequestId, request: AddPartitions) -> Effects<Self> {
        let name = owned(&request.id);
        let deadline = at.now + millis(self.config.settings.add_partitions_retry_backoff_max_ms);
        let waiting = self.waiting.entry(name.clone()).or_default();
        if waiting.len() >= WAITING_MAX || deadline <= at.now {
            return refuse(request_id, ErrorCode::ConcurrentTransactions);
        }
        waiting.push(Waiting {
            request_id,
            deadline,
            request,
        });
        self.timers
            .schedule_no_later(Timer::Waiting(name), deadline);
        Effects::default()
    }

    /// Decides the waiting requests after the transaction has ended.
    pub(super) fn decide_waiting(
        &mut self,
        at: &At,
        id: &StrBytes,
        mut current: TransactionMetadata,
        records: &mut Vec<Record>,
        replies: &mut Vec<(RequestId, TransactionResponse)>,
    ) {
        let Some(waiting) = self.waiting.remove(id) else {
            return;
        };
        self.timers.cancel(&Timer::Waiting(id.clone()));
        for Waiting {
            request_id,
            request,
            ..
        } in waiting
        {
            let answer = add(at, &current, &request).and_then(|added| match added {
                Added::Already => Ok(()),
                Added::Now(next) => {
                    records.push(self.record(at, id, next.clone())?);
                    current = next;
                    Ok(())
                }
            });
            replies.push((request_id, TransactionResponse::Added(answer)));
        }
    }

    /// Rejects requests that have waited too long.
    pub(super) fn give_up_waiting(&mut self, at: &At, id: &StrBytes) -> Effects<Self> {
        let mut effects = Effects::default();
        let Some(waiting) = self.waiting.get_mut(id) else {
            return effects;
        };
        let refused = waiting.extract_if(.., |it| it.deadline <= at.now);
        let answer = || TransactionResponse::Added(Err(ErrorCode::ConcurrentTransactions));
        effects
            .replies
            .extend(refused.map(|it| (it.request_id, answer())));
        match waiting.iter().map(|it| it.deadline).min() {
            Some(next) => self.timers.schedule(Timer::Waiting(id.clone()), next),
            None => drop(self.waiting.remove(id)),
        }
        effects
    }

    /// Whether the transaction includes each partition. The partition's log checks again that the
    /// transaction is open.
    pub(super) fn verify_partitions(&self, request: &AddPartitions) -> Result<Verified, ErrorCode> {
        let current = self
            .transactions
            .get(&request.id)
            .ok_or(ErrorCode::InvalidProducerIdMapping)?;
        check_producer(current, request.producer)?;
        let verify = |partition: &TopicPartition| {
            let absent = !current.partitions.contains(partition);
            (
                partition.clone(),
                absent.then_some(ErrorCode::TransactionAbortable),
            )
        };
        Ok(request.partitions.iter().map(verify).collect())
    }
}

fn refuse(id: RequestId, error: ErrorCode) -> Effects<TransactionShard> {
    Effects::reply(id, TransactionResponse::Added(Err(error)))
}

fn add(
    at: &At,
    current: &TransactionMetadata,
    request: &AddPartitions,
) -> Result<Added, ErrorCode> {
    check_producer(current, request.producer)?;
    if current.state == TransactionState::Ongoing
        && request.partitions.is_subset(&current.partitions)
    {
        return Ok(Added::Already);
    }
    let next = current.add_partitions(&request.partitions, request.transaction_version, at.wall_ms);
    Ok(Added::Now(next))
}

/// Checks that `producer` owns the id, and that its previous transaction is not still ending.
fn check_producer(current: &TransactionMetadata, producer: Producer) -> Result<(), ErrorCode> {
    let is_prepared = current.state.is_prepared();
    // If the epochs are exhausted, the producer learns its next id from the EndTxn response, before
    // that id is stored.
    let next = Producer {
        id: current.next_producer_id,
        epoch: 0,
    };
    if is_prepared && next.id != NO_PRODUCER_ID && producer == next {
        return Err(ErrorCode::ConcurrentTransactions);
    }
    match current.producer() {
        it if it.id != producer.id => Err(ErrorCode::InvalidProducerIdMapping),
        it if it.epoch != producer.epoch => Err(ErrorCode::ProducerFenced),
        _ if is_prepared => Err(ErrorCode::ConcurrentTransactions),
        _ => Ok(()),
    }
}
