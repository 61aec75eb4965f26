//! InitProducerId: assigns a transactional id to a producer, with a producer id and epoch
//! (`TransactionCoordinator.prepareInitProducerIdTransit`). Pure.
//!
//! Each caller gets a higher epoch, which fences the previous producer. If that producer has an
//! open transaction, it is aborted first: the caller gets CONCURRENT_TRANSACTIONS, retries, and
//! then gets its epoch.

use super::metadata::{TransactionMetadata, is_exhausted};
use super::request::{InitProducerId, Refused};
use super::shard::TransactionShard;
use super::state::TransactionState::*;
use crate::group::record::owned;
use crate::shard::{At, Effects, Producer, RequestId, Write};
use klamm_base::ErrorCode;
use klamm_base::ids::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, TimestampMs};

impl TransactionShard {
    pub(super) fn init_producer_id(
        &mut self,
        at: &At,
        id: RequestId,
        request: &InitProducerId,
    ) -> Effects<Self> {
        let known = self.transactions.get(&request.id).cloned();
        let (next, answer) =
            match initialize(known, request, self.config.transaction_version, at.wall_ms) {
                Ok(Step::Holds(next)) => {
                    let producer = next.producer();
                    (next, Ok(producer))
                }
                Ok(Step::Aborts(next)) => (next, Err(ErrorCode::ConcurrentTransactions.into())),
                Err(refused) => return Effects::reply(id, Err(refused).into()),
            };
        match self.record(at, &owned(&request.id), next) {
            Ok(record) => Effects {
                write: Write::Records(vec![record]),
                replies: vec![(id, answer.into())],
            },
            Err(error) => Effects::reply(id, Err(Refused::Error(error)).into()),
        }
    }
}

enum Step {
    /// The caller owns the id.
    Holds(TransactionMetadata),
    /// The open transaction of the previous producer is aborted.
    Aborts(TransactionMetadata),
}

fn initialize(
    known: Option<TransactionMetadata>,
    request: &InitProducerId,
    transaction_version: i16,
    now: TimestampMs,
) -> Result<Step, Refused> {
    let InitProducerId {
        timeout_ms,
        expected,
        fresh,
        ..
    } = *request;
    let current = match known {
        Some(known) => known,
        None => TransactionMetadata::new(fresh.ok_or(Refused::NeedsProducerId)?, timeout_ms, now),
    };
    // Check this first: the producer may already use its next producer id, which is stored only
    // after the markers are written.
    if current.state.is_prepared() {
        return Err(ErrorCode::ConcurrentTransactions.into());
    }
    if !expected.is_none_or(|expected| may_be_holder(&current, expected)) {
        return Err(ErrorCode::ProducerFenced.into());
    }
    let is_used_up = current.is_epoch_exhausted()
        && expected.is_none_or(|it| it.epoch == current.producer_epoch);
    let is_too_low = expected.is_none() && current.producer_id < request.lowest_id;
    match current.state {
        Ongoing => {
            let next_id = next_producer_id(&current, transaction_version, fresh)?;
            Ok(Step::Aborts(current.fence(
                transaction_version,
                next_id,
                now,
            )))
        }
        _ if is_used_up || is_too_low => {
            let fresh = fresh.ok_or(Refused::NeedsProducerId)?;
            Ok(Step::Holds(current.rotate_producer_id(
                fresh,
                timeout_ms,
                expected.is_some(),
                now,
            )))
        }
        _ => Ok(Step::Holds(current.increment_epoch(
            timeout_ms,
            expected.map(|it| it.epoch),
            now,
        )?)),
    }
}

/// Whether the id and epoch that a producer sends are plausible. It must send the current producer
/// id, or the previous one if its epochs were exhausted and the response with the new id was lost.
/// For a new transactional id, everything is plausible.
fn may_be_holder(current: &TransactionMetadata, expected: Producer) -> bool {
    current.producer_epoch == NO_PRODUCER_EPOCH
        || expected.id == current.producer_id
        || (expected.id == current.previous_producer_id && is_exhausted(expected.epoch))
}

/// The next producer id, if this step exhausts the epochs of the current one.
pub(super) fn next_producer_id(
    current: &TransactionMetadata,
    transaction_version: i16,
    fresh: Option<i64>,
) -> Result<i64, Refused> {
    let bumps = transaction_version >= super::config::EPOCH_BUMP_SINCE;
    if bumps && current.is_epoch_exhausted() {
        fresh.ok_or(Refused::NeedsProducerId)
    } else {
        Ok(NO_PRODUCER_ID)
    }
}
