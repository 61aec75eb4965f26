//! Which parts of the journal are in use, and which logs need them. Pure.
//!
//! Invariants, which [`Ring::assert_invariants`] checks after every change:
//! - a round is overwritten only when no log needs it or an earlier one;
//! - the last written round is never overwritten by the next one. If the write of the next round is
//!   interrupted, recovery finds the last one, and with it what it invalidated.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};

use super::format::LogKey;
use klamm_base::ids::Offset;

/// Segments are synced in this many steps while the journal is written once.
const UPKEEP_STEPS: u64 = 128;

/// With more rounds or logs, a check of all of them after every change would make a debug build too slow.
const CHECKED_FULLY: usize = 256;

/// The used part of a journal. `L` identifies a log to the caller.
pub struct Ring<L> {
    /// Blocks for rounds; 0 if there is no journal.
    blocks: u64,
    /// The block after the last round.
    head: u64,
    /// Rounds in use; their sequence numbers have no gap.
    rounds: VecDeque<Placed>,
    next: u64,
    /// The oldest sequence number that recovery uses, according to the last written round.
    recovered_from: u64,
    logs: HashMap<LogKey, InJournal<L>>,
    /// Blocks written since the last request for upkeep.
    since_upkeep: u64,
}

struct Placed {
    start: u64,
    end: u64,
    /// Logs whose first needed round is this one.
    first_of: u32,
}

struct InJournal<L> {
    log: L,
    /// The first round that the log needs; `None` if its segments have everything.
    first: Option<u64>,
    last: u64,
    /// Highest offset in valid entries.
    end: Offset,
}

impl<L: Clone> Ring<L> {
    /// An empty ring whose first round has the sequence number `next`.
    pub fn new(blocks: u64, next: u64) -> Self {
        Self {
            blocks,
            head: 0,
            rounds: VecDeque::new(),
            next,
            recovered_from: next,
            logs: HashMap::new(),
            since_upkeep: 0,
        }
    }

    pub fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        assert!(
            self.rounds.back().is_none_or(|last| last.end == self.head),
            "the last written round is in use"
        );
        assert!(
            self.recovered_from <= self.oldest(),
            "recovery reads every round in use"
        );
        if self.rounds.len().max(self.logs.len()) > CHECKED_FULLY {
            return;
        }
        let mut places = Vec::from_iter(self.rounds.iter().map(|it| it.start..it.end));
        places.sort_by_key(|it| it.start);
        assert!(
            places.is_sorted_by(|a, b| a.end <= b.start)
                && places.iter().all(|it| it.end <= self.blocks),
            "the rounds in use do not overlap, and are in the file: {places:?}"
        );
        let mut first_of = vec![0; self.rounds.len()];
        for known in self.logs.values() {
            let Some(first) = known.first else { continue };
            assert!(
                self.oldest() <= first && first <= known.last && known.last < self.next,
                "all rounds that a log needs are in use"
            );
            first_of[(first - self.oldest()) as usize] += 1;
        }
        assert!(
            self.rounds.iter().map(|it| it.first_of).eq(first_of),
            "each round counts the logs that need it first"
        );
    }

    /// Blocks for rounds.
    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    /// The sequence number of the next round.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// The oldest round that is still in use, or the next one.
    pub fn oldest(&self) -> u64 {
        self.next - self.rounds.len() as u64
    }

    /// The oldest round that a recovery would read now.
    pub fn recovered_from(&self) -> u64 {
        self.recovered_from
    }

    /// Where a round of `blocks` blocks can be written; `None` if the journal is full.
    pub fn place(&self, blocks: u64) -> Option<u64> {
        let tail = self.rounds.front().map(|round| round.start);
        let fits = |start: u64, end: u64| (start + blocks <= end).then_some(start);
        match tail {
            None => fits(0, self.blocks),
            // One block stays free: a full ring would look like an empty one.
            Some(tail) if tail >= self.head => fits(self.head, tail.saturating_sub(1)),
            Some(tail) => fits(self.head, self.blocks).or(fits(0, tail.saturating_sub(1))),
        }
    }

    /// Records that the next round was written at `start`, with records of `logs` up to these
    /// offsets. `oldest` is the value in its header.
    pub fn written(
        &mut self,
        start: u64,
        blocks: u64,
        oldest: u64,
        logs: impl IntoIterator<Item = (LogKey, L, Offset)>,
    ) {
        let end = start + blocks;
        debug_assert!(
            // The neighbours in the ring are the oldest round and the last one.
            end <= self.blocks
                && [self.rounds.front(), self.rounds.back()]
                    .into_iter()
                    .flatten()
                    .all(|used| end <= used.start || used.end <= start),
            "blocks {start}..{end} of the journal are in use"
        );
        let sequence = self.next;
        self.recovered_from = oldest;
        self.next += 1;
        self.head = end;
        self.since_upkeep += blocks;
        let mut first_of = 0;
        for (key, log, end) in logs {
            let known = self.logs.entry(key).or_insert(InJournal {
                log: log.clone(),
                first: None,
                last: sequence,
                end,
            });
            first_of += u32::from(known.first.is_none());
            known.first.get_or_insert(sequence);
            // A log that was deleted and created again has a new handle.
            (known.log, known.last, known.end) = (log, sequence, end);
        }
        self.rounds.push_back(Placed {
            start,
            end,
            first_of,
        });
        self.drop_unused();
        self.assert_invariants();
    }

    /// Records that the segments of a log have everything that rounds before `sequence` contain.
    pub fn release(&mut self, key: LogKey, sequence: u64) {
        let oldest = self.oldest();
        let Some(known) = self.logs.get_mut(&key) else {
            return;
        };
        let Some(first) = known.first.filter(|first| *first < sequence) else {
            return;
        };
        known.first = (known.last >= sequence).then_some(sequence);
        self.rounds[(first - oldest) as usize].first_of -= 1;
        if let Some(first) = known.first {
            self.rounds[(first - oldest) as usize].first_of += 1;
        }
        self.drop_unused();
        self.assert_invariants();
    }

    /// The handle of the log that has written the last entry with this key.
    pub fn log(&self, key: LogKey) -> Option<&L> {
        self.logs.get(&key).map(|known| &known.log)
    }

    fn drop_unused(&mut self) {
        while self.rounds.len() > 1 && self.rounds[0].first_of == 0 {
            self.rounds.pop_front();
        }
    }

    /// Whether recovery would find records of the log at or above `offset`.
    pub fn holds(&self, key: LogKey, offset: Offset) -> bool {
        let known = self.logs.get(&key);
        known.is_some_and(|known| known.last >= self.recovered_from && known.end > offset)
    }

    /// Records that the last written round invalidated the log's entries from `offset` on.
    pub fn forgotten(&mut self, key: LogKey, offset: Offset) {
        if let Some(known) = self.logs.get_mut(&key) {
            known.end = known.end.min(offset);
        }
        self.assert_invariants();
    }

    /// Blocks in use.
    pub fn used(&self) -> u64 {
        self.rounds
            .front()
            .map_or(0, |tail| self.blocks_since(tail))
    }

    fn blocks_since(&self, round: &Placed) -> u64 {
        if round.start < self.head {
            self.head - round.start
        } else {
            self.blocks - round.start + self.head
        }
    }

    /// Adds blocks at the end. They count as used until the oldest round is before the head.
    pub fn grow_to(&mut self, blocks: u64) {
        assert!(blocks >= self.blocks);
        self.blocks = blocks;
        self.assert_invariants();
    }

    /// About how many logs use the journal.
    pub fn log_count(&self) -> usize {
        self.logs.len()
    }

    /// Whether to look for [due logs](Self::due_logs) now.
    pub fn take_upkeep_request(&mut self) -> bool {
        let quarters = self.used() * 4 / self.blocks.max(1);
        let is_due =
            quarters >= 3 || (quarters >= 1 && self.since_upkeep >= self.blocks / UPKEEP_STEPS);
        if is_due {
            self.since_upkeep = 0;
        }
        is_due
    }

    /// The logs to sync now, so that all are synced at an even pace, and as late as possible. At that pace, all logs
    /// take half of the journal, and none needs a round that is more than three quarters behind.
    pub fn due_logs(&mut self) -> Vec<(LogKey, L)> {
        let mut logs = self.logs_before(self.next);
        let age = |key: &LogKey| {
            let first = self.logs[key].first.expect("the log needs a round");
            self.blocks_since(&self.rounds[(first - self.oldest()) as usize])
        };
        logs.sort_by_cached_key(|(key, _)| Reverse(age(key)));
        let count = logs.len() as u64;
        let late = logs.iter().zip(1u64..).map(|((key, _), rank)| {
            let blocks_left = (self.blocks * 3 / 4).saturating_sub(age(key));
            rank.saturating_sub(blocks_left * 2 * count / self.blocks)
        });
        let due = late.max().unwrap_or(0);
        logs.truncate(due as usize);
        logs
    }

    pub fn is_half_full(&self) -> bool {
        self.used() * 2 > self.blocks
    }

    /// The logs that need rounds before `sequence`. Forgets logs that recovery no longer finds.
    pub fn logs_before(&mut self, sequence: u64) -> Vec<(LogKey, L)> {
        let from = self.recovered_from;
        self.logs
            .retain(|_, known| known.first.is_some() || known.last >= from);
        let needs = |known: &InJournal<L>| known.first.is_some_and(|first| first < sequence);
        let logs = self.logs.iter().filter(|(_, known)| needs(known));
        logs.map(|(key, known)| (*key, known.log.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use klamm_base::random::Random;

    fn key(partition: i32) -> LogKey {
        LogKey {
            topic: Uuid::from_u128(1),
            partition,
        }
    }

    fn write(ring: &mut Ring<i32>, blocks: u64, logs: &[(i32, Offset)]) -> Option<u64> {
        let start = ring.place(blocks)?;
        let logs = logs.iter().map(|(log, end)| (key(*log), *log, *end));
        ring.written(start, blocks, ring.oldest(), logs);
        Some(start)
    }

    #[test]
    fn space_is_reused_when_the_oldest_log_is_synced() {
        let mut ring = Ring::new(10, 5);
        assert_eq!(write(&mut ring, 4, &[(1, 10)]), Some(0));
        assert_eq!(write(&mut ring, 4, &[(2, 10)]), Some(4));
        assert_eq!(write(&mut ring, 4, &[(3, 10)]), None, "the journal is full");
        assert!(ring.is_half_full());
        assert_eq!(ring.logs_before(6), [(key(1), 1)]);
        ring.release(key(1), 7);
        assert_eq!((ring.oldest(), ring.used()), (6, 4));
        assert_eq!(write(&mut ring, 3, &[(1, 20)]), Some(0));
        ring.release(key(1), 7);
        assert_eq!(ring.logs_before(9).len(), 2, "log 1 needs round 7");
    }

    #[test]
    fn entries_count_as_found_until_a_later_round_excludes_them() {
        let mut ring = Ring::new(10, 0);
        write(&mut ring, 1, &[(1, 10)]);
        assert!(ring.holds(key(1), 9) && !ring.holds(key(1), 10) && !ring.holds(key(2), 0));
        ring.release(key(1), 1);
        assert!(ring.holds(key(1), 9), "the last round still names it");
        write(&mut ring, 1, &[(2, 5)]);
        assert!(ring.holds(key(1), 9), "its round was the oldest one kept");
        write(&mut ring, 1, &[(2, 6)]);
        assert!(!ring.holds(key(1), 9));
        ring.forgotten(key(2), 4);
        assert!(ring.holds(key(2), 3) && !ring.holds(key(2), 4));
    }

    #[test]
    fn rounds_in_use_never_overlap() {
        let mut random = Random(3);
        for blocks in [3, 7, 40] {
            let mut ring = Ring::new(blocks, 0);
            let mut placed: Vec<(u64, u64)> = Vec::new();
            for _ in 0..2000 {
                let (log, len) = (random.below(5) as i32, 1 + random.below(blocks / 2));
                let next = ring.next();
                if random.chance(3) {
                    ring.release(key(log), next.saturating_sub(random.below(4)));
                } else if let Some(start) = ring.place(len) {
                    let used = &placed[ring.oldest() as usize..];
                    let overlaps = |(from, to): &(u64, u64)| start < *to && *from < start + len;
                    assert!(start + len <= blocks && !used.iter().any(overlaps));
                    ring.written(start, len, ring.oldest(), [(key(log), log, 1)]);
                    placed.push((start, start + len));
                }
            }
            assert!(placed.len() > 100, "{blocks}: {}", placed.len());
        }
    }

    #[test]
    fn logs_are_synced_at_an_even_pace_and_rarely_also_while_the_ring_grows() {
        let mut ring = Ring::new(12_800, 0);
        let mut syncs = Vec::new();
        for round in 0..100_000 {
            let key = LogKey {
                topic: Default::default(),
                partition: round % 200,
            };
            let start = ring.place(1).expect("there is always room");
            ring.written(start, 1, ring.oldest(), [(key, (), 0)]);
            if ring.take_upkeep_request() {
                let due = ring.due_logs();
                syncs.push(due.len());
                due.iter()
                    .for_each(|(key, ())| ring.release(*key, ring.next()));
                ring.grow_to((ring.blocks + 100).min(25_600));
            }
        }
        assert!(syncs.iter().max() <= Some(&10), "{syncs:?}");
        assert!(syncs.iter().sum::<usize>() <= 200 * 6, "{syncs:?}");
    }
}
