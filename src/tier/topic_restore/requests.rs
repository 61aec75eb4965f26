//! RestoreTopic and DescribeRestore, on the node that gets them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::time::timeout;

use super::rules::{self, Ages, refused};
use crate::restore::{self, Plan, PlannedPartition, RestoreError, Wish};
use crate::{CONTROLLER_TIMEOUT, Tier};
use klamm_base::config::{Overrides, Settings, TopicConfig};
use klamm_base::ids::{BrokerId, TimestampMs, TopicId};
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::tasks::blocking;
use klamm_base::{ApiError, ErrorCode};
use klamm_broker::restores::Restores;
use klamm_controller::{ClusterSettings, ControllerHandle};
use klamm_protocol::links::Setting;
use klamm_protocol::peer::{Purpose, VERSION};
use klamm_protocol::restores::{
    BeginRestoreRequest, DescribeRestoreRequest, DescribeRestoreResponse, RestoreTopicRequest,
    RestoreTopicResponse,
};

/// A node that takes longer is left out, so that it does not delay the others.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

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

/// Fails unless the backup has all records of these partitions.
fn check_complete(source: &str, planned: &[&PlannedPartition]) -> Result<(), ApiError> {
    if let Some(path) = planned.iter().find_map(|it| it.missing.first()) {
        return Err(refused(format!(
            "The backup of {source} needs {path}, which is missing or damaged. Bring it back, or choose another time with --at."
        )));
    }
    if planned.iter().all(|it| !it.is_uploaded && !it.has_backup()) {
        return Err(refused(format!(
            "Topic {source} has no backup, because its uploads were switched off."
        )));
    }
    Ok(())
}

impl Tier {
    pub(crate) fn attach_restores(self: &Arc<Self>) {
        let _ = (self.broker.front.restores).set(Box::new(Entrance(Arc::downgrade(self))));
    }

    pub(super) async fn plan_topic(
        &self,
        topic: &str,
        at: Option<TimestampMs>,
        last_snapshot: Option<u64>,
    ) -> Result<Plan, RestoreError> {
        let wish = Wish {
            at,
            topics: vec![topic.to_owned()],
            finds_deleted: true,
            last_snapshot,
            ..Wish::default()
        };
        restore::plan(self.objects()?.clone(), wish, Arc::new(|_| ())).await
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
        if let Err(why) = self.objects() {
            return Err(refused(format!(
                "Node {} cannot read a backup: {why}.",
                self.broker.id
            )));
        }
        let source = &request.source;
        // A later time would let the nodes find different records.
        let at = request.at_ms.map(|at| at.min(self.broker.record_time()));
        let plan = self
            .plan_topic(source, at, None)
            .await
            .map_err(|error| match error {
                RestoreError::Refused { problem, advice } => {
                    refused(format!("{problem}; {advice}"))
                }
                error => refused(error.to_string()),
            })?;
        let backup = &plan.snapshot.image;
        let original = backup
            .topic(source)
            .expect("a plan has the topics of its wish");
        let planned = plan
            .partitions
            .iter()
            .filter(|it| it.folder.topic_id == original.id);
        let planned: Vec<&PlannedPartition> = planned.collect();
        check_complete(source, &planned)?;
        if planned.iter().any(|it| it.restore_end.is_some()) {
            return Err(refused(format!(
                "Topic {source} was itself being restored at the restore point before that time. Choose another time with --at."
            )));
        }
        let last_snapshot = plan
            .snapshot_name
            .max(plan.point_name.unwrap_or(plan.snapshot_name));
        let configs = rules::new_configs(backup, request);
        let offsets = planned.iter().map(|it| it.end - it.start).sum();
        let replicas = original
            .partitions
            .iter()
            .map(|it| it.settled_replicas())
            .max();
        let nodes = image
            .brokers()
            .keys()
            .filter(|id| image.is_active(**id))
            .count();
        let mut begin = BeginRestoreRequest {
            name: request.name.clone(),
            source: source.clone(),
            source_id: original.id,
            at_ms: plan.at,
            last_snapshot: last_snapshot.number as i64,
            starts: planned.iter().map(|it| it.start).collect(),
            ends: planned.iter().map(|it| it.end).collect(),
            replication_factor: replicas
                .filter(|it| *it <= nodes)
                .map_or(-1, |it| it as i16),
            configs: settings(configs.clone()),
            has_members: false,
            is_dry_run: true,
        };
        // The controller validates the configs, which must precede their use here.
        let mut begun = controller.begin_restore(begin.clone()).await?;
        let times = || planned.iter().flat_map(|it| it.retained_since());
        let ages = Ages {
            oldest_ms: times().min().unwrap_or(TimestampMs::MAX),
            newest_ms: times().max().unwrap_or(TimestampMs::MAX),
        };
        let defaults = ClusterSettings::of(self.broker.id, &Settings::default(), &image).settings;
        let config = TopicConfig::resolve(&defaults, &configs);
        let expired_before_ms =
            rules::expired_before(&config, request, ages, self.broker.record_time())?;
        if !request.is_dry_run {
            begin.has_members = request.name == *source && self.may_have_members().await;
            begin.is_dry_run = false;
            begun = controller.begin_restore(begin).await?;
            let _ = timeout(CONTROLLER_TIMEOUT, self.broker.catch_up()).await;
        }
        Ok(RestoreTopicResponse {
            topic_id: begun.topic_id,
            at_ms: plan.at,
            partitions: planned.len() as i32,
            replicas: begun.replicas,
            offsets,
            configs: settings(configs),
            expired_before_ms,
            exceeds_retention_bytes: planned
                .iter()
                .any(|it| rules::is_too_large(&config, it.bytes())),
            other_deletions_ms: plan.other_deletions.clone(),
            complete_ms: planned.iter().map(|it| it.complete_ms).min().unwrap_or(0),
            has_later_commits: planned.iter().any(|it| it.aborts_from.is_some()),
            ..RestoreTopicResponse::default()
        })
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
        if self.broker.metadata.image().restore_of(topic_id).is_none() {
            let _ = timeout(NODE_TIMEOUT, self.broker.catch_up()).await;
        }
        let image = Arc::<MetadataImage>::clone(&self.broker.metadata.image());
        let found = image.topic_by_id(topic_id).zip(image.restore_of(topic_id));
        let (topic, restore) = found.ok_or(ErrorCode::UnknownTopicId)?;
        let mut all = DescribeRestoreResponse {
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
        let others = image
            .brokers()
            .values()
            .filter(|it| it.id != self.broker.id && !it.fenced);
        let answers = join_all(others.map(|node| self.ask_about_restore(node.id, topic_id))).await;
        for part in answers.into_iter().flatten() {
            // A client may use the topic on any node as soon as the command has ended.
            all.is_complete &= part.is_complete;
            all.copied += part.copied;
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
        topic_id: TopicId,
    ) -> Option<DescribeRestoreResponse> {
        let request = DescribeRestoreRequest {
            topic_id,
            is_local: true,
        };
        let asking = async {
            let connection = self
                .broker
                .peers
                .connection(node, Purpose::Repair)
                .await
                .ok()?;
            connection.send_version(&request, VERSION).await.ok()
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
