//! Plans a restore from the trash, and has the controller begin it.

use std::time::Duration;

use tokio::time::timeout;

use super::rules::{self, refused, settings};
use crate::Tier;
use klamm_base::ApiError;
use klamm_base::config::TopicConfig;
use klamm_base::config::retention::Retention;
use klamm_base::metadata::trash::Renaming;
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_controller::ControllerHandle;
use klamm_protocol::restores::{
    BeginRestoreRequest, BeginRestoreResponse, RestoreTopicRequest, RestoreTopicResponse, Scope,
};
use klamm_protocol::trash::TrashOffsets;

/// For numbers that are only shown.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

fn beginning(
    request: &RestoreTopicRequest,
    source: &TopicImage,
    scope: Scope,
) -> BeginRestoreRequest {
    BeginRestoreRequest {
        name: request.name.clone(),
        source: request.source.clone(),
        source_id: source.id,
        configs: request.configs.clone(),
        is_dry_run: request.is_dry_run,
        scope: scope as i8,
        ..BeginRestoreRequest::default()
    }
}

/// `offsets` is `None` if a leader has not answered.
fn response(
    begun: BeginRestoreResponse,
    source: &TopicImage,
    scope: Scope,
    offsets: Option<i64>,
) -> RestoreTopicResponse {
    RestoreTopicResponse {
        topic_id: begun.topic_id,
        partitions: source.partitions.len() as i32,
        replicas: begun.replicas,
        offsets: offsets.unwrap_or(-1),
        configs: begun.configs,
        reverted: begun.reverted,
        scope: scope as i8,
        ..RestoreTopicResponse::default()
    }
}

fn visible_offsets(partitions: &[TrashOffsets]) -> i64 {
    partitions
        .iter()
        .map(|it| it.log_end - it.visible_start)
        .sum()
}

impl Tier {
    pub(super) async fn restore_deleted_topic(
        &self,
        controller: &ControllerHandle,
        image: &MetadataImage,
        request: &RestoreTopicRequest,
        (topic, deleted): (&TopicImage, &Renaming),
    ) -> Result<RestoreTopicResponse, ApiError> {
        let (source, scope) = (&request.source, Scope::TrashedTopic);
        let present = image.topic(&request.name);
        let mut begin = BeginRestoreRequest {
            at_ms: deleted.since_ms,
            replaces: request.replaces,
            replaced_id: present.map(|it| it.id).unwrap_or_default(),
            ..beginning(request, topic, scope)
        };
        let offsets;
        let (mut replaced_offsets, mut readers) = (0, Vec::new());
        if present.is_none() && !(deleted.was_name_reused && request.name == *source) {
            offsets = self.count(topic, visible_offsets).await;
        } else {
            let Some(own) = self.broker.trash_offsets(topic).await else {
                return Ok(rules::waiting(format!(
                    "A partition of the deleted topic {source} has no leader that answers. `klamm cluster status` shows the nodes."
                )));
            };
            if own.iter().any(|it| it.stable_end < it.log_end) {
                return Ok(rules::waiting(format!(
                    "The deleted topic {source} has open transactions, or records that its replicas have yet to copy. `klamm transaction list` shows the transactions."
                )));
            }
            if let Some(present) = present {
                let (name, partitions) = (&present.name, own.len());
                let Some((theirs, is_queue)) = self
                    .broker
                    .trash_offsets(present)
                    .await
                    .zip(self.is_queue(name).await)
                else {
                    return Ok(rules::waiting(format!(
                        "A partition of topic {name}, or the coordinator of a group, does not answer. `klamm cluster status` shows the nodes."
                    )));
                };
                if let Some(why) = rules::obstacle_to_appending(&theirs, partitions, is_queue) {
                    return Err(refused(format!(
                        "The records of the existing topic {name} cannot be appended: {why}. Restore the deleted topic under another name, with --as NAME."
                    )));
                }
                replaced_offsets = visible_offsets(&theirs);
                readers = self.readers_of(name).await.unwrap_or_default();
            }
            offsets = Some(visible_offsets(&own));
            (begin.ends, begin.read_to) = own.iter().map(|it| (it.log_end, it.read_to)).unzip();
            begin.has_members = self.may_have_members().await;
        }
        let others = image
            .trashed_topics()
            .filter(|(it, other)| it.id != topic.id && other.name() == deleted.name());
        Ok(RestoreTopicResponse {
            at_ms: deleted.since_ms,
            complete_ms: deleted.since_ms,
            deleted_ms: Some(deleted.since_ms),
            other_deletions_ms: others.map(|(_, it)| it.since_ms).collect(),
            replaces: present.is_some(),
            replaced_offsets,
            readers,
            ..response(
                controller.begin_restore(begin).await?,
                topic,
                scope,
                offsets,
            )
        })
    }

    pub(super) async fn restore_deleted_records(
        &self,
        controller: &ControllerHandle,
        request: &RestoreTopicRequest,
        topic: &TopicImage,
    ) -> Result<RestoreTopicResponse, ApiError> {
        let hidden = |all: &[TrashOffsets]| all.iter().map(|it| it.visible_start - it.start).sum();
        let (offsets, scope) = (self.count(topic, hidden).await, Scope::TrashedRecords);
        let begun = controller
            .begin_restore(beginning(request, topic, scope))
            .await?;
        Ok(response(begun, topic, scope, offsets))
    }

    /// The copy gets the former retention, and no groups.
    pub(super) async fn copy_with_deleted_records(
        &self,
        controller: &ControllerHandle,
        image: &MetadataImage,
        request: &RestoreTopicRequest,
        topic: &TopicImage,
    ) -> Result<RestoreTopicResponse, ApiError> {
        let (name, scope) = (&topic.name, Scope::Copy);
        let Some(partitions) = self.broker.trash_offsets(topic).await else {
            return Ok(rules::waiting(format!(
                "A partition of topic {name} has no leader that answers. `klamm cluster status` shows the nodes."
            )));
        };
        if partitions.iter().any(|it| it.start < it.local_start) {
            return Err(refused(format!(
                "Some records of topic {name} are only in the bucket. Restore its deleted records in place, without --as, or copy a restore point with --at."
            )));
        }
        let mut configs = rules::own_configs(image, name);
        let default = Retention::of(&TopicConfig::resolve(
            &self.broker.effective.settings(),
            &Default::default(),
        ));
        if let Some((present, former)) = self.retention_change(image, topic) {
            for (key, value) in present.way_back(former, default) {
                configs.remove(key);
                configs.extend(value.map(|value| (key.to_owned(), value)));
            }
        }
        let mut begin = BeginRestoreRequest {
            at_ms: self.broker.record_time(),
            starts: partitions.iter().map(|it| it.start).collect(),
            ends: partitions.iter().map(|it| it.stable_end).collect(),
            replication_factor: rules::replication_factor(request),
            configs: settings(rules::new_configs(configs, request)),
            is_dry_run: true,
            ..beginning(request, topic, scope)
        };
        let replicas = controller.begin_restore(begin.clone()).await?.replicas;
        self.check_room(partitions.iter().map(|it| it.bytes as u64).sum(), replicas)
            .await?;
        begin.is_dry_run = request.is_dry_run;
        let offsets = partitions.iter().map(|it| it.stable_end - it.start).sum();
        Ok(RestoreTopicResponse {
            at_ms: begin.at_ms,
            complete_ms: begin.at_ms,
            is_without_groups: true,
            ..response(
                controller.begin_restore(begin).await?,
                topic,
                scope,
                Some(offsets),
            )
        })
    }

    /// The present and the former retention, while the change can be undone.
    pub(super) fn retention_change(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
    ) -> Option<(Retention, Retention)> {
        let present = Retention::of(&self.broker.effective.topic(image, &topic.name));
        Some((present, image.former_retention(topic, present)?))
    }

    async fn count(&self, topic: &TopicImage, sum: fn(&[TrashOffsets]) -> i64) -> Option<i64> {
        let partitions = timeout(COUNT_TIMEOUT, self.broker.trash_offsets(topic)).await;
        Some(sum(&partitions.ok()??))
    }

    /// Whether a share group reads the topic; `None` if that is unknown.
    async fn is_queue(&self, topic: &str) -> Option<bool> {
        let client = self.topic_restores.client.get()?;
        for group in client.share_groups().await.ok()? {
            let lags = client.share_offsets(&group).await.ok()?.lags;
            if lags.keys().any(|it| *it.topic == *topic) {
                return Some(true);
            }
        }
        Some(false)
    }

    async fn readers_of(&self, topic: &str) -> Option<Vec<String>> {
        let listing = self.topic_restores.client.get()?.readers();
        let mut all = timeout(2 * COUNT_TIMEOUT, listing).await.ok()?.ok()?;
        Some(all.remove(topic)?.groups.into_iter().collect())
    }

    pub(super) async fn may_have_members(&self) -> bool {
        let listing = async { self.topic_restores.client.get()?.list_groups().await.ok() };
        let groups = timeout(2 * COUNT_TIMEOUT, listing).await.ok().flatten();
        groups.is_none_or(|all| all.iter().any(|it| it.state != "Empty"))
    }
}
