//! Decides which batches and records the cleaner keeps, and encodes the result
//! (`Cleaner.cleanInto`, `shouldRetainRecord`, `MemoryRecords.filterTo`). Pure: batches in, bytes
//! out.
//!
//! - A record is kept if no later record has its key, or if it is after the offsets covered by the
//!   map. A record without a key is removed.
//! - A tombstone, and a marker whose transaction has no records left, is kept until the delete
//!   horizon of its batch. The horizon is set to `delete.retention.ms` from now when the batch is
//!   first written in this state (KIP-534). It is also kept while a replica may lack it.
//! - Records of aborted transactions are removed.
//! - An empty batch is removed, unless it is the last one of an active producer, whose sequence it
//!   records, or the last one of the cleaned part, whose offset it records. Then its header is
//!   kept.
//!
//! Invariants: records keep their offsets and contents (see [`klamm_protocol::record::retain`]); offsets
//! increase as before.

use super::offset_map::OffsetMap;
use super::transactions::{CleanedTransactions, Marker};
use crate::producer_state::last_record::LastRecords;
use crate::transaction_index::AbortedTxn;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::{Batch, ChecksumMismatch};
use klamm_protocol::record::compression::{self, Codec, DecompressError};
use klamm_protocol::record::control::{ControlRecordType, MalformedControlRecord};
use klamm_protocol::record::records::{MalformedRecord, RecordRef, records};
use klamm_protocol::record::retain::{retain, retain_empty};

/// Limit on the decompressed size of a batch.
const DECOMPRESSED_MAX: usize = 256 << 20;

/// Why a batch cannot be compacted: its contents are invalid.
#[derive(Debug, thiserror::Error)]
pub enum BadBatch {
    #[error(transparent)]
    Checksum(#[from] ChecksumMismatch),
    #[error("unknown compression codec {0}")]
    UnknownCodec(i16),
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    #[error(transparent)]
    Record(#[from] MalformedRecord),
    #[error(transparent)]
    Control(#[from] MalformedControlRecord),
}

/// The result for one batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Filtered {
    /// The header of the written batch; `None` if it was removed.
    pub written: Option<BatchHeader>,
    pub records_read: u64,
    pub records_retained: u64,
    /// Records without a key, which a compacted log should not contain.
    pub invalid_records: u64,
    /// The entry for the transaction index of the new segment.
    pub aborted: Option<AbortedTxn>,
    /// A tombstone or marker was removed after its delete horizon.
    pub is_purged: bool,
    /// One was kept only because of the purge limit.
    pub is_held: bool,
}

/// Filters the batches of a log; see the module.
pub struct RecordFilter<'a> {
    pub map: &'a OffsetMap,
    pub transactions: &'a mut CleanedTransactions,
    pub last_records: &'a LastRecords,
    /// End offset of the part that is cleaned in this round.
    pub end: Offset,
    pub now: TimestampMs,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// Tombstones and markers from this offset on are kept.
    pub purge_limit: Offset,
}

/// Verifies a batch's checksum and calls `visit` with its uncompressed body.
pub fn with_body<T, E: From<BadBatch>>(
    batch: &Batch<'_>,
    visit: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<T, E> {
    batch.verify_checksum().map_err(BadBatch::from)?;
    let id = batch.header.compression_id();
    match Codec::from_id(id).ok_or(BadBatch::UnknownCodec(id))? {
        // A batch without records has no body, regardless of its codec.
        _ if batch.header.record_count == 0 => visit(&[]),
        Codec::None => visit(batch.body()),
        codec => compression::with_buffer(|body| {
            compression::decompress(codec, batch.body(), body, DECOMPRESSED_MAX)
                .map_err(BadBatch::from)?;
            visit(body)
        }),
    }
}

/// The type of a control batch; `None` if it was emptied.
pub fn control_type(
    header: &BatchHeader,
    body: &[u8],
) -> Result<Option<ControlRecordType>, BadBatch> {
    let Some(record) = records(header, body).next().transpose()? else {
        return Ok(None);
    };
    Ok(Some(ControlRecordType::parse(
        record.key.unwrap_or_default(),
    )?))
}

impl RecordFilter<'_> {
    /// Appends the remaining part of a batch to `out`.
    pub fn filter(&mut self, batch: &Batch<'_>, out: &mut Vec<u8>) -> Result<Filtered, BadBatch> {
        with_body(batch, |body| self.filter_body(batch, body, out))
    }

    fn filter_body(
        &mut self,
        batch: &Batch<'_>,
        body: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<Filtered, BadBatch> {
        let header = &batch.header;
        let mut filtered = Filtered::default();
        let horizon = header.delete_horizon_ms();
        let is_expired = horizon.is_some_and(|horizon| horizon <= self.now);
        let purges = is_expired && header.last_offset() < self.purge_limit;
        // Whether the batch is no longer needed, and whether to remove its records now.
        let (discardable, discard) = if header.is_control() {
            let marker = self
                .transactions
                .on_control_batch(header, control_type(header, body)?);
            if let Marker::KeepAborted(txn) = marker {
                filtered.aborted = Some(txn);
            }
            let discardable = marker == Marker::Discard;
            filtered.is_purged = discardable && purges;
            (discardable, filtered.is_purged)
        } else {
            let aborted = self.transactions.on_batch(header);
            (aborted, aborted)
        };
        let keeps_header = self.is_last_of_producer(header) || header.next_offset() == self.end;

        if discard && !keeps_header {
            return Ok(filtered);
        }
        let (mut retained, mut has_tombstones) = (
            Vec::with_capacity(header.record_count.clamp(0, 1 << 16) as usize),
            false,
        );
        for record in records(header, body) {
            let record = record?;
            let keep =
                !discard && (header.is_control() || self.retains(&record, purges, &mut filtered));
            has_tombstones |= keep && record.value.is_none();
            retained.push(keep);
        }
        filtered.records_read = retained.len() as u64;
        filtered.records_retained = retained.iter().filter(|keep| **keep).count() as u64;

        let needs_horizon = has_tombstones || (discardable && header.is_control());
        filtered.is_held = needs_horizon && is_expired && !purges && filtered.records_retained > 0;
        let new_horizon = (needs_horizon && horizon.is_none())
            .then(|| self.now.saturating_add(self.delete_retention_ms));
        filtered.written = match filtered.records_retained {
            0 if keeps_header => Some(retain_empty(header, out)),
            0 => None,
            kept if kept == filtered.records_read && new_horizon.is_none() => {
                out.extend_from_slice(batch.bytes());
                Some(*header)
            }
            _ => Some(retain(header, body, &retained, new_horizon, out)?),
        };
        Ok(filtered)
    }

    /// Whether to keep a data record.
    fn retains(&self, record: &RecordRef<'_>, purges: bool, filtered: &mut Filtered) -> bool {
        if record.offset > self.map.latest_offset() {
            return true;
        }
        let Some(key) = record.key else {
            filtered.invalid_records += 1;
            return false;
        };
        let is_latest = self
            .map
            .get(key)
            .is_none_or(|latest| record.offset >= latest);
        let is_purged = is_latest && record.value.is_none() && purges;
        filtered.is_purged |= is_purged;
        is_latest && !is_purged
    }

    /// Whether removing this batch would lose the state of its producer.
    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let last = self
            .last_records
            .get(&header.producer_id)
            .filter(|_| header.has_producer_id());
        last.is_some_and(|last| match last.last_data_offset {
            Some(offset) => header.last_offset() == offset,
            None => header.is_control() && header.producer_epoch == last.producer_epoch,
        })
    }
}

#[cfg(test)]
#[path = "tests/filter.rs"]
mod tests;
