//! Reads records for another replica that repairs its log.
//!
//! Invariant: only batches with the right checksum are returned, and none after a damaged one.

use bytes::Bytes;

use super::view::RepairView;
use crate::cleaner::{LogOwner, with_log};
use crate::cursor::{Cursor, ReadFrom, is_within};
use crate::error::ReadError;
use crate::transaction_index::AbortedTxn;
use klamm_base::ErrorCode;
use klamm_base::ids::Offset;
use klamm_protocol::record::batches::batches;

/// Bytes per copy, unless a single batch is larger.
const COPY_BYTES: usize = 1 << 20;

/// A part of a replica's log.
#[derive(Clone, Debug)]
pub struct Copied {
    /// Complete batches. Empty if the log has none from the requested offset on.
    pub records: Bytes,
    /// The aborted transactions that overlap them.
    pub aborted: Vec<AbortedTxn>,
    pub log_end: Offset,
    /// See [`crate::Log::purged_to`].
    pub purged_to: Offset,
}

/// The batch that contains `offset` or follows it, and some more, whether they are committed or not.
pub fn copy_out(owner: &dyn LogOwner, offset: Offset) -> Result<Copied, ErrorCode> {
    match read(owner, offset) {
        Ok(Some(copied)) => Ok(copied),
        Err(error) if !error.is_damage() => Err(error.code()),
        Ok(None) | Err(_) => {
            owner.suspect(offset);
            salvage(owner, offset).ok_or(ErrorCode::CorruptMessage)
        }
    }
}

/// Reads like a fetch. `None` if the first batch is damaged.
fn read(owner: &dyn LogOwner, offset: Offset) -> Result<Option<Copied>, ReadError> {
    let planned = with_log(owner, |log| {
        let end = log.log_end_offset();
        (
            log.read(offset, COPY_BYTES, true, end),
            end,
            log.purged_to(),
        )
    });
    let (plan, log_end, purged_to) = planned.ok_or(ReadError::Truncated)?;
    let mut plan = plan?.without_checksums();
    plan.load()?;
    // A copy, so that a disk error cannot change verified bytes.
    let read = Bytes::copy_from_slice(&plan.finish()?.records);
    let intact = batches(&read).map_while(|it| it.ok().filter(|it| it.verify_checksum().is_ok()));
    let len: usize = intact.map(|batch| batch.bytes().len()).sum();
    if len == 0 && !read.is_empty() {
        return Ok(None);
    }
    Ok(Some(Copied {
        records: read.slice(..len),
        aborted: plan.aborted_transactions()?,
        log_end,
        purged_to,
    }))
}

/// Finds the batch with `offset` although damage near it fails ordinary reads. Otherwise, two replicas
/// that are damaged at different places could each wait for the other.
fn salvage(owner: &dyn LogOwner, offset: Offset) -> Option<Copied> {
    let (view, purged_to) = with_log(owner, |log| (RepairView::of(log), log.purged_to()))?;
    let at = view.segment_of(offset);
    let (segment, (offsets, size)) = (&view.log.segments[at], view.extent(at));
    let mut cursor = Cursor::new(segment, size, ReadFrom::Cache);
    let start = segment.scan_start(offset, segment.generation());
    let mut position = cursor.search(start.unwrap_or(0), offset, offsets.clone())?;
    let (mut records, mut next) = (Vec::new(), offsets.start);
    while records.len() < COPY_BYTES
        && let Ok(batch) = cursor.batch_at(position)
        && is_within(&batch.header, next, offsets.end)
    {
        records.extend_from_slice(batch.bytes());
        position += batch.bytes().len() as u64;
        next = batch.header.next_offset();
    }
    let mut aborted = Vec::new();
    for segment in &view.log.segments[at..] {
        let (index, disk) = (segment.transactions(), segment.home().disk());
        let is_complete = index.collect_aborted(&**disk, offset, next, &mut aborted);
        if is_complete.ok()? {
            break;
        }
    }
    (!records.is_empty() && !view.log.is_outdated()).then(|| Copied {
        records: records.into(),
        aborted,
        log_end: view.log.log_end,
        purged_to,
    })
}
