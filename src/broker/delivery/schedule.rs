//! The records of a partition that wait for their delivery time (decision 0068). Pure.
//!
//! They are released in the order of time and offset. So the last released pair, the cursor, says which
//! records of the log are still scheduled, and a refill finds them there.
//!
//! Invariants:
//! - a record from `from` on is in the schedule exactly if its pair is above the cursor, and it is not cancelled;
//! - the cursor stands still during a refill, which may still find earlier pairs;
//! - all pairs in the heap are below those of the overflow.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::labels::Labels;
use super::tally::Ended;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::unaccepted::Reason;
use klamm_protocol::share_state::StoredSchedule;

const PAIRS_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair {
    pub time: TimestampMs,
    pub offset: Offset,
}

/// The memory of all schedules of a node, in pairs.
#[derive(Debug)]
pub(crate) struct Budget {
    /// What a schedule may always use.
    own: usize,
    free: AtomicUsize,
}

impl Budget {
    pub fn new(own_bytes: usize, shared_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            own: own_bytes / size_of::<Pair>(),
            free: AtomicUsize::new(shared_bytes / size_of::<Pair>()),
        })
    }

    fn take(&self, pairs: usize) -> bool {
        self.free
            .try_update(Relaxed, Relaxed, |free| free.checked_sub(pairs))
            .is_ok()
    }
}

/// The latest pairs, for which the heap has no room.
#[derive(Debug)]
struct Overflow {
    first: Pair,
    from: Offset,
}

#[derive(Debug)]
struct Refill {
    unread: Range<Offset>,
    /// Records that it should still find.
    expected: i64,
    /// What has removed records from the part that it has read.
    removal: Option<Reason>,
}

#[derive(Debug)]
pub(super) struct Schedule {
    state: StoredSchedule,
    heap: BinaryHeap<Reverse<Pair>>,
    capacity: usize,
    budget: Arc<Budget>,
    overflow: Option<Overflow>,
    refill: Option<Refill>,
    /// Whether `from` may have risen since the last review.
    has_shrunk: bool,
}

impl Schedule {
    /// For the records from an offset on that are due after `now`.
    pub fn new(from: Offset, now: TimestampMs, budget: Arc<Budget>) -> Self {
        Self {
            state: StoredSchedule {
                cursor_time: now,
                cursor_offset: Offset::MAX,
                from,
                next_time: TimestampMs::MAX,
                ..StoredSchedule::default()
            },
            heap: BinaryHeap::new(),
            capacity: budget.own,
            budget,
            overflow: None,
            refill: None,
            has_shrunk: false,
        }
    }

    /// Here and below, `end` is the first record that was never offered to the schedule.
    pub fn load(stored: StoredSchedule, end: Offset, budget: Arc<Budget>) -> Self {
        let mut this = Self::new(stored.from, stored.cursor_time, budget);
        this.state = stored;
        this.begin_refill(end);
        this
    }

    pub fn state(&self) -> &StoredSchedule {
        &self.state
    }

    pub fn is_empty(&self) -> bool {
        self.state.records == 0 && self.refill.is_none()
    }

    fn is_above_cursor(&self, pair: Pair) -> bool {
        (pair.time, pair.offset) > (self.state.cursor_time, self.state.cursor_offset)
    }

    /// Returns whether the schedule takes a new record. It must also take one that is due, because a refill would.
    pub fn offer(&mut self, pair: Pair) -> bool {
        assert!(pair.offset >= self.state.from);
        if !self.is_above_cursor(pair) {
            return false;
        }
        self.state.records += 1;
        self.state.next_time = self.state.next_time.min(pair.time);
        self.push(pair);
        true
    }

    /// Moves the cursor past a new record that is due, so that it stays out of the schedule. Returns `false` while
    /// earlier records are in the way.
    pub fn pass(&mut self, pair: Pair) -> bool {
        if !self.is_above_cursor(pair) {
            return true;
        }
        if self.refill.is_some() || self.heap.peek().is_none_or(|first| first.0 < pair) {
            return false;
        }
        self.state.cursor_time = pair.time;
        self.state.cursor_offset = pair.offset;
        true
    }

    /// For a record that was offered, and is not cancelled.
    pub fn contains(&self, pair: Pair) -> bool {
        pair.offset >= self.state.from && self.is_above_cursor(pair)
    }

    pub fn cancel(&mut self, pair: Pair, end: Offset) {
        assert!(self.contains(pair) && self.refill.is_none());
        self.heap.retain(|it| it.0 != pair);
        self.shrink(end);
    }

    /// The next records to be released. After a load, it may know too few.
    pub fn earliest(&self, count: usize) -> Vec<Pair> {
        let mut earliest = BinaryHeap::new();
        for Reverse(pair) in &self.heap {
            if earliest.len() < count {
                earliest.push(*pair);
            } else if let Some(mut latest) = earliest.peek_mut()
                && *pair < *latest
            {
                *latest = *pair;
            }
        }
        earliest.into_sorted_vec()
    }

    fn push(&mut self, pair: Pair) {
        if self.heap.len() == self.capacity {
            self.make_room();
        }
        match &mut self.overflow {
            Some(overflow) if pair > overflow.first => {
                overflow.from = overflow.from.min(pair.offset)
            }
            _ => self.heap.push(Reverse(pair)),
        }
    }

    fn make_room(&mut self) {
        if self.capacity < PAIRS_MAX && self.budget.take(self.capacity) {
            self.capacity *= 2;
            return;
        }
        let mut pairs = std::mem::take(&mut self.heap).into_vec();
        let kept = pairs.len() * 3 / 4;
        let Reverse(first) = *pairs.select_nth_unstable_by_key(kept, |it| it.0).1;
        let from = self.overflow.as_ref().map_or(Offset::MAX, |it| it.from);
        let from = pairs
            .drain(kept..)
            .map(|it| it.0.offset)
            .fold(from, Offset::min);
        self.overflow = Some(Overflow { first, from });
        self.heap = pairs.into();
    }

    /// The time of the next release. `None` during a refill.
    pub fn next_time(&self) -> Option<TimestampMs> {
        let may_move = self.refill.is_none() || has_bug(Bug::CursorMovesInRefill);
        self.heap.peek().filter(|_| may_move).map(|it| it.0.time)
    }

    /// Removes the first record if it is due.
    pub fn release(&mut self, now: TimestampMs, end: Offset) -> Option<Pair> {
        self.next_time().filter(|time| *time <= now)?;
        let Reverse(pair) = self.heap.pop()?;
        assert!(self.is_above_cursor(pair));
        self.state.cursor_time = pair.time;
        self.state.cursor_offset = pair.offset;
        self.state.due = (self.state.due - 1).max(0);
        self.shrink(end);
        Some(pair)
    }

    /// One record has left the schedule.
    fn shrink(&mut self, end: Offset) {
        self.state.records -= 1;
        self.state.due = self.state.due.min(self.state.records);
        self.has_shrunk = true;
        if self.heap.is_empty()
            && let Some(overflow) = &self.overflow
        {
            self.state.from = overflow.from;
            self.begin_refill(end);
        }
    }

    fn begin_refill(&mut self, end: Offset) {
        self.heap.clear();
        self.overflow = None;
        self.refill = Some(Refill {
            unread: self.state.from..end,
            expected: self.state.records,
            removal: None,
        });
    }

    /// Where the refill continues.
    pub fn next_scan(&self) -> Option<Offset> {
        self.refill.as_ref().map(|it| it.unread.start)
    }

    /// Continues the refill. At its end, returns the records that the log no longer has.
    pub fn scanned(
        &mut self,
        labels: &Labels,
        cancelled: &BTreeSet<Offset>,
    ) -> Option<(Reason, Ended)> {
        let mut refill = self.refill.take().expect("only this ends a refill");
        if labels.are_deleted {
            refill.removal = Some(Reason::Deleted);
        } else if !labels.removed.is_empty() {
            refill.removal.get_or_insert(Reason::Compacted);
        }
        let unread = labels
            .records
            .iter()
            .filter(|it| refill.unread.contains(&it.offset) && !cancelled.contains(&it.offset));
        for pair in unread.filter_map(|it| {
            Some(Pair {
                time: it.time?,
                offset: it.offset,
            })
        }) {
            if self.is_above_cursor(pair) {
                refill.expected -= 1;
                self.push(pair);
            }
        }
        refill.unread.start = labels.end;
        if !refill.unread.is_empty() {
            self.refill = Some(refill);
            return None;
        }
        self.state.records -= refill.expected;
        self.state.due = self.state.due.min(self.state.records);
        self.has_shrunk = true;
        if std::mem::take(&mut self.state.is_truncated) {
            return None;
        }
        let lost = Ended {
            records: refill.expected,
            last_offset: self.state.from,
        };
        // If nothing was removed, the missing records are aborted, and the group now reads only committed ones.
        Some((refill.removal?, lost))
    }

    /// Updates what takes a pass over all pairs, and notices deletions.
    pub fn review(&mut self, now: TimestampMs, log_start: Offset, end: Offset) {
        if self.refill.is_some() {
            return;
        }
        if std::mem::take(&mut self.has_shrunk) || self.state.next_time <= now {
            self.count(now);
        }
        while self.capacity > self.budget.own && self.heap.len() < self.capacity / 4 {
            self.capacity /= 2;
            self.heap.shrink_to(self.capacity);
            self.budget.free.fetch_add(self.capacity, Relaxed);
        }
        if self.state.from < log_start {
            self.begin_refill(end);
        }
    }

    fn count(&mut self, now: TimestampMs) {
        let state = &mut self.state;
        state.from = self.overflow.as_ref().map_or(Offset::MAX, |it| it.from);
        state.next_time = self
            .overflow
            .as_ref()
            .map_or(TimestampMs::MAX, |it| it.first.time);
        state.due = 0;
        for Reverse(pair) in &self.heap {
            state.from = state.from.min(pair.offset);
            if pair.time <= now {
                state.due += 1;
            } else {
                state.next_time = state.next_time.min(pair.time);
            }
        }
        // The overflow has begun to be due, and its other times are unknown.
        if state.next_time <= now {
            state.due = state.records;
            state.next_time = TimestampMs::MAX;
        }
        assert!(state.from < Offset::MAX, "an empty schedule is dropped");
    }
}

impl Drop for Schedule {
    fn drop(&mut self) {
        self.budget
            .free
            .fetch_add(self.capacity - self.budget.own, Relaxed);
    }
}
