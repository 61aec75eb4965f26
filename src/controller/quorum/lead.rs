//! What the leader knows about the other members: who answers, and whether a majority still follows. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::elections::is_majority;
use super::health::{DiskState, usual_delay};
use super::raft::VoterKey;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::time::Mono;

/// Time between two heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(100);
/// The same for a member without a vote, while it answers and is not among the first [`FEW`].
const RARE_HEARTBEAT: Duration = Duration::from_millis(400);
/// A cluster is large if a node has more others than this.
pub const FEW: usize = 8;
/// How long an answer proves that a voter follows. No voter agrees to another leader within
/// [`Timeouts::SHORTEST`](super::Timeouts::SHORTEST), so this leaves time for clocks that run at
/// different speeds. Without a lease, the leader only asks the voters again.
const LEASE: Duration = Duration::from_millis(500);
/// A heartbeat that is this late shows that this process was stopped or very busy.
const LATE: Duration = Duration::from_millis(500);
/// Raft can repeat its newest message only to all members. The pause is this long for each of them.
const REPEAT_PER_MEMBER: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug, Default)]
pub struct Answers {
    /// When the last answered heartbeat was sent.
    pub confirmed: Option<Mono>,
    /// What the last answer said.
    pub disk: DiskState,
    /// When the leader began to ask it.
    since: Mono,
    is_asked: bool,
    /// The last heartbeat was answered.
    pub is_reached: bool,
    /// The last reported state.
    is_silent: bool,
}

#[derive(Debug)]
pub struct Lead {
    own: VoterKey,
    /// [`Timeouts::silence`](super::Timeouts::silence)
    silence: Duration,
    /// When a majority elected this node; `None` if it continues to lead alone after a start.
    elected: Option<Mono>,
    begun: Mono,
    others: BTreeMap<VoterKey, Answers>,
    next_heartbeat: Mono,
    next_repetition: Mono,
    /// This node gives the lead away.
    pub is_leaving: bool,
}

impl Lead {
    pub fn new(own: VoterKey, silence: Duration, elected: Option<Mono>, now: Mono) -> Self {
        Self {
            own,
            silence,
            elected,
            begun: now,
            others: BTreeMap::new(),
            next_heartbeat: now,
            next_repetition: now,
            is_leaving: false,
        }
    }

    /// Takes over the members.
    pub fn observe(&mut self, members: impl Iterator<Item = VoterKey>, now: Mono) {
        let mut before = std::mem::take(&mut self.others);
        let new = Answers {
            since: now,
            ..Answers::default()
        };
        self.others = members
            .filter(|member| *member != self.own)
            .map(|member| (member, before.remove(&member).unwrap_or(new)))
            .collect();
    }

    /// When the next heartbeat is due. A node alone needs none.
    pub fn deadline(&self) -> Option<Mono> {
        (!self.others.is_empty()).then_some(self.next_heartbeat)
    }

    /// The members that get a heartbeat now. A leader without a majority sends none, so that the others
    /// can elect another one.
    pub fn on_time(&mut self, voters: &[BTreeSet<VoterKey>], now: Mono) -> Vec<VoterKey> {
        if self.others.is_empty() || now < self.next_heartbeat {
            return Vec::new();
        }
        let may_be_followed = self.was_late(now) || now.since(self.begun) < self.silence;
        self.next_heartbeat = now + HEARTBEAT;
        if !may_be_followed && !self.is_confirmed(voters, now) {
            return Vec::new();
        }
        let mut due = Vec::new();
        for (place, (member, state)) in self.others.iter_mut().enumerate() {
            let is_recent = |at: Mono| now.since(at) < RARE_HEARTBEAT;
            let can_wait = place >= FEW
                && !voters.iter().any(|set| set.contains(member))
                && state.is_reached
                && state.confirmed.is_some_and(is_recent);
            if !state.is_asked && !can_wait {
                state.is_asked = true;
                due.push(*member);
            }
        }
        due
    }

    /// Whether raft may repeat its newest message now, because a member seems to have missed it.
    pub fn may_repeat(&mut self, now: Mono) -> bool {
        let may = now >= self.next_repetition;
        if may {
            self.next_repetition = now + REPEAT_PER_MEMBER * self.others.len() as u32;
        }
        may
    }

    /// A heartbeat sent at `sent` was answered, or was given up.
    pub fn answered(&mut self, member: VoterKey, sent: Mono, is_answered: bool) {
        if let Some(state) = self.others.get_mut(&member) {
            (state.is_asked, state.is_reached) = (false, is_answered);
            if is_answered {
                state.confirmed = state.confirmed.max(Some(sent));
            }
        }
    }

    pub fn set_disk(&mut self, member: VoterKey, disk: DiskState) {
        if let Some(state) = self.others.get_mut(&member) {
            state.disk = disk;
        }
    }

    /// The delay that the disks of most voters do not exceed; `None` if too few of them answer.
    pub fn usual_delay(
        &self,
        voters: &[BTreeSet<VoterKey>],
        own: Duration,
        now: Mono,
    ) -> Option<Duration> {
        let delay = |voter: &VoterKey| match *voter == self.own {
            true => Some(own),
            false => self
                .is_answering(voter, now)
                .then(|| self.answers(voter).disk.delay),
        };
        let of_set =
            |set: &BTreeSet<VoterKey>| usual_delay(&set.iter().map(delay).collect::<Vec<_>>());
        let all: Option<Vec<Duration>> = voters.iter().map(of_set).collect();
        all?.into_iter().max()
    }

    /// The members that have stopped or begun to answer, with their new state.
    pub fn news(&mut self, now: Mono) -> Vec<(VoterKey, bool)> {
        let mut news = Vec::new();
        if self.was_late(now) {
            return news;
        }
        for (member, state) in &mut self.others {
            let last = state.confirmed.unwrap_or(state.since);
            let is_silent = now.since(last) >= self.silence;
            if is_silent != state.is_silent {
                state.is_silent = is_silent;
                news.push((*member, !is_silent));
            }
        }
        news
    }

    /// Whether this process was stopped or very busy. Answers may wait to be read then.
    fn was_late(&self, now: Mono) -> bool {
        now.since(self.next_heartbeat) >= LATE
    }

    /// A majority has agreed that this node continues to lead.
    pub fn resume(&mut self, now: Mono) {
        (self.elected, self.next_heartbeat) = (Some(now), now);
    }

    pub fn answers(&self, member: &VoterKey) -> Answers {
        self.others.get(member).copied().unwrap_or_default()
    }

    /// Whether a member has answered a short time ago.
    pub fn is_answering(&self, member: &VoterKey, now: Mono) -> bool {
        let confirmed = self.answers(member).confirmed;
        *member == self.own || confirmed.is_some_and(|at| now.since(at) < self.silence)
    }

    /// Whether a member answers so fast that the lead would not end if it depended on that member.
    pub fn is_prompt(&self, member: &VoterKey, now: Mono) -> bool {
        self.is_answering(member, now + self.silence / 3)
    }

    /// Whether this node may still call itself leader.
    pub fn holds(&self, voters: &[BTreeSet<VoterKey>], now: Mono) -> bool {
        !self.is_leaving && self.is_confirmed(voters, now)
    }

    /// Whether no other node can lead yet.
    pub fn has_lease(&self, voters: &[BTreeSet<VoterKey>], now: Mono) -> bool {
        let is_recent = |at: Mono| now.since(at) < LEASE;
        if has_bug(Bug::LeaseWithoutMajority) {
            return self
                .others
                .values()
                .any(|it| it.confirmed.is_some_and(is_recent));
        }
        !self.is_leaving
            && self.has_majority(voters, |answers| answers.confirmed.is_some_and(is_recent))
    }

    /// The latest time at which a majority is known to have followed this node.
    pub fn confirmed_at(&self, voters: &[BTreeSet<VoterKey>], now: Mono) -> Option<Mono> {
        let followed = |answers: Answers| answers.confirmed.max(self.elected);
        let all = voters.iter().flatten();
        let times = all.filter_map(|voter| followed(self.answers(voter)));
        times
            .chain([now])
            .filter(|at| self.has_majority(voters, |answers| followed(answers) >= Some(*at)))
            .max()
    }

    /// For how long a majority has not heard the previous leader. This node last heard it at `heard`.
    /// Other voters may have heard it later, but none votes before its own timeout.
    pub fn silence_of_predecessor(&self, heard: Mono, now: Mono) -> Duration {
        let most = now.since(self.elected.unwrap_or(now)) + self.silence;
        now.since(heard).min(most)
    }

    fn is_confirmed(&self, voters: &[BTreeSet<VoterKey>], now: Mono) -> bool {
        let is_recent = |at: Mono| now.since(at) < self.silence;
        self.has_majority(voters, |answers| {
            answers.confirmed.max(self.elected).is_some_and(is_recent)
        })
    }

    fn has_majority(
        &self,
        voters: &[BTreeSet<VoterKey>],
        follows: impl Fn(Answers) -> bool,
    ) -> bool {
        let all = voters.iter().flatten();
        let following = all.filter(|voter| **voter == self.own || follows(self.answers(voter)));
        is_majority(voters, &following.copied().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::Timeouts;
    use crate::quorum::testing::key;

    fn ms(ms: u64) -> Mono {
        Mono::from_millis(ms)
    }

    #[test]
    fn lead_lasts_while_a_majority_answers() {
        let voters = [BTreeSet::from([1, 2, 3].map(key))];
        let mut lead = Lead::new(key(1), Timeouts::SHORTEST, None, ms(0));
        lead.observe([1, 2, 3, 4].map(key).into_iter(), ms(0));
        assert!(
            !lead.holds(&voters, ms(0)),
            "others may have elected a leader meanwhile"
        );
        assert_eq!(lead.on_time(&voters, ms(0)), [2, 3, 4].map(key));
        assert_eq!(lead.on_time(&voters, ms(50)), []);
        lead.answered(key(4), ms(0), true);
        assert!(!lead.holds(&voters, ms(60)), "node 4 is not a voter");
        lead.answered(key(2), ms(0), true);
        assert!(lead.holds(&voters, ms(60)) && lead.has_lease(&voters, ms(499)));
        assert!(!lead.has_lease(&voters, ms(500)) && lead.holds(&voters, ms(999)));
        assert!(!lead.holds(&voters, ms(1000)));
        assert_eq!(
            lead.on_time(&voters, ms(100)),
            [2, 4].map(key),
            "node 3 has not answered the last question"
        );
    }

    #[test]
    fn silence_and_return_of_a_member_are_reported_once() {
        let mut lead = Lead::new(key(1), Timeouts::SHORTEST, Some(ms(0)), ms(0));
        lead.observe([1, 2].map(key).into_iter(), ms(0));
        let voters = [BTreeSet::from([1, 2].map(key))];
        lead.on_time(&voters, ms(900));
        assert_eq!(lead.news(ms(999)), []);
        assert_eq!(lead.news(ms(9000)), [], "the leader itself was stopped");
        assert_eq!(lead.news(ms(1000)), [(key(2), false)]);
        lead.on_time(&voters, ms(1100));
        lead.on_time(&voters, ms(1900));
        assert_eq!(lead.news(ms(2000)), []);
        lead.answered(key(2), ms(2000), true);
        assert_eq!(lead.news(ms(2010)), [(key(2), true)]);
        assert_eq!(lead.news(ms(2010)), []);
    }

    #[test]
    fn most_members_of_a_large_cluster_get_fewer_messages() {
        let voters = [BTreeSet::from([1, 2, 100].map(key))];
        let mut lead = Lead::new(key(1), Timeouts::SHORTEST, Some(ms(0)), ms(0));
        lead.observe((1..=100).map(key), ms(0));
        let mut round = |at| {
            let asked = lead.on_time(&voters, ms(at));
            for member in &asked {
                lead.answered(*member, ms(at), member.id != 50);
            }
            asked
        };
        assert_eq!(round(0).len(), 99);
        assert_eq!(round(100), [2, 3, 4, 5, 6, 7, 8, 9, 50, 100].map(key));
        assert_eq!(round(400).len(), 99);
        let repeated = [0, 1, 400, 500].map(|at| lead.may_repeat(ms(at)));
        assert_eq!(repeated, [true, false, false, true]);
    }

    #[test]
    fn confirmation_is_as_old_as_the_answer_that_completes_the_majority() {
        let voters = [BTreeSet::from([1, 2, 3, 4, 5].map(key))];
        let mut lead = Lead::new(key(1), Timeouts::SHORTEST, None, ms(0));
        lead.observe((1..=6).map(key), ms(0));
        lead.answered(key(2), ms(300), true);
        lead.answered(key(6), ms(300), true);
        assert_eq!(lead.confirmed_at(&voters, ms(400)), None);
        lead.answered(key(3), ms(100), true);
        lead.answered(key(4), ms(200), true);
        assert_eq!(lead.confirmed_at(&voters, ms(400)), Some(ms(200)));
        let alone = [BTreeSet::from([key(1)])];
        assert_eq!(lead.confirmed_at(&alone, ms(400)), Some(ms(400)));
    }

    #[test]
    fn silence_of_the_predecessor_is_not_longer_than_other_voters_must_have_waited() {
        let lead = Lead::new(key(1), Timeouts::SHORTEST, Some(ms(5000)), ms(5000));
        let silence = |heard| lead.silence_of_predecessor(ms(heard), ms(5020)).as_millis();
        assert_eq!([4900, 4000, 0].map(silence), [120, 1020, 1020]);
    }

    #[test]
    fn sole_leader_needs_no_answers() {
        let mut lead = Lead::new(key(1), Timeouts::SHORTEST, None, ms(0));
        lead.observe([key(1)].into_iter(), ms(0));
        assert_eq!(lead.deadline(), None);
        assert!(lead.has_lease(&[BTreeSet::from([key(1)])], ms(1 << 40)));
    }
}
