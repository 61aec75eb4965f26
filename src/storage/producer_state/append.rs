//! Checks whether a producer may append a batch, and computes its new state (Kafka's
//! `ProducerAppendInfo`). Pure.
//!
//! The rules for a producer with known state:
//! - the batch's epoch must not be lower: otherwise INVALID_PRODUCER_EPOCH (never PRODUCER_FENCED,
//!   so that the client can abort the transaction and continue);
//! - a higher epoch starts with sequence 0, and the same epoch continues with the next sequence:
//!   otherwise OUT_OF_ORDER_SEQUENCE_NUMBER;
//! - while a transaction is open, every batch must belong to it: otherwise INVALID_TXN_STATE;
//! - a marker must not come from an older coordinator than the previous one: otherwise
//!   TRANSACTION_COORDINATOR_FENCED.
//!
//! Replicated batches are recorded without these checks: the leader has already checked them.

use smallvec::SmallVec;

use super::entry::{BatchMetadata, ProducerStateEntry};
use super::origin::AppendOrigin;
use super::verification::VerificationState;
use klamm_base::ErrorCode;
use klamm_base::ids::*;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};

/// Why a producer may not append a batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerStateError {
    #[error(
        "Epoch of producer {producer_id} at offset {offset} is {epoch}, but the last seen epoch is {current}"
    )]
    InvalidProducerEpoch {
        producer_id: ProducerId,
        offset: Offset,
        epoch: ProducerEpoch,
        current: ProducerEpoch,
    },
    #[error(
        "Out of order sequence number for producer {producer_id} at offset {offset}: {sequence} (incoming), {reason}"
    )]
    OutOfOrderSequence {
        producer_id: ProducerId,
        offset: Offset,
        sequence: i32,
        reason: SequenceReason,
    },
    #[error("Expected transactional write from producer {producer_id} at offset {offset}")]
    NotTransactional {
        producer_id: ProducerId,
        offset: Offset,
    },
    #[error("Record of producer {producer_id} was not part of an ongoing transaction")]
    NotVerified { producer_id: ProducerId },
    #[error(
        "Invalid coordinator epoch for producer {producer_id} at offset {offset}: {epoch} (zombie), {current} (current)"
    )]
    TransactionCoordinatorFenced {
        producer_id: ProducerId,
        offset: Offset,
        epoch: i32,
        current: i32,
    },
}

/// What the sequence number was compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceReason {
    #[error("{0} (current end sequence number)")]
    NotNext(i32),
    #[error("expected 0 for the new epoch {epoch} after {current}")]
    NewEpoch {
        epoch: ProducerEpoch,
        current: ProducerEpoch,
    },
    #[error("{0} (earliest seen sequence)")]
    AboveLowestSeen(i32),
    #[error("expected 0 for a transactional producer with no existing state")]
    NoState,
}

impl ProducerStateError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            Self::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Self::NotTransactional { .. } | Self::NotVerified { .. } => ErrorCode::InvalidTxnState,
            Self::TransactionCoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}

/// A producer's transaction in this partition, open or just completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnMetadata {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// Offset of the marker, once written.
    pub last_offset: Option<Offset>,
}

/// A transaction whose marker has been appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedTxn {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// Offset of the marker.
    pub last_offset: Offset,
    pub aborted: bool,
}

/// The state of one producer after the pending append.
#[derive(Clone, Debug)]
pub(super) struct ProducerAppendInfo {
    pub producer_id: ProducerId,
    origin: AppendOrigin,
    verification: Option<VerificationState>,
    /// Epoch and last sequence before this append.
    before: (ProducerEpoch, i32),
    pub updated: ProducerStateEntry,
    pub started: SmallVec<TxnMetadata, 1>,
    /// Whether the append contains a transactional batch, which uses up the verification.
    pub transactional: bool,
}

impl ProducerAppendInfo {
    pub fn new(
        producer_id: ProducerId,
        origin: AppendOrigin,
        current: Option<&ProducerStateEntry>,
        verification: Option<VerificationState>,
    ) -> Self {
        let (before, updated) = match current {
            Some(entry) => (
                (entry.epoch, entry.last_sequence()),
                entry.without_batches(),
            ),
            None => (
                (NO_PRODUCER_EPOCH, NO_SEQUENCE),
                ProducerStateEntry::default(),
            ),
        };
        Self {
            producer_id,
            origin,
            verification,
            before,
            updated,
            started: SmallVec::new(),
            transactional: false,
        }
    }

    /// Adds a data batch; `header.base_offset` must be its offset in the log.
    pub fn append_data(&mut self, header: &BatchHeader) -> Result<(), ProducerStateError> {
        let (producer_id, offset) = (self.producer_id, header.base_offset);
        self.check_epoch(header.producer_epoch, offset, false)?;
        if self.origin == AppendOrigin::Client {
            self.check_sequence(header.producer_epoch, header.base_sequence, offset)?;
        }
        // The source of a mirror may clear the flag of a committed batch before the mirror has the marker.
        let is_copied = self.origin == AppendOrigin::Replication;
        if self.updated.txn_first_offset.is_some() && !header.is_transactional() && !is_copied {
            return Err(ProducerStateError::NotTransactional {
                producer_id,
                offset,
            });
        }
        self.updated
            .push(header.producer_epoch, BatchMetadata::of(header));
        if header.is_transactional() {
            self.transactional = true;
            // Compaction empties only batches of finished transactions, whose markers may be gone.
            if self.updated.txn_first_offset.is_none() && header.record_count > 0 {
                self.updated.txn_first_offset = Some(offset);
                self.started.push(TxnMetadata {
                    producer_id,
                    first_offset: offset,
                    last_offset: None,
                });
            }
        }
        Ok(())
    }

    /// Adds a transaction marker. It completes only a transaction that has records in this
    /// partition; other transactions are not added to the transaction index.
    pub fn append_marker(
        &mut self,
        marker: &EndTransactionMarker,
        epoch: ProducerEpoch,
        offset: Offset,
        timestamp: TimestampMs,
    ) -> Result<Option<CompletedTxn>, ProducerStateError> {
        let producer_id = self.producer_id;
        self.check_epoch(epoch, offset, true)?;
        let current = self.updated.coordinator_epoch;
        if marker.coordinator_epoch < current {
            if self.origin != AppendOrigin::Replication {
                let epoch = marker.coordinator_epoch;
                return Err(ProducerStateError::TransactionCoordinatorFenced {
                    producer_id,
                    offset,
                    epoch,
                    current,
                });
            }
            tracing::info!(
                producer_id,
                offset,
                epoch = marker.coordinator_epoch,
                current,
                "replicated marker of an older coordinator"
            );
        }
        let aborted = marker.result == TransactionResult::Abort;
        let completed = self.updated.txn_first_offset.take();
        self.updated.set_epoch(epoch);
        self.updated.coordinator_epoch = marker.coordinator_epoch;
        self.updated.last_timestamp = timestamp;
        self.transactional = true;
        Ok(completed.map(|first_offset| CompletedTxn {
            producer_id,
            first_offset,
            last_offset: offset,
            aborted,
        }))
    }

    fn check_epoch(
        &self,
        epoch: ProducerEpoch,
        offset: Offset,
        marker: bool,
    ) -> Result<(), ProducerStateError> {
        let current = self.updated.epoch;
        let bumped = marker
            && matches!(
                self.origin,
                AppendOrigin::Coordinator {
                    transaction_version: 2..
                }
            );
        // A marker that increments the epoch must be above all earlier epochs, unless it is a retry
        // or the epoch has reached its maximum.
        let again = epoch == current
            && (self.updated.txn_first_offset.is_none() || epoch == ProducerEpoch::MAX);
        if epoch > current || (epoch == current && (!bumped || again)) {
            return Ok(());
        }
        let producer_id = self.producer_id;
        if self.origin == AppendOrigin::Replication {
            tracing::warn!(
                producer_id,
                offset,
                epoch,
                current,
                "replicated batch of an older producer epoch"
            );
            return Ok(());
        }
        Err(ProducerStateError::InvalidProducerEpoch {
            producer_id,
            offset,
            epoch,
            current,
        })
    }

    fn check_sequence(
        &self,
        epoch: ProducerEpoch,
        sequence: i32,
        offset: Offset,
    ) -> Result<(), ProducerStateError> {
        let out_of_order = |reason| {
            Err(ProducerStateError::OutOfOrderSequence {
                producer_id: self.producer_id,
                offset,
                sequence,
                reason,
            })
        };
        let (epoch_before, sequence_before) = self.before;
        if let Some(verification) = &self.verification {
            if verification.supports_epoch_bump && sequence != 0 && sequence_before == NO_SEQUENCE {
                return out_of_order(SequenceReason::NoState);
            }
            if sequence > verification.lowest_sequence {
                return out_of_order(SequenceReason::AboveLowestSeen(
                    verification.lowest_sequence,
                ));
            }
        }
        let current = self.updated.epoch;
        if epoch != current {
            // Without a known epoch, the state has expired or never existed: accept any sequence.
            let fresh = sequence == 0 || current == NO_PRODUCER_EPOCH;
            return if fresh {
                Ok(())
            } else {
                out_of_order(SequenceReason::NewEpoch { epoch, current })
            };
        }
        let last = match self.updated.last_batch() {
            Some(batch) => batch.last_sequence,
            None if epoch == epoch_before => sequence_before,
            None => NO_SEQUENCE,
        };
        let next = if last == i32::MAX { 0 } else { last + 1 };
        if epoch_before == NO_PRODUCER_EPOCH || sequence == next {
            Ok(())
        } else {
            out_of_order(SequenceReason::NotNext(last))
        }
    }
}
