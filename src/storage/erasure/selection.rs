//! Decides which records an erasure removes, and encodes what is left of a batch. Pure.
//!
//! Invariants:
//! - every batch keeps its header, and every transaction marker stays. So the log gets no gap, and
//!   its leader epochs, sequence numbers and transaction indexes stay right, also if the log start
//!   offset is lost;
//! - a batch without selected records keeps its bytes.

use crate::cleaner::filter::{BadBatch, with_body};
use klamm_base::ids::Offset;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::{Batch, batches};
use klamm_protocol::record::records::records;
use klamm_protocol::record::retain::{retain, retain_empty};

/// The records to erase.
#[derive(Clone, Copy, Debug)]
pub struct Selection<'a> {
    pub below: Offset,
    /// `None` selects the records of all keys. The tombstones of a key stay, so that consumers see its deletion.
    pub key: Option<&'a [u8]>,
}

/// Which records a batch has. Transaction markers do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Found {
    pub selected: bool,
    pub others: bool,
}

impl Selection<'_> {
    /// Whether these batches may have a selected record. Unreadable ones may.
    pub fn may_be_in(&self, bytes: &[u8]) -> bool {
        let is_without = |batch: Batch<'_>| self.find(&batch).is_ok_and(|it| !it.selected);
        !batches(bytes).all(|batch| batch.is_ok_and(is_without))
    }

    pub(super) fn find(&self, batch: &Batch<'_>) -> Result<Found, BadBatch> {
        if let Some(found) = self.find_in_header(&batch.header) {
            return Ok(found);
        }
        with_body(batch, |body| {
            let retained = self.retained(&batch.header, body)?;
            Ok(Found {
                selected: retained.contains(&false),
                others: retained.contains(&true),
            })
        })
    }

    /// Appends the batch to `out` without the selected records. Returns the new header.
    pub(super) fn remove(
        &self,
        batch: &Batch<'_>,
        out: &mut Vec<u8>,
    ) -> Result<BatchHeader, BadBatch> {
        let (header, found) = (&batch.header, self.find(batch)?);
        if !found.selected {
            out.extend_from_slice(batch.bytes());
            return Ok(*header);
        }
        if !found.others {
            return Ok(retain_empty(header, out));
        }
        with_body(batch, |body| {
            let retained = self.retained(header, body)?;
            Ok(retain(header, body, &retained, None, out)?)
        })
    }

    /// `None` if the body decides. The body of a deleted batch may be damaged: no repair covers it.
    fn find_in_header(&self, header: &BatchHeader) -> Option<Found> {
        let (selected, others) = if header.is_control() || header.record_count == 0 {
            (false, false)
        } else if header.base_offset >= self.below {
            (false, true)
        } else if self.key.is_none() && header.last_offset() < self.below {
            (true, false)
        } else {
            return None;
        };
        Some(Found { selected, others })
    }

    /// For each record, whether it stays.
    fn retained(&self, header: &BatchHeader, body: &[u8]) -> Result<Vec<bool>, BadBatch> {
        let all = records(header, body).map(|record| {
            let record = record?;
            let is_spared = self
                .key
                .is_some_and(|key| record.key != Some(key) || record.value.is_none());
            Ok(record.offset >= self.below || is_spared)
        });
        all.collect()
    }
}
