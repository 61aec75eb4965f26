//! RestoreTopic and DescribeRestore, on the node that gets them.

use std::collections::HashSet;
use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::room::NODE_TIMEOUT;
use super::rules::{self, InTrash, refused, settings};
use crate::restore::{Found, Origin, PlannedPartition, RestoreError, RestoreOptions, TopicPlan};
use crate::{CONTROLLER_TIMEOUT, Tier};
use klamm_base::config::TopicConfig;
use klamm_base::ids::TopicId;
use klamm_base::metadata::restores::RestoreOrigin;
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::tasks::{blocking, join_all};
use klamm_base::{ApiError, ErrorCode};
use klamm_broker::restores::Restores;
use klamm_controller::ControllerHandle;
use klamm_protocol::restores::{
    BeginRestoreRequest, DescribeRestoreRequest, DescribeRestoreResponse, RestoreTopicRequest,
    RestoreTopicResponse, Scope,
};

/// A restore appends whole parts.
const ROOM_IF_TIERED: u64 = 16 << 20;

struct Entrance(Weak<Tier>);

impl Restores for Entrance {
    fn begin(
        &self,
        controller: ControllerHandle,
        request: RestoreTopicRequest,
    ) -> BoxFuture<'static, Result<RestoreTopicResponse, ApiError>> {
        let tier = self.0.upgrade().ok_or(ErrorCode::NotController);
        Box::pin(async move { tier?.begin_restore(&controller, &request).await })
    }

    fn describe(
        &self,
        request: DescribeRestoreRequest,
    ) -> BoxFuture<'static, Result<DescribeRestoreResponse, ApiError>> {
        let tier = self.0.upgrade().ok_or(ErrorCode::NotController);
        Box::pin(async move { tier?.describe_restore(&request).await })
    }
}

fn failed(error: RestoreError) -> ApiError {
    refused(error.with_advice())
}

/// Fails unless the backup has the records of the topic.
fn check_complete(
    request: &RestoreTopicRequest,
    planned: &[PlannedPartition],
) -> Result<(), ApiError> {
    let source = &request.source;
    if !request.accepts_missing
        && let Some(path) = planned.iter().find_map(|it| it.missing.first())
    {
        return Err(refused(format!(
            "The backup of {source} needs {path}, which is missing or damaged. Restore that object, choose another time with --at, or leave its records out with --accept-missing."
        )));
    }
    if planned.iter().all(|it| !it.is_uploaded && !it.has_backup()) {
        return Err(refused(format!(
            "Topic {source} has no backup, because its uploads were switched off."
        )));
    }
    if planned.iter().any(|it| it.restore_end.is_some()) {
        return Err(refused(format!(
            "Topic {source} was itself being restored at that restore point. Choose another time with --at."
        )));
    }
    Ok(())
}

/// What the response says about the plan.
fn findings(plan: &TopicPlan, found: &Found) -> RestoreTopicResponse {
    let planned = || plan.partitions.iter();
    let (own, others): (Vec<_>, Vec<_>) =
        found.absent.iter().partition(|topic| topic.id == plan.id);
    RestoreTopicResponse {
        at_ms: plan.at,
        partitions: plan.partitions.len() as i32,
        offsets: planned().map(|it| it.end - it.start).sum(),
        complete_ms: planned().map(|it| it.complete_ms).min().unwrap_or(0),
        other_deletions_ms: others.iter().map(|topic| topic.last_seen_ms).collect(),
        scope: plan.scope as i8,
        later_offsets: planned().map(PlannedPartition::later_offsets).sum(),
        deleted_ms: own
            .first()
            .filter(|topic| topic.snapshot.is_none())
            .map(|topic| topic.last_seen_ms),
        incomplete: plan.incomplete.clone(),
        unknown_transactions: plan.unknown_transactions as i32,
        lacks_groups: plan.lacks_groups(),
        missing_objects: planned().map(|it| it.missing.len() as i32).sum(),
        ..RestoreTopicResponse::default()
    }
}

impl Tier {
    pub(crate) fn attach_restores(self: &Arc<Self>) {
        let _ = (self.broker.front.restores).set(Box::new(Entrance(Arc::downgrade(self))));
    }

    async fn begin_restore(
        &self,
        controller: &ControllerHandle,
        request: &RestoreTopicRequest,
    ) -> Result<RestoreTopicResponse, ApiError> {
        let _ = timeout(CONTROLLER_TIMEOUT, self.broker.catch_up()).await;
        let image = &Arc::<MetadataImage>::clone(&self.broker.metadata.image());
        if let Some(topic_id) = rules::running_restore(image, request) {
            return Ok(continued(image, topic_id));
        }
        let in_trash = rules::find_in_trash(image, request, |it| {
            self.retention_change(image, it).is_some()
        });
        let registry_topic = self.broker.config().http.registry_topic.clone();
        let checked = rules::check_names(image, request, in_trash, &registry_topic);
        if in_trash.is_none() && !self.has_bucket(image) {
            let is_taken = |error: &ApiError| {
                error.code == ErrorCode::TopicAlreadyExists && !rules::is_repeated(image, request)
            };
            return Err(checked
                .err()
                .filter(|it| !is_taken(it))
                .unwrap_or_else(|| rules::not_found(image, request)));
        }
        checked?;
        let begun = match in_trash {
            Some(InTrash::Topic(topic, deleted)) => {
                self.restore_deleted_topic(controller, image, request, (topic, deleted))
                    .await
            }
            Some(InTrash::Records(topic)) if request.name == request.source => {
                self.restore_deleted_records(controller, request, topic)
                    .await
            }
            Some(InTrash::Records(topic)) => {
                self.copy_with_deleted_records(controller, image, request, topic)
                    .await
            }
            None => self.restore_from_bucket(controller, image, request).await,
        };
        let _ = timeout(CONTROLLER_TIMEOUT, self.broker.catch_up()).await;
        begun.or_else(|error| match error.code {
            ErrorCode::InvalidUpdateVersion => {
                Ok(rules::waiting(error.message.unwrap_or_default()))
            }
            _ => Err(error),
        })
    }

    async fn restore_from_bucket(
        &self,
        controller: &ControllerHandle,
        image: &MetadataImage,
        request: &RestoreTopicRequest,
    ) -> Result<RestoreTopicResponse, ApiError> {
        let objects = self.objects().map_err(|why| {
            refused(format!(
                "Node {} cannot read a backup: {why}.",
                self.broker.id
            ))
        })?;
        let source = &request.source;
        let options = RestoreOptions {
            is_latest: request.is_latest,
            accepts_missing: request.accepts_missing,
            ..RestoreOptions::at(request.at_ms, self.broker.record_time()).map_err(failed)?
        };
        let takes_own_name = request.replaces && request.name == *source;
        let found = Found::read(objects, image, source, options, takes_own_name).await;
        let found = found.map_err(failed)?;
        let plan = found.plan(objects, image, request.accepts_missing).await;
        let plan = plan.map_err(failed)?;
        let planned = &plan.partitions;
        check_complete(request, planned)?;
        let configs = rules::new_configs(plan.configs.clone(), request);
        let present = image.topic(&request.name);
        // The groups still read the original, and would only seem to lag in the copy.
        let is_without_groups = request.name != *source && image.topic(source).is_some();
        let mut begin = BeginRestoreRequest {
            name: request.name.clone(),
            source: source.clone(),
            source_id: plan.id,
            at_ms: plan.at,
            last_snapshot: plan.last_snapshot as i64,
            starts: planned.iter().map(|it| it.start).collect(),
            ends: planned.iter().map(|it| it.end).collect(),
            replication_factor: rules::replication_factor(request),
            configs: settings(configs.clone()),
            has_members: false,
            is_dry_run: true,
            replaces: request.replaces,
            accepts_missing: request.accepts_missing,
            is_of_deleted: matches!(found.origin, Origin::Deleted(_)),
            scope: plan.scope as i8,
            replaced_id: present.map(|it| it.id).unwrap_or_default(),
            read_to: Vec::new(),
            is_without_groups,
        };
        // The controller validates the configs, which must precede their use here.
        let mut begun = controller.begin_restore(begin.clone()).await?;
        let config = TopicConfig::resolve(&self.broker.effective.settings(), &configs);
        // The records of a tiered topic leave the disks while it is restored.
        let mut bytes: u64 = planned.iter().map(PlannedPartition::bytes).sum();
        if config.is_tiered() && image.own_claim().is_some() {
            bytes = bytes.min(ROOM_IF_TIERED);
        }
        self.check_room(bytes, begun.replicas).await?;
        let mut replaced_offsets = 0;
        if let Some(present) = present {
            let counted = self.broker.trash_offsets(present).await;
            replaced_offsets = counted.map_or(-1, |all| {
                all.iter().map(|it| it.log_end - it.visible_start).sum()
            });
        }
        if !request.is_dry_run {
            let had_name = request.name == *source || request.replaces;
            begin.has_members = had_name && self.may_have_members().await;
            begin.is_dry_run = false;
            begun = controller.begin_restore(begin).await?;
        }
        Ok(RestoreTopicResponse {
            topic_id: begun.topic_id,
            replicas: begun.replicas,
            configs: settings(configs),
            exceeds_retention_bytes: planned
                .iter()
                .any(|it| rules::is_too_large(&config, it.bytes())),
            replaces: present.is_some(),
            replaced_offsets,
            is_without_groups,
            ..findings(&plan, &found)
        })
    }

    async fn describe_restore(
        &self,
        request: &DescribeRestoreRequest,
    ) -> Result<DescribeRestoreResponse, ApiError> {
        let topic_id = request.topic_id;
        if request.is_before {
            return Ok(self.own_room().await);
        }
        let catching_up = async {
            self.broker.catch_up().await;
            self.broker
                .metadata
                .wait_until(|it| it.offset() >= request.metadata_offset)
                .await;
        };
        let _ = timeout(NODE_TIMEOUT, catching_up).await;
        let image = Arc::<MetadataImage>::clone(&self.broker.metadata.image());
        let topic = image
            .live_topic(topic_id)
            .ok_or(ErrorCode::UnknownTopicId)?;
        let restore = image.restore_of(topic_id).filter(|it| !it.is_complete());
        let skipped = self
            .topic_restores
            .skipped
            .lock()
            .get(&topic_id)
            .map_or(0, HashSet::len);
        let mut all = DescribeRestoreResponse {
            skipped_objects: skipped as i32,
            is_complete: restore.is_none(),
            copied: self.copied_here(topic.clone()).await,
            problems: self
                .restore_problem(topic_id, &topic.name)
                .into_iter()
                .collect(),
            ..DescribeRestoreResponse::default()
        };
        if request.is_local {
            return Ok(all);
        }
        let local = DescribeRestoreRequest {
            is_local: true,
            metadata_offset: image.offset(),
            ..request.clone()
        };
        let others = image
            .brokers()
            .values()
            .filter(|it| it.id != self.broker.id && !it.fenced);
        let answers = join_all(others.map(|node| self.ask_about_restore(node.id, &local))).await;
        for part in answers.into_iter().flatten() {
            // A client may use the topic on any node as soon as the command has ended.
            all.is_complete &= part.is_complete;
            all.copied += part.copied;
            all.skipped_objects += part.skipped_objects;
            all.problems.extend(part.problems);
        }
        let mut pending = restore.into_iter().flat_map(|it| &it.pending);
        if let Some(number) =
            pending.find(|it| topic.partition(**it).is_some_and(|it| !it.has_leader()))
        {
            all.problems
                .push(format!("Partition {}-{number} has no leader.", topic.name));
        }
        Ok(all)
    }

    async fn copied_here(&self, topic: Arc<TopicImage>) -> i64 {
        let Some(hosted) = self.broker.replicas.topic_by_id(topic.id) else {
            return 0;
        };
        blocking(move || {
            let copied = topic.iter().filter_map(|(number, registration)| {
                let partition = hosted.partition(number).filter(|it| !it.is_stuck())?;
                Some(partition.mirror_offsets()?.high_watermark - registration.deleted_before)
            });
            copied.sum()
        })
        .await
    }
}

/// The response for a restore that runs already.
fn continued(image: &MetadataImage, topic_id: TopicId) -> RestoreTopicResponse {
    let found = image.topic_by_id(topic_id).zip(image.restore_of(topic_id));
    let (topic, restore) = found.expect("its restore was found in this image");
    let sizes = topic.partitions.iter().zip(&restore.ends);
    RestoreTopicResponse {
        topic_id,
        is_continued: true,
        scope: match restore.origin {
            RestoreOrigin::Bucket => Scope::Point,
            RestoreOrigin::Trash { .. } => Scope::TrashedTopic,
            RestoreOrigin::Copy => Scope::Copy,
        } as i8,
        at_ms: restore.at_ms,
        partitions: restore.ends.len() as i32,
        replicas: topic
            .partition(0)
            .map_or(0, |it| it.settled_replicas() as i32),
        offsets: sizes
            .map(|(partition, end)| end - partition.deleted_before)
            .sum(),
        configs: settings(rules::own_configs(image, &topic.name)),
        ..RestoreTopicResponse::default()
    }
}
