//! Makes the planned moves: starts a few per node at a time, and elects the preferred leader after each.
//!
//! Invariants:
//! - a move is an ordinary reassignment, so the old replicas stay until the new ones are in sync
//! - a move stays in the queue until its preferred leader leads, or cannot. A move that adds replicas to a
//!   grown cluster leaves that to the regular election
//! - a move that cannot make progress does not hold up the others
//! - the replacement of a lost replica waits only for other such replacements
//! - the rate of a command ends with the last move, whatever happens to the command

use std::collections::BTreeSet;
use std::time::Duration;

use super::load::Load;
use super::stage::{Queued, Stage};
use super::trash::moves_of_trash;
use crate::Controller;
use crate::balance_notes::{move_record, state_record};
use klamm_base::metadata::balance::MoveCause;
use klamm_base::metadata::{MetadataImage, MetadataRecord};
use klamm_base::time::Mono;

/// Pause between two looks at the queue. A look after every change would take quadratic time.
const INTERVAL: Duration = Duration::from_millis(200);
/// One look ends after about this many records.
const MAX_RECORDS: usize = 1_000;

impl Controller {
    /// Schedules the next look at the queue, if there is anything to do.
    pub(crate) fn watch_moves(&mut self, draft: &MetadataImage, now: Mono) {
        let balance = draft.balance();
        let may_move_trash = !balance.state().leaving.is_empty() && !draft.trash().is_empty();
        if !balance.moves().is_empty() || balance.state().rate.is_some() || may_move_trash {
            self.next_moves.get_or_insert(now + INTERVAL);
        }
    }

    pub(crate) fn advance_moves(
        &mut self,
        draft: &MetadataImage,
        now: Mono,
    ) -> Vec<MetadataRecord> {
        self.watch_moves(draft, now);
        let of_trash = moves_of_trash(draft);
        if !of_trash.is_empty() {
            return of_trash;
        }
        let moves = draft.balance().moves();
        if moves.is_empty() {
            return Vec::from_iter(state_record(draft, |state| state.rate = None));
        }
        let mut load = Load::of(draft, self.config.balance.max_moves_per_node);
        let (mut records, mut causes) = (Vec::new(), BTreeSet::new());
        let mut raised = BTreeSet::new();
        for (key, planned) in moves.iter() {
            let earlier = records.len();
            let queued = Queued::of(draft, *key, planned);
            if !queued.is_some_and(|it| self.advance(draft, &it, &mut load, &mut records)) {
                records.push(move_record(*key, None));
                if planned.replicas.len() > planned.before.len() {
                    raised.insert(key.0);
                }
            }
            if records.len() > earlier {
                causes.insert(in_words(planned.cause));
            }
            if records.len() >= MAX_RECORDS {
                break;
            }
        }
        for topic in raised.into_iter().filter_map(|id| draft.topic_by_id(id)) {
            self.raise_min_isr(draft, topic, &mut records);
        }
        self.because(Vec::from_iter(causes).join(", or "));
        records
    }

    /// Takes the next step of a move. Returns whether it stays in the queue.
    fn advance(
        &self,
        draft: &MetadataImage,
        queued: &Queued<'_>,
        load: &mut Load,
        records: &mut Vec<MetadataRecord>,
    ) -> bool {
        let Queued { topic, index, .. } = *queued;
        let is_removed = |id| draft.broker(id).is_none();
        let is_leaving = |id| draft.balance().is_leaving(id);
        let cannot_store = |id| {
            let has_failed = !self
                .scope(draft, topic)
                .has_online_dir(queued.partition, id);
            has_failed || is_leaving(id) || self.fitness.is_full(draft, queued.partition, id)
        };
        let planned = queued.planned;
        let is_outdated = || {
            planned.replicas.iter().copied().any(is_removed)
                || planned.added().any(is_leaving)
                || (planned.cause.is_balancing() && planned.dropped().any(is_removed))
        };
        match queued.stage() {
            Stage::Superseded => false,
            Stage::Copied if planned.cause == MoveCause::Growth => false,
            Stage::Copied => {
                let election = self.elect_preferred(draft, topic, index);
                let is_asked = election.is_some();
                records.extend(election);
                is_asked
            }
            Stage::Copying if queued.planned.added().any(cannot_store) => {
                tracing::warn!(
                    topic = &*topic.name,
                    partition = index,
                    "canceled a planned reassignment: its target node is leaving, was removed, or has a full or failed disk"
                );
                records.extend(self.undo_move(draft, topic, index, &queued.planned.before));
                false
            }
            Stage::Copying | Stage::HandingOver => true,
            Stage::Waiting if is_outdated() => false,
            Stage::Waiting => self.start_if_ready(draft, queued, load, records),
        }
    }

    /// Returns whether the move stays in the queue.
    fn start_if_ready(
        &self,
        draft: &MetadataImage,
        queued: &Queued<'_>,
        load: &mut Load,
        records: &mut Vec<MetadataRecord>,
    ) -> bool {
        let (planned, config) = (queued.planned, &self.config.balance);
        if planned.cause == MoveCause::NewNode && !config.is_automatic() {
            return false;
        }
        if !load.admits(draft, queued) {
            return true;
        }
        let (topic, partition) = (&*queued.topic.name, queued.index);
        if let Some(node) = planned
            .added()
            .find(|id| self.fitness.has_full_directory(draft, *id))
        {
            tracing::warn!(
                topic,
                partition,
                node,
                "skipped a planned reassignment: the disk is full"
            );
            return false;
        }
        match self.start_reassignment(draft, queued.topic, partition, &planned.replicas) {
            Ok(record) => {
                records.extend(record);
                load.add(draft, queued);
                true
            }
            Err(error) => {
                tracing::warn!(topic, partition, %error, "skipped a planned reassignment");
                false
            }
        }
    }
}

fn in_words(cause: MoveCause) -> &'static str {
    match cause {
        MoveCause::NewNode => "partitions are being reassigned to a new node (auto.balance.enable)",
        MoveCause::Rebalance => "a partition rebalance is running",
        MoveCause::Reassign => "a client has chosen the replicas",
        MoveCause::Remove => "a node is leaving",
        MoveCause::Replicate => "a client has changed the replication factor",
        MoveCause::Growth => "the cluster now has enough nodes for more replicas",
    }
}
