//! Finds the aborted transactions of an upload in its batches. The local index has no checksum, and an upload
//! would make its errors final. Pure.

use std::collections::{HashMap, HashSet};

use crate::format::manifest::{Manifest, Unmarked};
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{Offset, ProducerEpoch, ProducerId};
use klamm_protocol::record::batches::Batch;
use klamm_protocol::record::control::TransactionResult;
use klamm_storage::transaction_index::AbortedTxn;
use klamm_storage::transaction_marker::marker_of;

#[derive(Debug, Default)]
pub struct Outcomes {
    /// The first offset in the upload of each transaction without a marker so far.
    open: HashMap<ProducerId, Offset>,
    aborted: Vec<AbortedTxn>,
    /// The producers with a marker in the upload.
    marked: HashSet<ProducerId>,
    /// What `open` was at the end of the upload.
    unmarked: HashMap<ProducerId, (Offset, ProducerEpoch)>,
}

/// How an upload changes what its manifest knows about transactions.
#[derive(Debug, Default)]
pub struct Markers {
    marked: HashSet<ProducerId>,
    unmarked: Vec<(ProducerId, Unmarked)>,
}

impl Markers {
    pub fn apply_to(self, manifest: &mut Manifest) {
        manifest.unmarked.retain(|id, _| !self.marked.contains(id));
        manifest.unmarked.extend(self.unmarked);
    }
}

impl Outcomes {
    /// The next batch of the upload.
    pub fn add(&mut self, batch: &Batch<'_>) {
        let header = &batch.header;
        if header.is_transactional() && !header.is_control() && header.record_count > 0 {
            self.open
                .entry(header.producer_id)
                .or_insert(header.base_offset);
            let txn = (header.base_offset, header.producer_epoch);
            self.unmarked.entry(header.producer_id).or_insert(txn);
        } else if header.is_control() {
            self.unmarked.remove(&header.producer_id);
            self.marked.insert(header.producer_id);
        }
        self.add_later(batch);
    }

    /// The next batch after the upload.
    pub fn add_later(&mut self, batch: &Batch<'_>) {
        let header = &batch.header;
        let marker = marker_of(header, batch.body()).unwrap_or_default();
        // Compaction may have left only the header of a marker.
        let ends = marker.is_some() || (header.is_control() && header.record_count == 0);
        if ends
            && let Some(first_offset) = self.open.remove(&header.producer_id)
            && marker.is_some_and(|it| it.marker.result == TransactionResult::Abort)
        {
            self.aborted.push(AbortedTxn {
                producer_id: header.producer_id,
                first_offset,
                last_offset: header.base_offset,
                last_stable_offset: 0,
            });
        }
    }

    pub fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    pub fn count(&self) -> usize {
        self.open.len() + self.aborted.len() + self.marked.len()
    }

    /// By first offset. `indexed` decides about the transactions whose markers were too far away to read.
    pub fn finish(mut self, indexed: &[AbortedTxn]) -> (Vec<AbortedTxn>, Markers) {
        for txn in indexed {
            let first = self.open.get(&txn.producer_id);
            if let Some(first_offset) = first
                .copied()
                .filter(|it| (txn.first_offset..txn.last_offset).contains(it))
            {
                self.aborted.push(AbortedTxn {
                    first_offset,
                    last_stable_offset: 0,
                    ..*txn
                });
            }
        }
        self.aborted.sort_by_key(|txn| txn.first_offset);
        if has_bug(Bug::MissingAbortedTransaction) {
            self.aborted.pop();
        }
        let unmarked = self.unmarked.iter().map(|(id, &(first, producer_epoch))| {
            let found = self
                .aborted
                .binary_search_by_key(&first, |txn| txn.first_offset);
            (
                *id,
                Unmarked {
                    producer_epoch,
                    is_aborted: found.is_ok(),
                },
            )
        });
        let markers = Markers {
            unmarked: unmarked.collect(),
            marked: self.marked,
        };
        (self.aborted, markers)
    }
}
