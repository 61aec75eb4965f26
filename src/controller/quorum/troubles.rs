//! The task that acts on the troubles of this node: it gives up the leads, tells the voters, and
//! raises the concerns for `klamm cluster status`.
//!
//! The voters get the report, because a node with a hung disk may not answer the status itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;

use super::health::{SLOWER, Trouble, WENT_BACK, is_hung};
use super::message::Request;
use super::port::QuorumPort;
use super::raft::VoterKey;
use super::shared::Shared;
use klamm_base::concerns::Concerns;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::tasks::spawn_vital;

/// Longest time between two checks.
const LONGEST_STEP: Duration = Duration::from_secs(1);
/// The trouble of another member has ended if it is not reported for this time.
const REPORT_LASTS: Duration = Duration::from_secs(5);
/// Checks with a full or slow disk before the leader hands over. Other disks may be about to follow.
const TRANSFER_CHECKS: u32 = 3;

pub async fn watch(shared: &Arc<Shared>, concerns: &Concerns) {
    let (mut before, mut checks) = (None, 0);
    loop {
        let trouble = judge(shared);
        if trouble != before {
            log(shared, before, trouble);
            before = trouble;
        }
        raise(shared, concerns, trouble);
        match trouble {
            Some(trouble) => report(shared, trouble),
            None if concerns_ended(shared) => shared.has_others().await,
            None => {}
        }
        checks = match should_transfer(shared) {
            true => checks + 1,
            false => 0,
        };
        if checks == TRANSFER_CHECKS {
            checks = 0;
            tracing::warn!("resigning as active controller: the disk is full or slow");
            let shared = shared.clone();
            QuorumPort { shared }.transfer_leadership().await;
        }
        sleep(shared.disks.step().min(LONGEST_STEP)).await;
    }
}

/// Finds the trouble of this node, and takes the node out of service or back in.
fn judge(shared: &Shared) -> Option<Trouble> {
    let (now, timeout) = (shared.clock.mono(), shared.disks.timeout);
    let delay = shared.disks.state().delay;
    let mut state = shared.state.lock();
    let usual = state.usual_delay.filter(|(_, at)| now.since(*at) < timeout);
    let is_hung = is_hung(delay, usual.map(|(usual, _)| usual), timeout, state.is_hung)
        && !shared.is_alone()
        && !has_bug(Bug::HungControllerLeads);
    if std::mem::replace(&mut state.is_hung, is_hung) != is_hung {
        shared.disks.is_hung.store(is_hung, Relaxed);
        shared.changed.notify_one();
    }
    if state.contradicted_by.is_some() {
        return Some(Trouble::Conflict);
    }
    if !shared.is_alone() && (is_hung || delay >= timeout) {
        return Some(shared.disks.cause());
    }
    let is_unreachable = state.reachability.is_unreachable();
    is_unreachable.then_some(Trouble::Unreachable)
}

fn log(shared: &Shared, before: Option<Trouble>, trouble: Option<Trouble>) {
    match trouble.map(|trouble| trouble.concern(shared.key.id)) {
        Some(concern) => tracing::error!("{} {}", concern.problem, concern.advice),
        None if before == Some(Trouble::Unreachable) => {
            tracing::info!("the other nodes can connect to this node again")
        }
        None => tracing::info!("the disks of this node work again"),
    }
}

fn raise(shared: &Shared, concerns: &Concerns, own: Option<Trouble>) {
    let now = shared.clock.mono();
    let mut state = shared.state.lock();
    state
        .reports
        .retain(|_, (_, at)| now.since(*at) < REPORT_LASTS);
    if state.elections.leader(now).is_some() {
        state.doubt = None;
    }
    let reported = state.reports.iter().map(|(id, (it, _))| (*id, *it));
    let all: Vec<_> = reported.chain(own.map(|it| (shared.key.id, it))).collect();
    let doubt = state.doubt.clone();
    drop(state);
    for trouble in Trouble::ALL {
        let nodes = all.iter().filter(|(_, it)| *it == trouble);
        let nodes = nodes.map(|(id, _)| (id.to_string(), trouble.concern(*id)));
        concerns.replace(trouble.kind(), nodes);
    }
    concerns.replace(WENT_BACK, doubt.map(|it| (shared.key.id.to_string(), it)));
}

/// Whether no concern about another member is left to clear.
fn concerns_ended(shared: &Shared) -> bool {
    shared.state.lock().reports.is_empty()
}

fn report(shared: &Arc<Shared>, trouble: Trouble) {
    let mut voters: BTreeSet<VoterKey> = shared.voters().into_iter().flatten().collect();
    // A node in conflict may not know the current voters.
    voters.extend(shared.state.lock().contradicted_by);
    for voter in voters.into_iter().filter(|voter| *voter != shared.key) {
        let shared = shared.clone();
        spawn_vital("quorum-report", async move {
            let _ = shared.sender.send(voter, Request::Report(trouble)).await;
        });
    }
}

/// Whether this node leads with a full or slow disk, and another voter has a better one.
fn should_transfer(shared: &Shared) -> bool {
    let disks = &shared.disks;
    let (is_full, sync_time) = (disks.state().is_full, disks.sync_time());
    let is_slow = sync_time >= disks.step();
    (is_full || is_slow)
        && shared.successor().is_some_and(|(_, other)| {
            !other.is_full && (is_full || sync_time / SLOWER > other.delay)
        })
}
