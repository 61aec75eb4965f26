//! BeginRestore and ReportRestore: take a topic or records out of the trash, or create a topic that its leaders fill.
//! A topic opens to clients when all its leaders have reported (decisions 0064 and 0082).
//!
//! Invariant: a topic gets its name and its TopicRestore record in one batch, so no client can use it first. The
//! topic that it replaces goes to the trash in that batch, too.

use std::sync::Arc;

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::protocol::StrBytes;

use super::create_topics::{NewNames, check_name};
use crate::decision::{Decision, MAX_RECORDS_PER_USER_OP};
use crate::trash::topics::{into_trash, out_of_trash};
use crate::{Controller, overrides};
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::metadata::restores::{RestoreOrigin, TopicRestore};
use klamm_base::metadata::trash::TrashRecord;
use klamm_base::metadata::{
    MetadataDelta, MetadataImage, MetadataRecord, PartitionChange, ResourceType,
};
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::links::Setting;
use klamm_protocol::restores::{
    BeginRestoreRequest, BeginRestoreResponse, ReportRestoreRequest, ReportRestoreResponse, Scope,
};

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The records of a decision, and the metadata after them.
struct Steps {
    image: MetadataImage,
    records: Vec<MetadataRecord>,
}

impl Steps {
    fn add(&mut self, records: impl IntoIterator<Item = MetadataRecord>) {
        for record in records {
            let replayed = self.image.replay(&record, &mut MetadataDelta::default());
            replayed.expect("the record was decided on this image");
            self.records.push(record);
        }
    }
}

/// The sender plans the restore again.
fn changed_meanwhile(name: &str) -> ApiError {
    let message = format!("Topic {name} was created or deleted meanwhile. Try again.");
    ApiError::new(ErrorCode::InvalidUpdateVersion, message)
}

fn refused(message: String) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, message)
}

impl Controller {
    /// # Errors
    /// Those of CreateTopics and IncrementalAlterConfigs; INVALID_UPDATE_VERSION if the plan is outdated.
    pub(crate) fn begin_restore(
        &mut self,
        draft: &MetadataImage,
        request: &BeginRestoreRequest,
        now: TimestampMs,
    ) -> Result<Decision<BeginRestoreResponse>, ApiError> {
        let mut steps = Steps {
            image: draft.clone(),
            records: Vec::new(),
        };
        let (mut reverted, scope) = (Vec::new(), Scope::from_code(request.scope));
        let topic_id = if scope == Some(Scope::TrashedRecords) {
            reverted = self.restore_records(&mut steps, request)?;
            request.source_id
        } else {
            let replaced = self.make_way(&mut steps, request, now)?;
            check_name(
                &steps.image,
                &mut NewNames::new(self.ignores_case),
                &request.name,
            )?;
            match scope {
                Some(Scope::TrashedTopic) => {
                    self.restore_topic(&mut steps, request, replaced, now)?
                }
                Some(Scope::Copy) => self.create_copy(&mut steps, request, RestoreOrigin::Copy)?,
                _ => self.create_copy(&mut steps, request, RestoreOrigin::Bucket)?,
            }
        };
        let topic = steps.image.topic_by_id(topic_id).expect("it was restored");
        let configs = overrides(steps.image.configs().get(ResourceType::Topic, &topic.name));
        let mut response = BeginRestoreResponse {
            topic_id,
            replicas: topic.replication_factor() as i32,
            configs: configs
                .into_iter()
                .map(|(key, value)| Setting { key, value })
                .collect(),
            reverted,
        };
        if request.is_dry_run {
            steps.records.clear();
            response.topic_id = TopicId::nil();
        }
        Ok(Decision::atomic(steps.records, response))
    }

    /// Moves the topic that has the name to the trash, even if that is turned off. Returns its id.
    fn make_way(
        &self,
        steps: &mut Steps,
        request: &BeginRestoreRequest,
        now: TimestampMs,
    ) -> Result<Option<TopicId>, ApiError> {
        let (image, name) = (&steps.image, &request.name);
        if !request.replaces {
            return Ok(None);
        }
        if image.topics().id_of(name).unwrap_or_default() != request.replaced_id {
            return Err(changed_meanwhile(name));
        }
        let Some(topic) = image.topic(name) else {
            return Ok(None);
        };
        let obstacle = if !self.config.log.delete_topic_enable {
            "because delete.topic.enable is false"
        } else if image.klamm_version() < KLAMM_VERSION_0_7 {
            "while a node runs release 0.6"
        } else if image.mirror_role(name).is_some_and(|it| it.is_restore) {
            "during its own restore"
        } else if image.active_mirror(name).is_some() {
            "while a link copies it"
        } else {
            steps.add(into_trash(image, topic, now, true));
            return Ok(Some(request.replaced_id));
        };
        Err(refused(format!(
            "Topic {name} cannot be replaced {obstacle}. Restore it under another name, with --as NAME."
        )))
    }

    /// The topic opens at once, unless records are appended, or consumers must first give up their positions.
    fn restore_topic(
        &mut self,
        steps: &mut Steps,
        request: &BeginRestoreRequest,
        replaced: Option<TopicId>,
        now: TimestampMs,
    ) -> Result<TopicId, ApiError> {
        let topic_id = request.source_id;
        let found = steps.image.trashed_topics();
        let found = found
            .into_iter()
            .find(|(it, deleted)| it.id == topic_id && deleted.since_ms == request.at_ms);
        let (topic, deleted) = found.ok_or_else(|| changed_meanwhile(&request.source))?;
        if steps.image.is_source_of_restore(topic_id) {
            return Err(refused(format!(
                "Another restore is reading the deleted topic {}. Wait until that restore ends.",
                request.source
            )));
        }
        let opens_later =
            replaced.is_some() || (deleted.was_name_reused && request.name == request.source);
        let partitions = topic.partitions.len();
        if opens_later && [request.ends.len(), request.read_to.len()] != [partitions; 2] {
            return Err(changed_meanwhile(&request.name));
        }
        steps.add(out_of_trash(topic_id, deleted, &request.name, now));
        self.set_configs(steps, request, Vec::new())?;
        if opens_later {
            let origin = RestoreOrigin::Trash {
                appended: replaced,
                read_to: request.read_to.clone(),
            };
            steps.add([beginning(topic_id, request, origin)]);
        }
        Ok(topic_id)
    }

    /// Returns the keys of the configs that are set back, because they would remove the records again.
    fn restore_records(
        &mut self,
        steps: &mut Steps,
        request: &BeginRestoreRequest,
    ) -> Result<Vec<String>, ApiError> {
        let topic_id = request.source_id;
        let topic = steps
            .image
            .topic(&request.name)
            .filter(|it| it.id == topic_id);
        let topic = topic
            .ok_or_else(|| changed_meanwhile(&request.name))?
            .clone();
        let present = self.retention_of(&steps.image, &topic);
        let former = steps.image.former_retention(&topic, present);
        let mut way_back =
            former.map_or_else(Vec::new, |it| present.way_back(it, self.default_retention));
        way_back.retain(|(key, _)| request.configs.iter().all(|it| it.key != *key));
        let reverted = way_back.iter().map(|(key, _)| (*key).to_owned()).collect();
        let trimmed = topic.iter().filter(|(_, it)| !it.trims().is_empty());
        steps.add(trimmed.map(|(partition, it)| {
            MetadataRecord::PartitionChange(Box::new(PartitionChange {
                topic_id,
                partition,
                trims: Some(Vec::new()),
                // A deletion that is under way belongs to the former epoch, and is rejected.
                leader: Some(it.leader),
                ..PartitionChange::default()
            }))
        }));
        let former = None;
        steps.add([MetadataRecord::Trash(TrashRecord::FormerRetention {
            topic_id,
            former,
        })]);
        self.set_configs(steps, request, way_back)?;
        Ok(reverted)
    }

    /// Sets the configs of the request and `more`, where `None` deletes one.
    fn set_configs(
        &mut self,
        steps: &mut Steps,
        request: &BeginRestoreRequest,
        more: Vec<(&str, Option<String>)>,
    ) -> Result<(), ApiError> {
        let asked = request
            .configs
            .iter()
            .map(|it| (&*it.key, Some(it.value.clone())));
        let configs = asked.chain(more).map(|(key, value)| {
            AlterableConfig::default()
                .with_name(key.to_owned().into())
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.map(Into::into))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(ResourceType::Topic as i8)
            .with_resource_name(request.name.clone().into())
            .with_configs(configs.collect());
        let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let Decision {
            records, response, ..
        } = self.incremental_alter_configs(&steps.image, &alter)?;
        let result = &response.responses[0];
        if let Some(code) = ErrorCode::try_from_code(result.error_code) {
            return Err(ApiError::new(
                code,
                result.error_message.as_deref().unwrap_or_default(),
            ));
        }
        steps.add(records);
        Ok(())
    }

    fn create_copy(
        &mut self,
        steps: &mut Steps,
        request: &BeginRestoreRequest,
        origin: RestoreOrigin,
    ) -> Result<TopicId, ApiError> {
        let (starts, ends) = (&request.starts, &request.ends);
        ApiError::check_limit(ends.len(), MAX_RECORDS_PER_USER_OP, "partitions")?;
        let mut ranges = starts.iter().zip(ends);
        if starts.len() != ends.len() || ranges.any(|(start, end)| !(0..=*end).contains(start)) {
            return Err(ErrorCode::InvalidRequest.into());
        }
        if request.is_of_deleted
            && steps
                .image
                .bucket()
                .restorable_topic(request.source_id)
                .is_none()
        {
            return Err(refused(format!(
                "The backup of the deleted topic {} has just expired, or was purged.",
                request.source
            )));
        }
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
        let mut records = Vec::new();
        let topic_id = self
            .create_topic(&steps.image, &topic, &mut records, None)?
            .topic_id;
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
        steps.add(records);
        steps.add([beginning(topic_id, request, origin)]);
        Ok(topic_id)
    }
}

fn beginning(
    topic_id: TopicId,
    request: &BeginRestoreRequest,
    origin: RestoreOrigin,
) -> MetadataRecord {
    let restore = TopicRestore {
        source: request.source.as_str().into(),
        source_id: request.source_id,
        at_ms: request.at_ms,
        last_snapshot: request.last_snapshot,
        ends: request.ends.clone(),
        has_members: request.has_members,
        accepts_missing: request.accepts_missing,
        origin,
        ..TopicRestore::default()
    };
    let mut restore = restore.at_beginning();
    restore.has_offsets |= request.is_without_groups;
    let restore = Arc::new(restore);
    MetadataRecord::TopicRestore { topic_id, restore }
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
