//! The producers of one partition: which batches they may append, which retries are duplicates, and
//! which transactions are open (KIP-98, KIP-890; Kafka's `ProducerStateManager`).
//!
//! Invariants:
//! - the state is derived from the log below `map_end_offset`, without expired producers, and is
//!   the same on every replica;
//! - `last_snapshot_offset ≤ map_end_offset`, and an [`Incomplete`] state gets no snapshot;
//! - the producer of every open transaction is known;
//! - `first_unstable_offset` is the lowest first offset of all transactions that are open or whose
//!   marker is not yet below the high watermark.
//!
//! A partition without producers uses no heap memory here. Time, disk and directory are arguments.

mod append;
mod entry;
pub mod last_record;
mod origin;
mod released;
mod reload;
mod snapshot;
mod transactions;
mod verification;

pub use append::{CompletedTxn, ProducerStateError, SequenceReason, TxnMetadata};
pub use entry::{BatchMetadata, ProducerStateEntry, WINDOW};
pub use origin::AppendOrigin;
pub use snapshot::{
    SUFFIX as SNAPSHOT_SUFFIX, decode as decode_snapshot, file_name as snapshot_file_name,
    offset_of as snapshot_offset_of,
};
pub use transactions::LATE_TRANSACTION_BUFFER_MS;
pub use verification::{FirstOfTransaction, VerificationGuard, VerificationState};

pub use klamm_protocol::record::control::TimedMarker;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use smallvec::SmallVec;

use self::append::ProducerAppendInfo;
use klamm_base::hash::RandomState;
use klamm_base::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use klamm_protocol::record::batch::BatchHeader;

/// The producer state of a partition; see the module.
#[derive(Debug, Default)]
pub struct ProducerStateManager {
    producers: HashMap<ProducerId, ProducerStateEntry, RandomState>,
    verifications: HashMap<ProducerId, VerificationState, RandomState>,
    verifications_made: u64,
    /// Open transactions, by first offset.
    ongoing: BTreeMap<Offset, TxnMetadata>,
    /// Completed transactions whose marker is at or above the high watermark, by first offset.
    unreplicated: BTreeMap<Offset, TxnMetadata>,
    snapshots: BTreeSet<Offset>,
    map_end_offset: Offset,
    last_snapshot_offset: Offset,
    incomplete: Option<Box<Incomplete>>,
}

/// The state lacks batches, because a replay has met damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incomplete {
    /// The first offset that could not be replayed.
    pub offset: Offset,
    /// A marker may be among the lost batches. Otherwise, the state is right about the transactions of
    /// all intact batches.
    pub is_in_doubt: bool,
}

/// Changes to the producer state by one append: staged before the write, applied after it.
#[derive(Debug)]
pub struct ProducerUpdates {
    origin: AppendOrigin,
    infos: SmallVec<ProducerAppendInfo, 1>,
    completed: SmallVec<CompletedTxn, 1>,
}

impl ProducerUpdates {
    pub fn new(origin: AppendOrigin) -> Self {
        Self {
            origin,
            infos: SmallVec::new(),
            completed: SmallVec::new(),
        }
    }

    /// Transactions completed by this append. For each one, in this order and after
    /// [`ProducerStateManager::apply`]: if it was aborted, add it to the transaction index with
    /// [`ProducerStateManager::last_stable_offset`]; then call
    /// [`ProducerStateManager::complete_txn`].
    pub fn completed(&self) -> &[CompletedTxn] {
        &self.completed
    }
}

impl ProducerStateManager {
    /// An empty state for a directory that contains snapshots at these offsets.
    pub fn new(snapshots: impl IntoIterator<Item = Offset>) -> Self {
        Self {
            snapshots: snapshots.into_iter().collect(),
            ..Self::default()
        }
    }

    pub fn producer_count(&self) -> usize {
        self.producers.len()
    }

    /// All producers, in arbitrary order.
    pub fn producers(&self) -> impl ExactSizeIterator<Item = (ProducerId, &ProducerStateEntry)> {
        self.producers.iter().map(|(id, entry)| (*id, entry))
    }

    pub fn entry(&self, producer_id: ProducerId) -> Option<&ProducerStateEntry> {
        self.producers.get(&producer_id)
    }

    /// Whether there are neither producers nor transactions.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.unreplicated.is_empty()
    }

    pub fn incomplete(&self) -> Option<Incomplete> {
        self.incomplete.as_deref().copied()
    }

    /// Adds to what is known about lost batches.
    pub(crate) fn note_incomplete(&mut self, offset: Offset, is_in_doubt: bool) {
        let known = self.incomplete();
        self.incomplete = Some(Box::new(Incomplete {
            offset: known.map_or(offset, |known| known.offset.min(offset)),
            is_in_doubt: is_in_doubt || known.is_some_and(|known| known.is_in_doubt),
        }));
    }

    /// The log offset up to which this state is complete.
    pub fn map_end_offset(&self) -> Offset {
        self.map_end_offset
    }

    /// Call this after every append, including batches without a producer ID.
    pub fn set_map_end_offset(&mut self, offset: Offset) {
        self.map_end_offset = offset;
    }

    /// The earlier batch that a client's `header` repeats. The retry gets the same offsets as the
    /// original and is not appended again.
    pub fn find_duplicate(&self, header: &BatchHeader) -> Option<BatchMetadata> {
        self.entry(header.producer_id)?
            .find_duplicate(header)
            .copied()
    }

    /// Lets a producer in this epoch begin with sequence 0 again.
    pub fn forget_batches(&mut self, id: ProducerId, epoch: ProducerEpoch) {
        if let Some(entry) = self.producers.get_mut(&id).filter(|it| it.epoch == epoch) {
            *entry = entry.without_batches();
        }
    }

    /// Adds a batch to a pending append; `header.base_offset` must be its offset in the log.
    /// `marker` is the first record of a control batch; `None` for data, and for a control batch
    /// emptied by compaction, which changes nothing. Batches without a producer ID change nothing
    /// either.
    pub fn stage(
        &self,
        updates: &mut ProducerUpdates,
        header: &BatchHeader,
        marker: Option<&TimedMarker>,
    ) -> Result<(), ProducerStateError> {
        let id = header.producer_id;
        if !header.has_producer_id() || (header.is_control() && marker.is_none()) {
            return Ok(());
        }
        let at = updates
            .infos
            .iter()
            .position(|info| info.producer_id == id)
            .unwrap_or_else(|| {
                let info = ProducerAppendInfo::new(
                    id,
                    updates.origin,
                    self.entry(id),
                    self.verifications.get(&id).copied(),
                );
                updates.infos.push(info);
                updates.infos.len() - 1
            });
        let info = &mut updates.infos[at];
        match marker {
            None => info.append_data(header)?,
            Some(TimedMarker { marker, timestamp }) => {
                let completed = info.append_marker(
                    marker,
                    header.producer_epoch,
                    header.base_offset,
                    *timestamp,
                )?;
                updates.completed.extend(completed);
            }
        }
        Ok(())
    }

    /// Applies the staged changes after the write.
    pub fn apply(&mut self, updates: &ProducerUpdates) {
        for info in &updates.infos {
            self.producers
                .entry(info.producer_id)
                .or_default()
                .merge(&info.updated);
            self.ongoing
                .extend(info.started.iter().map(|txn| (txn.first_offset, *txn)));
            let used_up =
                |state: &VerificationState| !state.outlives(&info.updated, updates.origin);
            if info.transactional && self.verification(info.producer_id).is_some_and(used_up) {
                self.verifications.remove(&info.producer_id);
            }
        }
    }

    /// Removes producers without an open transaction that were idle for `expiration_ms`
    /// (`producer.id.expiration.ms`), and verifications that were never used.
    pub fn remove_expired(&mut self, now: TimestampMs, expiration_ms: i64) {
        self.producers
            .retain(|_, entry| !is_expired(entry, now, expiration_ms));
        self.verifications
            .retain(|_, state| now.saturating_sub(state.started) < expiration_ms);
        self.producers.shrink_to(self.producers.len() * 3 / 2);
    }
}

fn is_expired(entry: &ProducerStateEntry, now: TimestampMs, expiration_ms: i64) -> bool {
    entry.txn_first_offset.is_none() && now.saturating_sub(entry.last_timestamp) >= expiration_ms
}

#[cfg(test)]
mod tests;
