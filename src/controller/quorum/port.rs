//! The quorum's interface for other threads: messages of other members, new members, and who leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::ChangeMembers;
use openraft::rt::WatchReceiver;
use tokio::sync::watch;

use super::answering::PROBE;
use super::elections::is_majority;
use super::error::QuorumError;
use super::members::{Rules, Watch};
use super::message::{Envelope, Request};
use super::raft::{Meta, VoterKey};
use super::shared::Shared;
use klamm_base::ids::BrokerId;
use klamm_network::peer::Probe;

/// Pauses before the attempts to find out whether a process has ended.
const PROBE_PAUSES_MS: [u64; 4] = [0, 5, 20, 100];
/// Longest time to give the lead to another voter.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Use of the quorum from any thread. Cheap to clone.
#[derive(Clone)]
pub struct QuorumPort {
    pub(super) shared: Arc<Shared>,
}

impl QuorumPort {
    /// Answers a message of another member.
    pub async fn receive(&self, from: BrokerId, message: Bytes) -> Result<Bytes, QuorumError> {
        let envelope = Envelope::<Request>::decode(&message).map_err(QuorumError::Message)?;
        let Envelope {
            from: sender, to, ..
        } = envelope;
        if to != self.shared.key || sender.id != from {
            return Err(QuorumError::OtherMember { to, from: sender });
        }
        let answer = self.shared.answer(sender, envelope.message).await?;
        let answer = Envelope {
            from: to,
            to: sender,
            message: answer,
        };
        Ok(answer.encode().into())
    }

    /// The member that this node is.
    pub fn key(&self) -> VoterKey {
        self.shared.key
    }

    /// How often `klamm cluster recover` has continued the cluster, as far as this node knows.
    pub fn generation(&self) -> i64 {
        super::history::generation(self.shared.store.vote().leader_id.term) as i64
    }

    /// All members, with or without a vote, by the newest entries of this node's log.
    pub fn member_keys(&self) -> Vec<VoterKey> {
        self.shared
            .with_membership(|members| members.nodes().map(|(key, _)| *key).collect())
    }

    /// The nodes that may lead, as far as this node knows.
    pub fn possible_leaders(&self) -> BTreeSet<BrokerId> {
        let voters = self.shared.voters().into_iter().flatten();
        voters.map(|key| key.id).chain(self.leader()).collect()
    }

    /// Returns if a majority has confirmed a short time ago that this node leads.
    pub async fn confirm_lead(&self) -> Result<(), QuorumError> {
        self.shared.confirm_lead().await
    }

    /// The leader as far as this node knows. `None` while it is lost.
    pub fn leader(&self) -> Option<BrokerId> {
        *self.shared.leaders.borrow()
    }

    /// Whether the previous leader has asked this node to lead in the current term.
    pub fn got_leadership_by_transfer(&self) -> bool {
        let term = self
            .shared
            .transferred
            .load(std::sync::atomic::Ordering::Relaxed);
        term == self.shared.store.vote().leader_id.term
    }

    /// Tells each change of the leader.
    pub fn leaders(&self) -> watch::Receiver<Option<BrokerId>> {
        self.shared.leaders.subscribe()
    }

    /// Gives the lead to another voter, if there is one that has everything.
    pub async fn transfer_leadership(&self) {
        if let Some((successor, _)) = self.shared.successor() {
            self.transfer_leadership_to(successor).await;
        }
    }

    /// Gives the lead away because other nodes cannot connect to this one, unless the next leader
    /// would need this node for its majority.
    pub async fn transfer_leadership_if_unreachable(&self) {
        let shared = &self.shared;
        if self.leader() == Some(shared.key.id)
            && is_majority(&shared.voters(), &self.running_members())
        {
            tracing::warn!(
                "resigning as active controller: other nodes cannot connect to this one"
            );
            self.transfer_leadership().await;
        }
    }

    /// The other members that follow this node and are able to work. Empty unless this node leads.
    pub fn running_members(&self) -> BTreeSet<VoterKey> {
        let members = self.shared.candidates().into_iter();
        let running = members.filter(|(key, view)| view.is_alive && *key != self.shared.key);
        running.map(|(key, _)| key).collect()
    }

    /// Whether the other nodes cannot connect to this one, so that it must not lead partitions.
    pub fn is_unreachable(&self) -> bool {
        self.shared.state.lock().reachability.is_unreachable()
    }

    /// Whether a disk of this node hangs while a majority of the voters works. Other nodes then lead its partitions.
    pub fn has_hung_disk(&self) -> bool {
        self.shared
            .disks
            .is_hung
            .load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Whether a leader has counted this node towards its majority since the start. Entries use another connection, so
    /// they can arrive while the heartbeats still go to the node's previous address.
    pub fn has_rejoined(&self) -> bool {
        self.shared.state.lock().missing_heartbeats == 0
    }

    /// Notes that this node will close its port soon.
    pub fn on_stopping(&self) {
        self.shared.state.lock().is_stopping = true;
    }

    /// Notes that a request of another node has arrived.
    pub fn on_request(&self) {
        self.shared.state.lock().last_request = self.shared.clock.mono();
    }

    /// Time since the last request of another node arrived.
    pub fn since_last_request(&self) -> Duration {
        let last = self.shared.state.lock().last_request;
        self.shared.clock.mono().since(last)
    }

    /// Time since a majority last followed this node. Zero unless this node leads.
    pub fn since_confirmation(&self) -> Duration {
        let (state, now) = (self.shared.state.lock(), self.shared.clock.mono());
        let is_leader = state.leader(self.shared.key, now) == Some(self.shared.key.id);
        let lead = state.lead.as_ref().filter(|_| is_leader);
        let confirmed = lead.and_then(|lead| lead.confirmed_at(state.elections.voters(), now));
        now.since(confirmed.unwrap_or(now))
    }

    /// For how long the voters have not heard node `id`, if this node has taken the lead from it.
    pub fn silence_of_predecessor(&self, id: BrokerId) -> Option<Duration> {
        let (state, now) = (self.shared.state.lock(), self.shared.clock.mono());
        let heard = state.elections.last_heartbeat_of(id)?;
        Some(state.lead.as_ref()?.silence_of_predecessor(heard, now))
    }

    pub(super) async fn transfer_leadership_to(&self, successor: VoterKey) {
        let shared = &self.shared;
        shared.leave(true);
        let handing = async {
            let mut metrics = shared.raft.metrics();
            let has_everything = |m: &openraft::RaftMetrics<Meta>| {
                let matched = m.replication.as_ref().and_then(|r| *r.get(&successor)?);
                matched.map(|id| id.index) >= m.last_log_index
            };
            let _ = metrics.wait_until(has_everything).await;
            if let Err(error) = shared.sender.send(successor, Request::TakeLead).await {
                tracing::debug!(%error, "the next leader of the metadata quorum did not answer");
            }
            let own = shared.key;
            let _ = metrics
                .wait_until(|m| m.current_leader.is_some_and(|leader| leader != own))
                .await;
        };
        if tokio::time::timeout(TRANSFER_TIMEOUT, handing)
            .await
            .is_err()
        {
            tracing::info!("no other node became leader of the metadata quorum in time");
        }
        shared.leave(false);
    }

    /// Another node has closed the connection over which the leader shows that it is alive. If that
    /// was the leader, finds out whether its process has ended.
    pub async fn disconnected(&self, id: BrokerId) {
        let shared = &self.shared;
        for pause in PROBE_PAUSES_MS {
            if self.leader() != Some(id) || id == shared.key.id {
                return;
            }
            // An ending process may still accept connections for a moment.
            tokio::time::sleep(Duration::from_millis(pause)).await;
            match shared.sender.links.probe(id, PROBE).await {
                Probe::Gone => return self.on_process_ended(id),
                Probe::Alive => return,
                Probe::Silent => {}
            }
        }
    }

    /// Tells that the process of a node has ended. If it was the leader, this node
    /// campaigns soon.
    pub fn on_process_ended(&self, id: BrokerId) {
        let now = self.shared.clock.mono();
        self.shared.state.lock().elections.on_process_ended(id, now);
        self.shared.changed.notify_one();
    }

    /// Sets the rules for the choice of voters. Without rules, the voters do not change.
    pub fn set_rules(&self, rules: Option<Rules>) {
        match (&mut *self.shared.watch.lock(), rules.map(Arc::new)) {
            (Some(watch), Some(rules)) => watch.rules = rules,
            (watch, rules) => *watch = rules.map(Watch::new),
        }
    }

    /// Waits until node `id` votes, or until it does not.
    pub async fn wait_for_vote(&self, id: BrokerId, votes: bool) {
        self.shared.wait_for_vote(id, votes).await;
    }

    /// Removes a node from the members.
    ///
    /// # Errors
    /// [`QuorumError::NotLeader`] if another node must be asked. The leader does not remove itself;
    /// it gives the lead away, and the next leader can remove it.
    pub async fn remove(&self, id: BrokerId) -> Result<(), QuorumError> {
        let shared = &self.shared;
        if id == shared.key.id {
            self.transfer_leadership().await;
            return Err(shared.not_leader());
        }
        let _changing = shared.changing.lock().await;
        shared.confirm_lead().await?;
        let removed: BTreeSet<VoterKey> = {
            let membership = shared.membership();
            let keys = membership.nodes().map(|(key, _)| *key);
            keys.filter(|key| key.id == id).collect()
        };
        if removed.is_empty() {
            return Ok(());
        }
        let voters = shared.voters();
        if voters.iter().flatten().any(|voter| voter.id == id) {
            shared.remove_voter(id).await?;
        }
        shared.change(ChangeMembers::RemoveNodes(removed)).await
    }
}

impl Shared {
    fn leave(&self, is_leaving: bool) {
        let now = self.clock.mono();
        let mut state = self.state.lock();
        if let Some(lead) = &mut state.lead {
            lead.is_leaving = is_leaving;
        }
        let leader = state.leader(self.key, now);
        drop(state);
        self.publish(leader);
    }
}
