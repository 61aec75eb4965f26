//! The task that asks other members to connect to this node, and acts on the verdict
//! (`reachability.rs`). Existing connections would not show that a port is closed for new ones.

use std::sync::Arc;

use tokio::time::{Instant, sleep_until};

use super::message::{Request, Response};
use super::port::QuorumPort;
use super::raft::VoterKey;
use super::reachability::{self, CANNOT_CONNECT, Callback, Verdict, cannot_connect};
use super::shared::Shared;
use klamm_base::concerns::Concerns;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::tasks::join_all;

pub async fn watch(shared: &Arc<Shared>, concerns: &Concerns) {
    let port = QuorumPort {
        shared: shared.clone(),
    };
    // Members begin with different witnesses.
    let mut turn = shared.key.id as usize;
    loop {
        if shared.is_alone() {
            apply(shared, concerns, &[]);
            if shared.state.lock().reachability.is_calm() {
                shared.has_others().await;
            }
        }
        let begun = Instant::now();
        let (voters, members) = (shared.voters(), port.member_keys());
        let witnesses = reachability::witnesses(shared.key, &voters, &members);
        if !witnesses.is_empty() && !has_bug(Bug::UnreachableControllerLeads) {
            turn += 1;
            let was_unreachable = port.is_unreachable();
            let callbacks = check(shared, &witnesses, turn).await;
            // One check later, so that the broker has requested its fencing before.
            if apply(shared, concerns, &callbacks) == Verdict::Unreachable && was_unreachable {
                port.transfer_leadership_if_unreachable().await;
            }
        }
        let is_voter = voters.iter().any(|set| set.contains(&shared.key));
        sleep_until(begun + reachability::interval(is_voter, members.len())).await;
    }
}

/// The results of the witnesses that answer.
async fn check(shared: &Shared, witnesses: &[VoterKey], turn: usize) -> Vec<(VoterKey, Callback)> {
    let is_calm = shared.state.lock().reachability.is_calm();
    if is_calm && ask(shared, witnesses[turn % witnesses.len()]).await != Some(false) {
        return Vec::new();
    }
    let (links, limit) = (&shared.sender.links, shared.sender.timeouts.callback());
    let asking = witnesses.iter().map(async |witness| {
        let (has_connected, is_open) =
            tokio::join!(ask(shared, *witness), links.is_port_open(witness.id, limit));
        let callback = match (has_connected?, is_open) {
            (true, _) => Callback::Connected,
            (false, Some(true)) => Callback::Failed,
            (false, _) => Callback::FailedBothWays,
        };
        Some((*witness, callback))
    });
    // In a cluster of two, the node itself is the only second witness. Many firewalls let local
    // connections pass, so only a failure counts.
    let asking_itself = async {
        witnesses.len() == 1 && links.is_port_open(shared.key.id, limit).await == Some(false)
    };
    let (answers, fails_itself) = tokio::join!(join_all(asking), asking_itself);
    let mut callbacks: Vec<_> = answers.into_iter().flatten().collect();
    if fails_itself && !callbacks.is_empty() {
        callbacks.push((shared.key, Callback::Failed));
    }
    callbacks
}

/// Whether a witness could connect to this node. `None` if it does not say.
async fn ask(shared: &Shared, witness: VoterKey) -> Option<bool> {
    match shared.sender.send(witness, Request::Callback).await {
        Ok(Response::Callback { has_connected }) => has_connected,
        _ => None,
    }
}

fn apply(shared: &Shared, concerns: &Concerns, callbacks: &[(VoterKey, Callback)]) -> Verdict {
    let mut state = shared.state.lock();
    // A stopping node closes its port itself.
    let callbacks = if state.is_stopping { &[] } else { callbacks };
    let results: Vec<Callback> = callbacks.iter().map(|(_, callback)| *callback).collect();
    let verdict = Verdict::of(&results);
    state.reachability.add(verdict);
    let is_unreachable = state.reachability.is_unreachable();
    let is_unclear = !is_unreachable && state.reachability.confirmed() == Some(Verdict::Unclear);
    state.elections.set_unreachable(is_unreachable);
    drop(state);
    let failed = callbacks.iter().filter(|(witness, callback)| {
        is_unclear && *callback == Callback::Failed && *witness != shared.key
    });
    let failed = failed.map(|(witness, _)| {
        let concern = cannot_connect(witness.id, shared.key.id);
        (witness.id.to_string(), concern)
    });
    concerns.replace(CANNOT_CONNECT, failed);
    verdict
}
