//! The transactions of a partition: which are open, which are completed but not yet replicated, and
//! which producers may start one.
//!
//! Invariants: `first_unstable_offset ≤ first_undecided_offset`; a completed transaction is
//! unstable until the high watermark is above its marker; if verification is enabled, a
//! transaction's first batch is appended only with the guard of its verification (KIP-890).

use super::ProducerStateManager;
use super::append::{CompletedTxn, ProducerStateError, TxnMetadata};
use super::verification::{FirstOfTransaction, VerificationGuard, VerificationState};
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{NO_TIMESTAMP, Offset, ProducerEpoch, ProducerId, TimestampMs};
use klamm_protocol::record::batch::BatchHeader;

/// A transaction is late if its producer has been silent for the maximum transaction timeout plus
/// this time.
pub const LATE_TRANSACTION_BUFFER_MS: i64 = 5 * 60 * 1000;

impl ProducerStateManager {
    /// The last stable offset after `txn` is complete, ignoring replication; for its entry in the
    /// transaction index. A follower applies several batches at once, so open transactions may begin
    /// after the marker. They do not count.
    pub fn last_stable_offset(&self, txn: &CompletedTxn) -> Offset {
        let after_marker = txn.last_offset + 1;
        let mut open = self.ongoing.values();
        if has_bug(Bug::WrongTransactionIndex) {
            let next = open.find(|open| open.producer_id != txn.producer_id);
            return next.map_or(after_marker, |open| open.first_offset);
        }
        let next = open.find(|open| open.first_offset != txn.first_offset);
        next.map_or(after_marker, |open| open.first_offset.min(after_marker))
    }

    /// Marks a transaction as completed. It stays unstable until the high watermark is above its
    /// marker.
    ///
    /// # Panics
    /// If the transaction is not open.
    pub fn complete_txn(&mut self, txn: &CompletedTxn) {
        let open = self.ongoing.remove(&txn.first_offset);
        let open = open.unwrap_or_else(|| panic!("{txn:?} was completed but not open"));
        self.unreplicated.insert(
            txn.first_offset,
            TxnMetadata {
                last_offset: Some(txn.last_offset),
                ..open
            },
        );
    }

    /// The first offset that read_committed consumers cannot read yet, if it is below the high
    /// watermark.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let firsts = [&self.ongoing, &self.unreplicated]
            .map(|txns| txns.first_key_value().map(|(offset, _)| *offset));
        firsts.into_iter().flatten().min()
    }

    /// First offset of the oldest open transaction.
    #[cfg(test)]
    pub fn first_undecided_offset(&self) -> Option<Offset> {
        self.ongoing.first_key_value().map(|(offset, _)| *offset)
    }

    /// Whether a transaction of the producer lacks a committed marker.
    pub fn has_unstable_transaction(&self, producer_id: ProducerId) -> bool {
        let mut unstable = self.ongoing.values().chain(self.unreplicated.values());
        unstable.any(|txn| txn.producer_id == producer_id)
    }

    /// Open transactions, oldest first.
    pub fn ongoing(&self) -> impl Iterator<Item = &TxnMetadata> {
        self.ongoing.values()
    }

    /// Removes completed transactions whose marker is below `high_watermark`: they are stable.
    pub fn on_high_watermark_updated(&mut self, high_watermark: Offset) {
        self.unreplicated
            .retain(|_, txn| txn.last_offset.is_none_or(|last| last >= high_watermark));
    }

    /// Whether the producer of the oldest open transaction has been silent for too long (KIP-664).
    pub fn has_late_transaction(&self, now: TimestampMs, max_transaction_timeout_ms: i64) -> bool {
        let oldest = self
            .ongoing
            .values()
            .next()
            .and_then(|txn| self.entry(txn.producer_id));
        let last = oldest.map_or(NO_TIMESTAMP, |entry| entry.last_timestamp);
        last > 0
            && now - last > max_transaction_timeout_ms.saturating_add(LATE_TRANSACTION_BUFFER_MS)
    }

    /// Whether this producer has an open transaction in this epoch.
    pub fn has_ongoing_transaction(&self, producer_id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.entry(producer_id)
            .is_some_and(|entry| entry.epoch == epoch && entry.txn_first_offset.is_some())
    }

    /// Starts the verification of a transactional batch. `None` if its transaction is already open
    /// here. Otherwise the caller must ask the coordinator and then pass the guard to
    /// [`Self::check_verified`] (`UnifiedLog.maybeStartTransactionVerification`).
    pub fn start_verification(
        &mut self,
        batch: &FirstOfTransaction,
        now: TimestampMs,
    ) -> Result<Option<VerificationGuard>, ProducerStateError> {
        let FirstOfTransaction {
            producer_id,
            epoch,
            sequence,
            supports_epoch_bump,
        } = *batch;
        self.check_not_stale(producer_id, epoch)?;
        if self.has_ongoing_transaction(producer_id, epoch) {
            return Ok(None);
        }
        let made = &mut self.verifications_made;
        let state = self.verifications.entry(producer_id).or_insert_with(|| {
            *made += 1;
            let guard = VerificationGuard::nth(*made);
            VerificationState {
                guard,
                started: now,
                lowest_sequence: sequence,
                epoch,
                supports_epoch_bump,
            }
        });
        state.also_for(sequence, epoch);
        Ok(Some(state.guard))
    }

    /// The pending verification of a producer.
    pub fn verification(&self, producer_id: ProducerId) -> Option<&VerificationState> {
        self.verifications.get(&producer_id)
    }

    /// Rejects a transactional batch of a client or coordinator if its transaction is neither open
    /// here nor verified with `guard`. Call it before [`Self::stage`] if
    /// `transaction.partition.verification.enable` is set.
    pub fn check_verified(
        &self,
        header: &BatchHeader,
        guard: Option<VerificationGuard>,
    ) -> Result<(), ProducerStateError> {
        let producer_id = header.producer_id;
        if !header.is_transactional()
            || header.is_control()
            || self.has_ongoing_transaction(producer_id, header.producer_epoch)
        {
            return Ok(());
        }
        self.check_not_stale(producer_id, header.producer_epoch)?;
        let verified =
            guard.is_some() && guard == self.verification(producer_id).map(|state| state.guard);
        if verified {
            Ok(())
        } else {
            Err(ProducerStateError::NotVerified { producer_id })
        }
    }

    /// Rejects a lower epoch. Checked first, even if the transaction is already completed, because
    /// clients can recover from this error.
    fn check_not_stale(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<(), ProducerStateError> {
        match self.entry(producer_id) {
            Some(entry) if epoch < entry.epoch => {
                let (offset, current) = (self.map_end_offset, entry.epoch);
                Err(ProducerStateError::InvalidProducerEpoch {
                    producer_id,
                    offset,
                    epoch,
                    current,
                })
            }
            _ => Ok(()),
        }
    }
}
