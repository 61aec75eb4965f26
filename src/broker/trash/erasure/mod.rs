//! Erase: removes deleted data from all disks now, and names the places that may still have it.
//!
//! ```text
//! the asked node: empties the trash ─▶ each node: segments ─▶ other files, journal ─▶ dead letters, mirrors
//!                                   └▶ the bucket, which is only read
//! ```
//!
//! Invariant: a place that could not be checked is named as if it had the data.

mod dead_letters;
mod local;
mod target;

use std::sync::Arc;

pub use self::target::Target;
use crate::Broker;
use crate::cluster_view::topics::is_internal;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::metadata::{MetadataImage, Roles};
use klamm_base::tasks::join_all;
use klamm_base::topic_name::validate_topic_name;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::peer::{Purpose, VERSION};
use klamm_protocol::repair::ReplicaOffset;
use klamm_protocol::trash::{
    Cause, ERASE_TIMEOUT, EmptyTrashRequest, EraseRequest, EraseResponse, Remainder, TrashItem,
};

fn remainder(place: impl Into<String>, advice: impl Into<String>) -> Remainder {
    Remainder {
        place: place.into(),
        advice: advice.into(),
    }
}

impl Broker {
    pub(crate) async fn erase(
        self: &Arc<Self>,
        mut request: EraseRequest,
    ) -> Result<EraseResponse, ApiError> {
        let mut response = EraseResponse::default();
        if request.local_at.is_some() {
            response.remainders = self.erase_here(request).await;
            return Ok(response);
        }
        self.catch_up().await;
        let image = self.metadata.image().clone();
        self.check_erasure(&image, &request)?;
        request.topic_ids = match (&request.key, request.partitions.is_empty()) {
            (None, true) => {
                Vec::from_iter(trashed_with_name(&image, &request.topic).map(|it| it.topic_id))
            }
            (Some(_), true) => return Ok(response),
            (_, false) => Vec::from_iter(image.topic(&request.topic).map(|it| it.id)),
        };
        let target = Target::of(&request);
        let trash = trash_of(&image, &target);
        if !trash.items.is_empty() || !trash.records.is_empty() {
            response.emptied_topics = trash.items.len() as i32;
            self.empty_trash(Cause::Erased, trash).await?;
        }
        let image = self.metadata.image().clone();
        if target.ids.iter().any(|id| image.is_source_of_restore(*id)) {
            let why = "A restore is reading the topic. Wait until the restore ends, or delete the topic that it creates.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, why));
        }
        request.local_at = Some(image.offset());
        let nodes = image
            .brokers()
            .values()
            .filter(|it| it.roles != Roles::Controller);
        let of_nodes = join_all(nodes.map(|it| self.erase_at(it.id, &request)));
        let (of_nodes, of_bucket) = tokio::join!(of_nodes, self.left_in_bucket(&target));
        let all = of_nodes.into_iter().flatten().chain(of_bucket);
        for left in all.chain(left_in_trash(&image, &target)) {
            if !response.remainders.contains(&left) {
                response.remainders.push(left);
            }
        }
        Ok(response)
    }

    fn check_erasure(&self, image: &MetadataImage, request: &EraseRequest) -> Result<(), ApiError> {
        validate_topic_name(&request.topic)?;
        if image.klamm_version() < KLAMM_VERSION_0_7 {
            let why = "Erasing needs release 0.7 on all nodes. Finish the upgrade first.";
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, why));
        }
        if request.key.is_none() && request.partitions.is_empty() {
            return Ok(());
        }
        let topic = image
            .topic(&request.topic)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if request
            .partitions
            .iter()
            .any(|it| topic.partition(it.partition).is_none())
        {
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        }
        if request.key.is_none() {
            return Ok(());
        }
        let name = &request.topic;
        if is_internal(name)
            || self.is_audit_log(name)
            || *name == *self.config().http.registry_topic
        {
            let why =
                "The topic stores internal state of the cluster, so its keys cannot be erased.";
            return Err(ApiError::new(ErrorCode::InvalidTopicException, why));
        }
        if !self.effective.topic(image, name).cleanup_compact {
            let why = format!(
                "A key can be erased only in a compacted topic. `klamm topic delete-records {name} --offset OFFSET --permanent` erases all records before an offset."
            );
            return Err(ApiError::new(ErrorCode::InvalidRequest, why));
        }
        Ok(())
    }

    async fn erase_at(self: &Arc<Self>, node: BrokerId, request: &EraseRequest) -> Vec<Remainder> {
        if node == self.id {
            return self.erase_here(request.clone()).await;
        }
        let asking = async {
            let connection = self.peers.connection(node, Purpose::Erasure).await.ok()?;
            let response = connection
                .send_within(request, VERSION, ERASE_TIMEOUT)
                .await
                .ok()?;
            (response.error_code == 0).then_some(response.remainders)
        };
        let is_stopped = |image: &MetadataImage| image.broker(node).is_none_or(|it| it.fenced);
        let answer = tokio::select! {
            biased;
            _ = self.metadata.wait_until(is_stopped) => None,
            answer = asking => answer,
        };
        answer.unwrap_or_else(|| {
            let advice =
                "The node is stopped or does not answer. Start it, and repeat this command.";
            vec![remainder(format!("node {node}"), advice)]
        })
    }

    async fn left_in_bucket(&self, target: &Target) -> Option<Remainder> {
        self.metadata.image().bucket().claim()?;
        let found = match self.front.bucket.get() {
            Some(bucket) => bucket.object_with(target.clone()).await,
            None => Err("this node has no bucket configured".to_owned()),
        };
        let advice = match found {
            Ok(found) => format!(
                "The object {} has the data. Run `klamm backup purge`, which also deletes all restore points.",
                found?
            ),
            Err(error) => format!(
                "The bucket cannot be read: {error}. Repeat this command when `klamm backup status` shows no problem."
            ),
        };
        Some(remainder("the bucket", advice))
    }
}

fn trashed_with_name<'a>(
    image: &'a MetadataImage,
    name: &'a str,
) -> impl Iterator<Item = TrashItem> {
    let named = image
        .trashed_topics()
        .filter(move |(_, it)| &**it.name() == name);
    named.map(|(topic, deleted)| TrashItem {
        topic_id: topic.id,
        up_to_ms: deleted.since_ms,
    })
}

/// What must leave the trash.
fn trash_of(image: &MetadataImage, target: &Target) -> EmptyTrashRequest {
    let mut request = EmptyTrashRequest::default();
    match target.existing() {
        None => request.items.extend(trashed_with_name(image, &target.name)),
        Some(_) if target.key.is_some() => {}
        Some(topic_id) => request.records.extend(target.before.iter().map(
            |(partition, offset)| ReplicaOffset {
                topic_id,
                partition: *partition,
                offset: *offset,
            },
        )),
    }
    request
}

/// An earlier topic with the name has other offsets, but the same keys.
fn left_in_trash(image: &MetadataImage, target: &Target) -> Option<Remainder> {
    let name = &target.name;
    let has_namesake = target.key.is_some() && trashed_with_name(image, name).next().is_some();
    has_namesake.then(|| {
        let advice = format!("A deleted topic has the same name. Run `klamm topic delete {name} --deleted --permanent`.");
        remainder("the trash", advice)
    })
}
