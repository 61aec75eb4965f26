//! Moves the topics in the trash off leaving nodes. The command that plans a removal does not see them.

use crate::balance_notes::move_record;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::balance::{MoveCause, PlannedMove};
use klamm_base::metadata::{MetadataImage, MetadataRecord, Replicas};

/// A partition gets fewer replicas if too few nodes stay.
pub(super) fn moves_of_trash(draft: &MetadataImage) -> Vec<MetadataRecord> {
    let (balance, mut records) = (draft.balance(), Vec::new());
    if balance.state().leaving.is_empty() {
        return records;
    }
    let staying = draft.staying_brokers().map(|it| it.id);
    let mut targets =
        Vec::from_iter(staying.filter(|id| draft.is_active(*id) && !draft.is_cordoned(*id)));
    for (topic, _) in draft.trashed_topics() {
        for (number, partition) in topic.iter() {
            let before = &partition.replicas;
            let mut replicas: Replicas = before
                .iter()
                .copied()
                .filter(|id| !balance.is_leaving(*id))
                .collect();
            let is_busy =
                partition.is_reassigning() || balance.moves().contains_key(&(topic.id, number));
            if replicas.len() == before.len() || is_busy || !partition.has_leader() {
                continue;
            }
            let others = targets
                .iter()
                .copied()
                .filter(|id: &BrokerId| !before.contains(id));
            replicas.extend(others.take(before.len() - replicas.len()));
            if !targets.is_empty() {
                targets.rotate_left(1);
            }
            let planned = PlannedMove {
                cause: MoveCause::Remove,
                before: before.clone(),
                replicas,
                bytes: 0,
            };
            if !planned.replicas.is_empty() {
                records.push(move_record((topic.id, number), Some(planned)));
            }
        }
    }
    records
}
