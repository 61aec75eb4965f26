//! Reads records for another replica that repairs its log.
//!
//! Invariant: only batches with the right checksum are returned, and none after a damaged one.

use bytes::Bytes;

use crate::base::ErrorCode;
use crate::base::ids::Offset;
use crate::record::batches::batches;
use crate::storage::cleaner::{LogOwner, with_log};
use crate::storage::error::ReadError;
use crate::storage::transaction_index::AbortedTxn;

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
    /// See [`crate::storage::Log::purged_to`].
    pub purged_to: Offset,
}

/// The batch that contains `offset` or follows it, and some more, whether they are committed or not.
pub fn copy_out(owner: &dyn LogOwner, offset: Offset) -> Result<Copied, ErrorCode> {
    let failed = |error: ReadError| {
        if error.is_damage() {
            owner.suspect(offset);
        }
        error.code()
    };
    let planned = with_log(owner, |log| {
        let end = log.log_end_offset();
        (
            log.read(offset, COPY_BYTES, true, end),
            end,
            log.purged_to(),
        )
    });
    let (plan, log_end, purged_to) = planned.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let mut plan = plan.map_err(failed)?;
    plan.load().map_err(failed)?;
    // A copy, so that a disk error cannot change verified bytes.
    let read = Bytes::copy_from_slice(&plan.finish().map_err(failed)?.records);
    let intact = batches(&read).map_while(|it| it.ok().filter(|it| it.verify_checksum().is_ok()));
    let len: usize = intact.map(|batch| batch.bytes().len()).sum();
    if len == 0 && !read.is_empty() {
        owner.suspect(offset);
        return Err(ErrorCode::CorruptMessage);
    }
    Ok(Copied {
        records: read.slice(..len),
        aborted: plan.aborted_transactions().map_err(failed)?,
        log_end,
        purged_to,
    })
}
