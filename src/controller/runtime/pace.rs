//! Limits how often the controller of a large cluster commits. Every commit costs each node two
//! messages and a sync, however few records it has. Pauses let more requests share one commit.

use std::time::Duration;

use klamm_base::time::Mono;

/// Up to this number of nodes, commits are not limited.
const FEW_NODES: usize = 8;
/// The time between commits grows by this for each further node.
const PER_NODE: Duration = Duration::from_millis(1);
/// Heartbeats wait for the pause, too.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// After a quiet time, this many commits need no pause.
const BURST: u32 = 3;

#[derive(Default)]
pub struct Pace {
    /// When the commits so far are paid for.
    paid: Mono,
}

impl Pace {
    /// The pause after a commit.
    pub fn committed(&mut self, nodes: usize, now: Mono) -> Duration {
        let cost = LONGEST_PAUSE.min(PER_NODE * nodes.saturating_sub(FEW_NODES) as u32);
        self.paid = self.paid.max(now) + cost;
        let pause = self.paid.since(now).saturating_sub(cost * BURST);
        pause.min(cost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pauses in milliseconds, if each commit follows the last pause.
    fn pauses(pace: &mut Pace, nodes: usize, mut now: Mono) -> Vec<u128> {
        let mut next = || {
            let pause = pace.committed(nodes, now);
            now = now + pause;
            pause.as_millis()
        };
        (0..6).map(|_| next()).collect()
    }

    #[test]
    fn only_a_series_of_commits_in_a_large_cluster_is_slowed() {
        let (mut pace, at) = (Pace::default(), Mono::from_millis);
        assert_eq!(pauses(&mut pace, 8, at(0)), [0; 6]);
        assert_eq!(pauses(&mut pace, 108, at(0)), [0, 0, 0, 100, 100, 100]);
        assert_eq!(pauses(&mut pace, 1000, at(9000)), [0, 0, 0, 250, 250, 250]);
    }
}
