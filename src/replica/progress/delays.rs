//! Finds in-sync followers that keep delaying writes. Pure.
//!
//! Such a follower stays in the ISR, because producers slow down to its pace and queue their records.

use std::collections::BTreeMap;
use std::time::Duration;

use super::watch::{Limits, REVIEWS};
use klamm_base::ids::BrokerId;

/// Shorter delays are usual under load.
const NOTICEABLE: Duration = Duration::from_millis(100);
/// How many times the delay of the fastest follower another one may have.
const SLOWER: u32 = 4;

#[derive(Clone, Copy, Debug, Default)]
pub struct FollowerDelay {
    pub delay: Duration,
    pub is_slow: bool,
    /// Rises with each review that finds a long delay, and falls with each other one.
    score: u32,
}

#[derive(Clone, Debug, Default)]
pub struct SlowFollowers(BTreeMap<BrokerId, FollowerDelay>);

impl SlowFollowers {
    /// `streams` has the follower, whether the stream is durable, and its delay unless it is idle.
    pub fn review(&mut self, streams: &[(BrokerId, bool, Option<Duration>)], limits: Limits) {
        let fastest = [false, true].map(|is_durable| {
            let alike = streams.iter().filter(|it| it.1 == is_durable);
            alike.filter_map(|it| it.2).min().unwrap_or_default()
        });
        let mut found: BTreeMap<BrokerId, (Duration, bool)> = BTreeMap::new();
        for &(id, is_durable, delay) in streams {
            let delay = delay.unwrap_or_default();
            let limit = (fastest[usize::from(is_durable)] * SLOWER).min(limits.interval());
            let (longest, is_long) = found.entry(id).or_default();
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
}
