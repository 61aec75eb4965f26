//! Decides whether a topic may be restored, and with which configs. Pure.

use klamm_base::audit::topic::AUDIT;
use klamm_base::config::{Overrides, TopicConfig};
use klamm_base::coordinator_topics;
use klamm_base::ids::TopicId;
use klamm_base::metadata::{MetadataImage, ResourceType};
use klamm_base::own_topics;
use klamm_base::topic_name::validate_topic_name;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::restores::RestoreTopicRequest;

pub(super) fn refused(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Returns the topic if an earlier request has begun its restore.
pub(super) fn check_names(
    image: &MetadataImage,
    request: &RestoreTopicRequest,
    registry_topic: &str,
) -> Result<Option<TopicId>, ApiError> {
    let (source, name) = (&request.source, &request.name);
    for topic in [source, name] {
        validate_topic_name(topic)?;
        if coordinator_topics::content(topic).is_some() {
            return Err(refused(format!(
                "Topic {topic} has the state of the cluster. Only `klamm backup restore` restores it."
            )));
        }
    }
    if name == AUDIT {
        return Err(refused(format!(
            "The name {AUDIT} is reserved for the audit log. Restore the backup beside it, with --as NAME."
        )));
    }
    if own_topics::is_own(name, registry_topic)
        && (name != source
            || image
                .topic(name)
                .is_some_and(|it| !image.is_being_restored(it.id)))
    {
        return Err(refused(format!(
            "Topic {name} has the schemas of the cluster, and is not replaced. Restore the backup beside it, with --as NAME."
        )));
    }
    let Some(topic) = image.topic(name) else {
        return Ok(None);
    };
    let earlier = image
        .restore_of(topic.id)
        .filter(|it| *it.source == **source);
    let remark = match earlier {
        Some(restore) if !restore.is_complete() => return Ok(Some(topic.id)),
        // A repeated command would bring back the topic that the first one has replaced.
        Some(_) if request.replaces && request.at_ms.is_none() && name == source => {
            let message = format!(
                "Topic {name} is restored already. To put another state in its place, choose it with --at; `klamm backup list` shows the times."
            );
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
        }
        _ if request.replaces => return Ok(None),
        Some(_) => ", and its restore is complete",
        None => "",
    };
    let message = format!(
        "Topic {name} already exists{remark}. To put the backup in its place, add --replace; the present topic can then be restored in turn. To restore the backup beside it, choose another name with --as NAME."
    );
    Err(ApiError::new(ErrorCode::TopicAlreadyExists, message))
}

pub(super) fn own_configs(image: &MetadataImage, topic: &str) -> Overrides {
    let own = image.configs().get(ResourceType::Topic, topic).iter();
    own.map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}

/// The configs of the new topic. Throttles name replicas that it does not have.
pub(super) fn new_configs(mut configs: Overrides, request: &RestoreTopicRequest) -> Overrides {
    configs.retain(|key, _| !key.ends_with(".replication.throttled.replicas"));
    configs.extend(
        request
            .configs
            .iter()
            .map(|it| (it.key.clone(), it.value.clone())),
    );
    configs
}

/// Whether retention may delete records of a partition with this size.
pub(super) fn is_too_large(config: &TopicConfig, bytes: u64) -> bool {
    config.cleanup_delete && u64::try_from(config.retention_bytes).is_ok_and(|limit| bytes > limit)
}
