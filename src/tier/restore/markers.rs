//! Gives every transaction in the downloaded records of a partition its end. Pure.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use bytes::Bytes;

use crate::format::manifest::Unmarked;
use klamm_base::ids::{LeaderEpoch, Offset, ProducerId, TimestampMs};
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};
use klamm_storage::transaction_index::AbortedTxn;
use klamm_storage::transaction_marker::marker_of;

pub struct Markers {
    /// Commits at or above this offset become aborts.
    aborts_from: Offset,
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
    pub fn new(aborts_from: Option<Offset>, listed: BTreeMap<ProducerId, Unmarked>) -> Self {
        Self {
            aborts_from: aborts_from.unwrap_or(Offset::MAX),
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
        // The bytes before `kept` are in `changed`, if a marker has been replaced.
        let (mut changed, mut kept) = (Vec::new(), 0..0);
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
                if found.marker.result == TransactionResult::Commit
                    && header.base_offset >= self.aborts_from
                {
                    let abort = EndTransactionMarker {
                        result: TransactionResult::Abort,
                        ..found.marker
                    };
                    let abort = abort.batch(found.timestamp, id, header.producer_epoch);
                    changed.extend_from_slice(&part[kept.clone()]);
                    changed.extend(placed(&abort, header.base_offset, header.leader_epoch));
                    kept.start = after;
                }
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
        if changed.is_empty() {
            return part.slice(kept);
        }
        changed.extend_from_slice(&part[kept]);
        changed.into()
    }

    /// The markers that the records lack, at the offsets from `end` on. No coordinator will write them.
    pub fn finish(
        mut self,
        end: Offset,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Vec<Vec<u8>> {
        self.open.append(&mut self.listed);
        let markers = self.open.iter().zip(end..).map(|((id, txn), offset)| {
            let result = if txn.is_aborted || offset >= self.aborts_from {
                TransactionResult::Abort
            } else {
                TransactionResult::Commit
            };
            let coordinator_epoch = self.coordinator_epochs.get(id).copied().unwrap_or(0);
            let marker = EndTransactionMarker {
                result,
                coordinator_epoch,
            };
            placed(
                &marker.batch(now, *id, txn.producer_epoch),
                offset,
                leader_epoch,
            )
        });
        markers.collect()
    }
}
