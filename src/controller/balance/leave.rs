//! Nodes that leave (decision 0043). A leaving node gets no replicas. When it is empty and about to stop,
//! it is retired, and gives up its vote. Its unregistration ends both states.

use crate::Controller;
use crate::balance_notes::state_record;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{MetadataImage, MetadataRecord};
use klamm_base::{ApiError, ErrorCode};

type Records = Result<Vec<MetadataRecord>, ApiError>;

impl Controller {
    /// The queue then ends the moves to these nodes.
    ///
    /// # Errors
    /// BROKER_ID_NOT_REGISTERED; INVALID_REQUEST if no node would hold partitions.
    pub(super) fn leave(draft: &MetadataImage, nodes: &[BrokerId]) -> Records {
        if let Some(id) = nodes.iter().find(|id| draft.broker(**id).is_none()) {
            let message = format!("Broker ID {id} is not currently registered");
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
        }
        if draft.staying_brokers().all(|it| nodes.contains(&it.id)) {
            let message = "No other node would hold partitions. Add a node first.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        Ok(Vec::from_iter(state_record(draft, |state| {
            state.leaving.extend(nodes);
            state.newcomers.retain(|id| !nodes.contains(id));
        })))
    }

    /// Ignores nodes that are already removed.
    ///
    /// # Errors
    /// INVALID_REQUEST if a node is not leaving; REASSIGNMENT_IN_PROGRESS while one has a replica.
    pub(super) fn retire(draft: &MetadataImage, nodes: &[BrokerId]) -> Records {
        let mut nodes = nodes.to_vec();
        nodes.retain(|id| draft.broker(*id).is_some());
        if let Some(id) = nodes.iter().find(|id| !draft.balance().is_leaving(**id)) {
            let message = format!("Node {id} is not leaving. Its removal may have been cancelled.");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        let partitions = draft.topics().iter_by_id().flat_map(|it| &it.partitions);
        let mut replicas = partitions.flat_map(|partition| &partition.replicas);
        if let Some(id) = replicas.find(|id| nodes.contains(id)) {
            let message = format!("Node {id} still has replicas.");
            return Err(ApiError::new(ErrorCode::ReassignmentInProgress, message));
        }
        Ok(Vec::from_iter(state_record(draft, |state| {
            state.retired.extend(nodes);
        })))
    }
}
