//! Verification that a producer's transaction includes this partition, requested from the
//! transaction coordinator before the first record (KIP-890; Kafka's `VerificationGuard`,
//! `VerificationStateEntry`).
//!
//! The partition creates a guard, asks the coordinator, and passes the guard to the append. The
//! transaction's marker removes the guard. Every guard is unique, so a late response about an
//! earlier transaction is not accepted.

use std::num::NonZeroU64;

use super::entry::ProducerStateEntry;
use super::origin::AppendOrigin;
use klamm_base::ids::{ProducerEpoch, ProducerId, TimestampMs};

/// Identifies a verification; unique per partition while the process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard(NonZeroU64);

impl VerificationGuard {
    pub(super) fn nth(count: u64) -> Self {
        Self(NonZeroU64::MIN.saturating_add(count))
    }
}

/// A batch that may be the first one of its transaction in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstOfTransaction {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    /// −1 for coordinators, which use no sequence numbers.
    pub sequence: i32,
    /// Whether the producer uses transactions version 2, where every epoch starts with sequence 0.
    pub supports_epoch_bump: bool,
}

/// A pending verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationState {
    pub guard: VerificationGuard,
    pub started: TimestampMs,
    /// The lowest sequence that requested verification. A batch with a higher sequence must not be
    /// written first: the lower one could then never be appended.
    pub lowest_sequence: i32,
    pub epoch: ProducerEpoch,
    /// Whether the producer uses transactions version 2, where every epoch starts with sequence 0.
    pub supports_epoch_bump: bool,
}

impl VerificationState {
    /// Whether the guard is still valid after an append from `origin` that left the producer in
    /// state `entry`. It is no longer valid once the transaction has its first record here or is
    /// completed. A version 2 marker has a higher epoch than the transaction it completes. If its
    /// epoch is not above the guard's, it completed an earlier transaction, and the verified one
    /// was only waiting for that. An older marker has the epoch of its transaction and also
    /// completes the verified one.
    pub(super) fn outlives(&self, entry: &ProducerStateEntry, origin: AppendOrigin) -> bool {
        let bumps = matches!(
            origin,
            AppendOrigin::Coordinator {
                transaction_version: 2..
            }
        );
        self.supports_epoch_bump
            && bumps
            && entry.txn_first_offset.is_none()
            && entry.epoch <= self.epoch
    }

    /// Adds another batch to a pending verification.
    pub(super) fn also_for(&mut self, sequence: i32, epoch: ProducerEpoch) {
        if epoch > self.epoch {
            self.epoch = epoch;
            self.lowest_sequence = sequence;
        } else if epoch == self.epoch {
            self.lowest_sequence = self.lowest_sequence.min(sequence);
        }
    }
}
