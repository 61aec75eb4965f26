//! The state of the quorum as this node sees it, for its metrics.

use super::elections::QuorumRole;
use super::log::format::next_index;
use super::port::QuorumPort;
use klamm_base::ids::{BrokerId, Offset};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumStatus {
    pub role: QuorumRole,
    /// `None` while the leader is lost, or has no majority.
    pub leader: Option<BrokerId>,
    /// The term of raft. It does not grow in steps of one.
    pub epoch: u64,
    pub voted_for: Option<BrokerId>,
    /// First offset that this node does not know to be committed.
    pub high_watermark: Offset,
    /// First offset after the end of this node's log.
    pub log_end: Offset,
    /// The term of the last entry.
    pub log_end_epoch: u64,
    pub voters: usize,
    /// The number of members without a vote.
    pub observers: usize,
    pub has_uncommitted_voter_change: bool,
}

impl QuorumPort {
    /// Never waits for the disk or for other nodes.
    pub fn status(&self) -> QuorumStatus {
        let shared = &self.shared;
        let (high_watermark, last) = (shared.machine.applied_end(), shared.last());
        let vote = shared.store.vote().leader_id;
        let (voters, members) = shared
            .with_membership(|members| (members.voter_ids().count(), members.nodes().count()));
        let has_uncommitted_voter_change = shared.voters() != [shared.machine.voters()];
        let state = shared.state.lock();
        let leader = state.leader(shared.key, shared.clock.mono());
        QuorumStatus {
            role: state.elections.role(leader),
            leader,
            epoch: vote.term,
            voted_for: (vote.term > 0).then_some(vote.node_id.id),
            high_watermark: high_watermark as Offset,
            log_end: next_index(&last).max(high_watermark) as Offset,
            log_end_epoch: last.map_or(0, |id| id.leader_id.term),
            voters,
            observers: members.saturating_sub(voters),
            has_uncommitted_voter_change: voters > 0 && has_uncommitted_voter_change,
        }
    }
}
