//! Drains and resumes nodes. A drained node keeps its replicas and its place in their lists. Every
//! election avoids it (`partitions/partition_change/`), so resuming needs only preferred elections.

use crate::Controller;
use crate::balance_notes::state_record;
use crate::partitions::leader_and_isr::Move;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord};
use klamm_base::{ApiError, ErrorCode};

impl Controller {
    /// # Errors
    /// BROKER_ID_NOT_REGISTERED.
    pub(super) fn set_drained(
        &self,
        draft: &MetadataImage,
        nodes: &[BrokerId],
        is_drained: bool,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        ApiError::check_limit(nodes.len(), draft.brokers().len(), "nodes")?;
        if let Some(id) = nodes.iter().find(|id| draft.broker(**id).is_none()) {
            let message = format!("Broker ID {id} is not currently registered");
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
        }
        let mut records = Vec::from_iter(state_record(draft, |state| match is_drained {
            true => state.drained.extend(nodes),
            false => state.drained.retain(|id| !nodes.contains(id)),
        }));
        // The elections must see the new state.
        let mut draft = draft.clone();
        for record in &records {
            tracing::info!(
                ?nodes,
                is_drained,
                "changing which nodes may be partition leaders"
            );
            let replayed = draft.replay(record, &mut MetadataDelta::default());
            replayed.expect("the state of balancing can always be replayed");
        }
        if is_drained {
            let no_move = Move::default();
            self.leader_and_isr_updates(
                &draft,
                no_move,
                |p| nodes.contains(&p.leader),
                &mut records,
            );
            return Ok(records);
        }
        for topic in draft.topics().iter_by_id() {
            for (index, partition) in topic.iter() {
                if nodes.contains(&partition.leader) && !partition.successors().is_empty() {
                    // A leadership transfer that only the drain has asked for ends here.
                    let (scope, active) = (self.scope(&draft, topic), |id| draft.is_active(id));
                    records.extend(scope.change(index, partition, active, |builder| builder));
                } else if nodes.contains(&partition.preferred_leader()) {
                    records.extend(self.elect_preferred(&draft, topic, index));
                }
            }
        }
        Ok(records)
    }
}
