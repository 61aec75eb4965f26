//! Tells the batches of a read that an application gets from markers and aborted records. Pure.

use std::collections::BTreeMap;

use klamm_base::ids::{Offset, ProducerId};
use klamm_protocol::record::batch::BatchHeader;
use klamm_storage::transaction_index::AbortedTxn;

/// The last offset of each aborted transaction, by its producer and first offset.
pub struct Aborted(BTreeMap<(ProducerId, Offset), Offset>);

impl Aborted {
    pub fn new(transactions: &[AbortedTxn]) -> Self {
        let entry = |it: &AbortedTxn| ((it.producer_id, it.first_offset), it.last_offset);
        Self(transactions.iter().map(entry).collect())
    }

    pub fn is_deliverable(&self, batch: &BatchHeader) -> bool {
        let mut before = self.0.range(..=(batch.producer_id, batch.base_offset));
        let is_aborted = before.next_back().is_some_and(|((producer, _), last)| {
            *producer == batch.producer_id && batch.base_offset < *last
        });
        batch.record_count > 0 && !batch.is_control() && !is_aborted
    }
}
