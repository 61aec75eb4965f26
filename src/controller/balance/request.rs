//! Balance: the changes that klamm's commands and the automatic balancing request.

use std::collections::{BTreeSet, HashSet};

use super::stage::{Queued, Stage, as_planned};
use crate::Controller;
use crate::balance_notes::{move_record, note_chosen_factors, state_record};
use crate::decision::Decision;
use crate::partitions::manual_assignment::check_manual_assignment;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::balance::{MoveCause, PlannedMove};
use klamm_base::metadata::{MetadataImage, MetadataRecord};
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse, MAX_MOVES};

/// Maximum number of nodes in a request.
const MAX_NODES: usize = 1_000;

type Records = Result<Vec<MetadataRecord>, ApiError>;

impl Controller {
    /// The response has only what the metadata cannot tell afterwards.
    ///
    /// # Errors
    /// INVALID_REQUEST, and those of AlterPartitionReassignments. Nothing changes then.
    pub fn balance(
        &mut self,
        draft: &MetadataImage,
        request: &BalanceRequest,
    ) -> Result<Decision<BalanceResponse>, ApiError> {
        let mut response = BalanceResponse::default();
        let records = match check(request)? {
            Action::Describe => Vec::new(),
            Action::Rebalance => queue(draft, request, MoveCause::Rebalance)?,
            // An operator may have cancelled or replaced the share while it was planned.
            Action::Share if draft.balance().state().newcomers.is_empty() => Vec::new(),
            Action::Share => queue(draft, request, MoveCause::NewNode)?,
            Action::Reassign => self.assign_replicas(draft, request, MoveCause::Reassign)?,
            Action::Remove => self.assign_replicas(draft, request, MoveCause::Remove)?,
            Action::Replicate => self.assign_replicas(draft, request, MoveCause::Replicate)?,
            Action::Grow => self.queue_growth(draft, &request.moves),
            Action::Cancel => {
                // Otherwise the moves for new nodes would soon begin again.
                let state = state_record(draft, |state| state.newcomers.clear());
                let is_chosen = |planned: &PlannedMove| planned.cause.is_balancing();
                self.cancel_moves(draft, state, is_chosen, &mut response.cancelled)
            }
            Action::Leave => self.leave(draft, &request.nodes)?,
            Action::Retire => Self::retire(draft, &request.nodes)?,
            Action::Stay => {
                let stays = |id: &BrokerId| request.nodes.contains(id);
                let state = state_record(draft, |state| {
                    state.leaving.retain(|id| !stays(id));
                    state.retired.retain(|id| !stays(id));
                });
                let is_chosen = |planned: &PlannedMove| {
                    planned.cause == MoveCause::Remove && planned.dropped().any(|id| stays(&id))
                };
                self.cancel_moves(draft, state, is_chosen, &mut response.cancelled)
            }
            Action::Drain => self.set_drained(draft, &request.nodes, true)?,
            Action::Resume => {
                self.because("the preferred leader is no longer drained");
                self.set_drained(draft, &request.nodes, false)?
            }
        };
        Ok(Decision::divisible(records, response))
    }

    /// The records begin with the new `state`.
    fn cancel_moves(
        &self,
        draft: &MetadataImage,
        state: Option<MetadataRecord>,
        is_chosen: impl Fn(&PlannedMove) -> bool,
        cancelled: &mut i32,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::from_iter(state);
        for (key, planned) in draft.balance().moves().iter() {
            let queued = Queued::of(draft, *key, planned);
            let Some(queued) = queued.filter(|_| is_chosen(planned)) else {
                continue;
            };
            let undone = match queued.stage() {
                // The move leaves the queue. Its leadership transfer continues.
                Stage::Waiting | Stage::HandingOver => None,
                Stage::Copying => self.undo_move(draft, queued.topic, key.1, &planned.before),
                Stage::Copied | Stage::Superseded => continue,
            };
            *cancelled += 1;
            records.push(move_record(*key, None));
            records.extend(undone);
        }
        records
    }
}

fn check(request: &BalanceRequest) -> Result<Action, ApiError> {
    let invalid = |what: &str| ApiError::new(ErrorCode::InvalidRequest, what);
    let action = Action::from_code(request.action);
    let action = action.ok_or_else(|| invalid("The action is unknown."))?;
    ApiError::check_limit(request.nodes.len(), MAX_NODES, "nodes")?;
    ApiError::check_limit(request.moves.len(), MAX_MOVES, "moves")?;
    ApiError::check_limit(request.chosen_topics.len(), MAX_MOVES, "topics")?;
    let mut seen = HashSet::new();
    if !request
        .moves
        .iter()
        .all(|it| seen.insert((it.topic_id, it.partition)))
    {
        return Err(invalid("The request has a partition more than once."));
    }
    if request.rate < 0 || request.moves.iter().any(|it| it.bytes < 0) {
        return Err(invalid("The rate and the sizes must not be negative."));
    }
    Ok(action)
}

/// Queues the moves of the partitions that are still as the plan has assumed.
fn queue(draft: &MetadataImage, request: &BalanceRequest, cause: MoveCause) -> Records {
    let (balance, mut records) = (draft.balance(), Vec::new());
    let mut chosen = BTreeSet::new();
    for asked in &request.moves {
        check_manual_assignment(draft, &asked.replicas, None)?;
        let key = (asked.topic_id, asked.partition);
        let partition = draft.topic_by_id(key.0).and_then(|it| it.partition(key.1));
        let is_as_planned =
            partition.is_some_and(|it| it.replicas[..] == asked.before && !it.is_reassigning());
        let is_taken = balance.moves().contains_key(&key)
            || (cause == MoveCause::NewNode && balance.is_assigned_by_hand(key.0, key.1));
        if is_as_planned && !is_taken {
            records.push(move_record(key, Some(as_planned(asked, cause))));
            if asked.replicas.len() != asked.before.len() {
                chosen.insert(asked.topic_id);
            }
        }
    }
    if !records.is_empty() {
        tracing::info!(
            moves = records.len(),
            ?cause,
            "queued partition reassignments"
        );
    }
    let state = state_record(draft, |state| {
        state.rate = Some(request.rate).filter(|rate| *rate > 0).or(state.rate);
        // A rebalance of the operator gives all new nodes their share.
        let waits = |id: &i32| cause == MoveCause::NewNode && !request.nodes.contains(id);
        state.newcomers.retain(waits);
    });
    let chosen = note_chosen_factors(draft, chosen);
    Ok(state.into_iter().chain(chosen).chain(records).collect())
}
