//! Finds the batch that a producer sends again.
//!
//! The producer state has the last five batches of each producer, but its snapshots have only one.
//! After a start or a truncation, the others are therefore searched in the log (decision 0014).

use super::Log;
use crate::producer_state::{BatchMetadata, WINDOW};
use klamm_base::ids::Offset;
use klamm_base::tasks::step_aside;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::batches;

/// Most bytes to search. Other appends to this log wait meanwhile.
const SEARCHED_BYTES: usize = 16 << 20;

impl Log {
    /// The earlier batch that `retry` repeats, if any.
    pub fn find_original(&self, retry: &BatchHeader) -> Option<BatchMetadata> {
        self.producers
            .find_duplicate(retry)
            .or_else(|| self.find_forgotten(retry))
    }

    fn find_forgotten(&self, retry: &BatchHeader) -> Option<BatchMetadata> {
        let producer = self.producers.entry(retry.producer_id)?;
        let oldest = producer.batches().first()?;
        // Sequences wrap around, so the next one is very far behind.
        let behind = oldest.first_sequence().wrapping_sub(retry.last_sequence()) & i32::MAX;
        let may_be_forgotten = producer.batches().len() < WINDOW
            && producer.epoch == retry.producer_epoch
            && (1..i32::MAX / 2).contains(&behind);
        match may_be_forgotten {
            true => step_aside(|| self.search_before(oldest.first_offset(), retry)),
            false => None,
        }
    }

    /// A log can only be read forward, so this reads ever larger ranges before `end`.
    fn search_before(&self, mut end: Offset, retry: &BatchHeader) -> Option<BatchMetadata> {
        let identity = |it: &BatchHeader| {
            (
                it.producer_id,
                it.producer_epoch,
                it.base_sequence,
                it.last_offset_delta,
            )
        };
        let (mut left, mut range) = (SEARCHED_BYTES, 1);
        while end > self.log_start_offset() {
            let mut next = (end - range).max(self.log_start_offset());
            let mut start = next;
            while next < end {
                let plan = self.read(next, left, false, end).ok()?;
                let mut plan = plan.without_checksums();
                let records = plan.finish().ok()?.records;
                if records.is_empty() && !plan.is_empty() {
                    // The next batch is larger than what is left.
                    return None;
                }
                left = left.checked_sub(plan.len()?).filter(|left| *left > 0)?;
                // Compaction may have removed the rest of the range.
                next = end;
                for batch in batches(&records).map_while(Result::ok) {
                    if !batch.header.is_control() && identity(&batch.header) == identity(retry) {
                        return Some(BatchMetadata::of(&batch.header));
                    }
                    start = start.min(batch.header.base_offset);
                    next = batch.header.next_offset();
                }
            }
            (end, range) = (start, range.saturating_mul(2));
        }
        None
    }
}
