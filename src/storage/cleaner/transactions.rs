//! Tracks transactions while the cleaner reads a log (Kafka's `CleanedTransactionMetadata`): which
//! records were aborted and are removed, and which markers have no records left.
//!
//! Pure. Batches must come in log order. Aborted transactions must be added before the first batch
//! that they overlap.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};

use crate::transaction_index::AbortedTxn;
use klamm_base::hash::RandomState;
use klamm_base::ids::{Offset, ProducerId};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::control::ControlRecordType;

/// What to do with a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    /// Keep it: the log still contains records of its transaction, or it is another kind of control
    /// record.
    Keep,
    /// Keep it and its transaction index entry: the log still contained records of this aborted
    /// transaction.
    KeepAborted(AbortedTxn),
    /// Delete it after the delete horizon: its transaction has no records left.
    Discard,
}

/// The transactions seen so far; see the module.
#[derive(Debug, Default)]
pub struct CleanedTransactions {
    /// Producers with batches since their last marker that no index lists as aborted.
    committed: HashSet<ProducerId, RandomState>,
    aborted: HashMap<ProducerId, Aborted, RandomState>,
    /// Aborted transactions that start later; the first one is on top.
    ahead: BinaryHeap<Reverse<(Offset, Offset, ProducerId, Offset)>>,
}

#[derive(Debug)]
struct Aborted {
    txn: AbortedTxn,
    has_records: bool,
}

impl CleanedTransactions {
    /// Adds aborted transactions that overlap the next batches. Duplicates are allowed.
    pub fn add_aborted(&mut self, txns: impl IntoIterator<Item = AbortedTxn>) {
        let key = |txn: AbortedTxn| {
            Reverse((
                txn.first_offset,
                txn.last_offset,
                txn.producer_id,
                txn.last_stable_offset,
            ))
        };
        self.ahead.extend(txns.into_iter().map(key));
    }

    /// Processes a data batch. Returns whether its transaction was aborted.
    pub fn on_batch(&mut self, header: &BatchHeader) -> bool {
        self.begin_up_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some(aborted) => {
                aborted.has_records = true;
                true
            }
            None => {
                self.committed.insert(header.producer_id);
                false
            }
        }
    }

    /// Processes a control batch. `kind` is the type of its record; `None` if the batch was emptied
    /// earlier.
    pub fn on_control_batch(
        &mut self,
        header: &BatchHeader,
        kind: Option<ControlRecordType>,
    ) -> Marker {
        self.begin_up_to(header.last_offset());
        match kind {
            None => Marker::Discard,
            Some(ControlRecordType::Abort) => {
                // An index need not have the abort of empty batches. For Kafka, they still open a transaction.
                let has_batches = self.committed.remove(&header.producer_id);
                match self.aborted.remove(&header.producer_id) {
                    Some(aborted) if aborted.has_records => Marker::KeepAborted(aborted.txn),
                    _ if has_batches => Marker::Keep,
                    _ => Marker::Discard,
                }
            }
            Some(ControlRecordType::Commit) if self.committed.remove(&header.producer_id) => {
                Marker::Keep
            }
            Some(ControlRecordType::Commit) => Marker::Discard,
            Some(_) => Marker::Keep,
        }
    }

    fn begin_up_to(&mut self, offset: Offset) {
        while let Some(Reverse((first_offset, last_offset, producer_id, last_stable_offset))) =
            self.ahead.peek().copied()
            && first_offset <= offset
        {
            self.ahead.pop();
            let txn = AbortedTxn {
                producer_id,
                first_offset,
                last_offset,
                last_stable_offset,
            };
            self.aborted.entry(producer_id).or_insert(Aborted {
                txn,
                has_records: false,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ControlRecordType::{Abort, Commit, LeaderChange};
    use klamm_protocol::record::batch::attributes;

    fn header(producer_id: ProducerId, offset: Offset, bits: i16) -> BatchHeader {
        let parsed = BatchHeader::parse(&[0; 61]).unwrap();
        BatchHeader {
            base_offset: offset,
            producer_id,
            attributes: bits,
            ..parsed
        }
    }

    fn records(producer_id: ProducerId, offset: Offset) -> BatchHeader {
        header(producer_id, offset, attributes::TRANSACTIONAL)
    }

    fn marker(producer_id: ProducerId, offset: Offset) -> BatchHeader {
        header(
            producer_id,
            offset,
            attributes::TRANSACTIONAL | attributes::CONTROL,
        )
    }

    fn txn(producer_id: ProducerId, first_offset: Offset, last_offset: Offset) -> AbortedTxn {
        AbortedTxn {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset: last_offset + 1,
        }
    }

    #[test]
    fn aborted_records_are_removed_and_their_marker_is_kept() {
        let mut met = CleanedTransactions::default();
        met.add_aborted([txn(1, 10, 12), txn(1, 10, 12), txn(2, 30, 31)]);
        assert!(!met.on_batch(&records(1, 5)), "a transaction before");
        assert_eq!(
            met.on_control_batch(&marker(1, 6), Some(Commit)),
            Marker::Keep
        );
        assert!(met.on_batch(&records(1, 10)));
        assert!(!met.on_batch(&records(3, 11)), "of another producer");
        assert!(
            !met.on_batch(&header(1, 11, 0)),
            "outside of any transaction"
        );
        assert_eq!(
            met.on_control_batch(&marker(1, 12), Some(Abort)),
            Marker::KeepAborted(txn(1, 10, 12))
        );
        assert!(
            !met.on_batch(&records(1, 13)),
            "the next transaction of the same producer"
        );
        assert_eq!(
            met.on_control_batch(&marker(2, 31), Some(Abort)),
            Marker::Discard,
            "its records were removed earlier"
        );
        assert_eq!(
            met.on_control_batch(&marker(3, 32), Some(Commit)),
            Marker::Keep
        );
        assert_eq!(
            met.on_control_batch(&marker(3, 33), Some(Commit)),
            Marker::Discard,
            "nothing was committed"
        );
        assert_eq!(
            met.on_control_batch(&marker(4, 34), Some(Abort)),
            Marker::Discard,
            "unknown transaction"
        );
    }

    #[test]
    fn other_control_records_are_kept_and_empty_ones_discarded() {
        let mut met = CleanedTransactions::default();
        assert_eq!(
            met.on_control_batch(&header(-1, 0, attributes::CONTROL), Some(LeaderChange)),
            Marker::Keep
        );
        assert_eq!(met.on_control_batch(&marker(1, 1), None), Marker::Discard);
    }
}
