//! EndTxn (`TransactionCoordinator.endTransaction`, `endTransactionWithTV1`). Pure.
//!
//! There are two protocol versions. With version 2 (KIP-890), every end increments the epoch, so
//! the epoch alone identifies a retry: `stored = requested + 1`, or epoch 0 of the next producer id
//! if the epochs were exhausted. With version 1, a retry looks like a new request, and a delayed
//! one may end a later transaction. This is a known weakness of version 1.

use super::config::EPOCH_BUMP_SINCE;
use super::init_producer_id::next_producer_id;
use super::metadata::{TransactionMetadata, is_exhausted};
use super::request::{EndTransaction, Refused};
use super::shard::TransactionShard;
use super::state::TransactionState::*;
use crate::shard::{At, Effects, Producer, RequestId, TransactionResult, Write};
use kafka_protocol::protocol::StrBytes;
use klamm_base::ErrorCode;
use klamm_base::ids::{ProducerEpoch, ProducerId, TimestampMs};

#[derive(Debug)]
enum Ending {
    /// The transaction has already ended with this result.
    Already,
    Decided(TransactionMetadata),
}

impl TransactionShard {
    pub(super) fn end_transaction(
        &mut self,
        at: &At,
        id: RequestId,
        request: &EndTransaction,
    ) -> Effects<Self> {
        let Some((name, current)) = self.transactions.get_key_value(&request.id) else {
            return Effects::reply(
                id,
                Err(Refused::Error(ErrorCode::InvalidProducerIdMapping)).into(),
            );
        };
        // If the cluster has not enabled version 2, its log cannot store the fields for it.
        let request = EndTransaction {
            transaction_version: request
                .transaction_version
                .min(self.config.transaction_version),
            ..request.clone()
        };
        let ending = match request.transaction_version {
            EPOCH_BUMP_SINCE.. => end_and_bump(current, &request, at.wall_ms),
            _ => end(current, &request, at.wall_ms),
        };
        match ending {
            Ok(Ending::Already) => Effects::reply(id, Ok(current.producer()).into()),
            Ok(Ending::Decided(next)) => {
                // The producer continues with this id and epoch after the markers are written.
                let producer = next.complete(at.wall_ms).producer();
                let name = name.clone();
                self.prepare(at, id, &name, next, producer)
            }
            Err(refused) => Effects::reply(id, Err(refused).into()),
        }
    }

    /// Aborts a transaction that has timed out, unless it has ended meanwhile.
    pub(super) fn fence_timed_out(
        &mut self,
        at: &At,
        id: RequestId,
        name: &StrBytes,
        producer: Producer,
        fresh: Option<ProducerId>,
    ) -> Effects<Self> {
        let version = self.config.transaction_version;
        let current = self
            .transactions
            .get(name)
            .filter(|it| it.producer() == producer && it.is_timed_out(at.now));
        let Some(current) = current else {
            return Effects::reply(id, Ok(producer).into());
        };
        let next = match next_producer_id(current, version, fresh) {
            Ok(next_id) => current.fence(version, next_id, at.wall_ms),
            Err(refused) => return Effects::reply(id, Err(refused).into()),
        };
        tracing::info!(transactional_id = %name, producer_id = producer.id, "a transaction timed out and is aborted");
        self.prepare(at, id, name, next, producer)
    }

    /// Stores the outcome of a transaction, and replies with `producer`.
    fn prepare(
        &mut self,
        at: &At,
        id: RequestId,
        name: &StrBytes,
        next: TransactionMetadata,
        producer: Producer,
    ) -> Effects<Self> {
        match self.record(at, name, next) {
            Ok(record) => Effects {
                write: Write::Records(vec![record]),
                replies: vec![(id, Ok(producer).into())],
            },
            Err(error) => Effects::reply(id, Err(Refused::Error(error)).into()),
        }
    }
}

/// EndTxn of version 1 clients.
fn end(
    current: &TransactionMetadata,
    request: &EndTransaction,
    now: TimestampMs,
) -> Result<Ending, Refused> {
    let EndTransaction {
        producer,
        result,
        transaction_version,
        ..
    } = *request;
    if current.producer_id != producer.id {
        return Err(ErrorCode::InvalidProducerIdMapping.into());
    }
    if current.producer_epoch != producer.epoch {
        return Err(ErrorCode::ProducerFenced.into());
    }
    if current.state.is_prepared() {
        return Err(ErrorCode::ConcurrentTransactions.into());
    }
    match (current.state, result) {
        (Ongoing, _) => Ok(Ending::Decided(current.prepare(
            result,
            transaction_version,
            -1,
            now,
        ))),
        (CompleteCommit, TransactionResult::Commit) | (CompleteAbort, TransactionResult::Abort) => {
            Ok(Ending::Already)
        }
        _ => Err(ErrorCode::InvalidTxnState.into()),
    }
}

/// EndTxn of version 2 clients.
fn end_and_bump(
    current: &TransactionMetadata,
    request: &EndTransaction,
    now: TimestampMs,
) -> Result<Ending, Refused> {
    let EndTransaction {
        producer,
        result,
        transaction_version,
        fresh,
        ..
    } = *request;
    // The producer already has its next epoch or producer id, but these are stored only after the
    // markers are written. Until then, the request cannot be validated.
    if current.state.is_prepared() {
        return Err(ErrorCode::ConcurrentTransactions.into());
    }
    let stored = current.producer();
    let is_current = stored.epoch == producer.epoch;
    // If the last end did not increment the epoch, this request cannot be its retry: a version 1
    // client has taken the id with the next epoch.
    let bumped = current.client_transaction_version >= EPOCH_BUMP_SINCE;
    let repeats_bump = bumped && producer.epoch.checked_add(1) == Some(stored.epoch);
    let repeats_overflow = bumped
        && current.previous_producer_id == producer.id
        && is_last(producer.epoch)
        && stored.epoch == 0;
    if stored.id != producer.id && !repeats_overflow {
        return Err(ErrorCode::InvalidProducerIdMapping.into());
    }
    let is_valid = match current.state {
        CompleteCommit | CompleteAbort => repeats_bump || repeats_overflow || is_current,
        _ => is_current,
    };
    if !is_valid {
        return Err(ErrorCode::ProducerFenced.into());
    }
    let repeats = repeats_bump || repeats_overflow;
    let decide = || {
        let next_id = next_producer_id(current, transaction_version, fresh)?;
        Ok(Ending::Decided(current.prepare(
            result,
            transaction_version,
            next_id,
            now,
        )))
    };
    match (current.state, result) {
        (Ongoing, _) => decide(),
        (CompleteCommit, TransactionResult::Commit) if repeats => Ok(Ending::Already),
        (CompleteAbort, TransactionResult::Abort) if repeats => Ok(Ending::Already),
        // The coordinator aborted the transaction first and fenced the producer. Kafka 4.4.0
        // returns INVALID_TXN_STATE, which clients treat as a bug of their own (KAFKA-20785).
        (CompleteAbort, TransactionResult::Commit) if repeats => {
            Err(ErrorCode::ProducerFenced.into())
        }
        // No partition was added since the last end, so there is nothing to abort. The client
        // cannot know that.
        (Empty | CompleteCommit | CompleteAbort, TransactionResult::Abort) if !repeats => decide(),
        _ => Err(ErrorCode::InvalidTxnState.into()),
    }
}

/// Whether this is the last epoch that clients can get.
fn is_last(epoch: ProducerEpoch) -> bool {
    is_exhausted(epoch) && epoch < ProducerEpoch::MAX
}
