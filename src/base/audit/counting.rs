//! Counts equal records, so that a busy client causes one a minute. Pure.
//!
//! Invariant: each principal has a share of the memory for each class. Beyond it, only its own records lose their details.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::ocsf::operations::VARIOUS;
use super::record::{Class, Client, Entry, Outcome, Record};
use crate::ids::TimestampMs;
use crate::time::Mono;

const PERIOD: Duration = Duration::from_secs(60);
/// A share can have so many different records, whatever the other shares use.
const RESERVED_RECORDS: usize = 64;

/// The repetitions of one record. A connection keeps it, and so counts without a lock.
#[derive(Debug, Default)]
pub struct Tally(AtomicU64);

/// Set in a tally that no longer belongs to a record.
const CLOSED: u64 = 1 << 63;

impl Tally {
    /// `false` if it has counted nothing, because its record is no longer counted.
    #[inline]
    pub fn add(&self) -> bool {
        self.0.fetch_add(1, Relaxed) & CLOSED == 0
    }
}

struct Counted {
    tally: Arc<Tally>,
    began: (Mono, TimestampMs),
    is_excess: bool,
}

/// The class, whether the records are failed logins, and the principal.
type Owner = (Class, bool, Box<str>);

/// Whose share a record uses. Any client can fail to log in as a user, so that must not use the user's own share.
fn owner_of(record: &Record) -> Owner {
    let is_failed_login = (record.class, record.outcome) == (Class::Login, Outcome::Failed);
    (
        record.class,
        is_failed_login,
        record.client.principal.clone(),
    )
}

#[derive(Clone, Copy, Default)]
struct Share {
    records: usize,
    bytes: usize,
}

pub(super) struct Counting {
    counted: HashMap<Record, Counted>,
    /// Has no empty ones.
    shares: HashMap<Owner, Share>,
    bytes: usize,
    max_bytes: usize,
}

impl Counting {
    pub fn new(max_bytes: usize) -> Self {
        Self {
            counted: HashMap::new(),
            shares: HashMap::new(),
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
        if !self.counted.contains_key(&record) {
            record = self.fitted(record);
        }
        if let Some(Counted { tally, .. }) = self.counted.get(&record) {
            let is_open = tally.add();
            debug_assert!(is_open, "a closed tally is removed");
            return (tally.clone(), None);
        }
        let share = self.shares.entry(owner_of(&record)).or_default();
        let is_excess = share.records >= RESERVED_RECORDS && record.operation != VARIOUS;
        (share.records, share.bytes) = (share.records + 1, share.bytes + record.bytes());
        self.bytes += record.bytes();
        let tally = Arc::<Tally>::default();
        let counted = Counted {
            tally: tally.clone(),
            began: (now, wall_ms),
            is_excess,
        };
        self.counted.insert(record.clone(), counted);
        let entry = Entry {
            is_excess,
            ..Entry::new(record, wall_ms)
        };
        (tally, Some(entry))
    }

    /// The record itself if its share has room, or else one that stands for all further records of that share.
    fn fitted(&self, record: Record) -> Record {
        let owner = owner_of(&record);
        let share = self.shares.get(&owner).copied().unwrap_or_default();
        // The last quarter is left for the reserved records.
        let left_by_others = (self.max_bytes / 4 * 3).saturating_sub(self.bytes - share.bytes);
        let is_full = self.bytes >= self.max_bytes;
        if !is_full && (share.records < RESERVED_RECORDS || share.bytes < left_by_others / 2) {
            return record;
        }
        let client = Client::new(if is_full { "" } else { &owner.2 }, "", "");
        Record::new(record.class, VARIOUS, record.outcome, client)
            .noting("too many different records in a minute; these are only counted")
    }

    /// The sums of the periods that have ended; with `is_last`, of all.
    pub fn take_sums(&mut self, now: Mono, wall_ms: TimestampMs, is_last: bool) -> Vec<Entry> {
        let mut sums = Vec::new();
        self.counted.retain(
            |record,
             Counted {
                 tally,
                 began,
                 is_excess,
             }| {
                if now.since(began.0) < PERIOD && !is_last {
                    return true;
                }
                // A connection that holds the tally of `Various` must get another chance for a record of its own.
                let stays = record.operation != VARIOUS && tally.0.load(Relaxed) > 0;
                let count = tally.0.swap(if stays { 0 } else { CLOSED }, Relaxed);
                if count > 0 {
                    sums.push(Entry {
                        count: Some((count, began.1)),
                        is_excess: *is_excess,
                        ..Entry::new(record.clone(), wall_ms)
                    });
                }
                *began = (now, wall_ms);
                if !stays {
                    let share = self
                        .shares
                        .get_mut(&owner_of(record))
                        .expect("each record has a share");
                    (share.records, share.bytes) =
                        (share.records - 1, share.bytes - record.bytes());
                    self.bytes -= record.bytes();
                }
                stays
            },
        );
        self.shares.retain(|_, share| share.records > 0);
        debug_assert_eq!(
            self.bytes,
            self.shares.values().map(|it| it.bytes).sum::<usize>()
        );
        sums
    }
}
