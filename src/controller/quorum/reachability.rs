//! Decides whether the other nodes can connect to this one (decision 0045). Pure.
//!
//! The node asks witnesses to connect to its port, and judges itself. It needs only its outgoing
//! connections for that, and no node can take another one out of service.

use std::collections::BTreeSet;
use std::time::Duration;

use super::raft::VoterKey;
use klamm_base::concerns::Concern;
use klamm_base::ids::BrokerId;

/// Members without a vote fill up the witnesses to this number.
const WITNESSES: usize = 4;
/// A single witness may be broken itself.
const LEAST_FAILURES: usize = 2;
/// The state changes after this many equal verdicts in a row.
const CONFIRMATIONS: u32 = 2;
const INTERVAL: Duration = Duration::from_secs(1);
/// All members ask the same few witnesses, so each one asks less often in a large cluster.
const INTERVAL_PER_MEMBER: Duration = Duration::from_millis(25);

/// The kind of the concern of [`cannot_connect`].
pub const CANNOT_CONNECT: &str = "cannot-connect";

/// The result of a witness's attempt to connect to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callback {
    Connected,
    Failed,
    /// It failed, and this node cannot connect to the witness either. That node would do no better.
    FailedBothWays,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verdict {
    #[default]
    Reachable,
    /// No witness has connected, but the cause may be elsewhere.
    Unclear,
    Unreachable,
}

impl Verdict {
    /// `callbacks` are those of the witnesses that have answered.
    pub fn of(callbacks: &[Callback]) -> Self {
        let failures = callbacks.iter().filter(|it| **it == Callback::Failed);
        let failures = failures.count();
        if failures >= LEAST_FAILURES && failures * 2 > callbacks.len() {
            Self::Unreachable
        } else if callbacks.is_empty() || callbacks.contains(&Callback::Connected) {
            Self::Reachable
        } else {
            Self::Unclear
        }
    }
}

/// What the recent verdicts say about this node.
#[derive(Debug, Default)]
pub struct Reachability {
    last: Verdict,
    repetitions: u32,
    is_unreachable: bool,
}

impl Reachability {
    pub fn add(&mut self, verdict: Verdict) {
        if verdict != self.last {
            (self.last, self.repetitions) = (verdict, 0);
        }
        self.repetitions = self.repetitions.saturating_add(1);
        // An unclear verdict changes nothing, so the restart of a witness does not bring the node back.
        match self.confirmed() {
            Some(Verdict::Reachable) => self.is_unreachable = false,
            Some(Verdict::Unreachable) => self.is_unreachable = true,
            Some(Verdict::Unclear) | None => {}
        }
    }

    /// The last verdict, if it has been repeated.
    pub fn confirmed(&self) -> Option<Verdict> {
        (self.repetitions >= CONFIRMATIONS).then_some(self.last)
    }

    pub fn is_unreachable(&self) -> bool {
        self.is_unreachable
    }

    /// Whether one witness is enough for the next check, unless it fails.
    pub fn is_calm(&self) -> bool {
        !self.is_unreachable && self.last == Verdict::Reachable
    }
}

/// The members that `own` asks: the voters, and others if there are few of them.
pub fn witnesses(
    own: VoterKey,
    voters: &[BTreeSet<VoterKey>],
    members: &[VoterKey],
) -> Vec<VoterKey> {
    let voters: BTreeSet<&VoterKey> = voters.iter().flatten().collect();
    let others = members.iter().copied().filter(|key| key.id != own.id);
    let (mut witnesses, rest): (Vec<_>, Vec<_>) = others.partition(|key| voters.contains(key));
    let missing = WITNESSES.saturating_sub(witnesses.len());
    witnesses.extend(rest.into_iter().take(missing));
    witnesses
}

/// Time between two checks.
pub fn interval(is_voter: bool, members: usize) -> Duration {
    if is_voter {
        INTERVAL
    } else {
        INTERVAL.max(INTERVAL_PER_MEMBER * members as u32)
    }
}

/// The concern of the node `own` if its verdict is unclear.
pub fn cannot_connect(witness: BrokerId, own: BrokerId) -> Concern {
    Concern {
        problem: format!(
            "Node {witness} cannot open connections to node {own}, although the other direction works."
        ),
        advice: format!(
            "Check the firewalls for outgoing connections of node {witness}, and for incoming connections of node {own}."
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::Callback::*;
    use super::Verdict::*;
    use super::*;
    use crate::quorum::testing::key;

    #[test]
    fn node_is_unreachable_only_if_most_witnesses_and_at_least_two_fail() {
        for (callbacks, verdict) in [
            (&[Failed, Failed][..], Unreachable),
            (&[Failed, Failed, Failed, Connected], Unreachable),
            (&[Failed, Failed, Failed, FailedBothWays], Unreachable),
            (&[Failed, Connected], Reachable),
            (&[Failed, Failed, Connected, Connected], Reachable),
            (&[], Reachable),
            (&[Failed], Unclear),
            (&[Failed, FailedBothWays], Unclear),
            (&[FailedBothWays, FailedBothWays], Unclear),
        ] {
            assert_eq!(Verdict::of(callbacks), verdict, "{callbacks:?}");
        }
    }

    #[test]
    fn state_changes_only_after_a_repeated_clear_verdict() {
        let mut reachability = Reachability::default();
        for (step, (verdict, is_unreachable)) in [
            (Unreachable, false),
            (Reachable, false),
            (Unclear, false),
            (Unclear, false),
            (Unreachable, false),
            (Unreachable, true),
            (Unclear, true),
            (Unclear, true),
            (Reachable, true),
            (Unreachable, true),
            (Reachable, true),
            (Reachable, false),
        ]
        .into_iter()
        .enumerate()
        {
            reachability.add(verdict);
            assert_eq!(reachability.is_unreachable(), is_unreachable, "{step}");
        }
    }

    #[test]
    fn witnesses_are_the_voters_and_a_few_others() {
        let members: Vec<VoterKey> = (1..=100).map(key).collect();
        let voters = [BTreeSet::from([1, 50, 90].map(key))];
        let of = |own| witnesses(key(own), &voters, &members);
        assert_eq!(of(50), [1, 90, 2, 3].map(key));
        assert_eq!(of(2), [1, 50, 90, 3].map(key));
    }
}
