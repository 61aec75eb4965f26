//! The task that keeps the quorum alive: it shows the other members that this node leads, campaigns
//! when there is no leader, and changes the voters. It decides nothing itself. On a node
//! that is alone, it sleeps.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::ChangeMembers;
use openraft::rt::WatchReceiver;

use super::choice::Change;
use super::elections::Action;
use super::health::doubt;
use super::history::{Poll, Verdict};
use super::lead::Lead;
use super::log::format::next_index;
use super::message::{Heartbeat, LeaderNews, Request, Response};
use super::port::QuorumPort;
use super::raft::{Held, LogId, VoterKey};
use super::shared::{Shared, State};
use klamm_base::tasks::spawn_vital;
use klamm_base::time::Mono;

/// Nodes that start together wait this long for the other voters.
const STARTING: Duration = Duration::from_secs(2);

/// Runs until raft stops.
pub async fn run(shared: Arc<Shared>) {
    let mut metrics = shared.raft.server_metrics();
    loop {
        let now = shared.clock.mono();
        observe(&shared, now);
        let (action, members) = due(&shared, now);
        if !members.is_empty() {
            maintain_members(&shared);
            let message = next_heartbeat(&shared, now);
            for member in members {
                spawn_vital(
                    "quorum-heartbeat",
                    heartbeat(shared.clone(), member, message.clone(), now),
                );
            }
        }
        if let Some(action) = action {
            // Raft may wait for the disk, and this task must not.
            spawn_vital("quorum-election", act(shared.clone(), action));
        }
        let deadline = shared.state.lock().deadline();
        tokio::select! {
            changed = metrics.changed() => {
                if changed.is_err() {
                    return shared.publish(None);
                }
            }
            () = shared.changed.notified() => {}
            snapshot = shared.machine.next_snapshot() => {
                spawn_vital("quorum-purge", purge(shared.clone(), snapshot));
            }
            () = shared.clock.sleep_until(deadline) => {}
        }
    }
}

/// The next step of the elections, and the members that get a heartbeat now.
fn due(shared: &Shared, now: Mono) -> (Option<Action>, Vec<VoterKey>) {
    let mut state = shared.state.lock();
    if state.is_out() {
        return (None, Vec::new());
    }
    let State {
        lead, elections, ..
    } = &mut *state;
    let members = lead.as_mut().map(|lead| {
        report(lead.news(now));
        lead.on_time(elections.voters(), now)
    });
    elections.set_sync_time(shared.disks.sync_time());
    (elections.on_time(now), members.unwrap_or_default())
}

fn report(news: Vec<(VoterKey, bool)>) {
    for (member, is_answering) in news {
        if is_answering {
            tracing::info!(node = member.id, "a member of the metadata quorum is back");
        } else {
            tracing::warn!(
                node = member.id,
                "a member of the metadata quorum does not answer"
            );
        }
    }
}

/// Takes over the state of raft, and publishes the leader.
fn observe(shared: &Shared, now: Mono) {
    let metrics = shared.raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let voters = membership.get_joint_config();
    let is_alone = membership.nodes().count() == 1;
    shared.is_alone.store(is_alone, Ordering::Relaxed);
    let term = metrics.current_term;
    let mut guard = shared.state.lock();
    let state = &mut *guard;
    state
        .elections
        .observe(term, metrics.current_leader, voters, now);
    let leads = metrics.current_leader == Some(shared.key);
    if leads && !state.elections.is_outdated(term, shared.key) {
        let elected = state.was_following.then_some(now);
        let silence = shared.sender.timeouts.silence;
        let lead = state
            .lead
            .get_or_insert_with(|| Lead::new(shared.key, silence, elected, now));
        lead.observe(membership.nodes().map(|(key, _)| *key), now);
        if lead.holds(state.elections.voters(), now) {
            state.elections.confirm_own(now);
            state.missing_heartbeats = 0;
        }
    } else {
        state.lead = None;
        state.was_following = true;
    }
    let leader = state.leader(shared.key, now);
    drop(guard);
    shared.publish(leader);
}

/// Collects what the leader knows about the voters.
fn next_heartbeat(shared: &Shared, now: Mono) -> Heartbeat {
    let (committed_end, log_end) = (shared.machine.applied_end(), next_index(&shared.last()));
    let term = shared.raft.metrics().borrow_watched().current_term;
    let matched = shared.raft.metrics().borrow_watched().replication.clone();
    let matched = matched.unwrap_or_default();
    let busy = shared.busy_disks();
    let mut guard = shared.state.lock();
    let state = &mut *guard;
    let voters = state.elections.voters();
    let held = voters.iter().flatten().map(|voter| {
        let end = matched.get(voter).map_or(0, next_index);
        (*voter, end.min(committed_end))
    });
    if state.held.follow(&Held(held.collect()), log_end) {
        shared.held_changed.notify_one();
    }
    let own = shared.disks.state().delay;
    let lead = state.lead.as_ref();
    let compared = [voters, busy.as_slice()].concat();
    let usual_delay = lead.and_then(|lead| lead.usual_delay(&compared, own, now));
    state.usual_delay = usual_delay.map(|it| (it, now)).or(state.usual_delay);
    let news = Some(LeaderNews {
        log_end,
        held: state.held.clone(),
        usual_delay,
    });
    Heartbeat { term, news }
}

/// Shows a member that this node leads.
async fn heartbeat(shared: Arc<Shared>, member: VoterKey, message: Heartbeat, sent: Mono) {
    let (term, end) = (message.term, shared.machine.applied_end());
    let answer = match shared
        .sender
        .send(member, Request::Heartbeat(message))
        .await
    {
        Ok(Response::Heartbeat(answer)) => Some(answer),
        Ok(_) => None,
        Err(error) => {
            tracing::debug!(%member, %error, "a member of the metadata quorum does not answer");
            None
        }
    };
    let follows = answer.is_some_and(|answer| answer.follows(term));
    // The member may have missed the newest message of the leader.
    let is_behind = answer.is_some_and(|it| !follows || it.term != term || it.applied_end < end);
    let repeats = match &mut shared.state.lock().lead {
        Some(lead) => {
            lead.answered(member, sent, follows);
            if let Some(news) = answer.and_then(|answer| answer.news) {
                lead.set_disk(member, news.disk);
            }
            is_behind && lead.may_repeat(shared.clock.mono())
        }
        None => is_behind,
    };
    if repeats {
        let _ = shared.raft.trigger().heartbeat().await;
    }
}

async fn act(shared: Arc<Shared>, action: Action) {
    match action {
        Action::RequestVotes => shared.campaign(false).await,
        Action::RequestPreVotes => request_pre_votes(&shared).await,
    }
}

/// Requests the pre-votes of the other voters, and campaigns if their answers allow it.
async fn request_pre_votes(shared: &Shared) {
    let own = shared.witness();
    let (question, voters, is_starting, leads) = {
        let state = shared.state.lock();
        (
            state.elections.pre_vote_request(own.last),
            state.elections.voters().to_vec(),
            shared.clock.mono().since(state.started) < STARTING,
            state.lead.is_some(),
        )
    };
    let others: BTreeSet<VoterKey> = voters.iter().flatten().copied().collect();
    let others = others.into_iter().filter(|voter| *voter != shared.key);
    let asking = others.map(|voter| async move {
        let answer = shared.sender.send(voter, Request::PreVote(question)).await;
        (voter, answer)
    });
    let mut answers: FuturesUnordered<_> = asking.collect();
    let (mut poll, mut verdict) = (Poll::new(shared.key, own), Verdict::Wait);
    while let Some((voter, answer)) = answers.next().await {
        let Ok(Response::PreVote {
            is_granted,
            witness,
        }) = answer
        else {
            continue;
        };
        // A leader that has run all the time can give a voter its lost entries again.
        poll.add(voter, is_granted, witness.filter(|_| !leads));
        verdict = poll.verdict(&voters, is_starting);
        let may_campaign = verdict == Verdict::Campaign && {
            let (mut state, now) = (shared.state.lock(), shared.clock.mono());
            let mut granted = poll.granted().iter();
            granted.any(|voter| state.elections.on_pre_vote(*voter, now).is_some())
        };
        if may_campaign {
            shared.campaign(false).await;
        }
    }
    let concern = match verdict {
        Verdict::Doubt { went_back, missing } => Some(doubt(shared.key.id, &went_back, &missing)),
        Verdict::Campaign | Verdict::Wait => None,
    };
    let before = std::mem::replace(&mut shared.state.lock().doubt, concern.clone());
    if let Some(concern) = concern.filter(|concern| before.as_ref() != Some(concern)) {
        tracing::warn!("{} {}", concern.problem, concern.advice);
    }
}

/// Purges entries that a new snapshot has.
async fn purge(shared: Arc<Shared>, snapshot: LogId) {
    let mut metrics = shared.raft.data_metrics();
    let is_known = metrics
        .wait_until(|m| m.snapshot >= Some(snapshot))
        .await
        .is_ok();
    if is_known && let Some(last) = shared.store.purgeable(snapshot).await {
        let _ = shared.raft.trigger().purge_log(last).await;
    }
}

/// Begins a change of the members if one is due and none is being made.
fn maintain_members(shared: &Arc<Shared>) {
    if shared.due_change().is_none() || shared.changing.try_lock().is_err() {
        return;
    }
    let shared = shared.clone();
    spawn_vital("quorum-members", async move {
        let _changing = shared.changing.lock().await;
        let changed = match shared.due_change() {
            Some(Change::Voters(voters, cause)) => shared.change_voters(voters, &cause).await,
            Some(Change::Remove(left)) => shared.change(ChangeMembers::RemoveNodes(left)).await,
            Some(Change::LeadershipTransfer(to)) if shared.may_transfer() => {
                tracing::info!(
                    node = to.id,
                    "resigning as active controller: this node will stop voting"
                );
                let shared = shared.clone();
                return QuorumPort { shared }.transfer_leadership_to(to).await;
            }
            Some(Change::LeadershipTransfer(_)) | None => return,
        };
        if let Err(error) = changed {
            tracing::debug!(%error, "the members of the metadata quorum were not changed");
        }
    });
}
