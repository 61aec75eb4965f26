//! Nodes that leave (decision 0043). A leaving node gets no replicas. When it is empty and about to stop,
//! it is retired, and gives up its vote. Its unregistration ends both states.

use crate::Controller;
use crate::balance_notes::state_record;
use klamm_base::coordinator_topics;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{MetadataImage, MetadataRecord, TopicImage};
use klamm_base::{ApiError, ErrorCode};

type Records = Result<Vec<MetadataRecord>, ApiError>;

impl Controller {
    /// The queue then ends the moves to these nodes.
    ///
    /// # Errors
    /// BROKER_ID_NOT_REGISTERED; INVALID_REQUEST if too few nodes would stay. The command has checked
    /// that, but another one may have marked nodes since.
    pub(super) fn leave(&self, draft: &MetadataImage, nodes: &[BrokerId]) -> Records {
        if let Some(id) = nodes.iter().find(|id| draft.broker(**id).is_none()) {
            let message = format!("Broker ID {id} is not currently registered");
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
        }
        let staying = draft.staying_brokers().filter(|it| !nodes.contains(&it.id));
        let staying = staying.count();
        if staying == 0 {
            let message = "No other node would hold partitions. Add a node first.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        if let Some(topic) = self.topic_with_more_replicas(draft, staying) {
            let message = format!(
                "Topic {topic} has more replicas than the {staying} node(s) that would stay. Another removal may have just begun."
            );
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        Ok(Vec::from_iter(state_record(draft, |state| {
            state.leaving.extend(nodes);
            state.newcomers.retain(|id| !nodes.contains(id));
        })))
    }

    /// Counts the replicas after all moves. The cluster's own topics may get fewer.
    fn topic_with_more_replicas<'a>(
        &self,
        draft: &'a MetadataImage,
        most: usize,
    ) -> Option<&'a str> {
        let is_fixed = |topic: &TopicImage| {
            coordinator_topics::content(&topic.name).is_none()
                && !topic.is_audit_log()
                && *topic.name != *self.config.http.registry_topic
        };
        let has_more = |topic: &TopicImage| {
            topic.iter().any(|(index, partition)| {
                let planned = draft.balance().moves().get(&(topic.id, index));
                let target = partition.target_replicas();
                planned.map_or(target, |it| it.replicas.len()) > most
            })
        };
        let mut topics = draft.topics().iter();
        let found = topics.find(|topic| is_fixed(topic) && has_more(topic))?;
        Some(&found.name)
    }

    /// Ignores nodes that are already removed.
    ///
    /// # Errors
    /// INVALID_REQUEST if a node is not leaving; REASSIGNMENT_IN_PROGRESS while one has a replica.
    pub(super) fn retire(draft: &MetadataImage, nodes: &[BrokerId]) -> Records {
        let mut nodes = nodes.to_vec();
        nodes.retain(|id| draft.broker(*id).is_some());
        if let Some(id) = nodes.iter().find(|id| !draft.balance().is_leaving(**id)) {
            let message = format!("Node {id} is not leaving. Its removal may have been canceled.");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        for topic in draft.topics().iter_by_id() {
            let mut replicas = topic.partitions.iter().flat_map(|it| &it.replicas);
            if let Some(id) = replicas.find(|id| nodes.contains(id)) {
                let mut message = format!("Node {id} still has replicas.");
                if topic.is_in_trash() {
                    let name = draft.shown_name(topic);
                    message = format!(
                        "Node {id} still has replicas of the deleted topic {name}. If they cannot be reassigned, delete the topic permanently with `klamm topic delete {name} --deleted --permanent`."
                    );
                }
                return Err(ApiError::new(ErrorCode::ReassignmentInProgress, message));
            }
        }
        Ok(Vec::from_iter(state_record(draft, |state| {
            state.retired.extend(nodes);
        })))
    }
}
