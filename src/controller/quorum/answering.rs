//! Answers the messages of other members, on the threads that receive them.

use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::raft::{AppendEntriesRequest, AppendError, VoteRequest, VoteResponse};
use openraft::rt::WatchReceiver;

use super::elections::PreVote;
use super::error::{QuorumError, stopped};
use super::history::{contradicts, generation};
use super::message::{
    Appended, Heartbeat, HeartbeatResponse, MemberNews, PreVoteRequest, Request, Response,
};
use super::raft::{LogId, Meta, Vote, VoterKey};
use super::shared::Shared;
use klamm_network::peer::Probe;

/// Time to find out whether the process of a lost leader still runs.
pub const PROBE: Duration = Duration::from_millis(200);

impl Shared {
    pub fn answer(
        &self,
        from: VoterKey,
        request: Request,
    ) -> BoxFuture<'_, Result<Response, QuorumError>> {
        Box::pin(async move {
            self.state.lock().last_request = self.clock.mono();
            self.check_sender(from, &request)?;
            match request {
                // This is no sign of life: a leader without a majority repeats its entries, too.
                Request::Append(append) => {
                    self.check_entries(from, &append).await?;
                    self.check_demotion(&append)?;
                    let answer = self.raft.append_entries(append).await.map_err(stopped)?;
                    Ok(Response::Appended(match answer {
                        Ok(_) => Appended::Success,
                        Err(AppendError::Conflict { .. }) => Appended::Conflict,
                        Err(AppendError::HigherVote(vote)) => Appended::HigherVote(vote),
                    }))
                }
                Request::Vote {
                    request,
                    is_transfer,
                } => self
                    .vote(from, request, is_transfer)
                    .await
                    .map(Response::Voted),
                Request::Snapshot(part) => {
                    if self.contradicts_committed(part.vote, [part.last].into_iter()) {
                        return Err(self.conflict(from));
                    }
                    let vote = self
                        .receiving
                        .take(&self.raft, self.machine.snapshots(), part)
                        .await?;
                    Ok(Response::SnapshotStored { vote })
                }
                Request::PreVote(pre_vote) => Ok(Response::PreVote {
                    is_granted: self.pre_vote(from, pre_vote).await,
                    witness: Some(self.witness()),
                }),
                Request::Heartbeat(heartbeat) => {
                    Ok(Response::Heartbeat(self.hear(from, heartbeat)))
                }
                Request::TakeLead => {
                    let action = {
                        let mut state = self.state.lock();
                        match state.is_out() {
                            true => None,
                            false => state.elections.take_lead(from, self.clock.mono()),
                        }
                    };
                    if action.is_some() {
                        self.campaign(true).await;
                    }
                    Ok(Response::Done)
                }
                Request::Callback => Ok(Response::Callback {
                    has_connected: self.call_back(from).await,
                }),
                Request::Report(trouble) => {
                    if self.membership().get_node(&from).is_some() {
                        let report = (trouble, self.clock.mono());
                        self.state.lock().reports.insert(from.id, report);
                    }
                    Ok(Response::Done)
                }
            }
        })
    }

    /// Connects to a member at its request. `None` if the result says nothing about its port.
    async fn call_back(&self, from: VoterKey) -> Option<bool> {
        if !self.with_membership(|members| members.get_node(&from).is_some()) {
            return None;
        }
        let limit = self.sender.timeouts.callback();
        self.sender.links.is_port_open(from.id, limit).await
    }

    fn check_sender(&self, from: VoterKey, request: &Request) -> Result<(), QuorumError> {
        if self.state.lock().contradicted_by.is_some() {
            return Err(QuorumError::Conflict);
        }
        // Raft would answer with the current term, and the lost nodes could win the next one.
        let own = generation(self.store.vote().leader_id.term);
        match request.term().is_some_and(|term| generation(term) < own) {
            true => Err(QuorumError::BeforeRecovery { from }),
            false => Ok(()),
        }
    }

    /// Raft takes committed entries for equal without comparing them.
    async fn check_entries(
        &self,
        from: VoterKey,
        append: &AppendEntriesRequest<Meta>,
    ) -> Result<(), QuorumError> {
        let entries = append.entries.iter().map(|entry| entry.log_id);
        let ids = entries
            .chain(append.prev_log_id)
            .chain(append.leader_commit);
        if self.contradicts_committed(append.vote, ids) {
            return Err(self.conflict(from));
        }
        // An outdated leader may have other entries, but no other committed ones. If this node has a
        // leader, the sender is in conflict, and will find that itself.
        let is_outdated = append.vote < self.store.vote();
        if is_outdated
            && self.leaders.borrow().is_none()
            && let (Some(theirs), Some(own)) = (append.leader_commit, self.machine.applied())
        {
            let own = match theirs.index < own.index {
                true => self.store.id_at(theirs.index).await.unwrap_or(own),
                false => own,
            };
            if contradicts(own, theirs) {
                return Err(self.conflict(from));
            }
        }
        Ok(())
    }

    /// Whether a current leader with these entries lacks one that this node has applied.
    fn contradicts_committed(&self, leader: Vote, mut ids: impl Iterator<Item = LogId>) -> bool {
        // In this order: only leaders since the vote at the time of the commit must have the entry.
        let Some(applied) = self.machine.applied() else {
            return false;
        };
        leader >= self.store.vote() && ids.any(|id| contradicts(applied, id))
    }

    /// Takes this node out of service until its next start.
    fn conflict(&self, leader: VoterKey) -> QuorumError {
        self.state.lock().contradicted_by = Some(leader);
        self.publish(None);
        self.changed.notify_one();
        QuorumError::Conflict
    }

    fn hear(&self, leader: VoterKey, Heartbeat { term, news }: Heartbeat) -> HeartbeatResponse {
        let now = self.clock.mono();
        let vote = self.store.vote().leader_id;
        let mut state = self.state.lock();
        let was_lost = state.elections.leader(now).is_none();
        let follows =
            (term, leader) >= (vote.term, vote.node_id) && state.elections.heard(leader, term, now);
        if follows {
            state.missing_heartbeats = state.missing_heartbeats.saturating_sub(1);
            // A hung disk may prevent raft from noticing the new leader.
            state.lead = None;
        }
        if let Some(news) = news.filter(|_| follows) {
            state.usual_delay = news.usual_delay.map(|it| (it, now)).or(state.usual_delay);
            if state.held.follow(&news.held, news.log_end) {
                self.held_changed.notify_one();
            }
        }
        let known = state.leader(self.key, now);
        drop(state);
        self.publish(known);
        if follows && was_lost {
            self.changed.notify_one();
        }
        HeartbeatResponse {
            term: vote.term,
            applied_end: self.machine.applied_end(),
            news: Some(MemberNews {
                follows,
                disk: self.disks.state(),
            }),
        }
    }

    async fn vote(
        &self,
        from: VoterKey,
        request: VoteRequest<Meta>,
        is_transfer: bool,
    ) -> Result<VoteResponse<Meta>, QuorumError> {
        // While the leader is heard, it relies on the votes of this node (its lease).
        let may_vote = {
            let (state, now) = (self.state.lock(), self.clock.mono());
            state.elections.may_vote(now) || state.elections.leader(now) == Some(from)
        };
        if !is_transfer && !may_vote {
            let vote = self.raft.metrics().borrow_watched().vote;
            return Ok(VoteResponse::new(vote, self.last(), false));
        }
        if request.vote > self.store.vote() && request.last_log_id >= self.last() {
            self.state.lock().elections.on_vote(self.clock.mono());
            self.changed.notify_one();
        }
        self.cast_vote(request).await
    }

    async fn pre_vote(&self, from: VoterKey, request: PreVoteRequest) -> bool {
        let decide = || {
            let (last, now) = (self.last(), self.clock.mono());
            let elections = &mut self.state.lock().elections;
            elections.answer_pre_vote(from, &request, last, now)
        };
        let leader = match decide() {
            PreVote::Granted => return true,
            PreVote::Refused => return false,
            PreVote::IfGone(leader) => leader,
        };
        // A removed node does not know that it is no member, and asks for ever.
        let is_member = self.membership().get_node(&from).is_some();
        if is_member && self.sender.links.probe(leader.id, PROBE).await == Probe::Gone {
            let now = self.clock.mono();
            self.state.lock().elections.on_process_ended(leader.id, now);
            self.changed.notify_one();
        }
        decide() == PreVote::Granted
    }
}
