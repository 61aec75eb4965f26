//! Carries out the choice of voters (`choice/`) while this node leads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use openraft::{ChangeMembers, EntryPayload};

use super::choice::{self, Change, Voters};
use super::error::QuorumError;
use super::lead::Answers;
use super::members::{Members, Rules, is_demoted_early};
use super::raft::{Membership, Meta, VoterKey};
use super::shared::Shared;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::events::{Event, Kind};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::Roles;

/// Pause between two looks at the voters, while a request waits for a change.
const LOOK_EVERY: Duration = Duration::from_millis(20);

impl Shared {
    /// The members as candidates. One that is unreachable, or whose disk hangs or fails, is of no use
    /// to the quorum.
    pub fn candidates(&self) -> Members {
        let mut members = self.members();
        let state = self.state.lock();
        let Some(lead) = &state.lead else {
            return members;
        };
        for (key, view) in &mut members {
            let (
                Answers {
                    disk, is_reached, ..
                },
                is_own,
            ) = (lead.answers(key), *key == self.key);
            // A process that has ended must not count until its silence is noticed.
            view.is_alive &= is_own || (is_reached && disk.delay < self.disks.timeout);
            view.is_alive &= !state.is_reported_unreachable(key);
            view.is_caught_up = is_own || (view.is_caught_up && !disk.is_full);
        }
        members
    }

    fn rules(&self) -> Option<Arc<Rules>> {
        Some(self.watch.lock().as_ref()?.rules.clone())
    }

    /// The change of the members that is due. Call it regularly, because it measures silences.
    pub fn due_change(&self) -> Option<Change> {
        let voters = self.voters();
        let [current] = &voters[..] else {
            return choice::completion(self.key, &voters);
        };
        let mut members = self.candidates();
        let mut watch = self.watch.lock();
        let watch = watch.as_mut()?;
        let is_settled = watch.look(&voters, &mut members, self.clock.mono());
        if has_bug(Bug::VotersChangeWithoutMajority)
            && let Some(change) = choice::wrong_change(self.key, current, &members, &watch.rules)
        {
            return Some(change);
        }
        is_settled.then(|| choice::next_change(self.key, current, &members, &watch.rules))?
    }

    /// Whether the leader may try to hand over now, in order to lose its vote.
    pub fn may_transfer(&self) -> bool {
        let mut watch = self.watch.lock();
        watch
            .as_mut()
            .is_some_and(|it| it.may_transfer(self.clock.mono()))
    }

    /// Every change of the voters is made and logged here. The caller holds [`Shared::changing`].
    pub async fn change_voters(&self, voters: Voters, cause: &str) -> Result<(), QuorumError> {
        let ids = |voters: &Voters| voters.iter().map(|voter| voter.id).collect::<Vec<_>>();
        let (before, after) = (ids(&self.machine.voters()), ids(&voters));
        self.change(ChangeMembers::ReplaceAllVoters(voters)).await?;
        tracing::info!(?before, voters = ?after, "changed the voters of the metadata quorum: {cause}");
        let message = match before == after {
            true => format!("A voter now uses another disk of its node, because {cause}."),
            false => format!("The voters changed from {before:?} to {after:?}, because {cause}."),
        };
        let mut event = Event::new(Kind::VotersChanged, message);
        event.nodes = Vec::from_iter(before.into_iter().chain(after).collect::<BTreeSet<_>>());
        self.sender.links.record(event);
        Ok(())
    }

    /// Takes the vote from a node that leaves the cluster. The caller holds [`Shared::changing`].
    pub async fn remove_voter(&self, id: BrokerId) -> Result<(), QuorumError> {
        let rules = self.rules().ok_or_else(|| self.not_leader())?;
        let current = self.voters().pop().unwrap_or_default();
        let next = choice::without(self.key, &current, &self.candidates(), &rules, id);
        let why = "most of the remaining voters would be stopped; start them first";
        let next = next.ok_or_else(|| QuorumError::Members(why.into()))?;
        let cause = format!("node {id} was removed from the cluster");
        self.change_voters(next, &cause).await
    }

    /// Rejects entries that this node may store only later. The leader sends them again.
    pub fn check_demotion(&self, append: &AppendEntriesRequest<Meta>) -> Result<(), QuorumError> {
        let votes_in = |members: &Membership| members.voter_ids().any(|voter| voter == self.key);
        let last = self.last();
        let new = append.entries.iter().filter(|it| Some(it.log_id) > last);
        let changes = new.filter_map(|entry| {
            let EntryPayload::Membership(members) = &entry.payload else {
                return None;
            };
            // An entry of an earlier term may be long outdated, although the leader does not know that
            // it is committed. The leader may then need this node for its first commit.
            let is_old = entry.log_id.leader_id.term < append.vote.leader_id.term;
            let is_committed = Some(entry.log_id) <= append.leader_commit;
            Some((votes_in(members), is_old || is_committed))
        });
        let mut changes = changes.peekable();
        if changes.peek().is_some() && is_demoted_early(self.with_membership(votes_in), changes) {
            let why = "this node keeps its vote until the change is committed";
            return Err(QuorumError::Members(why.into()));
        }
        Ok(())
    }

    /// The disks of voters without partitions are idle, so they do not show whether all disks are slow
    /// (`health.rs`). Returns further members to compare with: the leader and those with partitions.
    pub fn busy_disks(&self) -> Option<BTreeSet<VoterKey>> {
        let rules = self.rules()?;
        let is_idle = |key: &VoterKey| rules.roles(key.id) == Roles::Controller;
        self.voters().iter().flatten().any(is_idle).then(|| {
            let alive = self.members().into_iter().filter(|(_, view)| view.is_alive);
            let keys = alive.map(|(key, _)| key);
            keys.filter(|key| *key == self.key || !is_idle(key))
                .collect()
        })
    }

    /// Waits until this node has applied a complete change after which `id` votes, or does not.
    pub async fn wait_for_vote(&self, id: BrokerId, votes: bool) {
        while self.machine.voters().iter().any(|voter| voter.id == id) != votes {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}
