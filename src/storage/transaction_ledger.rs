//! Derives the aborted transactions of a log from its batches, and judges a transaction index by them.
//! The index has no checksum.
//!
//! Retention and compaction remove batches, so the ledger may miss the start of a transaction, or the
//! marker before it. It accepts every entry that gives readers the right answer for what is left.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use super::producer_state::{ProducerStateManager, TxnMetadata};
use super::transaction_index::AbortedTxn;
use super::transaction_marker::marker_of;
use klamm_base::ids::{Offset, ProducerId};
use klamm_protocol::record::batches::Batch;
use klamm_protocol::record::control::TransactionResult;

/// Most producers whose last marker is remembered. Without it, a first offset that is too low passes.
const MAX_PRODUCERS: usize = 100_000;

#[derive(Debug, Default)]
pub struct Ledger {
    /// The first offset of each open transaction, by producer and in order.
    open: HashMap<ProducerId, Offset>,
    first_offsets: BTreeSet<Offset>,
    last_markers: HashMap<ProducerId, Offset>,
    /// The offsets and the abort markers since the last [`Self::settle`].
    unsettled: Range<Offset>,
    aborts: Vec<Abort>,
}

#[derive(Debug)]
struct Abort {
    /// Starts at its marker if none of its records is left.
    txn: AbortedTxn,
    previous_marker: Option<Offset>,
}

impl Abort {
    fn has_records(&self) -> bool {
        self.txn.first_offset < self.txn.last_offset
    }

    fn is_described_by(&self, entry: &AbortedTxn) -> bool {
        entry.producer_id == self.txn.producer_id
            && entry.first_offset <= self.txn.first_offset
            && Some(entry.first_offset) > self.previous_marker
            && entry.decided_until() <= self.txn.last_stable_offset
    }
}

impl Ledger {
    /// A ledger that begins in the middle of a log, where these transactions are open.
    pub(super) fn with_open<'a>(open: impl Iterator<Item = &'a TxnMetadata>) -> Self {
        let mut ledger = Self::default();
        for txn in open {
            ledger.open.insert(txn.producer_id, txn.first_offset);
            ledger.first_offsets.insert(txn.first_offset);
        }
        ledger
    }

    /// The first offset of a transaction that is open in `producers`, although a marker has ended it.
    /// Earlier releases left such a state if their replay met damage.
    pub(super) fn stale_transaction(&self, producers: &ProducerStateManager) -> Option<Offset> {
        let has_ended =
            |txn: &&TxnMetadata| self.last_markers.get(&txn.producer_id) > Some(&txn.first_offset);
        let stale = producers.ongoing().find(has_ended);
        stale.map(|txn| txn.first_offset)
    }

    /// Adds the next intact batch. Ignores one that was added before.
    pub(super) fn add(&mut self, batch: &Batch<'_>) {
        let (header, producer_id) = (&batch.header, batch.header.producer_id);
        if header.base_offset < self.unsettled.end {
            return;
        }
        self.unsettled.end = header.next_offset();
        if !header.is_control() {
            if header.is_transactional() && header.record_count > 0 {
                let first = self.open.entry(producer_id).or_insert(header.base_offset);
                self.first_offsets.insert(*first);
            }
            return;
        }
        // Compaction may have left only the header of a marker.
        let marker = marker_of(header, batch.body()).unwrap_or_default();
        if marker.is_none() && header.record_count > 0 {
            return;
        }
        let first_offset = self.open.remove(&producer_id).unwrap_or(header.base_offset);
        self.first_offsets.remove(&first_offset);
        if self.last_markers.len() >= MAX_PRODUCERS {
            self.last_markers.clear();
        }
        let previous_marker = self.last_markers.insert(producer_id, header.base_offset);
        let first_offset = match marker.map(|it| it.marker.result) {
            Some(TransactionResult::Commit) => return,
            Some(TransactionResult::Abort) => first_offset,
            None => header.base_offset,
        };
        let still_open = self.first_offsets.first().copied();
        let txn = AbortedTxn {
            producer_id,
            first_offset,
            last_offset: header.base_offset,
            last_stable_offset: still_open.unwrap_or(header.next_offset()),
        };
        self.aborts.push(Abort {
            txn,
            previous_marker,
        });
    }

    /// The offsets that were added since the last [`Self::settle`].
    pub(super) fn unsettled(&self) -> Range<Offset> {
        self.unsettled.clone()
    }

    /// Judges the index entries for these offsets. Returns the right ones if they are wrong.
    pub(super) fn settle(&mut self, indexed: &[AbortedTxn]) -> Option<Vec<AbortedTxn>> {
        self.unsettled.start = self.unsettled.end;
        let (aborts, mut entries) = (std::mem::take(&mut self.aborts), indexed.iter().peekable());
        let is_indexed = |abort: &Abort| match entries
            .next_if(|entry| entry.last_offset == abort.txn.last_offset)
        {
            Some(entry) => abort.is_described_by(entry),
            None => !abort.has_records(),
        };
        if aborts.iter().all(is_indexed) && entries.next().is_none() {
            return None;
        }
        let needed = aborts.into_iter().filter(Abort::has_records);
        Some(needed.map(|abort| abort.txn).collect())
    }
}
