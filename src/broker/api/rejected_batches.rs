//! The batches of idempotent producers that a connection must send again.
//!
//! Such a producer has several batches under way. If one is rejected for a reason that passes, the
//! following ones must get the same error, even if the reason has passed meanwhile. Otherwise they are
//! out of order, and librdkafka then writes its unacknowledged batches twice (decision 0014).

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

use klamm_base::ErrorCode;
use klamm_protocol::record::batch::BatchHeader;

/// Limits the memory of a connection.
const MOST_PARTITIONS: usize = 10_000;

#[derive(Default)]
pub struct RejectedBatches {
    /// The sequence after the rejected batch and its error, by a hash of partition and producer.
    /// An entry that is outdated or belongs to another partition costs one retry.
    last: HashMap<u64, (i32, ErrorCode)>,
}

impl RejectedBatches {
    pub fn add(&mut self, partition: impl Hash, batch: &BatchHeader, code: ErrorCode) {
        // A transaction with a batch out of order is aborted, so nothing is read twice.
        if batch.has_producer_id() && !batch.is_transactional() {
            if self.last.len() >= MOST_PARTITIONS {
                self.last.clear();
            }
            // The batch may be invalid, so nothing may overflow.
            let next = batch.base_sequence.wrapping_add(batch.record_count) & i32::MAX;
            self.last.insert(self.key(partition, batch), (next, code));
        }
    }

    /// Forgets the rejected batch of this producer. Returns its error if `batch` is the next one.
    pub fn take_previous(
        &mut self,
        partition: impl Hash,
        batch: &BatchHeader,
    ) -> Option<ErrorCode> {
        if self.last.is_empty() {
            return None;
        }
        let (next, code) = self.last.remove(&self.key(partition, batch))?;
        (batch.base_sequence == next).then_some(code)
    }

    fn key(&self, partition: impl Hash, batch: &BatchHeader) -> u64 {
        self.last
            .hasher()
            .hash_one((partition, batch.producer_id, batch.producer_epoch))
    }
}
