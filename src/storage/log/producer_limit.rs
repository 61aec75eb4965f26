//! Limits the memory of the producer state of all logs.
//!
//! Invariant: a topic gets a further producer only while it has less than [`GREED`] times what is still free. So
//! an application that keeps creating producers is stopped before the memory is full, and other topics still get theirs.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Log;
use crate::error::AppendError;
use klamm_base::ids::TimestampMs;
use klamm_base::memory::Share;
use klamm_protocol::record::batch::BatchHeader;

/// The memory of one producer in one partition, with its part of the table.
const ENTRY_BYTES: u64 = 384;
/// A single topic can have seven eighths of the memory.
const GREED: usize = 7;

/// Counts an entry for each producer in each log.
#[derive(Debug)]
pub struct ProducerLimit {
    pub max: usize,
    count: Arc<AtomicUsize>,
    topics: Mutex<HashMap<Arc<str>, Weak<AtomicUsize>>>,
}

/// The entries of one log. They count until it is dropped.
pub(super) struct Counted {
    own: usize,
    topic: Arc<AtomicUsize>,
    all: Arc<AtomicUsize>,
}

impl Default for ProducerLimit {
    fn default() -> Self {
        Self {
            max: (Share::Producers.bytes() / ENTRY_BYTES) as usize,
            count: Arc::default(),
            topics: Mutex::default(),
        }
    }
}

impl ProducerLimit {
    pub fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    /// The topic with the most entries, if it gets no further ones.
    pub fn rejected_topic(&self) -> Option<Arc<str>> {
        if self.admits(self.count()) {
            return None;
        }
        let topics = self.topics.lock();
        let counts = topics
            .iter()
            .filter_map(|(name, count)| Some((count.upgrade()?.load(Relaxed), name)));
        let (most, name) = counts.max()?;
        (!self.admits(most)).then(|| name.clone())
    }

    /// Whether a topic with this many entries gets another one.
    fn admits(&self, entries: usize) -> bool {
        entries < GREED * self.max.saturating_sub(self.count())
    }

    pub(super) fn add_log(&self, topic: &Arc<str>) -> Counted {
        let mut topics = self.topics.lock();
        if topics.len() == topics.capacity() {
            topics.retain(|_, count| count.strong_count() > 0);
            let left = topics.len();
            topics.reserve(left);
        }
        let known = topics.entry(topic.clone()).or_default();
        let of_topic = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&of_topic);
        Counted {
            own: 0,
            topic: of_topic,
            all: self.count.clone(),
        }
    }
}

impl Counted {
    fn set(&mut self, count: usize) {
        if count != self.own {
            self.all.fetch_add(count.wrapping_sub(self.own), Relaxed);
            self.topic.fetch_add(count.wrapping_sub(self.own), Relaxed);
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
            && !self
                .settings
                .producers
                .admits(self.counted_producers.topic.load(Relaxed))
            && self.producers.entry(header.producer_id).is_none()
        {
            return Err(AppendError::TooManyProducers);
        }
        Ok(())
    }
}
