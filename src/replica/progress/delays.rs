//! Finds followers that keep delaying writes, and those that should leave the ISRs for it. Pure.
//!
//! Lag does not show such a follower, because producers slow down to its pace and queue their records.

use std::collections::BTreeMap;
use std::time::Duration;

use super::watch::{Limits, REVIEWS, SLOWER};
use klamm_base::ids::BrokerId;

/// Shorter delays are usual under load.
const NOTICEABLE: Duration = Duration::from_millis(100);
/// The most reviews for which a follower must be fast or idle before it may join again.
const LONGEST_PROBATION: u32 = 50 * REVIEWS;

/// How long a follower has needed to confirm the parts of one stream. `None` without such parts.
#[derive(Clone, Copy, Debug)]
pub struct StreamDelay {
    pub follower: BrokerId,
    /// The follower confirms from its disk.
    pub is_durable: bool,
    pub in_sync: Option<Duration>,
    /// For the newest records of replicas outside of the ISR.
    pub joining: Option<Duration>,
    /// The shortest time ever, which the two delays leave out.
    pub round_trip: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct FollowerDelay {
    pub delay: Duration,
    pub is_slow: bool,
    /// Rises with each review that finds a long delay, and falls with each other one.
    score: u32,
    /// The last delay of its durable streams, however old.
    flush_delay: Option<Duration>,
    round_trip: Duration,
    /// Reviews without a long flush until it may join again.
    left_out_for: u32,
    /// What `left_out_for` starts at. It doubles while the trouble keeps returning.
    probation: u32,
    /// Reviews since it was last left out.
    calm_for: u32,
}

impl FollowerDelay {
    pub fn is_left_out(&self) -> bool {
        self.left_out_for > 0
    }
}

#[derive(Clone, Debug, Default)]
pub struct SlowFollowers(BTreeMap<BrokerId, FollowerDelay>);

impl SlowFollowers {
    pub fn review(&mut self, streams: &[StreamDelay], limits: Limits) {
        self.score(streams, limits);
        let longest = |id: BrokerId, of: fn(&StreamDelay) -> Option<Duration>| {
            let own = streams.iter().filter(|it| it.follower == id);
            own.filter(|it| it.is_durable).filter_map(of).max()
        };
        for (id, follower) in &mut self.0 {
            let seen = longest(*id, |it| it.in_sync).or(longest(*id, |it| it.joining));
            follower.flush_delay = seen.or(follower.flush_delay);
            let round_trip = longest(*id, |it| it.in_sync.and(Some(it.round_trip)));
            follower.round_trip = round_trip.unwrap_or(follower.round_trip);
        }
        let known = self
            .all()
            .filter_map(|(id, it)| Some((it.flush_delay?, id)));
        let mut fastest: Vec<(Duration, BrokerId)> = known.collect();
        fastest.sort();
        for (id, follower) in &mut self.0 {
            // Shared storage slows all replicas at once, so a follower is slow only beside another one.
            let other = fastest.iter().find(|(_, other)| other != id);
            let is_long = |delay: &Duration| {
                other.is_some_and(|(other, _)| *delay >= (*other * SLOWER).max(NOTICEABLE))
            };
            let in_sync = longest(*id, |it| it.in_sync).filter(is_long);
            // The first flush of a replica that has caught up is long on any disk.
            let joining = longest(*id, |it| it.joining).filter(is_long);
            follower.judge(in_sync, joining, limits);
        }
    }

    fn score(&mut self, streams: &[StreamDelay], limits: Limits) {
        let fastest = [false, true].map(|is_durable| {
            let alike = streams.iter().filter(|it| it.is_durable == is_durable);
            alike.filter_map(|it| it.in_sync).min().unwrap_or_default()
        });
        let mut found: BTreeMap<BrokerId, (Duration, bool)> = BTreeMap::new();
        for stream in streams {
            let delay = stream.in_sync.unwrap_or_default();
            let limit = (fastest[usize::from(stream.is_durable)] * SLOWER).min(limits.interval());
            let (longest, is_long) = found.entry(stream.follower).or_default();
            *longest = delay.max(*longest);
            *is_long |= delay >= limit.max(NOTICEABLE);
        }
        self.0.retain(|id, _| found.contains_key(id));
        for (id, (delay, is_long)) in found {
            let follower = self.0.entry(id).or_default();
            let step = if is_long { 1 } else { -1 };
            // A slow follower keeps the delay that made it one.
            if is_long || !follower.is_slow {
                follower.delay = delay;
            }
            follower.score = follower.score.saturating_add_signed(step).min(REVIEWS);
            follower.is_slow =
                follower.score == REVIEWS || (follower.is_slow && follower.score > 0);
        }
    }

    pub fn all(&self) -> impl Iterator<Item = (BrokerId, FollowerDelay)> {
        self.0.iter().map(|(id, delay)| (*id, *delay))
    }

    /// The followers that should stay out of every ISR that is large enough without them.
    pub fn left_out(&self) -> impl Iterator<Item = BrokerId> {
        self.all()
            .filter(|(_, it)| it.is_left_out())
            .map(|(id, _)| id)
    }

    pub(crate) fn flush_delay(&self, id: BrokerId) -> Option<Duration> {
        let follower = self.0.get(&id)?;
        Some(follower.flush_delay? + follower.round_trip)
    }
}

impl FollowerDelay {
    /// The delays are `None` unless they are much longer than those of another follower.
    fn judge(&mut self, in_sync: Option<Duration>, joining: Option<Duration>, limits: Limits) {
        if self.is_left_out() {
            self.left_out_for -= 1;
            if let Some(delay) = in_sync.max(joining) {
                (self.delay, self.left_out_for) = (delay, self.probation);
            }
        } else if let Some(delay) = in_sync.filter(|it| self.is_slow || *it >= limits.stall / 4) {
            let has_relapsed = self.calm_for < LONGEST_PROBATION;
            let probation = if has_relapsed { 2 * self.probation } else { 0 };
            self.probation = probation.clamp(REVIEWS, LONGEST_PROBATION);
            (self.delay, self.left_out_for, self.calm_for) = (delay, self.probation, 0);
        } else {
            self.calm_for = self.calm_for.saturating_add(1);
        }
        if self.is_left_out() {
            // So it counts as slow for exactly as long as it is left out.
            (self.is_slow, self.score) = (true, 1);
            self.delay = self.delay.max(self.flush_delay.unwrap_or_default());
        }
    }
}
