//! Compares the markers of a log with the outcomes that the bucket reports. Pure.
//!
//! A log derives its aborted transactions from its markers. A leader that continued after the uploads may have
//! lost a marker, and the next one of that producer would then decide two transactions.

use std::collections::BTreeMap;

use crate::transaction_index::AbortedTxn;
use crate::transaction_marker::marker_of;
use klamm_base::ids::{Offset, ProducerEpoch, ProducerId};
use klamm_protocol::record::batches::Batch;
use klamm_protocol::record::control::TransactionResult;

/// A downloaded transaction whose marker has not been found yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unmarked {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub first_offset: Offset,
    pub result: TransactionResult,
}

#[derive(Default)]
pub(super) struct Outcomes {
    open: BTreeMap<ProducerId, Unmarked>,
}

impl Outcomes {
    pub fn unmarked(&self) -> impl Iterator<Item = Unmarked> {
        self.open.values().copied()
    }

    pub fn is_settled(&self) -> bool {
        self.open.is_empty()
    }

    /// Adds a downloaded batch. Fails with the first offset of a transaction whose outcome would change.
    pub fn add(&mut self, batch: &Batch<'_>, aborted: &[AbortedTxn]) -> Result<(), Offset> {
        let header = &batch.header;
        if header.is_control() || !header.is_transactional() || header.record_count == 0 {
            return self.add_local(batch);
        }
        let covers = |txn: &AbortedTxn| {
            txn.producer_id == header.producer_id
                && (txn.first_offset..=txn.last_offset).contains(&header.base_offset)
        };
        let result = if aborted.iter().any(covers) {
            TransactionResult::Abort
        } else {
            TransactionResult::Commit
        };
        let txn = self.open.entry(header.producer_id).or_insert(Unmarked {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            first_offset: header.base_offset,
            result,
        });
        (txn.result == result).then_some(()).ok_or(txn.first_offset)
    }

    /// Adds a later batch of the log. Only markers matter.
    pub fn add_local(&mut self, batch: &Batch<'_>) -> Result<(), Offset> {
        let marker = marker_of(&batch.header, batch.body()).unwrap_or_default();
        let ended = marker.and_then(|it| Some((it, self.open.remove(&batch.header.producer_id)?)));
        match ended {
            Some((found, txn)) if found.marker.result != txn.result => Err(txn.first_offset),
            _ => Ok(()),
        }
    }
}
