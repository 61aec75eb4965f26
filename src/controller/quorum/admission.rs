//! Adds joining nodes to the members. Each change writes the list of all members and sends it to all
//! of them, so nodes that ask at the same time are added together.
//!
//! Invariant: a task admits applicants exactly while [`Shared::applicants`] is `Some`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use tokio::sync::oneshot;
use uuid::Uuid;

use super::error::{QuorumError, stopped};
use super::port::QuorumPort;
use super::raft::{VoterKey, VoterNode};
use super::shared::{Applicant, Shared};
use klamm_base::ids::BrokerId;
use klamm_base::tasks::spawn_vital;
use klamm_network::connection::Address;

/// The pause after a change is this long for each member.
const PAUSE_PER_MEMBER: Duration = Duration::from_millis(5);

impl QuorumPort {
    /// Adds a node as a member without a vote. Asking again for the same directory gives the same id.
    ///
    /// # Errors
    /// [`QuorumError::NotLeader`] if another node must be asked.
    pub async fn admit(
        &self,
        directory_id: Uuid,
        node_id: Option<BrokerId>,
        address: Address,
    ) -> Result<BrokerId, QuorumError> {
        let (answer, answered) = oneshot::channel();
        let applicant = Applicant {
            directory_id,
            node_id,
            address,
            answer,
        };
        match &mut *self.shared.applicants.lock() {
            Some(waiting) => waiting.push(applicant),
            idle @ None => {
                *idle = Some(vec![applicant]);
                spawn_vital("quorum-admission", admit_all(self.shared.clone()));
            }
        }
        answered.await.map_err(stopped)?
    }
}

async fn admit_all(shared: Arc<Shared>) {
    loop {
        let changing = shared.changing.lock().await;
        let applicants = {
            let mut waiting = shared.applicants.lock();
            let Some(applicants) = waiting.take().filter(|it| !it.is_empty()) else {
                return;
            };
            *waiting = Some(Vec::new());
            applicants
        };
        admit_together(&shared, applicants).await;
        drop(changing);
        let members = shared.membership().nodes().count();
        tokio::time::sleep(PAUSE_PER_MEMBER * members as u32).await;
    }
}

async fn admit_together(shared: &Shared, applicants: Vec<Applicant>) {
    if let Err(error) = shared.confirm_lead().await {
        for applicant in applicants {
            let _ = applicant.answer.send(Err(copy(&error)));
        }
        return;
    }
    let members = shared.members().into_iter();
    let mut ids = Ids {
        members: members.map(|(key, view)| (key, view.is_alive)).collect(),
        highest_broker: shared.machine.image().brokers().keys().copied().max(),
    };
    let (membership, mut nodes, mut admitted) = (shared.membership(), BTreeMap::new(), Vec::new());
    for applicant in applicants {
        let key = match ids.give(applicant.directory_id, applicant.node_id) {
            Ok(key) => key,
            Err(error) => {
                let _ = applicant.answer.send(Err(error));
                continue;
            }
        };
        let node = VoterNode::at(&applicant.address);
        shared.sender.links.introduce(key.id, applicant.address);
        if membership.get_node(&key) != Some(&node) {
            nodes.insert(key, node);
        }
        admitted.push((key.id, applicant.answer));
    }
    let new: Vec<BrokerId> = nodes.keys().map(|key| key.id).collect();
    let changed = match new.is_empty() {
        true => Ok(()),
        false => shared.change(ChangeMembers::SetNodes(nodes)).await,
    };
    for node in new.into_iter().filter(|_| changed.is_ok()) {
        tracing::info!(node, "a node has joined the metadata quorum");
    }
    for (id, answer) in admitted {
        let _ = answer.send(changed.as_ref().map(|()| id).map_err(copy));
    }
}

/// The error of a change, for each node that waited for it.
fn copy(error: &QuorumError) -> QuorumError {
    match error {
        QuorumError::NotLeader { leader } => QuorumError::NotLeader { leader: *leader },
        QuorumError::Members(why) => QuorumError::Members(why.clone()),
        other => stopped(other),
    }
}

/// Chooses the ids of joining nodes.
struct Ids {
    /// Whether each member is alive.
    members: BTreeMap<VoterKey, bool>,
    highest_broker: Option<BrokerId>,
}

impl Ids {
    fn give(&mut self, dir: Uuid, wanted_id: Option<BrokerId>) -> Result<VoterKey, QuorumError> {
        if let Some(known) = self.members.keys().find(|key| key.dir == dir) {
            return Ok(*known);
        }
        let highest = self.members.keys().map(|key| key.id).max();
        let next = highest.max(self.highest_broker).unwrap_or(0).checked_add(1);
        let id = wanted_id.or(next).ok_or_else(|| {
            QuorumError::Members("a node has the highest possible id, so set node.id".into())
        })?;
        let is_taken = |(key, is_alive): (&VoterKey, &bool)| key.id == id && *is_alive;
        if self.members.iter().any(is_taken) {
            return Err(QuorumError::IdTaken { id });
        }
        let key = VoterKey { id, dir };
        self.members.insert(key, true);
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::testing::key;

    #[test]
    fn nodes_that_join_together_get_different_ids() {
        let mut ids = Ids {
            members: [(key(1), true), (key(2), false)].into(),
            highest_broker: Some(4),
        };
        let mut give = |dir, wanted_id| {
            ids.give(Uuid::from_u128(dir), wanted_id)
                .map(|key| key.id)
                .ok()
        };
        assert_eq!(give(70, None), Some(5));
        assert_eq!(give(71, None), Some(6));
        assert_eq!(give(70, None), Some(5), "the same directory");
        assert_eq!(give(72, Some(1)), None, "it runs");
        assert_eq!(give(73, Some(2)), Some(2), "it has ended");
        assert_eq!(give(74, Some(2)), None);
        assert_eq!(give(75, Some(i32::MAX)), Some(i32::MAX));
        assert_eq!(give(76, None), None);
    }
}
