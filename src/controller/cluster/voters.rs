//! The rules by which the quorum chooses its voters, and AlterVoter, with which an operator overrules
//! that choice for one node (decision 0036).
//!
//! The decision is part of the node's registration. The quorum follows it afterwards, so the next
//! controller completes an interrupted change.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::Controller;
use crate::decision::Decision;
use crate::quorum::{QuorumDescription, Rules, VoterKey, outcome};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::balance::BalanceRecord;
use klamm_base::metadata::{
    BrokerRegistration, MetadataImage, MetadataRecord, Roles, Voting, uuid64,
};
use klamm_protocol::voters::{AlterVoterRequest, AlterVoterResponse};

/// What the controller knows about voters beyond the metadata.
#[derive(Default)]
pub(crate) struct VoterNews {
    /// See [`Rules::stopped`].
    stopped: BTreeSet<BrokerId>,
    /// The quorum has the current rules.
    is_told: bool,
}

impl VoterNews {
    /// A node has asked for its controlled shutdown.
    pub(crate) fn on_stop(&mut self, id: BrokerId) {
        self.is_told &= !self.stopped.insert(id);
    }

    pub(crate) fn observe(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::RegisterBroker(node) if node.last_served_epoch.is_some() => {
                self.stopped.remove(&node.id);
            }
            MetadataRecord::UnregisterBroker { broker_id, .. } => {
                self.stopped.remove(broker_id);
            }
            MetadataRecord::RegisterBroker(_)
            | MetadataRecord::Balance(BalanceRecord::State(_))
            | MetadataRecord::Config { .. }
            | MetadataRecord::NodeDefaults { .. } => {}
            _ => return,
        }
        self.is_told = false;
    }
}

impl Controller {
    /// Whether [`Self::voter_rules`] may have changed since the last call.
    pub fn take_voter_news(&mut self) -> bool {
        !std::mem::replace(&mut self.voter_news.is_told, true)
    }

    pub fn voter_rules(&self, image: &MetadataImage) -> Rules {
        let nodes = image.brokers().iter();
        let rules = Rules {
            count: self.config.cluster.cluster_voters as usize,
            timeout: Duration::from_millis(self.config.cluster.cluster_voter_timeout_ms as u64),
            nodes: nodes.map(|(id, node)| (*id, node.clone())).collect(),
            stopped: self.voter_news.stopped.clone(),
        };
        let retired = image.balance().state().retired.iter();
        retired.fold(rules, |rules, id| rules.with_voting(*id, Voting::Never))
    }

    /// # Errors
    /// DUPLICATE_VOTER and VOTER_NOT_FOUND as in
    /// Kafka; REQUEST_TIMED_OUT if a new voter is not ready; INVALID_REQUEST for all other refusals.
    pub fn alter_voter(
        &self,
        draft: &MetadataImage,
        quorum: &QuorumDescription,
        request: &AlterVoterRequest,
    ) -> Result<Decision<AlterVoterResponse>, ApiError> {
        let voting = u8::try_from(request.voting)
            .ok()
            .and_then(Voting::from_code);
        let voting = voting.ok_or_else(|| invalid("The kind of the change is unknown.".into()))?;
        let current: BTreeSet<VoterKey> = quorum.voters.iter().map(|(key, _)| *key).collect();
        let node = find(draft, quorum, request, voting)?;
        let id = node.id;
        if request.must_change {
            check_changes(id, current.iter().any(|voter| voter.id == id), voting)?;
        }
        let leader = quorum.leader.ok_or(ErrorCode::NotController)?;
        let rules = self.voter_rules(draft).with_voting(id, voting);
        let next = outcome(leader, &current, &quorum.members, &rules).ok_or_else(|| {
            invalid(format!(
                "After this change of node {id}, no majority of the voters would be running. Start the stopped voters, or add another one first."
            ))
        })?;
        if voting == Voting::Always && next.iter().all(|voter| voter.id != id) {
            let message = format!(
                "Node {id} cannot become a voter now: it is stopped, or has not caught up with the metadata log."
            );
            return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
        }
        let changed = BrokerRegistration {
            voting,
            ..node.clone()
        };
        let is_written = changed != *node && !request.validate_only;
        let record = is_written.then(|| MetadataRecord::RegisterBroker(Box::new(changed)));
        let ids = |voters: &BTreeSet<VoterKey>| voters.iter().map(|voter| voter.id).collect();
        let response = AlterVoterResponse {
            voters_before: ids(&current),
            voters: ids(&next),
            ..AlterVoterResponse::default()
        };
        Ok(Decision::atomic(record.into_iter().collect(), response))
    }
}

/// The node of a request. Kafka's tool reads the directory id from `meta.properties`, and DescribeQuorum
/// shows that of the metadata log, so both identify the node.
fn find<'a>(
    draft: &'a MetadataImage,
    quorum: &QuorumDescription,
    request: &AlterVoterRequest,
    voting: Voting,
) -> Result<&'a BrokerRegistration, ApiError> {
    let (id, dir) = (request.node_id, request.directory_id);
    let unknown = |message: String| match voting {
        Voting::Never => ApiError::new(ErrorCode::VoterNotFound, message),
        _ => invalid(message),
    };
    let node = draft.broker(id);
    let node =
        node.ok_or_else(|| unknown(format!("Node {id} is not registered in this cluster.")))?;
    let is_member = quorum.members.contains_key(&VoterKey { id, dir });
    if !dir.is_nil() && !is_member && !node.log_dirs.contains(&dir) {
        let dir = uuid64::to_string(dir);
        return Err(unknown(format!("Node {id} has no directory {dir}.")));
    }
    if voting == Voting::Always && node.roles == Roles::Broker {
        return Err(invalid(format!(
            "Node {id} has process.roles=broker, so it never votes. Restart it with both roles first."
        )));
    }
    if voting == Voting::Always && draft.balance().is_leaving(id) {
        return Err(invalid(format!(
            "Node {id} is leaving the cluster. End that first: `klamm cluster remove {id} --cancel`."
        )));
    }
    Ok(node)
}

fn check_changes(id: BrokerId, votes: bool, voting: Voting) -> Result<(), ApiError> {
    let (code, message) = match (voting, votes) {
        (Voting::Always, true) => (ErrorCode::DuplicateVoter, "already is a voter"),
        (Voting::Never, false) => (ErrorCode::VoterNotFound, "is not a voter"),
        _ => return Ok(()),
    };
    Err(ApiError::new(code, format!("Node {id} {message}.")))
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;
    use klamm_base::metadata::ResourceType;

    #[test]
    fn quorum_learns_of_stops_and_settings_and_decisions_outlast_a_restart() {
        let mut world = World::new(&[1, 2, 3]);
        let news = |world: &mut World| {
            let has_news = world.controller.take_voter_news();
            has_news.then(|| world.controller.voter_rules(&world.image))
        };
        let barred = BrokerRegistration {
            voting: Voting::Never,
            ..BrokerRegistration::clone(world.image.broker(2).unwrap())
        };
        let record = MetadataRecord::RegisterBroker(Box::new(barred));
        world.take(Decision::atomic(vec![record], ()));
        assert_eq!(news(&mut world).unwrap().count, 3);
        world.beat(2, false, false);
        assert!(news(&mut world).is_none());
        world.beat(2, false, true);
        assert_eq!(news(&mut world).unwrap().timeout(2).as_secs(), 300);
        world.start(2, 77);
        let rules = news(&mut world).unwrap();
        assert_eq!(
            (rules.timeout(2).as_secs(), rules.voting(2)),
            (30, Voting::Never)
        );
        world.set(ResourceType::Broker, "", "cluster.voters", "5");
        assert_eq!(news(&mut world).unwrap().count, 5);
    }
}
