//! The state of the quorum that all its tasks share.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::rt::WatchReceiver;
use openraft::{ChangeMembers, ReadPolicy};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use uuid::Uuid;

use super::disk_watch::DiskWatch;
use super::elections::Elections;
use super::error::{QuorumError, stopped};
use super::health::{DiskState, Trouble};
use super::lead::Lead;
use super::log::format::next_index;
use super::log_store::LogStore;
use super::members::{MemberView, Watch};
use super::message::Witness;
use super::network::Sender;
use super::raft::{Held, LogId, Membership, Meta, Vote, VoterKey, VoterNode};
use super::reachability::Reachability;
use super::receiving::Receiving;
use super::state_machine::{Raft, StateMachine};
use super::timeouts::Timeouts;
use klamm_base::concerns::Concern;
use klamm_base::ids::BrokerId;
use klamm_base::time::{Clock, Mono};
use klamm_network::connection::Address;

/// A member is caught up if it has all but this number of entries.
const CAUGHT_UP: u64 = 100;
/// The leader sends a heartbeat after the answer to the one before. The first may have waited long for its connection,
/// so only the third shows that the leader has a recent answer.
const FIRST_HEARTBEATS: u8 = 3;
/// Most terms that a node skips before its first election.
const SKIPPED_TERMS: u128 = 1 << 16;
/// Raft rejects a vote if its own has changed a moment before.
const SKIP_ATTEMPTS: usize = 10;
const SKIP_PAUSE: Duration = Duration::from_millis(3);
/// Time until a leader asks a majority again whether it leads.
const CONFIRM_AGAIN: Duration = Duration::from_millis(20);

pub(super) struct Shared {
    pub key: VoterKey,
    pub raft: Raft,
    pub machine: StateMachine,
    pub store: LogStore,
    /// This node is the only member.
    pub is_alone: Arc<AtomicBool>,
    pub sender: Sender,
    pub clock: Clock,
    pub disks: Arc<DiskWatch>,
    pub state: Mutex<State>,
    /// Wakes the task that runs the elections.
    pub changed: Notify,
    /// Wakes the task that stores [`State::held`].
    pub held_changed: Notify,
    /// The leader that others should use; `None` while it is lost.
    pub leaders: watch::Sender<Option<BrokerId>>,
    /// The term in which this node leads at the request of the last leader.
    pub transferred: Arc<AtomicU64>,
    pub receiving: Receiving,
    /// The nodes that wait for the next admission; `None` while no admission is under way.
    pub applicants: Mutex<Option<Vec<Applicant>>>,
    /// Held while the members are changed.
    pub changing: tokio::sync::Mutex<()>,
    /// Present while this node is the active controller.
    pub watch: Mutex<Option<Watch>>,
    /// Whether this process has skipped terms. Held while it begins an election.
    pub has_skipped: tokio::sync::Mutex<bool>,
}

/// A node that wants to become a member.
pub(super) struct Applicant {
    pub directory_id: Uuid,
    pub node_id: Option<BrokerId>,
    pub address: Address,
    pub answer: oneshot::Sender<Result<BrokerId, QuorumError>>,
}

pub(super) struct State {
    pub elections: Elections,
    /// Present while this node leads.
    pub lead: Option<Lead>,
    /// Another node has led, or there was no leader, since this one was started.
    pub was_following: bool,
    pub started: Mono,
    /// How many of the [`FIRST_HEARTBEATS`] since the start are still missing. A leader needs none.
    pub missing_heartbeats: u8,
    pub held: Held,
    /// Why this node does not campaign, although a majority agrees.
    pub doubt: Option<Concern>,
    /// The delay that the disks of most voters do not exceed, and when that was last known.
    pub usual_delay: Option<(Duration, Mono)>,
    pub is_hung: bool,
    /// The leader whose log contradicts committed entries of this node.
    pub contradicted_by: Option<VoterKey>,
    /// The troubles of other members, and when they were last reported.
    pub reports: BTreeMap<BrokerId, (Trouble, Mono)>,
    pub reachability: Reachability,
    /// When the last request of another node arrived.
    pub last_request: Mono,
    pub is_stopping: bool,
}

impl State {
    pub fn new(own: VoterKey, timeouts: Timeouts, held: Held, now: Mono) -> Self {
        Self {
            elections: Elections::new(own, timeouts, now),
            lead: None,
            was_following: false,
            started: now,
            missing_heartbeats: FIRST_HEARTBEATS,
            held,
            doubt: None,
            usual_delay: None,
            is_hung: false,
            contradicted_by: None,
            reports: BTreeMap::new(),
            reachability: Reachability::default(),
            last_request: now,
            is_stopping: false,
        }
    }

    /// Whether this node is out of service: it neither leads nor campaigns, and it names no leader. Its
    /// broker then sends no heartbeats, is fenced, and sends clients to other nodes.
    pub fn is_out(&self) -> bool {
        self.is_hung || self.contradicted_by.is_some()
    }

    /// Whether a member has reported that the other nodes cannot connect to it.
    pub fn is_reported_unreachable(&self, member: &VoterKey) -> bool {
        matches!(
            self.reports.get(&member.id),
            Some((Trouble::Unreachable, _))
        )
    }

    /// When the elections or the lead must be looked at next.
    pub fn deadline(&self) -> Option<Mono> {
        if self.is_out() {
            return None;
        }
        let heartbeat = self.lead.as_ref().and_then(Lead::deadline);
        self.elections.deadline().into_iter().chain(heartbeat).min()
    }

    /// The leader that others should use.
    pub fn leader(&self, own: VoterKey, now: Mono) -> Option<BrokerId> {
        let leader = self.elections.leader(now).filter(|_| !self.is_out())?;
        let holds = |lead: &Lead| lead.holds(self.elections.voters(), now);
        (leader != own || self.lead.as_ref().is_some_and(holds)).then_some(leader.id)
    }
}

impl Shared {
    /// Publishes the leader if it is another one than before.
    pub fn publish(&self, leader: Option<BrokerId>) {
        self.leaders
            .send_if_modified(|known| std::mem::replace(known, leader) != leader);
    }

    pub fn is_alone(&self) -> bool {
        self.is_alone.load(Ordering::Relaxed)
    }

    /// Waits until this node is not the only member.
    pub async fn has_others(&self) {
        let mut metrics = self.raft.server_metrics();
        let has_others =
            metrics.wait_until(|m| m.membership_config.membership().nodes().count() != 1);
        let _ = has_others.await;
    }

    /// Campaigns, or continues to lead. `is_handed_over`: the leader has asked for it.
    pub async fn campaign(&self, is_transfer: bool) {
        let now = self.clock.mono();
        if let Some(lead) = &mut self.state.lock().lead {
            lead.resume(now);
            self.changed.notify_one();
            return;
        }
        let Ok(mut has_skipped) = self.has_skipped.try_lock() else {
            return;
        };
        tracing::info!("standing for election as leader of the metadata quorum");
        if !*has_skipped && !self.is_alone() {
            *has_skipped = self.skip_terms(is_transfer).await;
        }
        if !is_transfer && self.is_overtaken() {
            return;
        }
        if is_transfer {
            let term = self.store.vote().leader_id.term + 1;
            self.transferred.store(term, Ordering::Relaxed);
        }
        // If raft has missed the end of its lead, it does not campaign. The answers to a heartbeat
        // tell it. An error means that raft is stopping.
        let _ = self.raft.trigger().heartbeat().await;
        let _ = self.raft.trigger().elect(false).await;
        self.changed.notify_one();
    }

    /// Lets raft vote, whatever its lease says. The caller has checked klamm's own lease.
    pub async fn cast_vote(
        &self,
        mut request: VoteRequest<Meta>,
    ) -> Result<VoteResponse<Meta>, QuorumError> {
        request.leadership_transfer_from = Some(self.store.vote());
        self.raft.vote(request).await.map_err(stopped)
    }

    /// Whether this node has voted for another one since it decided to campaign. A higher term would
    /// only depose the winner.
    fn is_overtaken(&self) -> bool {
        let has_voted = self.store.vote().leader_id.node_id != self.key;
        has_voted && !self.state.lock().elections.is_candidate()
    }

    /// Raises the term by a random number. If the disk was set back, this node may have led in the next
    /// terms already, and its new entries must not get the ids of the old ones.
    async fn skip_terms(&self, is_transfer: bool) -> bool {
        let skipped = 1 + (Uuid::new_v4().as_u128() % SKIPPED_TERMS) as u64;
        for _ in 0..SKIP_ATTEMPTS {
            let vote = self.store.vote();
            if vote.committed && vote.leader_id.node_id == self.key {
                // An earlier attempt has won.
                return false;
            }
            if !is_transfer && self.is_overtaken() {
                return false;
            }
            let vote = Vote::new(vote.leader_id.term + skipped, self.key);
            match self.cast_vote(VoteRequest::new(vote, self.last())).await {
                Ok(answer) if !answer.vote_granted => tokio::time::sleep(SKIP_PAUSE).await,
                answer => return answer.is_ok(),
            }
        }
        false
    }

    /// What this node tells a candidate.
    pub fn witness(&self) -> Witness {
        let last = self.last();
        let state = self.state.lock();
        Witness {
            last,
            held: state.held.clone(),
            is_fresh: state.missing_heartbeats == FIRST_HEARTBEATS,
        }
    }

    /// The voter that should lead next, if this node leads: an answering and reachable one with a
    /// working disk and the longest log.
    pub fn successor(&self) -> Option<(VoterKey, DiskState)> {
        let replication = self.raft.metrics().borrow_watched().replication.clone()?;
        let (state, now) = (self.state.lock(), self.clock.mono());
        let lead = state.lead.as_ref()?;
        let voters = state.elections.voters().iter().flatten();
        voters
            .filter(|voter| **voter != self.key && lead.is_answering(voter, now))
            .filter(|voter| !state.is_reported_unreachable(voter))
            .map(|voter| (*voter, lead.answers(voter).disk))
            .filter(|(_, disk)| disk.delay < self.disks.timeout)
            .max_by_key(|(voter, disk)| (!disk.is_full, replication.get(voter).copied().flatten()))
    }

    /// The last entry of this node's log.
    pub fn last(&self) -> Option<LogId> {
        self.raft.data_metrics().borrow_watched().last_log
    }

    pub fn membership(&self) -> Membership {
        self.with_membership(Membership::clone)
    }

    pub fn voters(&self) -> Vec<BTreeSet<VoterKey>> {
        self.with_membership(|membership| membership.get_joint_config().clone())
    }

    /// Reads the members without a copy of their addresses.
    pub fn with_membership<T>(&self, read: impl FnOnce(&Membership) -> T) -> T {
        let stored = self
            .raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        read(stored.membership())
    }

    /// The members, as the leader sees them.
    pub fn members(&self) -> BTreeMap<VoterKey, MemberView> {
        let now = self.clock.mono();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let state = self.state.lock();
        let view = |key: &VoterKey| {
            let matched = metrics.replication.as_ref().and_then(|r| *r.get(key)?);
            let has = next_index(&matched);
            let lead = state.lead.as_ref();
            MemberView {
                is_alive: lead.is_some_and(|lead| lead.is_answering(key, now)),
                is_caught_up: has > 0
                    && has + CAUGHT_UP > metrics.last_log_index.unwrap_or(0)
                    && lead.is_some_and(|lead| lead.is_prompt(key, now)),
                ..MemberView::default()
            }
        };
        let membership = metrics.membership_config.membership();
        membership
            .nodes()
            .map(|(key, _)| (*key, view(key)))
            .collect()
    }

    /// Changes the members and waits until that is committed.
    pub async fn change(
        &self,
        change: ChangeMembers<VoterKey, VoterNode>,
    ) -> Result<(), QuorumError> {
        let changing = async {
            loop {
                // Members that lose their vote stay members.
                match self.raft.change_membership(change.clone(), true).await {
                    Ok(_) => return Ok(()),
                    Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
                        ChangeMembershipError::InProgress(_)
                        | ChangeMembershipError::UncommittedLeaderLog(_),
                    ))) => tokio::time::sleep(Duration::from_millis(20)).await,
                    Err(RaftError::APIError(
                        ClientWriteError::ForwardToLeader(_)
                        | ClientWriteError::LogEntryDiscarded(_),
                    )) => {
                        return Err(self.not_leader());
                    }
                    Err(RaftError::APIError(error)) => {
                        return Err(QuorumError::Members(error.to_string()));
                    }
                    Err(error) => return Err(stopped(error)),
                }
            }
        };
        match self.while_leading(changing).await {
            Some(changed) => changed,
            None => Err(self.not_leader()),
        }
    }

    /// Runs `work` until it is done. `None` if this node loses the lead before.
    pub async fn while_leading<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut leaders = self.leaders.subscribe();
        let own = Some(self.key.id);
        tokio::select! {
            biased;
            done = work => Some(done),
            _ = leaders.wait_for(|leader| *leader != own) => None,
        }
    }

    /// Returns if a majority has confirmed a short time ago that this node leads.
    pub async fn confirm_lead(&self) -> Result<(), QuorumError> {
        let has_lease = {
            let state = self.state.lock();
            let now = self.clock.mono();
            !state.is_out()
                && state
                    .lead
                    .as_ref()
                    .is_some_and(|l| l.has_lease(state.elections.voters(), now))
        };
        if has_lease {
            return Ok(());
        }
        self.read_index().await
    }

    /// Waits until a majority confirms that this node leads, and it has applied all committed entries.
    pub async fn read_index(&self) -> Result<(), QuorumError> {
        let confirming = async {
            let mut read = pin!(self.raft.ensure_linearizable(ReadPolicy::ReadIndex));
            loop {
                match tokio::time::timeout(CONFIRM_AGAIN, &mut read).await {
                    Ok(read) => return read,
                    // raft does not repeat a heartbeat that was lost.
                    Err(_) => _ = self.raft.trigger().heartbeat().await,
                }
            }
        };
        match self.while_leading(confirming).await {
            Some(Ok(_)) => Ok(()),
            Some(Err(RaftError::Fatal(fatal))) => Err(stopped(fatal)),
            Some(Err(RaftError::APIError(_))) | None => Err(self.not_leader()),
        }
    }

    /// Waits until raft has stopped.
    pub async fn raft_stopped(&self) {
        let mut metrics = self.raft.server_metrics();
        while metrics.changed().await.is_ok() {}
    }

    /// Why this node does not lead: another one does, or raft has failed.
    pub fn not_leader(&self) -> QuorumError {
        if let Err(fatal) = &self.raft.metrics().borrow_watched().running_state {
            return stopped(fatal);
        }
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        QuorumError::NotLeader {
            leader: leader.filter(|leader| *leader != self.key),
        }
    }
}
