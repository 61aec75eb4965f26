//! Gives every transaction in the downloaded records of a partition its end. Pure.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use bytes::Bytes;

use crate::format::manifest::Unmarked;
use klamm_base::ids::{LeaderEpoch, Offset, ProducerId, TimestampMs};
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::builder::filler;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};
use klamm_storage::transaction_index::AbortedTxn;
use klamm_storage::transaction_marker::marker_of;

pub struct Markers {
    /// The transactions that the bucket lists as having no marker before the end.
    listed: BTreeMap<ProducerId, Unmarked>,
    /// Those without a marker in the records so far. A manifest that was made again lists none.
    open: BTreeMap<ProducerId, Unmarked>,
    coordinator_epochs: HashMap<ProducerId, i32>,
}

/// Sets the fields of a batch that its checksum does not cover.
pub fn placed(batch: &[u8], offset: Offset, leader_epoch: LeaderEpoch) -> Vec<u8> {
    let mut placed = batch.to_vec();
    placed[..8].copy_from_slice(&offset.to_be_bytes());
    placed[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
    placed
}

impl Markers {
    pub fn new(listed: BTreeMap<ProducerId, Unmarked>) -> Self {
        Self {
            listed,
            open: BTreeMap::new(),
            coordinator_epochs: HashMap::new(),
        }
    }

    /// The batches of a part that begin within `offsets`. `aborted` are those of its upload; `None` for a tail.
    pub fn pass(
        &mut self,
        part: &Bytes,
        offsets: Range<Offset>,
        aborted: Option<&[AbortedTxn]>,
    ) -> Bytes {
        let mut kept = 0..0;
        for batch in batches(part).map_while(Result::ok) {
            let (header, after) = (batch.header, kept.end + batch.bytes().len());
            if header.base_offset >= offsets.end {
                break;
            }
            let id = header.producer_id;
            if header.base_offset < offsets.start {
                kept.start = after;
            } else if let Ok(Some(found)) = marker_of(&header, batch.body()) {
                self.open.remove(&id);
                self.coordinator_epochs
                    .insert(id, found.marker.coordinator_epoch);
            } else if header.is_control() {
                self.open.remove(&id);
            } else if header.is_transactional() && header.record_count > 0 {
                let contains = |txn: &AbortedTxn| {
                    txn.producer_id == id
                        && (txn.first_offset..txn.last_offset).contains(&header.base_offset)
                };
                self.open.entry(id).or_insert_with(|| Unmarked {
                    producer_epoch: header.producer_epoch,
                    is_aborted: aborted.is_none_or(|all| all.iter().any(contains)),
                });
            }
            kept.end = after;
        }
        part.slice(kept)
    }

    /// Batches for offsets whose records are lost. They end the open transactions, because their markers may be
    /// lost, too.
    pub fn fill(
        &mut self,
        offsets: Range<Offset>,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Vec<u8> {
        let mut all = self.end_open(offsets.clone(), leader_epoch, now);
        let mut next = offsets.start + all.len() as Offset;
        while next < offsets.end {
            let count = i32::try_from(offsets.end - next).unwrap_or(i32::MAX);
            all.push(placed(&filler(next, count), next, leader_epoch));
            next += Offset::from(count);
        }
        all.concat()
    }

    /// The markers that the records lack, at the offsets from `end` on. No coordinator will write them.
    pub fn finish(
        mut self,
        end: Offset,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Vec<Vec<u8>> {
        self.open.append(&mut self.listed);
        self.end_open(end..Offset::MAX, leader_epoch, now)
    }

    /// One marker for each open transaction, as far as the offsets suffice.
    fn end_open(
        &mut self,
        offsets: Range<Offset>,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Vec<Vec<u8>> {
        let markers = offsets.map_while(|offset| {
            let (id, txn) = self.open.pop_first()?;
            let result = if txn.is_aborted {
                TransactionResult::Abort
            } else {
                TransactionResult::Commit
            };
            let coordinator_epoch = self.coordinator_epochs.get(&id).copied().unwrap_or(0);
            let marker = EndTransactionMarker {
                result,
                coordinator_epoch,
            };
            Some(placed(
                &marker.batch(now, id, txn.producer_epoch),
                offset,
                leader_epoch,
            ))
        });
        markers.collect()
    }
}
