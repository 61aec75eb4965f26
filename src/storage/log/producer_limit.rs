//! Limits the memory of the producer state of all logs.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::Log;
use crate::error::AppendError;
use klamm_base::ids::TimestampMs;
use klamm_base::memory::Share;
use klamm_protocol::record::batch::BatchHeader;

/// The memory of one producer in one partition, with its part of the table.
const ENTRY_BYTES: u64 = 384;

/// Counts an entry for each producer in each log.
#[derive(Debug)]
pub struct ProducerLimit {
    pub max: usize,
    count: Arc<AtomicUsize>,
}

/// The entries of one log. They count until it is dropped.
pub(super) struct Counted {
    own: usize,
    all: Arc<AtomicUsize>,
}

impl Default for ProducerLimit {
    fn default() -> Self {
        Self {
            max: (Share::Producers.bytes() / ENTRY_BYTES) as usize,
            count: Arc::default(),
        }
    }
}

impl ProducerLimit {
    pub fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    pub fn is_reached(&self) -> bool {
        self.count() >= self.max
    }

    pub(super) fn add_log(&self) -> Counted {
        Counted {
            own: 0,
            all: self.count.clone(),
        }
    }
}

impl Counted {
    fn set(&mut self, count: usize) {
        if count != self.own {
            self.all.fetch_add(count.wrapping_sub(self.own), Relaxed);
            self.own = count;
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Log {
    /// Removes the producers that have no open transaction, and have written nothing for `idle_ms`.
    pub fn remove_idle_producers(&mut self, now: TimestampMs, idle_ms: i64) {
        self.producers.remove_expired(now, idle_ms);
        self.count_producers();
    }

    pub(super) fn count_producers(&mut self) {
        self.counted_producers.set(self.producers.producer_count());
    }

    /// Forgetting an active producer instead would let its retries become duplicates.
    pub(super) fn check_room_for_producer(&self, header: &BatchHeader) -> Result<(), AppendError> {
        if header.has_producer_id()
            && self.settings.producers.is_reached()
            && self.producers.entry(header.producer_id).is_none()
        {
            return Err(AppendError::TooManyProducers);
        }
        Ok(())
    }
}
