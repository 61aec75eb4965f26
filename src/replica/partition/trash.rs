//! What a restore reads of a partition, including the records that are in the trash.

use bytes::Bytes;

use super::Partition;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, ProducerId};
use klamm_protocol::trash::TrashOffsets;
use klamm_storage::transaction_index::AbortedTxn;

const BYTES_PER_READ: usize = 4 << 20;
/// How far before the end [`TrashOffsets::read_to`] is searched.
const SEARCHED_OFFSETS: Offset = 16;

impl Partition {
    /// Only the leader answers, when it knows the high watermark. Blocks on the disk.
    pub fn trash_offsets(&self) -> Result<TrashOffsets, ErrorCode> {
        let state = self.state.lock();
        let epoch_start = state.role.leadership()?.epoch_start;
        let log = state.log.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        if log.high_watermark() < epoch_start {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        let (stable_end, local_start) = (log.last_stable_offset(), log.log_start_offset());
        let mut offsets = TrashOffsets {
            error_code: 0,
            start: log.partition_start(),
            local_start,
            visible_start: log.visible_start(),
            stable_end,
            high_watermark: log.high_watermark(),
            log_end: log.log_end_offset(),
            read_to: stable_end,
            bytes: log.size() as i64,
        };
        let has_transactions = !log.producers().is_empty();
        drop(state);
        let lowest = local_start.max(stable_end - SEARCHED_OFFSETS);
        while has_transactions
            && offsets.read_to > lowest
            && self.first_record_from(offsets.read_to - 1) >= stable_end
        {
            offsets.read_to -= 1;
        }
        Ok(offsets)
    }

    /// Batches from `offset` on, or from the local start, and below the high watermark. Blocks on the disk.
    pub fn read_replicated(&self, offset: Offset) -> Result<(Bytes, Vec<AbortedTxn>), ErrorCode> {
        let state = self.state.lock();
        state.role.leadership()?;
        let log = state.log.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let offset = offset.clamp(log.log_start_offset(), log.log_end_offset());
        let plan = log.read(offset, BYTES_PER_READ, true, log.high_watermark());
        drop(state);
        let read = plan.and_then(|mut plan| {
            plan.load()?;
            Ok((plan.finish()?.records, plan.aborted_transactions()?))
        });
        read.map_err(|error| self.read_failed(&error, Some(offset)))
    }

    /// The offsets and about the bytes that this partition has in the trash; `None` unless this broker leads it.
    pub fn trashed(&self) -> Option<(i64, u64)> {
        let state = self.state.lock();
        let log = state.log.as_ref().filter(|_| state.role.is_leader())?;
        let (end, kept) = match log.config().trash.is_deleted {
            true => (log.log_end_offset(), 0),
            false => (log.visible_start(), log.bytes_from(log.visible_start())),
        };
        let local = log.bytes_from(log.log_start_offset());
        Some((end - log.partition_start(), local.saturating_sub(kept)))
    }

    /// Whether a transaction of the producer lacks a committed marker here.
    pub fn awaits_marker(&self, producer: ProducerId) -> bool {
        self.with_log(|log| log.producers().has_unstable_transaction(producer)) != Some(false)
    }
}
