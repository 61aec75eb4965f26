//! The batches that a member gets. Pure.
//!
//! They are a slice of the log if most of it is for this member. Otherwise its records are copied.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::messages::share_fetch_response::AcquiredRecords;

use super::labels::with_body;
use klamm_base::ids::Offset;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::{Batch, batches};
use klamm_protocol::record::retain::retain_offsets;

/// Batches, and the records in them that a member has acquired, in offset order.
pub struct Excerpt {
    pub records: Bytes,
    pub acquired: Vec<AcquiredRecords>,
}

impl Excerpt {
    /// `None` without parts.
    pub(super) fn concat(mut parts: Vec<Self>) -> Option<Self> {
        if parts.len() < 2 {
            return parts.pop();
        }
        let slices: Vec<&[u8]> = parts.iter().map(|it| &*it.records).collect();
        Some(Self {
            records: slices.concat().into(),
            acquired: parts.into_iter().flat_map(|it| it.acquired).collect(),
        })
    }

    pub(super) fn is_sparse(&self) -> bool {
        let wanted = batches(&self.records)
            .flatten()
            .map(|it| self.wanted_bytes(&it));
        2 * wanted.sum::<usize>() <= self.records.len()
    }

    /// Leaves out the batches without acquired records, and the other records of sparse batches.
    pub(super) fn thinned(self) -> Self {
        let mut out = Vec::new();
        for batch in batches(&self.records).flatten() {
            let wanted = self.wanted_bytes(&batch);
            let start = out.len();
            if wanted > 0
                && (2 * wanted > batch.bytes().len() || !self.put_thinned(&batch, &mut out))
            {
                out.truncate(start);
                out.extend_from_slice(batch.bytes());
            }
        }
        out.shrink_to_fit();
        Self {
            records: out.into(),
            ..self
        }
    }

    /// Returns whether the result can replace the batch. A damaged one must not get a new checksum.
    fn put_thinned(&self, batch: &Batch<'_>, out: &mut Vec<u8>) -> bool {
        let header = &batch.header;
        let thinned = with_body(batch, |body| {
            let expected = self.share_of(header, body.len());
            (expected < header.size())
                .then(|| retain_offsets(header, body, &mut self.acquired_in(header), out).ok())?
        });
        thinned.is_some_and(|it| it.record_count > 0 && it.size() < header.size())
    }

    fn wanted_bytes(&self, batch: &Batch<'_>) -> usize {
        self.share_of(&batch.header, batch.bytes().len())
    }

    /// The part of `bytes` for the acquired records of a batch, if all records have the same size.
    fn share_of(&self, header: &BatchHeader, bytes: usize) -> usize {
        let acquired: usize = self.acquired_in(header).map(Iterator::count).sum();
        (bytes * acquired).div_ceil(header.last_offset_delta.max(0) as usize + 1)
    }

    fn acquired_in(&self, header: &BatchHeader) -> impl Iterator<Item = RangeInclusive<Offset>> {
        let before = self
            .acquired
            .partition_point(|it| it.last_offset < header.base_offset);
        let begun = self.acquired[before..]
            .iter()
            .take_while(|it| it.first_offset <= header.last_offset());
        begun.map(|it| {
            it.first_offset.max(header.base_offset)..=it.last_offset.min(header.last_offset())
        })
    }
}
