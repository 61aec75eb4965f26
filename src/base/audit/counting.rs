//! Counts equal records, so that a busy client causes one a minute. Pure.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::record::{Client, Entry, Record};
use crate::ids::TimestampMs;
use crate::time::Mono;

const PERIOD: Duration = Duration::from_secs(60);
const DIFFERENT_MAX: usize = 10_000;
/// The operation of the records that stand for different ones.
const MERGED: &str = "Various";

/// The repetitions of one record. A connection keeps it, and so counts without a lock.
#[derive(Debug, Default)]
pub struct Tally(AtomicU64);

/// Set in a tally that no longer belongs to a record.
const CLOSED: u64 = 1 << 63;

impl Tally {
    /// `false` if it has counted nothing, because a whole period had no repetition.
    #[inline]
    pub fn add(&self) -> bool {
        self.0.fetch_add(1, Relaxed) & CLOSED == 0
    }
}

struct Counted {
    tally: Arc<Tally>,
    began: (Mono, TimestampMs),
}

pub(super) struct Counting {
    counted: HashMap<Record, Counted>,
    bytes: usize,
    max_bytes: usize,
}

impl Counting {
    pub fn new(max_bytes: usize) -> Self {
        Self {
            counted: HashMap::new(),
            bytes: 0,
            max_bytes,
        }
    }

    /// Returns the tally for further equal records, and the record itself if it is the first one.
    pub fn add(
        &mut self,
        mut record: Record,
        now: Mono,
        wall_ms: TimestampMs,
    ) -> (Arc<Tally>, Option<Entry>) {
        let is_full = self.counted.len() >= DIFFERENT_MAX || self.bytes >= self.max_bytes;
        if is_full && !self.counted.contains_key(&record) {
            let merged = Record::new(record.class, MERGED, record.outcome, Client::default());
            record =
                merged.noting("too many different records in a minute; these are only counted");
        }
        if let Some(Counted { tally, .. }) = self.counted.get(&record) {
            let is_open = tally.add();
            debug_assert!(is_open, "a closed tally is removed");
            return (tally.clone(), None);
        }
        let (tally, began) = (Arc::<Tally>::default(), (now, wall_ms));
        self.bytes += record.bytes();
        self.counted.insert(
            record.clone(),
            Counted {
                tally: tally.clone(),
                began,
            },
        );
        (tally, Some(Entry::new(record, wall_ms)))
    }

    /// The sums of the periods that have ended; with `is_last`, of all.
    pub fn take_sums(&mut self, now: Mono, wall_ms: TimestampMs, is_last: bool) -> Vec<Entry> {
        let mut sums = Vec::new();
        self.counted.retain(|record, Counted { tally, began }| {
            if now.since(began.0) < PERIOD && !is_last {
                return true;
            }
            if tally
                .0
                .compare_exchange(0, CLOSED, Relaxed, Relaxed)
                .is_ok()
            {
                self.bytes -= record.bytes();
                return false;
            }
            sums.push(Entry {
                count: Some((tally.0.swap(0, Relaxed), began.1)),
                ..Entry::new(record.clone(), wall_ms)
            });
            *began = (now, wall_ms);
            true
        });
        debug_assert!(!self.counted.is_empty() || self.bytes == 0);
        sums
    }
}
