//! RestoreTopic and DescribeRestore, on the node that gets them.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::rules::{self, refused};
use crate::restore::{
    Found, Origin, PlannedPartition, RestoreError, RestoreOptions, TopicPlan, check_room,
};
use crate::{CONTROLLER_TIMEOUT, Tier};
use klamm_base::config::{Overrides, TopicConfig};
use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::{MetadataImage, ReplicaGoal, TopicImage};
use klamm_base::tasks::{blocking, join_all};
use klamm_base::{ApiError, ErrorCode};
use klamm_broker::restores::Restores;
use klamm_controller::ControllerHandle;
use klamm_protocol::links::Setting;
use klamm_protocol::peer::{Purpose, VERSION};
use klamm_protocol::restores::{
    BeginRestoreRequest, DescribeRestoreRequest, DescribeRestoreResponse, RestoreTopicRequest,
    RestoreTopicResponse,
};

/// A node that takes longer is left out, so that it does not delay the others.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a request waits for the last uploads of a deleted topic, before its sender hears of them.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(3);
/// A restore appends whole parts.
const ROOM_IF_TIERED: u64 = 16 << 20;
const CLOSING_POLL: Duration = Duration::from_millis(50);
const MORE_ROOM: &str = "free some space, choose fewer replicas with --replicas, or keep the records in the bucket with --config local.retention.ms=1h. The files of a deleted topic go after a minute";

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

fn settings(configs: Overrides) -> Vec<Setting> {
    let all = configs.into_iter();
    all.map(|(key, value)| Setting { key, value }).collect()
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
            "The backup of {source} needs {path}, which is missing or damaged. Bring it back, choose another time with --at, or leave its records out with --accept-missing."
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
        let image = Arc::<MetadataImage>::clone(&self.broker.metadata.image());
        let registry_topic = self.broker.config().http.registry_topic.clone();
        if let Some(topic_id) = rules::check_names(&image, request, &registry_topic)? {
            return Ok(continued(&image, topic_id));
        }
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
        let found = Found::read(objects, &image, source, options, takes_own_name).await;
        let found = found.map_err(failed)?;
        let deleted = match found.origin {
            Origin::Deleted(id) => Some(id),
            Origin::Snapshot(..) => None,
        };
        let Some(rooms) = self.rooms_after_closing(deleted).await else {
            return Ok(RestoreTopicResponse {
                error_code: ErrorCode::InvalidRequest.code(),
                error_message: format!(
                    "The nodes are still uploading the end of {source}, or wait for its open transactions. `klamm cluster status` shows whether uploads fail, and `klamm transaction list` the transactions."
                ),
                is_closing: true,
                ..RestoreTopicResponse::default()
            });
        };
        let plan = found
            .plan(objects, &image, source, request.accepts_missing)
            .await;
        let plan = plan.map_err(failed)?;
        let planned = &plan.partitions;
        check_complete(request, planned)?;
        let configs = rules::new_configs(plan.configs.clone(), request);
        let nodes = image
            .staying_brokers()
            .filter(|it| image.is_active(it.id))
            .count();
        let goal = plan
            .replica_goal
            .unwrap_or_else(|| ReplicaGoal::assumed(plan.replicas));
        let mut begin = BeginRestoreRequest {
            name: request.name.clone(),
            source: source.clone(),
            source_id: plan.id,
            at_ms: plan.at,
            last_snapshot: plan.last_snapshot as i64,
            starts: planned.iter().map(|it| it.start).collect(),
            ends: planned.iter().map(|it| it.end).collect(),
            replication_factor: match request.replicas {
                0 => plan.replicas.min(nodes.max(1)) as i16,
                chosen => chosen,
            },
            configs: settings(configs.clone()),
            has_members: false,
            is_dry_run: true,
            replaces: request.replaces,
            accepts_missing: request.accepts_missing,
            is_of_deleted: deleted.is_some(),
            replica_goal: ReplicaGoal::code((request.replicas == 0).then_some(goal)),
        };
        // The controller validates the configs, which must precede their use here.
        let mut begun = controller.begin_restore(begin.clone()).await?;
        let config = TopicConfig::resolve(&self.broker.effective.settings(), &configs);
        // The records of a tiered topic leave the disks while it is restored.
        let mut bytes: u64 = planned.iter().map(PlannedPartition::bytes).sum();
        if config.is_tiered() && image.own_claim().is_some() {
            bytes = bytes.min(ROOM_IF_TIERED);
        }
        check_room(bytes, begun.replicas as usize, &rooms, MORE_ROOM).map_err(failed)?;
        let replaces = request.replaces && image.topic(&request.name).is_some();
        if let Some(why) = self.upload_failure().filter(|_| replaces) {
            return Err(refused(format!(
                "The present topic {} might be lost, because uploads fail: {why}. Restore the backup beside it with --as NAME, or delete the topic first.",
                request.name
            )));
        }
        if !request.is_dry_run {
            let had_name = request.name == *source || request.replaces;
            begin.has_members = had_name && self.may_have_members().await;
            begin.is_dry_run = false;
            begun = controller.begin_restore(begin).await?;
            let _ = timeout(CONTROLLER_TIMEOUT, self.broker.catch_up()).await;
        }
        Ok(RestoreTopicResponse {
            topic_id: begun.topic_id,
            replicas: begun.replicas,
            configs: settings(configs),
            exceeds_retention_bytes: planned
                .iter()
                .any(|it| rules::is_too_large(&config, it.bytes())),
            replaces,
            ..findings(&plan, &found)
        })
    }

    /// The room of each node. `None` while one of them may still upload the end of the `deleted` topic.
    async fn rooms_after_closing(&self, deleted: Option<TopicId>) -> Option<Vec<u64>> {
        let deadline = Instant::now() + CLOSING_TIMEOUT;
        let request = DescribeRestoreRequest {
            topic_id: deleted.unwrap_or_default(),
            is_local: true,
            is_before: true,
        };
        loop {
            let image = Arc::clone(&self.broker.metadata.image());
            let nodes = image
                .brokers()
                .values()
                .filter(|it| !it.fenced && it.holds_partitions());
            let answers = join_all(nodes.map(async |node| {
                if node.id == self.broker.id {
                    return Some(self.state_before_restore(request.topic_id).await);
                }
                self.ask_about_restore(node.id, &request).await
            }))
            .await;
            // A node that stays silent is fenced within seconds.
            let has_ended = |answer: &Option<DescribeRestoreResponse>| {
                answer.as_ref().is_some_and(|it| !it.is_closing)
            };
            if deleted.is_none() || answers.iter().all(has_ended) {
                let rooms = answers
                    .into_iter()
                    .map(|answer| u64::try_from(answer?.room).ok());
                return Some(rooms.map(|room| room.unwrap_or(u64::MAX)).collect());
            }
            if Instant::now() >= deadline {
                return None;
            }
            sleep(CLOSING_POLL).await;
        }
    }

    async fn state_before_restore(&self, source_id: TopicId) -> DescribeRestoreResponse {
        // A closing is known before the metadata shows the deletion.
        let has_topic = self
            .broker
            .metadata
            .image()
            .topic_by_id(source_id)
            .is_some();
        let is_closing = has_topic || self.is_closing(source_id);
        let broker = self.broker.clone();
        let room = blocking(move || broker.replicas.logs.background_room()).await;
        DescribeRestoreResponse {
            is_closing,
            room: room.map_or(-1, |room| room as i64),
            ..DescribeRestoreResponse::default()
        }
    }

    async fn may_have_members(&self) -> bool {
        let listing = async { self.topic_restores.client.get()?.list_groups().await.ok() };
        let groups = timeout(NODE_TIMEOUT, listing).await.ok().flatten();
        groups.is_none_or(|all| all.iter().any(|it| it.state != "Empty"))
    }

    async fn describe_restore(
        &self,
        request: &DescribeRestoreRequest,
    ) -> Result<DescribeRestoreResponse, ApiError> {
        let topic_id = request.topic_id;
        if request.is_before {
            return Ok(self.state_before_restore(topic_id).await);
        }
        if self.broker.metadata.image().restore_of(topic_id).is_none() {
            let _ = timeout(NODE_TIMEOUT, self.broker.catch_up()).await;
        }
        let image = Arc::<MetadataImage>::clone(&self.broker.metadata.image());
        let found = image.topic_by_id(topic_id).zip(image.restore_of(topic_id));
        let (topic, restore) = found.ok_or(ErrorCode::UnknownTopicId)?;
        let skipped = self
            .topic_restores
            .skipped
            .lock()
            .get(&topic_id)
            .map_or(0, HashSet::len);
        let mut all = DescribeRestoreResponse {
            skipped_objects: skipped as i32,
            is_complete: restore.is_complete(),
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
        let mut pending = restore.pending.iter();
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

    async fn ask_about_restore(
        &self,
        node: BrokerId,
        request: &DescribeRestoreRequest,
    ) -> Option<DescribeRestoreResponse> {
        let asking = async {
            let connection = self
                .broker
                .peers
                .connection(node, Purpose::Repair)
                .await
                .ok()?;
            connection.send_version(request, VERSION).await.ok()
        };
        let response = timeout(NODE_TIMEOUT, asking).await.ok().flatten();
        response.filter(|response| response.error_code == 0)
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
