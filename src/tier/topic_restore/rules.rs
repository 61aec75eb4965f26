//! Decides whether a topic may be restored, and with which configs. Pure.

use klamm_base::audit::topic::AUDIT;
use klamm_base::config::{Overrides, TopicConfig};
use klamm_base::coordinator_topics;
use klamm_base::ids::TopicId;
use klamm_base::metadata::trash::Renaming;
use klamm_base::metadata::{MetadataImage, ResourceType, TopicImage};
use klamm_base::own_topics;
use klamm_base::topic_name::validate_topic_name;
use klamm_base::words::plural;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::links::Setting;
use klamm_protocol::restores::{RestoreTopicRequest, RestoreTopicResponse};
use klamm_protocol::trash::TrashOffsets;

pub(super) fn refused(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// What the trash has for a request.
#[derive(Clone, Copy)]
pub(super) enum InTrash<'a> {
    Topic(&'a TopicImage, &'a Renaming),
    /// The topic exists, and has deleted records or a lowered retention.
    Records(&'a TopicImage),
}

/// A time names one deleted topic. Otherwise the last one counts, unless a restore has replaced it.
pub(super) fn find_in_trash<'a>(
    image: &'a MetadataImage,
    request: &RestoreTopicRequest,
    has_lower_retention: impl Fn(&TopicImage) -> bool,
) -> Option<InTrash<'a>> {
    let namesakes = image
        .trashed_topics()
        .filter(|(_, it)| **it.name() == *request.source);
    let deleted = namesakes
        .filter(|(_, it)| {
            request
                .at_ms
                .map_or(!it.is_replaced, |at| at == it.since_ms)
        })
        .max_by_key(|(_, it)| it.since_ms)
        .map(|(topic, deleted)| InTrash::Topic(topic, deleted));
    let present = image.topic(&request.source).filter(|topic| {
        let has_trims = topic.partitions.iter().any(|it| !it.trims().is_empty());
        request.at_ms.is_none() && !request.replaces && (has_trims || has_lower_retention(topic))
    });
    let records = present.map(|topic| InTrash::Records(topic));
    if request.name == request.source {
        records.or(deleted)
    } else {
        deleted.or(records)
    }
}

/// The running restore that an earlier request has begun.
pub(super) fn running_restore(
    image: &MetadataImage,
    request: &RestoreTopicRequest,
) -> Option<TopicId> {
    let id = image.topics().id_of(&request.name)?;
    let restore = image.restore_of(id)?;
    (!restore.is_complete() && *restore.source == *request.source).then_some(id)
}

/// Whether an earlier request like this one has restored the topic that has the name now.
pub(super) fn is_repeated(image: &MetadataImage, request: &RestoreTopicRequest) -> bool {
    let source = &*request.source;
    let is_restored = |id: TopicId| {
        image.restore_of(id).is_some_and(|it| *it.source == *source)
            || image
                .trash()
                .renaming(id)
                .is_some_and(|it| **it.name() == *source)
    };
    request.at_ms.is_none()
        && request.name == source
        && image.topics().id_of(source).is_some_and(is_restored)
}

/// The error for a name that neither the trash nor a backup has.
pub(super) fn not_found(image: &MetadataImage, request: &RestoreTopicRequest) -> ApiError {
    let source = &request.source;
    let has_others = image
        .trashed_topics()
        .any(|(_, it)| **it.name() == **source);
    refused(if has_others {
        format!(
            "Choose one of the deleted topics {source} with --at and its time from `klamm topic list --deleted`. Other times need a backup, which the cluster does not have."
        )
    } else if image.topic(source).is_some() {
        format!(
            "Topic {source} exists, and the trash has none of its records. An earlier state needs a backup, which the cluster does not have."
        )
    } else {
        format!(
            "The trash has no topic {source}, and the cluster has no backup. `klamm topic list --deleted` shows the trash, and `klamm cluster events` shows what was removed from it."
        )
    })
}

pub(super) fn check_names(
    image: &MetadataImage,
    request: &RestoreTopicRequest,
    in_trash: Option<InTrash<'_>>,
    registry_topic: &str,
) -> Result<(), ApiError> {
    let (source, name) = (&request.source, &request.name);
    for topic in [source, name] {
        validate_topic_name(topic)?;
        if coordinator_topics::content(topic).is_some() {
            return Err(refused(format!(
                "Topic {topic} stores internal state of the cluster. Only `klamm backup restore` restores it."
            )));
        }
    }
    if name == AUDIT {
        return Err(refused(format!(
            "The name {AUDIT} is reserved for the audit log. Restore it under another name, with --as NAME."
        )));
    }
    let present = image.topic(name);
    if own_topics::is_own(name, registry_topic) && (name != source || present.is_some()) {
        return Err(refused(format!(
            "Topic {name} stores the schemas of the cluster, and cannot be replaced. Restore it under another name, with --as NAME."
        )));
    }
    if present.is_none() {
        return Ok(());
    }
    let message = match in_trash {
        Some(InTrash::Records(_)) if name == source => return Ok(()),
        // A repeated command would replace the topic that the first one has restored.
        _ if is_repeated(image, request) => format!(
            "Topic {name} is restored already. To restore another state of it, use both --replace and --at, with a time from `klamm topic list --deleted` or `klamm backup list`."
        ),
        _ if request.replaces => return Ok(()),
        Some(InTrash::Topic(..)) => format!(
            "Topic {name} already exists. To put the deleted topic in its place, and append the records of the existing one, add --replace. To keep both topics, choose another name with --as NAME."
        ),
        Some(InTrash::Records(_)) => format!("Topic {name} already exists. Choose another name."),
        None => format!(
            "Topic {name} already exists. To put the backup in its place, add --replace; the existing topic then goes to the trash. To keep both topics, choose another name with --as NAME."
        ),
    };
    Err(ApiError::new(ErrorCode::TopicAlreadyExists, message))
}

/// Why the records of the `present` topic cannot be appended to a restored one with this many `partitions`, as the
/// end of a sentence.
pub(super) fn obstacle_to_appending(
    present: &[TrashOffsets],
    partitions: usize,
    is_queue: bool,
) -> Option<String> {
    if present.iter().all(|it| it.visible_start == it.log_end) {
        None
    } else if present.len() != partitions {
        Some(format!(
            "it has {}, and the deleted one has {partitions}, so keys would end up in the wrong partitions",
            plural(present.len() as i64, "partition")
        ))
    } else if present.iter().any(|it| it.visible_start < it.local_start) {
        Some("some of its records are only in the bucket".into())
    } else {
        is_queue.then(|| "a share group reads it, and would run its finished jobs again".into())
    }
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

pub(super) fn settings(configs: Overrides) -> Vec<Setting> {
    let all = configs.into_iter();
    all.map(|(key, value)| Setting { key, value }).collect()
}

/// By default, a copy gets the replicas of a new topic.
pub(super) fn replication_factor(request: &RestoreTopicRequest) -> i16 {
    if request.replicas == 0 {
        -1
    } else {
        request.replicas
    }
}

/// The response to a request that its sender should repeat.
pub(super) fn waiting(why: String) -> RestoreTopicResponse {
    RestoreTopicResponse {
        error_code: ErrorCode::InvalidRequest.code(),
        error_message: why,
        is_waiting: true,
        ..RestoreTopicResponse::default()
    }
}
