//! The state of one transactional id and its transitions (Kafka's `TransactionMetadata`). Pure: a
//! transition takes the current state and returns the next, which takes effect when its record is
//! replayed.
//!
//! Invariants:
//! - `state.may_become(next.state)` for every transition;
//! - `producer_epoch` never decreases for the same `producer_id`, and starts at 0 with a new one;
//! - `partitions` is empty unless a transaction is open or ending;
//! - an epoch is *exhausted* at 32766. Clients never get 32767, so that a producer can always be
//!   fenced.

use std::collections::BTreeSet;
use std::time::Duration;

use super::config::EPOCH_BUMP_SINCE;
use super::state::TransactionState::{self, *};
use crate::shard::{Producer, TransactionResult};
use klamm_base::ErrorCode;
use klamm_base::ids::{
    NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_TIMESTAMP, ProducerEpoch, ProducerId, TimestampMs,
    TopicPartition,
};
use klamm_base::time::Mono;

/// Whether this is the last epoch that clients can get.
pub fn is_exhausted(epoch: ProducerEpoch) -> bool {
    epoch >= ProducerEpoch::MAX - 1
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionMetadata {
    pub producer_id: ProducerId,
    /// The producer id before the last change. A retry may still send it.
    pub previous_producer_id: ProducerId,
    /// The producer id after the markers are written, if the epochs of the current one are
    /// exhausted.
    pub next_producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The epoch before the last increment that the producer itself requested. It distinguishes a
    /// retry from a fenced producer. The log has it from `transaction.version` 1 on.
    pub last_producer_epoch: ProducerEpoch,
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub partitions: BTreeSet<TopicPartition>,
    /// When the open transaction times out. Uses the monotonic clock, so that changes of the wall
    /// clock have no effect. Not in the log: see [`Self::start_timeout`].
    pub deadline: Option<Mono>,
    /// Start of the transaction; −1 if there is none.
    pub start_timestamp: TimestampMs,
    pub last_update_timestamp: TimestampMs,
    /// Level of `transaction.version` that the client used for the last transition.
    pub client_transaction_version: i16,
}

impl TransactionMetadata {
    /// A new transactional id. Its first transition is [`Self::increment_epoch`], which sets epoch
    /// 0.
    pub fn new(producer_id: ProducerId, timeout_ms: i32, now: TimestampMs) -> Self {
        Self {
            producer_id,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            last_producer_epoch: NO_PRODUCER_EPOCH,
            timeout_ms,
            state: Empty,
            partitions: BTreeSet::new(),
            deadline: None,
            start_timestamp: NO_TIMESTAMP,
            last_update_timestamp: now,
            client_transaction_version: 0,
        }
    }

    pub fn producer(&self) -> Producer {
        Producer {
            id: self.producer_id,
            epoch: self.producer_epoch,
        }
    }

    pub fn is_epoch_exhausted(&self) -> bool {
        is_exhausted(self.producer_epoch)
    }

    /// Whether the transaction has exceeded the timeout of its producer.
    pub fn is_timed_out(&self, now: Mono) -> bool {
        self.deadline.is_some_and(|deadline| deadline < now)
    }

    /// Starts the timeout of an open transaction, unless it is already running. A new leader
    /// restarts the full timeout of all transactions in its log. It knows only the wall-clock time
    /// of their start, and the clock may have been wrong.
    pub fn start_timeout(&mut self, now: Mono) {
        if self.state == Ongoing {
            self.deadline
                .get_or_insert(now + Duration::from_millis(self.timeout_ms.max(0) as u64));
        }
    }

    fn step(&self, state: TransactionState, now: TimestampMs) -> Self {
        assert!(
            self.state.may_become(state),
            "{:?} does not become {state:?}",
            self.state
        );
        Self {
            deadline: self.deadline.filter(|_| state == Ongoing),
            state,
            last_update_timestamp: now,
            ..self.clone()
        }
    }

    /// A producer takes the id, or continues after an error (KIP-360). `expected` is the epoch that
    /// the producer sends as its current one.
    ///
    /// # Errors
    /// PRODUCER_FENCED if another producer has taken the id since.
    pub fn increment_epoch(
        &self,
        timeout_ms: i32,
        expected: Option<ProducerEpoch>,
        now: TimestampMs,
    ) -> Result<Self, ErrorCode> {
        let (epoch, last) = match expected {
            None => (self.bumped(), NO_PRODUCER_EPOCH),
            Some(epoch)
                if self.producer_epoch == NO_PRODUCER_EPOCH || epoch == self.producer_epoch =>
            {
                (self.bumped(), self.producer_epoch)
            }
            // The response to an earlier request was lost. No other producer has taken the id
            // since, because that would have cleared the last epoch.
            Some(epoch) if epoch == self.last_producer_epoch => {
                (self.producer_epoch, self.last_producer_epoch)
            }
            Some(_) => return Err(ErrorCode::ProducerFenced),
        };
        Ok(self.initialized(self.producer_id, epoch, last, timeout_ms, now))
    }

    fn bumped(&self) -> ProducerEpoch {
        self.producer_epoch
            .checked_add(1)
            .expect("an exhausted epoch gives way to a new producer id")
    }

    /// The epochs are exhausted, so the producer gets a new id. `keep_last` if the request
    /// contained its current epoch.
    pub fn rotate_producer_id(
        &self,
        producer_id: ProducerId,
        timeout_ms: i32,
        keep_last: bool,
        now: TimestampMs,
    ) -> Self {
        let last = if keep_last {
            self.producer_epoch
        } else {
            NO_PRODUCER_EPOCH
        };
        self.initialized(producer_id, 0, last, timeout_ms, now)
    }

    fn initialized(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        last: ProducerEpoch,
        timeout_ms: i32,
        now: i64,
    ) -> Self {
        Self {
            producer_id,
            previous_producer_id: self.producer_id,
            next_producer_id: NO_PRODUCER_ID,
            producer_epoch: epoch,
            last_producer_epoch: last,
            timeout_ms,
            partitions: BTreeSet::new(),
            start_timestamp: NO_TIMESTAMP,
            ..self.step(Empty, now)
        }
    }

    /// Starts or continues the transaction with these partitions.
    pub fn add_partitions(
        &self,
        added: &BTreeSet<TopicPartition>,
        transaction_version: i16,
        now: TimestampMs,
    ) -> Self {
        let start_timestamp = if self.state == Ongoing {
            self.start_timestamp
        } else {
            now
        };
        let mut next = Self {
            start_timestamp,
            client_transaction_version: transaction_version,
            ..self.step(Ongoing, now)
        };
        next.partitions.extend(added.iter().cloned());
        next
    }

    /// Decides the outcome. From version 2 on this increments the epoch, so that no delayed request
    /// of the producer can join a later transaction. If the epoch is exhausted, `next_producer_id`
    /// is required.
    pub fn prepare(
        &self,
        result: TransactionResult,
        transaction_version: i16,
        next_producer_id: ProducerId,
        now: TimestampMs,
    ) -> Self {
        let state = match result {
            TransactionResult::Commit => PrepareCommit,
            TransactionResult::Abort => PrepareAbort,
        };
        // An abort without partitions starts and ends at the same time.
        let start_timestamp = if self.state == Ongoing {
            self.start_timestamp
        } else {
            now
        };
        let (producer_epoch, last_producer_epoch) = match transaction_version >= EPOCH_BUMP_SINCE {
            true => (self.producer_epoch.saturating_add(1), self.producer_epoch),
            false => (self.producer_epoch, self.last_producer_epoch),
        };
        Self {
            producer_epoch,
            last_producer_epoch,
            next_producer_id,
            start_timestamp,
            client_transaction_version: transaction_version,
            ..self.step(state, now)
        }
    }

    /// Aborts the open transaction on behalf of the broker, because it has timed out or another
    /// producer takes the id. This increments the epoch in every version. The old producer does not
    /// learn the new epoch, so its next request is fenced.
    pub fn fence(
        &self,
        transaction_version: i16,
        next_producer_id: ProducerId,
        now: TimestampMs,
    ) -> Self {
        let prepared = self.prepare(
            TransactionResult::Abort,
            transaction_version,
            next_producer_id,
            now,
        );
        Self {
            producer_epoch: self.producer_epoch.saturating_add(1),
            last_producer_epoch: NO_PRODUCER_EPOCH,
            ..prepared
        }
    }

    /// Completes the transaction after all markers are written.
    pub fn complete(&self, now: TimestampMs) -> Self {
        let state = if self.state == PrepareCommit {
            CompleteCommit
        } else {
            CompleteAbort
        };
        let mut next = Self {
            partitions: BTreeSet::new(),
            next_producer_id: NO_PRODUCER_ID,
            ..self.step(state, now)
        };
        if self.client_transaction_version >= EPOCH_BUMP_SINCE {
            next.previous_producer_id = self.producer_id;
            if self.next_producer_id != NO_PRODUCER_ID {
                next.producer_id = self.next_producer_id;
                next.producer_epoch = 0;
            }
        }
        next
    }

    /// The outcome of the transaction while its markers are written.
    pub fn result(&self) -> Option<TransactionResult> {
        match self.state {
            PrepareCommit => Some(TransactionResult::Commit),
            PrepareAbort => Some(TransactionResult::Abort),
            _ => None,
        }
    }
}
