//! The producers of records that have left the disk for the bucket. A replay of the local log cannot find
//! them, and their retries would be stored twice.
//!
//! Transactions need nothing, because only records below the last stable offset are uploaded.

use super::{ProducerStateEntry, ProducerStateManager, snapshot};
use klamm_base::ids::Offset;

/// Only the producers with the newest batches count. Others are unlikely to retry.
const MAX_PRODUCERS: usize = 10_000;

impl ProducerStateManager {
    /// A snapshot with the newest batch of each producer below `offset`. It leaves out producers that have
    /// too many later batches to remember that one.
    pub(crate) fn encode_below(&self, offset: Offset) -> Vec<u8> {
        let earlier = self.producers().filter_map(|(id, entry)| {
            let batch = *entry.batches().iter().rfind(|it| it.last_offset < offset)?;
            let restored =
                ProducerStateEntry::restored(entry.epoch, -1, batch.timestamp, None, Some(batch));
            Some((id, restored))
        });
        let mut earlier: Vec<_> = earlier.collect();
        earlier.sort_by_key(|(_, entry)| -entry.last_offset());
        earlier.truncate(MAX_PRODUCERS);
        snapshot::encode(earlier.iter().map(|(id, entry)| (*id, entry)))
    }

    /// Adds the batches of such a snapshot to the producers that have none from `log_start` on.
    pub(crate) fn add_below(&mut self, log_start: Offset, encoded: &[u8]) -> Result<(), String> {
        for (id, earlier) in snapshot::decode(encoded)? {
            let batch = earlier.last_batch().filter(|it| it.last_offset < log_start);
            let Some(batch) = batch else { continue };
            let entry = self.producers.entry(id).or_default();
            if entry.batches().is_empty() && entry.epoch <= earlier.epoch {
                let newest = entry.last_timestamp.max(batch.timestamp);
                entry.push(earlier.epoch, *batch);
                entry.last_timestamp = newest;
            }
        }
        Ok(())
    }
}
