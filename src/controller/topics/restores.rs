//! BeginRestore and ReportRestore: create a topic that its leaders fill from the backup, and open it to clients
//! when all have done so (decision 0064).
//!
//! Invariant: a topic and its TopicRestore record are in one batch, so no client can use it first. So is the
//! deletion of the topic that it replaces.

use std::sync::Arc;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::protocol::StrBytes;

use super::create_topics::{NewNames, check_name};
use crate::Controller;
use crate::balance_notes::note_goal;
use crate::decision::{Decision, MAX_RECORDS_PER_USER_OP};
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::restores::TopicRestore;
use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord, ReplicaGoal, TopicImage};
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::restores::{
    BeginRestoreRequest, BeginRestoreResponse, ReportRestoreRequest, ReportRestoreResponse,
};

impl Controller {
    /// # Errors
    /// Those of CreateTopics.
    pub(crate) fn begin_restore(
        &mut self,
        draft: &MetadataImage,
        request: &BeginRestoreRequest,
        now: TimestampMs,
    ) -> Result<Decision<BeginRestoreResponse>, ApiError> {
        let (starts, ends) = (&request.starts, &request.ends);
        ApiError::check_limit(ends.len(), MAX_RECORDS_PER_USER_OP, "partitions")?;
        if starts.len() != ends.len()
            || starts
                .iter()
                .zip(ends)
                .any(|(start, end)| !(0..=*end).contains(start))
        {
            return Err(ErrorCode::InvalidRequest.into());
        }
        if request.is_of_deleted && draft.bucket().restorable_topic(request.source_id).is_none() {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                format!(
                    "The backup of the deleted topic {} has just expired, or was purged.",
                    request.source
                ),
            ));
        }
        let mut records = Vec::new();
        let mut draft = draft.clone();
        if request.replaces
            && let Some(topic) = draft.topic(&request.name).cloned()
        {
            records.extend(self.make_way(&draft, &topic, now)?);
            let removed = draft.replay(&records[0], &mut MetadataDelta::default());
            removed.expect("the topic is in this image");
        }
        let draft = &draft;
        check_name(draft, &mut NewNames::new(self.ignores_case), &request.name)?;
        let configs = request.configs.iter().map(|setting| {
            CreatableTopicConfig::default()
                .with_name(setting.key.clone().into())
                .with_value(Some(setting.value.clone().into()))
        });
        let topic = CreatableTopic::default()
            .with_name(StrBytes::from(request.name.clone()).into())
            .with_num_partitions(ends.len() as i32)
            .with_replication_factor(request.replication_factor)
            .with_configs(configs.collect());
        let created = self.create_topic(draft, &topic, &mut records, None)?;
        if let Some(goal) = ReplicaGoal::from_code(request.replica_goal) {
            let replicas = created.replication_factor as usize;
            records.extend(note_goal(draft, created.topic_id, replicas, goal));
        }
        for record in &mut records {
            if let MetadataRecord::Partition {
                partition,
                registration,
                ..
            } = record
            {
                // Every leader lets its log begin there.
                registration.deleted_before = starts[*partition as usize];
            }
        }
        let restore = TopicRestore {
            source: request.source.as_str().into(),
            source_id: request.source_id,
            at_ms: request.at_ms,
            last_snapshot: request.last_snapshot,
            ends: ends.clone(),
            has_members: request.has_members,
            accepts_missing: request.accepts_missing,
            ..TopicRestore::default()
        };
        records.push(MetadataRecord::TopicRestore {
            topic_id: created.topic_id,
            restore: Arc::new(restore.at_beginning()),
        });
        let mut response = BeginRestoreResponse {
            topic_id: created.topic_id,
            replicas: created.replication_factor.into(),
        };
        if request.is_dry_run {
            records.clear();
            response.topic_id = Default::default();
        }
        Ok(Decision::atomic(records, response))
    }

    /// Deletes a topic for the sake of a restore, but only if that can be undone.
    fn make_way(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
        now: TimestampMs,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let name = &topic.name;
        let refused = |message: String| ApiError::new(ErrorCode::PolicyViolation, message);
        if !self.config.log.delete_topic_enable {
            return Err(refused(format!(
                "Topic {name} cannot be replaced, because delete.topic.enable is false. Restore the backup beside it, with --as NAME."
            )));
        }
        if draft.active_mirror(name).is_some() {
            return Err(refused(format!(
                "Topic {name} cannot be replaced while a link copies it. Restore the backup beside it, with --as NAME."
            )));
        }
        let Some(kept) = self.keep_for_restore(draft, topic, now) else {
            return Err(refused(format!(
                "The present topic {name} gets no backup, so its records would be lost. `klamm backup status` shows why. Restore the backup beside it with --as NAME, or delete the topic first."
            )));
        };
        Ok(vec![
            MetadataRecord::RemoveTopic { topic_id: topic.id },
            kept,
        ])
    }
}

/// A report counts only from the present leader, so a late one changes nothing.
pub(crate) fn report_restore(
    draft: &MetadataImage,
    request: &ReportRestoreRequest,
) -> Result<Decision<ReportRestoreResponse>, ApiError> {
    Controller::check_broker_epoch(draft, request.broker_id, request.broker_epoch)?;
    let topic_id = request.topic_id;
    let Some((topic, before)) = draft.topic_by_id(topic_id).zip(draft.restore_of(topic_id)) else {
        return Ok(Decision::reply(ReportRestoreResponse {}));
    };
    let mut restore = TopicRestore::clone(before);
    restore.has_offsets |= request.has_offsets;
    for report in &request.partitions {
        let lead = topic
            .partition(report.partition)
            .map(|it| (it.leader, it.leader_epoch));
        if lead == Some((request.broker_id, report.leader_epoch)) {
            restore.pending.remove(&report.partition);
        }
    }
    let mut records = Vec::new();
    if restore != **before {
        let source_id = restore.source_id;
        let was_left_out = draft.topic_by_id(source_id).is_none()
            && draft.bucket().deleted_at(source_id).is_none();
        if restore.is_complete() && was_left_out && restore.source == topic.name {
            // The topic is back, so its former objects may expire like those of a deleted topic.
            records.push(MetadataRecord::DeletedUploads {
                topic_id: source_id,
                deleted_ms: Some(0),
            });
        }
        let restore = Arc::new(restore);
        records.push(MetadataRecord::TopicRestore { topic_id, restore });
    }
    Ok(Decision::atomic(records, ReportRestoreResponse {}))
}

/// `None` for the steps between the beginning and the end.
pub(crate) fn event_message(restore: &TopicRestore, is_new: bool) -> Option<String> {
    if is_new {
        let (source, at) = (&restore.source, restore.at_ms);
        return Some(format!(
            "The restore of {source} into this topic began, with --at {at}."
        ));
    }
    restore
        .is_complete()
        .then(|| "The restore is complete. Clients can use the topic.".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::bucket::change_bucket;
    use crate::testing::World;
    use klamm_protocol::bucket::ChangeBucketRequest;
    use klamm_protocol::restores::RestoredPartition;

    #[test]
    fn deleted_topic_either_expires_or_is_restored() {
        let source_id = uuid::Uuid::from_u128(77);
        let expire = |world: &mut World| {
            let request = ChangeBucketRequest {
                broker_id: 1,
                broker_epoch: world.epoch_of(1),
                purged: vec![source_id],
                ..ChangeBucketRequest::default()
            };
            world.take(change_bucket(&world.image, &request).unwrap());
            world.image.bucket().restorable_topic(source_id).is_none()
        };
        let restore = |world: &mut World| {
            let request = BeginRestoreRequest {
                name: "t".into(),
                source_id,
                starts: vec![0],
                ends: vec![5],
                replication_factor: 1,
                is_of_deleted: true,
                ..BeginRestoreRequest::default()
            };
            let decision = world.controller.begin_restore(&world.image, &request, 0);
            decision.map(|decision| world.take(decision)).is_ok()
        };
        let [mut early, mut late] = [(); 2].map(|()| {
            let mut world = World::new(&[1]);
            let records = vec![
                MetadataRecord::DeletedUploads {
                    topic_id: source_id,
                    deleted_ms: Some(1),
                },
                MetadataRecord::DeletedTopic {
                    topic_id: source_id,
                    topic: Some(Arc::default()),
                },
            ];
            world.take(Decision::atomic(records, ()));
            world
        });
        assert!(restore(&mut early) && !expire(&mut early));
        assert!(expire(&mut late) && !restore(&mut late));
    }

    #[test]
    fn restore_completes_with_the_offsets_and_the_reports_of_present_leaders() {
        let mut world = World::new(&[1, 2]);
        let topic_id = world.create_on("t", &[&[1, 2]]);
        let restore = Arc::new(TopicRestore {
            pending: [0].into(),
            ..TopicRestore::default()
        });
        let record = MetadataRecord::TopicRestore { topic_id, restore };
        world.take(Decision::atomic(vec![record], ()));
        let mut report = |broker_id, leader_epoch, has_offsets| {
            let request = ReportRestoreRequest {
                broker_id,
                broker_epoch: world.epoch_of(broker_id),
                topic_id,
                partitions: vec![RestoredPartition {
                    partition: 0,
                    leader_epoch,
                }],
                has_offsets,
            };
            let decision = report_restore(&world.image, &request).unwrap();
            world.take(decision);
            world.image.mirror_role("t").is_none()
        };
        assert!(!report(2, 0, true), "a follower has reported");
        assert!(!report(1, 1, false), "the leader epoch differs");
        assert!(report(1, 0, false));
        assert!(report(1, 0, false), "a repetition changes nothing");
    }
}
