//! Decides when this node becomes a candidate, and whether it grants a pre-vote to another node. Pure.
//!
//! Raft is safe without these rules. They avoid unnecessary elections: a node campaigns only after a
//! majority has granted pre-votes, so a node that returns from an interruption does not disturb a
//! working leader. The voters campaign one after the other, so that they do not split the votes.
//! If two begin together all the same, the one with the lower key continues and the other one waits.

use std::collections::BTreeSet;
use std::time::Duration;

use super::message::PreVoteRequest;
use super::raft::{LogId, VoterKey};
use super::timeouts::Timeouts;
use klamm_base::ids::BrokerId;
use klamm_base::time::Mono;

/// This node's own lead is lost this long after a majority has been silent for [`Timeouts::silence`].
const OWN_SILENCE: Duration = Duration::from_millis(300);
/// Time between the voters that may campaign.
const TURN: Duration = Duration::from_millis(15);
/// Time for the pre-votes of the other voters.
const PRE_VOTE_TIMEOUT: Duration = Duration::from_millis(400);
/// The time for the votes is doubled after each failure, up to this.
const VOTE_TIMEOUT_MAX: Duration = Duration::from_secs(4);
/// Most syncs that an election needs, one after the other.
const SYNCS: u32 = 10;
/// The last messages of a process may arrive after its end was noticed.
const LAST_WORDS: Duration = Duration::from_millis(150);
/// A leader that has been taken for ended by mistake counts as running while it is heard this often.
const STILL_HEARD: Duration = Duration::from_millis(500);
/// Time for another node that is a candidate already.
const OTHER_CANDIDATE: Duration = Duration::from_millis(300);
/// Time between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// A timer that fires later than this shows that this process was stopped or very busy.
const LATE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    RequestPreVotes,
    RequestVotes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreVote {
    Granted,
    Refused,
    /// This node has heard the leader recently. It grants the pre-vote if the leader's process has ended.
    IfGone(VoterKey),
}

/// What a member does in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumRole {
    Leader,
    Follower,
    /// A member without a vote.
    Observer,
    Candidate,
    /// A voter that requests pre-votes.
    Prospective,
    /// A voter without a leader that waits for its turn.
    Unattached,
}

impl QuorumRole {
    /// The name in Kafka's metric `current-state`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Candidate => "candidate",
            Self::Prospective => "prospective",
            Self::Unattached => "unattached",
        }
    }
}

#[derive(Debug)]
enum Attempt {
    None,
    PreCandidate {
        until: Mono,
        granted: BTreeSet<VoterKey>,
    },
    Candidate {
        until: Mono,
    },
    Pausing {
        until: Mono,
    },
}

#[derive(Debug)]
pub struct Elections {
    own: VoterKey,
    timeouts: Timeouts,
    /// Several sets while the voters are being changed; each must have a majority.
    voters: Vec<BTreeSet<VoterKey>>,
    term: u64,
    leader: Option<VoterKey>,
    /// The last term and leader of raft. Heartbeats may be newer.
    observed: (u64, Option<VoterKey>),
    /// How long a sync takes on this node.
    sync_time: Duration,
    /// The last sign of life of the leader or, without a leader, when that began.
    heard: Mono,
    /// When the leader's process was found to have ended.
    gone: Option<Mono>,
    /// The leader was heard after `gone`, so a firewall has refused the connection.
    was_gone_by_mistake: bool,
    /// The last heartbeat that this node has accepted, with its sender.
    last_heartbeat: Option<(BrokerId, Mono)>,
    /// The other nodes cannot connect to this one, so it campaigns last.
    is_unreachable: bool,
    /// The silence was noticed late, and this node waits once more for the leader.
    is_late: bool,
    /// A node without a vote has noticed that the leader is lost.
    is_noticed: bool,
    attempt: Attempt,
    /// Attempts without success since the leader was lost.
    failures: u32,
    /// Requests for pre-votes since the leader was lost.
    polls: u32,
    /// This node has waited for another pre-candidate since the leader was lost.
    has_waited: bool,
}

impl Elections {
    pub fn new(own: VoterKey, timeouts: Timeouts, now: Mono) -> Self {
        Self {
            own,
            timeouts,
            voters: Vec::new(),
            term: 0,
            leader: None,
            observed: (0, None),
            sync_time: Duration::ZERO,
            heard: now,
            gone: None,
            was_gone_by_mistake: false,
            last_heartbeat: None,
            is_unreachable: false,
            is_late: false,
            is_noticed: false,
            attempt: Attempt::None,
            failures: 0,
            polls: 0,
            has_waited: false,
        }
    }

    pub fn voters(&self) -> &[BTreeSet<VoterKey>] {
        &self.voters
    }

    /// Takes over the state of raft.
    pub fn observe(
        &mut self,
        term: u64,
        leader: Option<VoterKey>,
        voters: &[BTreeSet<VoterKey>],
        now: Mono,
    ) {
        if self.voters != voters {
            self.voters = voters.to_vec();
        }
        let is_news = std::mem::replace(&mut self.observed, (term, leader)) != (term, leader);
        if is_news && (term, leader) != (self.term, self.leader) && term >= self.term {
            self.follow(term, leader, now);
        }
    }

    /// Elections take longer on slow disks.
    pub fn set_sync_time(&mut self, sync_time: Duration) {
        self.sync_time = sync_time;
    }

    pub fn set_unreachable(&mut self, is_unreachable: bool) {
        self.is_unreachable = is_unreachable;
    }

    pub fn is_candidate(&self) -> bool {
        matches!(self.attempt, Attempt::Candidate { .. })
    }

    /// `leader` is the leader that this node names to others.
    pub fn role(&self, leader: Option<BrokerId>) -> QuorumRole {
        match (leader, &self.attempt) {
            (Some(id), _) if id == self.own.id => QuorumRole::Leader,
            _ if !self.is_voter() => QuorumRole::Observer,
            (Some(_), _) => QuorumRole::Follower,
            (None, Attempt::Candidate { .. }) => QuorumRole::Candidate,
            (None, Attempt::PreCandidate { .. }) => QuorumRole::Prospective,
            (None, Attempt::None | Attempt::Pausing { .. }) => QuorumRole::Unattached,
        }
    }

    /// When this node last heard node `id` as leader, unless it has heard another leader since.
    pub fn last_heartbeat_of(&self, id: BrokerId) -> Option<Mono> {
        let (sender, at) = self.last_heartbeat?;
        (sender == id).then_some(at)
    }

    /// Whether a leader of a later term has been heard.
    pub fn is_outdated(&self, term: u64, leader: VoterKey) -> bool {
        (self.term, self.leader) > (term, Some(leader))
    }

    fn follow(&mut self, term: u64, leader: Option<VoterKey>, now: Mono) {
        let is_same = (term, leader) == (self.term, self.leader);
        self.was_gone_by_mistake = is_same && (self.was_gone_by_mistake || self.gone.is_some());
        (self.term, self.leader) = (term, leader);
        self.hear(now);
        if leader.is_some() {
            self.attempt = Attempt::None;
            (self.failures, self.polls, self.has_waited) = (0, 0, false);
        }
    }

    fn hear(&mut self, now: Mono) {
        (self.heard, self.gone) = (now, None);
        (self.is_late, self.is_noticed) = (false, false);
    }

    /// A leader has sent a message. Returns whether this node follows it.
    pub fn heard(&mut self, from: VoterKey, term: u64, now: Mono) -> bool {
        let is_current = (term, Some(from)) == (self.term, self.leader)
            && self.gone.is_none_or(|gone| now.since(gone) >= LAST_WORDS);
        // Of two leaders in one term, raft prefers the one with the higher key.
        let follows = is_current || (term, Some(from)) > (self.term, self.leader);
        if follows {
            self.follow(term, Some(from), now);
            self.last_heartbeat = Some((from.id, now));
        }
        follows
    }

    /// A majority follows this node.
    pub fn confirm_own(&mut self, now: Mono) {
        if self.leader == Some(self.own) {
            self.hear(now);
            self.attempt = Attempt::None;
        }
    }

    /// The process of a node has ended.
    pub fn on_process_ended(&mut self, id: BrokerId, now: Mono) {
        let is_running = self.was_gone_by_mistake && now.since(self.heard) < STILL_HEARD;
        if self.leader.is_some_and(|leader| leader.id == id) && self.gone.is_none() && !is_running {
            self.gone = Some(now);
        }
    }

    /// The leader, unless it is lost.
    pub fn leader(&self, now: Mono) -> Option<VoterKey> {
        self.leader.filter(|_| !self.is_lost(now))
    }

    fn is_lost(&self, now: Mono) -> bool {
        self.gone.is_some() || self.silent_at().is_none_or(|at| at <= now)
    }

    /// When the leader is lost, unless it is heard before; `None` without a leader.
    fn silent_at(&self) -> Option<Mono> {
        self.leader.map(|leader| match leader == self.own {
            true if self.is_sole() => Mono::MAX,
            true => self.heard + OWN_SILENCE,
            false => self.heard + self.timeouts.silence,
        })
    }

    /// Whether this node needs no other vote.
    fn is_sole(&self) -> bool {
        is_majority(&self.voters, &BTreeSet::from([self.own]))
    }

    fn is_voter(&self) -> bool {
        self.voters.iter().any(|set| set.contains(&self.own))
    }

    /// When [`on_time`](Self::on_time) must be called next.
    pub fn deadline(&self) -> Option<Mono> {
        if !self.is_voter() {
            // Without a vote, it only notices that the leader is lost.
            let is_followed = self.leader.is_some_and(|leader| leader != self.own);
            return (is_followed && !self.is_noticed).then(|| self.heard + self.timeouts.silence);
        }
        match self.attempt {
            Attempt::PreCandidate { until, .. }
            | Attempt::Candidate { until }
            | Attempt::Pausing { until } => Some(until),
            Attempt::None => {
                let lost = match (self.gone, self.silent_at()) {
                    (Some(gone), _) => gone,
                    (None, Some(silent)) => silent,
                    (None, None) if self.is_sole() => self.heard,
                    (None, None) => self.heard + OTHER_CANDIDATE,
                };
                (lost != Mono::MAX).then(|| lost + self.delay())
            }
        }
    }

    /// Time between the loss of the leader and this node's first attempt. An unreachable node still
    /// campaigns in the end, because the others may have no majority without it.
    fn delay(&self) -> Duration {
        let turn = TURN * self.turn();
        if self.is_unreachable && !self.is_sole() {
            turn + self.timeouts.silence
        } else {
            turn
        }
    }

    /// The number of voters that may campaign before this one.
    fn turn(&self) -> u32 {
        let others: BTreeSet<&VoterKey> = self.voters.iter().flatten().collect();
        others
            .into_iter()
            .filter(|voter| **voter < self.own && Some(**voter) != self.leader)
            .count() as u32
    }

    pub fn on_time(&mut self, now: Mono) -> Option<Action> {
        let deadline = self.deadline().filter(|deadline| *deadline <= now)?;
        if !self.is_voter() {
            self.is_noticed = true;
            return None;
        }
        match self.attempt {
            Attempt::PreCandidate { .. } | Attempt::Candidate { .. } => {
                let until = now + PAUSE + TURN * 2 * self.turn();
                self.attempt = Attempt::Pausing { until };
                return None;
            }
            // This process was stopped or very busy. Heartbeats may wait to be read.
            Attempt::None if self.gone.is_none() && now.since(deadline) > LATE && !self.is_late => {
                self.is_late = true;
                self.attempt = Attempt::Pausing { until: now + LATE };
                return None;
            }
            Attempt::None | Attempt::Pausing { .. } => {}
        }
        if self.is_sole() {
            return Some(self.campaign(now));
        }
        let (until, granted) = (now + PRE_VOTE_TIMEOUT, BTreeSet::from([self.own]));
        self.attempt = Attempt::PreCandidate { until, granted };
        self.polls = self.polls.saturating_add(1);
        Some(Action::RequestPreVotes)
    }

    fn campaign(&mut self, now: Mono) -> Action {
        let first = self.timeouts.election;
        let timeout = (first * 2u32.pow(self.failures.min(8))).min(VOTE_TIMEOUT_MAX.max(first));
        let until = now + timeout + self.sync_time * SYNCS;
        self.attempt = Attempt::Candidate { until };
        self.failures += 1;
        Action::RequestVotes
    }

    pub fn pre_vote_request(&self, last: Option<LogId>) -> PreVoteRequest {
        PreVoteRequest {
            last,
            lost: self.leader,
        }
    }

    /// Another voter has granted its pre-vote.
    pub fn on_pre_vote(&mut self, voter: VoterKey, now: Mono) -> Option<Action> {
        let Attempt::PreCandidate { granted, .. } = &mut self.attempt else {
            return None;
        };
        granted.insert(voter);
        is_majority(&self.voters, granted).then(|| self.campaign(now))
    }

    /// A leader has asked this node to take the lead. The request of a former one has arrived too late.
    pub fn take_lead(&mut self, from: VoterKey, now: Mono) -> Option<Action> {
        let is_current = self.leader(now).is_none_or(|leader| leader == from);
        (is_current && self.is_voter()).then(|| self.campaign(now))
    }

    /// Whether this node may vote for a node that the leader has not asked to campaign.
    pub fn may_vote(&self, now: Mono) -> bool {
        self.is_lost(now)
    }

    /// This node is about to vote for another one, which needs time to win.
    pub fn on_vote(&mut self, now: Mono) {
        if self.is_lost(now) {
            self.wait_until(now + OTHER_CANDIDATE + self.sync_time * SYNCS);
        }
    }

    /// Ends the current attempt, and begins none before `until`.
    fn wait_until(&mut self, until: Mono) {
        let planned = match self.attempt {
            Attempt::None | Attempt::Pausing { .. } => self.deadline(),
            Attempt::PreCandidate { .. } | Attempt::Candidate { .. } => None,
        };
        let until = planned.map_or(until, |planned| planned.max(until));
        self.attempt = Attempt::Pausing { until };
    }

    /// Answers the request of `from` for a pre-vote. `last` is the last entry of this node.
    pub fn answer_pre_vote(
        &mut self,
        from: VoterKey,
        request: &PreVoteRequest,
        last: Option<LogId>,
        now: Mono,
    ) -> PreVote {
        let answer = self.pre_vote(from, request, last, now);
        let is_rival = request.lost != Some(from) && self.is_lost(now);
        // Only once, because the other node may never get a majority.
        if answer == PreVote::Granted && is_rival && !self.has_waited {
            self.has_waited = true;
            self.wait_until(now + OTHER_CANDIDATE);
        }
        answer
    }

    fn pre_vote(
        &self,
        from: VoterKey,
        request: &PreVoteRequest,
        last: Option<LogId>,
        now: Mono,
    ) -> PreVote {
        if self.is_candidate() {
            return PreVote::Refused;
        }
        if self.leader == Some(from) && request.lost == Some(from) {
            // The leader has missed the answers of its followers for a while. This is no sign of
            // life: if it still misses them, another node must lead.
            return PreVote::Granted;
        }
        // Only in the first attempt, because this node may never get a majority.
        let is_first = matches!(self.attempt, Attempt::PreCandidate { .. }) && self.polls == 1;
        let has_precedence = is_first && request.last == last && self.own < from;
        if request.last < last || has_precedence {
            return PreVote::Refused;
        }
        match self.leader {
            // The leader has started again.
            Some(leader) if leader == from => PreVote::Granted,
            Some(leader) if !self.is_lost(now) => {
                if request.lost == Some(leader) && leader != self.own {
                    PreVote::IfGone(leader)
                } else {
                    PreVote::Refused
                }
            }
            _ => PreVote::Granted,
        }
    }
}

/// Whether `some` include more than half of each set of voters.
pub fn is_majority(voters: &[BTreeSet<VoterKey>], some: &BTreeSet<VoterKey>) -> bool {
    !voters.is_empty()
        && voters
            .iter()
            .all(|set| set.intersection(some).count() * 2 > set.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::raft::entry_id;
    use crate::quorum::testing::key;

    fn ms(ms: u64) -> Mono {
        Mono::from_millis(ms)
    }

    fn entry(index: u64) -> Option<LogId> {
        Some(entry_id(1, key(3), index))
    }

    /// Node `own` of three voters, which last heard the leader 3 at 1000 ms.
    fn node(own: i32) -> Elections {
        let mut node = Elections::new(key(own), Timeouts::SHORT, ms(0));
        let voters = [BTreeSet::from([key(1), key(2), key(3)])];
        node.observe(1, Some(key(3)), &voters, ms(0));
        node.heard(key(3), 1, ms(1000));
        node
    }

    /// The next action, and when it is due.
    fn next(node: &mut Elections) -> (u64, Option<Action>) {
        let at = node.deadline().unwrap();
        (at.as_nanos() / 1_000_000, node.on_time(at))
    }

    #[test]
    fn former_leader_cannot_transfer() {
        assert_eq!(node(1).take_lead(key(2), ms(1001)), None);
        assert!(node(1).take_lead(key(3), ms(1001)).is_some());
    }

    #[test]
    fn voters_miss_a_silent_leader_one_after_the_other() {
        let (mut first, mut second) = (node(1), node(2));
        assert_eq!(first.leader(ms(1999)), Some(key(3)));
        assert_eq!(first.leader(ms(2000)), None);
        assert_eq!(first.on_time(ms(1999)), None);
        assert_eq!(next(&mut first), (2000, Some(Action::RequestPreVotes)));
        assert_eq!(next(&mut second), (2015, Some(Action::RequestPreVotes)));
        assert_eq!(
            first.on_pre_vote(key(2), ms(2001)),
            Some(Action::RequestVotes)
        );
        assert_eq!(
            first.on_pre_vote(key(3), ms(2002)),
            None,
            "this node is already a candidate"
        );
        first.observe(2, Some(key(1)), &first.voters.clone(), ms(2010));
        assert_eq!(first.leader(ms(2309)), Some(key(1)));
        first.confirm_own(ms(2100));
        assert_eq!(
            first.deadline(),
            Some(ms(2400)),
            "the time without answers from followers"
        );
        assert_eq!(first.leader(ms(2400)), None);
    }

    #[test]
    fn ended_leader_is_replaced_at_once() {
        let mut node = node(2);
        node.on_process_ended(1, ms(1010));
        assert_eq!(
            node.leader(ms(1010)),
            Some(key(3)),
            "another process has ended"
        );
        node.on_process_ended(3, ms(1010));
        node.heard(key(3), 1, ms(1020));
        assert_eq!(node.leader(ms(1020)), None, "an old message arrives late");
        assert_eq!(next(&mut node), (1025, Some(Action::RequestPreVotes)));
        node.heard(key(3), 1, ms(1300));
        assert_eq!(
            node.leader(ms(1300)),
            Some(key(3)),
            "the leader is heard again"
        );
        assert_eq!(node.deadline(), Some(ms(2315)));
    }

    #[test]
    fn failed_attempts_are_repeated_with_longer_timeouts() {
        let mut node = node(1);
        assert_eq!(next(&mut node), (2000, Some(Action::RequestPreVotes)));
        assert_eq!(next(&mut node), (2400, None), "no answers");
        assert_eq!(next(&mut node), (2450, Some(Action::RequestPreVotes)));
        node.on_pre_vote(key(2), ms(2450));
        assert_eq!(next(&mut node), (2950, None), "no votes");
        assert_eq!(next(&mut node), (3000, Some(Action::RequestPreVotes)));
        node.on_pre_vote(key(2), ms(3000));
        assert_eq!(next(&mut node), (4000, None));
    }

    #[test]
    fn candidate_waits_for_slow_disks() {
        let mut node = node(1);
        node.set_sync_time(Duration::from_secs(5));
        assert_eq!(next(&mut node), (2000, Some(Action::RequestPreVotes)));
        node.on_pre_vote(key(2), ms(2000));
        assert_eq!(next(&mut node), (52_500, None));
    }

    #[test]
    fn new_leader_is_followed_before_its_vote_is_on_the_disk() {
        let mut node = node(1);
        let voters = node.voters.clone();
        node.observe(2, None, &voters, ms(1100));
        assert!(!node.heard(key(3), 1, ms(1200)), "an older term");
        assert!(node.heard(key(2), 2, ms(1200)));
        node.observe(2, None, &voters, ms(1300));
        assert_eq!(node.leader(ms(1300)), Some(key(2)));
    }

    #[test]
    fn process_that_was_stopped_waits_once_for_the_leader() {
        let mut node = node(1);
        assert_eq!(node.on_time(ms(60_000)), None);
        assert_eq!(node.on_time(ms(60_200)), Some(Action::RequestPreVotes));
    }

    #[test]
    fn sole_voter_campaigns_at_once_and_others_never() {
        let mut sole = Elections::new(key(1), Timeouts::SHORT, ms(5));
        assert_eq!(sole.deadline(), None, "the voters are still unknown");
        sole.observe(1, None, &[BTreeSet::from([key(1)])], ms(5));
        assert_eq!(next(&mut sole), (5, Some(Action::RequestVotes)));
        let mut follower = Elections::new(key(2), Timeouts::SHORT, ms(0));
        follower.observe(1, Some(key(1)), &[BTreeSet::from([key(1)])], ms(0));
        assert_eq!(next(&mut follower), (1000, None));
        assert_eq!(
            (follower.leader(ms(1000)), follower.deadline()),
            (None, None)
        );
    }

    #[test]
    fn node_agrees_only_if_it_misses_the_leader_itself() {
        let mut node = node(1);
        let pre_vote = |request: &PreVoteRequest, last, now| {
            node.pre_vote(key(2), request, entry(last), ms(now))
        };
        let request = |last, lost| PreVoteRequest { last, lost };
        let dead = request(entry(5), Some(key(3)));
        assert_eq!(pre_vote(&dead, 5, 1100), PreVote::IfGone(key(3)));
        assert_eq!(pre_vote(&dead, 6, 3000), PreVote::Refused, "an old log");
        assert_eq!(pre_vote(&dead, 5, 3000), PreVote::Granted);
        let other = request(entry(5), Some(key(2)));
        assert_eq!(pre_vote(&other, 5, 1100), PreVote::Refused);
        assert!(!node.may_vote(ms(1100)));
        node.on_process_ended(3, ms(1100));
        assert_eq!(
            node.pre_vote(key(2), &dead, entry(5), ms(1100)),
            PreVote::Granted
        );
        assert!(node.may_vote(ms(1100)));
        let again = node.pre_vote(key(3), &dead, entry(9), ms(1200));
        assert_eq!(again, PreVote::Granted, "the leader itself asks");
    }

    /// Nodes 1 and 2, which have both asked for pre-votes at 2015 ms.
    fn rivals() -> [Elections; 2] {
        [1, 2].map(|id| {
            let mut node = node(id);
            assert_eq!(node.on_time(ms(2015)), Some(Action::RequestPreVotes));
            node
        })
    }

    #[test]
    fn only_one_of_two_simultaneous_pre_candidates_campaigns() {
        for (lasts, winner) in [([5, 5], 1), ([6, 5], 1), ([5, 6], 2)] {
            let (mut nodes, now) = (rivals(), ms(2016));
            let grants = [(0, 1), (1, 0)].map(|(asking, asked): (usize, usize)| {
                let request = nodes[asking].pre_vote_request(entry(lasts[asking]));
                let from = nodes[asking].own;
                nodes[asked].answer_pre_vote(from, &request, entry(lasts[asked]), now)
            });
            let mut candidates = Vec::new();
            for (node, answer) in nodes.iter_mut().zip(grants) {
                let other = key(3 - node.own.id);
                if answer == PreVote::Granted && node.on_pre_vote(other, now).is_some() {
                    candidates.push(node.own.id);
                }
            }
            assert_eq!(candidates, [winner], "{lasts:?}");
        }
    }

    #[test]
    fn rival_that_never_wins_delays_only_the_first_attempt() {
        let [mut first, mut second] = rivals();
        let request = first.pre_vote_request(entry(5));
        second.answer_pre_vote(key(1), &request, entry(5), ms(2016));
        assert_eq!(next(&mut second), (2316, Some(Action::RequestPreVotes)));
        second.answer_pre_vote(key(1), &request, entry(5), ms(2317));
        assert!(second.on_pre_vote(key(1), ms(2318)).is_some());

        assert_eq!(next(&mut first), (2415, None));
        assert_eq!(next(&mut first), (2465, Some(Action::RequestPreVotes)));
        let answer = first.answer_pre_vote(key(2), &request, entry(5), ms(2466));
        assert_eq!(answer, PreVote::Granted);
    }

    #[test]
    fn node_that_has_voted_ignores_late_pre_votes() {
        let [mut node, _] = rivals();
        node.on_vote(ms(2016));
        assert_eq!(node.on_pre_vote(key(2), ms(2017)), None);
        assert_eq!(next(&mut node), (2316, Some(Action::RequestPreVotes)));
    }

    #[test]
    fn unreachable_node_campaigns_last() {
        let mut node = node(1);
        node.set_unreachable(true);
        let request = node.pre_vote_request(entry(5));
        node.answer_pre_vote(key(2), &request, entry(5), ms(2015));
        assert_eq!(next(&mut node), (3000, Some(Action::RequestPreVotes)));
    }

    #[test]
    fn refused_connections_do_not_count_again_while_the_leader_is_heard() {
        let mut node = node(1);
        node.on_process_ended(3, ms(1010));
        node.heard(key(3), 1, ms(1200));
        node.on_process_ended(3, ms(1220));
        assert_eq!(node.leader(ms(1220)), Some(key(3)));
        node.on_process_ended(3, ms(1700));
        assert_eq!(node.leader(ms(1700)), None);
    }

    #[test]
    fn majority_is_needed_in_each_set_of_voters() {
        let set = |ids: &[i32]| ids.iter().map(|id| key(*id)).collect::<BTreeSet<_>>();
        let joint = [set(&[1]), set(&[1, 2, 3])];
        assert!(is_majority(&joint, &set(&[1, 2])));
        assert!(!is_majority(&joint, &set(&[2, 3])));
        assert!(!is_majority(&joint, &set(&[1])));
        assert!(!is_majority(&[], &set(&[1])));
    }
}
