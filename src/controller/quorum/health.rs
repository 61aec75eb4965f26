//! Decides when a disk hangs, and has the words for the troubles of members (decision 0019). Pure.
//!
//! A disk hangs if it is slower than `disk.timeout.ms`, and much slower than the disks of most voters.
//! If all disks are slow, no other node would do better.

use std::collections::VecDeque;
use std::time::Duration;

use super::raft::VoterKey;
use klamm_base::concerns::Concern;
use klamm_base::ids::BrokerId;
use klamm_base::time::Mono;

/// How many times slower than most voters a disk may be.
pub const SLOWER: u32 = 4;

/// What a member says about its disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskState {
    /// The longest recent wait for a disk. [`Duration::MAX`] while writes fail.
    pub delay: Duration,
    /// The metadata log has no space for changes of clients.
    pub is_full: bool,
}

/// The longest of the waits within a period.
#[derive(Debug, Default)]
pub struct Waits(
    /// Each wait is longer and older than the next one.
    VecDeque<(Duration, Mono)>,
);

impl Waits {
    /// Adds a wait, which may still continue, and forgets those older than `period`.
    pub fn add(&mut self, wait: Duration, now: Mono, period: Duration) {
        self.0
            .retain(|(longer, at)| *longer > wait && now.since(*at) < period);
        self.0.push_back((wait, now));
    }

    pub fn longest(&self) -> Duration {
        self.0.front().map_or(Duration::ZERO, |(wait, _)| *wait)
    }
}

/// The delay that the disks of a majority do not exceed. `delays` has `None` for voters that do not
/// answer.
pub fn usual_delay(delays: &[Option<Duration>]) -> Option<Duration> {
    let mut known: Vec<Duration> = delays.iter().flatten().copied().collect();
    known.sort();
    known.get(delays.len() / 2).copied()
}

/// Whether a node must give up its leads. A node that has done so needs a clearly faster disk to
/// return.
pub fn is_hung(
    delay: Duration,
    usual: Option<Duration>,
    timeout: Duration,
    was_hung: bool,
) -> bool {
    let limit = if was_hung { timeout / 2 } else { timeout };
    delay >= limit && usual.is_some_and(|usual| delay / SLOWER > usual)
}

/// Why a member cannot do its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Trouble {
    HungDisk = 0,
    FailedDisk = 1,
    /// The reserve of the metadata log is used up.
    NoSpace = 2,
    /// The member has committed entries that the leader does not have.
    Conflict = 3,
    /// The other nodes cannot connect to the member.
    Unreachable = 4,
}

impl Trouble {
    pub const ALL: [Self; 5] = [
        Self::HungDisk,
        Self::FailedDisk,
        Self::NoSpace,
        Self::Conflict,
        Self::Unreachable,
    ];

    /// The kind of its concern.
    pub fn kind(self) -> &'static str {
        match self {
            Self::HungDisk => "hung-disk",
            Self::FailedDisk => "failed-disk",
            Self::NoSpace => "full-metadata-disk",
            Self::Conflict => "metadata-conflict",
            Self::Unreachable => "unreachable",
        }
    }

    pub fn concern(self, node: BrokerId) -> Concern {
        let replace = format!(
            "If the disk is lost, stop node {node}, and start it with an empty data directory and --join."
        );
        let (problem, advice) = match self {
            Self::HungDisk => (
                format!("A disk of node {node} hangs: a write took longer than disk.timeout.ms."),
                format!(
                    "Check the disk or volume. The node returns by itself when the disk answers again. {replace}"
                ),
            ),
            Self::FailedDisk => (
                format!("The disk with the metadata of node {node} fails: writes return errors."),
                format!("Repair the disk, and restart the node. Its log has the error. {replace}"),
            ),
            Self::NoSpace => (
                format!("The disk of node {node} is so full that the node cannot store metadata."),
                "Free some space on that disk, or enlarge it. The node then returns by itself."
                    .into(),
            ),
            Self::Unreachable => (
                format!(
                    "Node {node} runs, but the other nodes cannot connect to it, so it no longer serves its partitions."
                ),
                format!(
                    "Check the firewall and the advertised address of node {node}. The node returns by itself when its port is open."
                ),
            ),
            Self::Conflict => (
                format!(
                    "Node {node} has metadata that the rest of the cluster has lost, probably because the disk of a node was rolled back to a snapshot. Node {node} serves nothing, and keeps its data."
                ),
                format!(
                    "To continue with the state of the cluster, wipe node {node}: stop it, move its data directory away, and start it with an empty one and --join. To continue with the state of node {node}, stop all nodes, run `klamm cluster recover --from-this-node --data DIR` on node {node}, and wipe the others. Either way, the cluster loses the records that only wiped nodes have. `klamm topic describe` shows where the replicas are, and `klamm dump` reads the moved directories."
                ),
            ),
        };
        Concern { problem, advice }
    }
}

/// The kind of the concern of [`doubt`].
pub const WENT_BACK: &str = "metadata-went-back";

/// The concern of the node `own`, which does not campaign while some voters are missing.
pub fn doubt(own: BrokerId, went_back: &[VoterKey], missing: &[VoterKey]) -> Concern {
    let nodes = |voters: &[VoterKey]| match voters {
        [] => "a voter".to_owned(),
        _ => {
            let names: Vec<String> = voters.iter().map(|it| format!("node {}", it.id)).collect();
            names.join(" and ")
        }
    };
    let (went_back, missing) = (nodes(went_back), nodes(missing));
    Concern {
        problem: format!(
            "The metadata log of {went_back} is shorter than it was, probably because a disk was rolled back to a snapshot. The newest metadata may exist only on {missing}, so no controller is elected."
        ),
        advice: format!(
            "Start {missing}. If that will never be possible, stop all nodes, and run `klamm cluster recover --from-this-node --data DIR` on node {own}."
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Whether the first of the voters hangs.
    fn hangs(delays: &[Option<u64>], was_hung: bool) -> bool {
        let delays: Vec<_> = delays.iter().map(|delay| delay.map(s)).collect();
        is_hung(delays[0].unwrap(), usual_delay(&delays), s(10), was_hung)
    }

    #[test]
    fn disk_hangs_only_if_a_majority_is_much_faster() {
        assert!(hangs(&[Some(10), Some(0), Some(1)], false));
        assert!(!hangs(&[Some(9), Some(0), Some(0)], false));
        assert!(!hangs(&[Some(12), Some(5), Some(5)], false), "all are slow");
        assert!(hangs(&[Some(30), Some(5), Some(5)], false));
        assert!(!hangs(&[Some(30), Some(0), None], false), "it is needed");
        assert!(!hangs(&[Some(30), None, None], false));
        assert!(!hangs(&[Some(30)], false));
    }

    #[test]
    fn hung_disk_must_become_clearly_faster() {
        assert!(hangs(&[Some(9), Some(0), Some(0)], true));
        assert!(!hangs(&[Some(4), Some(0), Some(0)], true));
    }

    #[test]
    fn long_wait_is_remembered_for_the_period() {
        let mut waits = Waits::default();
        let mut longest = |wait, at: u64| {
            waits.add(s(wait), Mono::from_millis(at * 1000), s(10));
            waits.longest().as_secs()
        };
        assert_eq!(longest(1, 0), 1);
        assert_eq!(longest(8, 8), 8);
        assert_eq!(longest(3, 12), 8);
        assert_eq!(longest(0, 18), 3);
        assert_eq!(longest(0, 22), 0);
    }
}
