//! The wall clock of this node, compared with those of the other nodes (decision 0023).
//!
//! A reading of another clock is kept as its distance from the monotonic clock. So it stays valid while
//! the other node is unreachable, and a jump of this node's wall clock is detected at the next use.
//!
//! Invariant: [`ClusterClock::deletion_time`] is a time that the clocks of a majority have reached.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::Mutex;

use super::deliberate_bug::{Bug, has_bug};
use super::ids::{BrokerId, TimestampMs};
use super::time::{Clock, Mono};

/// Clocks agree if they differ by at most this.
const TOLERANCE_MS: u64 = 60_000;
/// The value of `correction` while the own wall clock applies.
const NO_CORRECTION: i64 = i64::MIN;

/// The result of comparing the clocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The clocks of a majority, including this one, agree and have reached this time.
    Agrees(TimestampMs),
    /// Too few clocks are known. These nodes have not answered yet.
    Unknown(Vec<BrokerId>),
    /// No majority agrees with this clock. Has the other nodes that disagree, with the milliseconds by
    /// which this clock is ahead of theirs.
    Differs(Vec<(BrokerId, i64)>),
}

/// Cheap to clone; all clones share their readings.
#[derive(Clone, Debug)]
pub struct ClusterClock {
    own: Clock,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    others: Mutex<BTreeMap<BrokerId, Option<Reading>>>,
    /// The clock that replaces a wrong own one in timestamps, at zero of the monotonic clock.
    correction: AtomicI64,
    is_held: AtomicBool,
}

/// Two wall clocks at the time of a reading, each as its time at zero of the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Reading {
    other: i64,
    own: i64,
}

impl ClusterClock {
    /// The clock of a node without other nodes.
    pub fn new(own: Clock) -> Self {
        let shared = Arc::new(Shared {
            others: Mutex::default(),
            correction: AtomicI64::new(NO_CORRECTION),
            is_held: AtomicBool::new(false),
        });
        Self { own, shared }
    }

    pub fn own(&self) -> &Clock {
        &self.own
    }

    pub fn mono(&self) -> Mono {
        self.own.mono()
    }

    /// The time for timestamps. A clock that is behind would make new records look expired to the next
    /// leader, so the time of the other nodes replaces it.
    pub fn record_time(&self) -> TimestampMs {
        match self.shared.correction.load(Ordering::Relaxed) {
            NO_CORRECTION => self.own.wall_ms(),
            at_zero => at_zero.saturating_add(self.mono_ms()),
        }
    }

    /// The time to compare with retention limits. `None` while this node must not delete.
    pub fn deletion_time(&self) -> Option<TimestampMs> {
        match self.verdict() {
            _ if self.is_held() => None,
            _ if has_bug(Bug::WrongClockDeletes) => Some(self.own.wall_ms()),
            Verdict::Agrees(time) => Some(time),
            Verdict::Unknown(_) | Verdict::Differs(_) => None,
        }
    }

    /// Stops deletion while the retention limits of the cluster are unknown.
    pub fn hold(&self, is_held: bool) {
        self.shared.is_held.store(is_held, Ordering::Release);
    }

    pub fn is_held(&self) -> bool {
        self.shared.is_held.load(Ordering::Acquire)
    }

    /// Sets the other nodes of the cluster.
    pub fn compare_with(&self, nodes: impl Iterator<Item = BrokerId>) {
        let mut others = self.shared.others.lock();
        let known = nodes.map(|id| (id, others.get(&id).copied().flatten()));
        *others = known.collect();
        drop(others);
        self.correct();
    }

    /// The other nodes of the cluster.
    pub fn others(&self) -> Vec<BrokerId> {
        self.shared.others.lock().keys().copied().collect()
    }

    /// Records what the clock of another node shows now.
    pub fn read(&self, node: BrokerId, wall_ms: TimestampMs) {
        if let Some(reading) = self.shared.others.lock().get_mut(&node) {
            let elapsed = self.mono_ms();
            *reading = Some(Reading {
                other: wall_ms.saturating_sub(elapsed),
                own: self.own.wall_ms().saturating_sub(elapsed),
            });
        }
        self.correct();
    }

    pub fn verdict(&self) -> Verdict {
        let (own, others) = self.times();
        judge(own, &others)
    }

    /// Chooses the clock for timestamps: the median, or the later of the two in the middle. Call this
    /// regularly, because the own clock may jump.
    pub fn correct(&self) {
        let (own, times) = self.sorted_times();
        let median = times[times.len() / 2];
        let correction = match agree(own, median) || has_bug(Bug::WrongClockDeletes) {
            true => NO_CORRECTION,
            false => median.saturating_sub(self.mono_ms()),
        };
        self.shared.correction.store(correction, Ordering::Relaxed);
    }

    /// The time by which scheduled records are due. Unlike [`Self::record_time`], it notices a jump at once,
    /// and takes the earlier of the two clocks in the middle.
    pub fn delivery_time(&self) -> TimestampMs {
        let (own, times) = self.sorted_times();
        let median = times[(times.len() - 1) / 2];
        if agree(own, median) { own } else { median }
    }

    /// The own clock, and all known ones including it.
    fn sorted_times(&self) -> (TimestampMs, Vec<TimestampMs>) {
        let (own, others) = self.times();
        let known = others.iter().filter_map(|(_, time)| *time);
        let mut times: Vec<_> = known.chain([own]).collect();
        times.sort();
        (own, times)
    }

    /// What the own clock and the others show now.
    fn times(&self) -> (TimestampMs, Vec<(BrokerId, Option<TimestampMs>)>) {
        let others = self.shared.others.lock();
        let elapsed = self.mono_ms();
        let now = |at_zero: i64| at_zero.saturating_add(elapsed);
        let own = self.own.wall_ms();
        // A reading from before a jump cannot confirm the jump: the other clock may have been wrong then.
        let is_usable = |it: &Reading| agree(own, now(it.own)) || !agree(own, now(it.other));
        let time = |reading: &Option<Reading>| reading.filter(is_usable).map(|it| now(it.other));
        let times = others.iter().map(|(id, reading)| (*id, time(reading)));
        (own, times.collect())
    }

    fn mono_ms(&self) -> i64 {
        (self.own.mono().as_nanos() / 1_000_000) as i64
    }
}

fn agree(a: TimestampMs, b: TimestampMs) -> bool {
    a.abs_diff(b) <= TOLERANCE_MS
}

fn judge(own: TimestampMs, others: &[(BrokerId, Option<TimestampMs>)]) -> Verdict {
    let (mut agreeing, mut differing, mut unknown) = (vec![own], Vec::new(), Vec::new());
    for &(id, time) in others {
        match time {
            Some(time) if agree(own, time) => agreeing.push(time),
            Some(time) => differing.push((id, own.saturating_sub(time))),
            None => unknown.push(id),
        }
    }
    let nodes = others.len() + 1;
    agreeing.sort();
    match agreeing.iter().rev().nth(nodes / 2) {
        Some(reached) => Verdict::Agrees(own.min(*reached)),
        None if differing.is_empty() => Verdict::Unknown(unknown),
        None => Verdict::Differs(differing),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const MONTH: i64 = 30 * 86_400_000;

    /// The deletion time and the record time, relative to the true time.
    fn times(own: i64, others: &[Option<i64>]) -> (Option<i64>, i64) {
        let clock = ClusterClock::new(Clock::manual(NOW + own).0);
        clock.compare_with(0..others.len() as i32);
        for (id, skew) in (0..).zip(others) {
            skew.inspect(|skew| clock.read(id, NOW + skew));
        }
        let deletion = clock.deletion_time().map(|time| time - NOW);
        (deletion, clock.record_time() - NOW)
    }

    #[test]
    fn clock_that_jumps_ahead_makes_no_record_due() {
        for others in [1, 2] {
            let (own, hand) = Clock::manual(NOW);
            let clock = ClusterClock::new(own);
            clock.compare_with(0..others);
            (0..others).for_each(|id| clock.read(id, NOW));
            hand.set_wall_ms(NOW + MONTH);
            assert_eq!(clock.delivery_time(), NOW);
        }
    }

    #[test]
    fn single_node_uses_its_own_clock() {
        assert_eq!(times(MONTH, &[]), (Some(MONTH), MONTH));
    }

    #[test]
    fn node_far_from_the_majority_deletes_nothing_and_stamps_the_time_of_the_others() {
        assert_eq!(times(MONTH, &[Some(0), Some(0)]), (None, 0));
        assert_eq!(times(-MONTH, &[Some(0), Some(0)]), (None, 0));
        assert_eq!(times(0, &[Some(0), Some(MONTH)]), (Some(0), 0));
        assert_eq!(times(0, &[Some(0), Some(-MONTH)]), (Some(0), 0));
    }

    #[test]
    fn two_nodes_that_disagree_delete_nothing_and_stamp_the_later_time() {
        assert_eq!(times(0, &[Some(MONTH)]), (None, MONTH));
        assert_eq!(times(0, &[Some(-MONTH)]), (None, 0));
    }

    #[test]
    fn node_deletes_nothing_before_it_knows_the_clocks_of_a_majority() {
        assert_eq!(times(0, &[None]), (None, 0));
        assert_eq!(times(0, &[None, None]), (None, 0));
        assert_eq!(times(0, &[Some(0), None]), (Some(0), 0));
        assert_eq!(times(0, &[Some(0), None, None]), (None, 0));
    }

    #[test]
    fn small_differences_never_make_deletion_early() {
        assert_eq!(times(50_000, &[Some(0), Some(1)]), (Some(1), 50_000));
        assert_eq!(times(-5, &[Some(0), Some(1)]), (Some(-5), -5));
    }

    #[test]
    fn readings_outlast_their_nodes_and_reveal_a_jump_at_once() {
        let (own, hands) = Clock::manual(NOW);
        let clock = ClusterClock::new(own);
        clock.compare_with([2, 3].into_iter());
        clock.read(2, NOW);
        hands.advance(Duration::from_millis(MONTH as u64));
        clock.compare_with([2, 4].into_iter());
        assert_eq!(clock.deletion_time(), Some(NOW + MONTH));
        hands.set_wall_ms(NOW + 2 * MONTH);
        assert_eq!(clock.verdict(), Verdict::Differs(vec![(2, MONTH)]));
        assert_eq!(clock.deletion_time(), None);
        hands.set_wall_ms(NOW + MONTH);
        assert_eq!(clock.deletion_time(), Some(NOW + MONTH));
        clock.hold(true);
        assert_eq!(clock.deletion_time(), None);
    }

    #[test]
    fn old_reading_of_a_wrong_clock_does_not_confirm_a_jump() {
        let (own, hands) = Clock::manual(NOW);
        let clock = ClusterClock::new(own);
        clock.compare_with([2, 3].into_iter());
        clock.read(2, NOW + MONTH);
        clock.read(3, NOW);
        hands.set_wall_ms(NOW + MONTH);
        assert_eq!(clock.deletion_time(), None);
        clock.read(2, NOW + MONTH);
        assert_eq!(clock.deletion_time(), Some(NOW + MONTH), "a majority");
    }
}
