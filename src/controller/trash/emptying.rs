//! EmptyTrash: makes deletions final.
//!
//! Invariants: only what is in the trash is removed, so a late request does no harm to a restored topic. What a
//! restore reads stays.

use std::collections::HashMap;

use crate::Controller;
use crate::decision::Decision;
use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::metadata::trash::TrashRecord;
use klamm_base::metadata::{MetadataImage, MetadataRecord, PartitionChange};
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::trash::{Cause, EmptyTrashRequest, EmptyTrashResponse};

impl Controller {
    /// # Errors
    /// STALE_BROKER_EPOCH.
    pub(crate) fn empty_trash(
        &mut self,
        draft: &MetadataImage,
        request: &EmptyTrashRequest,
    ) -> Result<Decision<EmptyTrashResponse>, ApiError> {
        let sender = request.broker_id;
        Self::check_broker_epoch(draft, sender, request.broker_epoch)?;
        let cause = Cause::from_code(request.cause).ok_or(ErrorCode::InvalidRequest)?;
        self.circumstances.empties_trash = true;
        match cause {
            Cause::Expired => self.because("log.trash.retention.ms has passed"),
            Cause::Space => self.because(format!("node {sender} needs the disk space")),
            Cause::Erased => self.because("a client has asked to erase the data"),
            Cause::Empty => {}
        }
        let items = request.items.iter().map(|it| (it.topic_id, it.up_to_ms));
        let items = HashMap::<TopicId, TimestampMs>::from_iter(items);
        let is_due = |id: TopicId, time: TimestampMs| {
            request.up_to_ms.max(items.get(&id).copied()) >= Some(time)
                && !draft.is_source_of_restore(id)
        };
        // A topic in the trash leaves it as a whole.
        let is_trashed = |id: TopicId| draft.topic_by_id(id).is_some_and(|it| it.is_in_trash());
        let mut records = Vec::new();
        for (topic_id, renaming) in draft.trash().renamings() {
            if !is_due(topic_id, renaming.since_ms) {
                continue;
            }
            if is_trashed(topic_id) {
                records.push(MetadataRecord::RemoveTopic { topic_id });
            } else if cause == Cause::Expired && !self.may_await_markers(renaming.since_ms) {
                let renaming = None;
                records.push(MetadataRecord::Trash(TrashRecord::Renaming {
                    topic_id,
                    renaming,
                }));
            }
        }
        for (topic_id, former) in draft.trash().former_retentions() {
            if is_due(topic_id, former.until_ms) && !is_trashed(topic_id) {
                let former = None;
                records.push(MetadataRecord::Trash(TrashRecord::FormerRetention {
                    topic_id,
                    former,
                }));
            }
        }
        let asked = request
            .records
            .iter()
            .map(|it| ((it.topic_id, it.partition), it.offset));
        let asked = HashMap::<(TopicId, i32), Offset>::from_iter(asked);
        for (topic_id, partition) in draft.trash().trimmed_partitions() {
            let Some(registration) = draft
                .live_topic(topic_id)
                .and_then(|it| it.partition(partition))
            else {
                continue;
            };
            let trims = registration.trims();
            let due = trims.iter().rfind(|it| is_due(topic_id, it.time));
            let erased = asked
                .get(&(topic_id, partition))
                .filter(|_| !draft.is_source_of_restore(topic_id));
            let erased = erased.map(|offset| registration.hidden_before().min(*offset));
            let before = due.map(|it| it.before).max(erased);
            if before > Some(registration.deleted_before) {
                records.push(MetadataRecord::PartitionChange(Box::new(PartitionChange {
                    topic_id,
                    partition,
                    deleted_before: before,
                    ..PartitionChange::default()
                })));
            }
        }
        Ok(Decision::divisible(records, EmptyTrashResponse {}))
    }

    /// Whether a transaction that used the former name of a restored topic may still be open.
    fn may_await_markers(&self, restored_ms: TimestampMs) -> bool {
        self.wall_ms - restored_ms < 2 * i64::from(self.config.transaction.max_timeout_ms)
    }
}
