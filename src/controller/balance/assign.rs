//! Moves that an operator needs: to chosen nodes, away from leaving nodes, or to another number of
//! replicas. They replace earlier moves of their partitions.

use std::collections::BTreeSet;

use super::load::Load;
use super::stage::Queued;
use crate::Controller;
use crate::balance_notes::{
    changes_factor, move_record, note_assignment, note_chosen_factors, state_record,
};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::balance::{MoveCause, PlannedMove};
use klamm_base::metadata::{MetadataImage, MetadataRecord};
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::balance::{BalanceRequest, RequestedMove};

impl Controller {
    /// Starts as many moves as the limit allows, and queues the others.
    pub(super) fn assign_replicas(
        &self,
        draft: &MetadataImage,
        request: &BalanceRequest,
        cause: MoveCause,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let rate = Some(request.rate).filter(|rate| *rate > 0);
        let mut records = Vec::from_iter(state_record(draft, |it| it.rate = rate.or(it.rate)));
        let mut load = Load::of(draft, self.config.balance.max_moves_per_node);
        let mut chosen = BTreeSet::new();
        if cause == MoveCause::Replicate {
            chosen.extend(&request.chosen_topics);
        }
        for asked in &request.moves {
            let key = (asked.topic_id, asked.partition);
            let planned = planned(draft, asked, cause);
            if cause != MoveCause::Reassign && is_outdated(draft, asked, &planned) {
                continue;
            }
            let topic = draft.topic_by_id(asked.topic_id);
            let topic = topic.ok_or(ErrorCode::UnknownTopicId)?;
            // This also checks the moves that have to wait.
            let change = self.start_reassignment(draft, topic, asked.partition, &asked.replicas)?;
            let queued = Queued::of(draft, key, &planned).expect("the partition was checked");
            if cause == MoveCause::Reassign {
                records.extend(note_assignment(draft, topic.id, asked.partition));
            }
            // A removal keeps the factor that an earlier move would have reached.
            if cause != MoveCause::Remove
                && changes_factor(draft, topic, asked.partition, Some(&asked.replicas))
            {
                chosen.insert(topic.id);
            }
            // A partition that is being copied only changes its target.
            if queued.partition.is_reassigning() || load.admits(draft, &queued) {
                load.add(draft, &queued);
                records.extend(change);
            }
            records.push(move_record(key, Some(planned)));
        }
        records.splice(..0, note_chosen_factors(draft, chosen));
        Ok(records)
    }
}

/// The move from the replicas that a cancellation would restore.
fn planned(draft: &MetadataImage, asked: &RequestedMove, cause: MoveCause) -> PlannedMove {
    let key = (asked.topic_id, asked.partition);
    let mut planned = PlannedMove {
        cause,
        before: Default::default(),
        replicas: asked.replicas.iter().copied().collect(),
        bytes: asked.bytes,
    };
    if let Some(partition) = draft.topic_by_id(key.0).and_then(|it| it.partition(key.1)) {
        planned.before = partition.replicas.clone();
        planned.before.retain(|id| !partition.adding().contains(id));
        // A reassignment reorders the replicas. Only its planned move knows the former order.
        let earlier = draft.balance().moves().get(&key);
        if let Some(earlier) = earlier.filter(|_| partition.is_reassigning()) {
            (planned.before).sort_by_key(|id| earlier.before.iter().position(|it| it == id));
        }
    }
    planned
}

/// Whether the partition has changed since the plan, or for a removal the nodes.
fn is_outdated(draft: &MetadataImage, asked: &RequestedMove, planned: &PlannedMove) -> bool {
    let is_leaving = |id: BrokerId| draft.balance().is_leaving(id);
    let is_as_planned = planned.before.len() == asked.before.len()
        && planned.before.iter().all(|id| asked.before.contains(id));
    if !is_as_planned || planned.cause != MoveCause::Remove {
        return !is_as_planned;
    }
    let partition = Queued::of(draft, (asked.topic_id, asked.partition), planned);
    let present = partition.map_or(&[][..], |it| &it.partition.replicas[..]);
    !present.iter().copied().any(is_leaving) || planned.added().any(is_leaving)
}
