//! OffsetFetch v1–10: the committed offsets of groups.
//!
//! - v2: null topics mean all, top-level error
//! - v5: leader epochs (KIP-320)
//! - v6: flexible
//! - v7: require stable offsets (KIP-447)
//! - v8: several groups (KIP-709)
//! - v9: member epochs (KIP-848)
//! - v10: topic ids (KIP-516)
//!
//! A partition without a committed offset has offset −1 and no error. If it was empty or absent when the group first
//! committed in its topic, it has the offset of its first record instead (decision 0079).

use std::collections::HashSet;
use std::future::ready;
use std::sync::Arc;

use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::api::deduplicate::deduplicate;
use crate::api::reply::{Pending, Reply};
use crate::api::session::{Context, Session};
use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::{Group, Topic};
use klamm_base::tasks::join_many;
use klamm_coordinator::group::shard::fetch::group_error;

const GROUPS_SINCE: i16 = 8;
const TOPIC_IDS_SINCE: i16 = 10;

pub fn handle(cx: &Context, request: OffsetFetchRequest) -> Reply<OffsetFetchResponse> {
    if !names_deleted_topic(&cx.broker().metadata.image(), &request) {
        return answer(cx, request, true);
    }
    // The client may have learned of a restore from another node. With −1, it would reset its position.
    let (session, header) = (cx.session.clone(), cx.header.clone());
    Reply::Postponed(Box::pin(async move {
        let is_current = session.broker.catch_up_with_trash().await;
        let (session, header) = (&session, &header);
        answer(&Context { session, header }, request, is_current)
    }))
}

fn names_deleted_topic(image: &MetadataImage, request: &OffsetFetchRequest) -> bool {
    let single = request.topics.iter().flatten().map(|it| &it.name);
    let of_groups = request
        .groups
        .iter()
        .flat_map(|it| it.topics.iter().flatten());
    let mut names = single.chain(of_groups.map(|it| &it.name));
    !image.trash().is_empty()
        && names.any(|name| {
            image.topic(name).is_none() && image.trash().formerly_named(name).next().is_some()
        })
}

fn answer(
    cx: &Context,
    request: OffsetFetchRequest,
    is_current: bool,
) -> Reply<OffsetFetchResponse> {
    let version = cx.version();
    let broker = cx.broker();
    let require_stable = request.require_stable;
    let mut groups = match version {
        GROUPS_SINCE.. => deduplicate(request.groups, |group| group.group_id.clone()),
        _ => vec![single_group(request)],
    };
    groups.iter_mut().for_each(name_once);
    let image = broker.metadata.image();
    let mut refused = Vec::with_capacity(groups.len());
    let mut answers = Vec::with_capacity(groups.len());
    for mut group in groups {
        if let Err(code) = cx.session.check(Describe, Group, &group.group_id) {
            let response = OffsetFetchResponseGroup::default()
                .with_group_id(group.group_id)
                .with_error_code(code.code());
            refused.push(Vec::new());
            answers.push(Box::pin(ready(response)) as Pending<_>);
            continue;
        }
        refused.push(if version >= TOPIC_IDS_SINCE {
            name_topics(&image, &mut group)
        } else {
            identify_topics(&image, &mut group);
            Vec::new()
        });
        let denied = take_denied(cx.session, &mut group);
        let obstacle = if broker.may_be_replaced() {
            // The next coordinator may have newer offsets. With these, records would be processed twice.
            Some(ErrorCode::NotCoordinator)
        } else {
            (!is_current || awaits_restore(&image, &group))
                .then_some(ErrorCode::CoordinatorLoadInProgress)
        };
        let answer = match obstacle {
            Some(code) => Box::pin(ready(group_error(&group, code, version))) as Pending<_>,
            None => broker
                .groups
                .fetch_offsets(version, group, require_stable, image.clone()),
        };
        answers.push(match cx.session.is_limited() {
            true => visible(cx.session.clone(), answer, denied),
            false => answer,
        });
    }
    let session = cx.session.clone();
    Reply::later(async move {
        let mut groups = join_many(answers).await;
        for group in &mut groups {
            session.broker.raise_starts(group).await;
        }
        if version < GROUPS_SINCE {
            return single_response(groups.remove(0), version);
        }
        if version < TOPIC_IDS_SINCE {
            let topics = groups.iter_mut().flat_map(|group| &mut group.topics);
            topics.for_each(|topic| topic.topic_id = TopicId::nil());
        } else {
            let image = session.broker.metadata.image();
            for (group, refused) in groups
                .iter_mut()
                .zip(refused)
                .filter(|(group, _)| group.error_code == 0)
            {
                group.topics.iter_mut().for_each(|topic| {
                    topic.topic_id = image.topics().id_of(&topic.name).unwrap_or_default();
                    topic.name = TopicName::default();
                });
                // A committed offset of a deleted topic has no topic id, so the response omits it.
                group.topics.retain(|topic| !topic.topic_id.is_nil());
                group.topics.extend(refused);
            }
        }
        OffsetFetchResponse::default().with_groups(groups)
    })
}

/// Whether a restore has yet to commit offsets for these topics. Without them, a consumer would skip or repeat
/// records.
fn awaits_restore(image: &MetadataImage, group: &OffsetFetchRequestGroup) -> bool {
    let mut restores = group.topics.iter().flatten();
    restores.any(|topic| {
        image
            .restore_of(topic.topic_id)
            .is_some_and(|it| !it.has_offsets)
    })
}

/// Removes the topics that the client may not see. Returns their errors.
fn take_denied(
    session: &Session,
    group: &mut OffsetFetchRequestGroup,
) -> Vec<OffsetFetchResponseTopics> {
    let Some(topics) = &mut group.topics else {
        return Vec::new();
    };
    let (allowed, denied) =
        session.split(Describe, Topic, std::mem::take(topics), |topic| &topic.name);
    *topics = allowed;
    let denied = denied.into_iter().map(|topic| {
        let code = ErrorCode::TopicAuthorizationFailed;
        refuse(&topic, code)
            .with_name(topic.name)
            .with_topic_id(topic.topic_id)
    });
    denied.collect()
}

/// Removes the topics that the client may not see from a response with all topics, and adds the
/// denied ones to the others.
fn visible(
    session: Arc<Session>,
    answer: Pending<OffsetFetchResponseGroup>,
    denied: Vec<OffsetFetchResponseTopics>,
) -> Pending<OffsetFetchResponseGroup> {
    Box::pin(async move {
        let mut group = answer.await;
        let is_visible =
            |topic: &OffsetFetchResponseTopics| session.may_quietly(Describe, Topic, &topic.name);
        group.topics.retain(is_visible);
        if group.error_code == 0 {
            group.topics.extend(denied);
        }
        group
    })
}

fn refuse(topic: &OffsetFetchRequestTopics, code: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(*index)
            .with_committed_offset(-1)
            .with_error_code(code.code())
    });
    OffsetFetchResponseTopics::default().with_partitions(partitions.collect())
}

/// Removes duplicate partitions.
fn name_once(group: &mut OffsetFetchRequestGroup) {
    let mut seen = HashSet::new();
    for topic in group.topics.iter_mut().flatten() {
        topic
            .partition_indexes
            .retain(|index| seen.insert((topic.topic_id, topic.name.clone(), *index)));
    }
}

/// Replaces topic ids by names. Unknown ids are removed and get an error in the response.
fn name_topics(
    image: &MetadataImage,
    group: &mut OffsetFetchRequestGroup,
) -> Vec<OffsetFetchResponseTopics> {
    let mut refused = Vec::new();
    let Some(topics) = &mut group.topics else {
        return refused;
    };
    topics.retain_mut(|topic| match image.live_topic(topic.topic_id) {
        Some(found) => {
            topic.name = TopicName(StrBytes::from_string(found.name.to_string()));
            true
        }
        None => {
            let response = refuse(topic, ErrorCode::UnknownTopicId);
            refused.push(response.with_topic_id(topic.topic_id));
            false
        }
    });
    refused
}

/// Adds the topic ids. A coordinator that was not running when a topic was deleted still has its
/// offsets, and they must not apply to a new topic with the same name.
fn identify_topics(image: &MetadataImage, group: &mut OffsetFetchRequestGroup) {
    for topic in group.topics.iter_mut().flatten() {
        topic.topic_id = image.topics().id_of(&topic.name).unwrap_or_default();
    }
}

fn single_group(request: OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| {
            OffsetFetchRequestTopics::default()
                .with_name(topic.name)
                .with_partition_indexes(topic.partition_indexes)
        });
        topics.collect()
    });
    OffsetFetchRequestGroup::default()
        .with_group_id(request.group_id)
        .with_topics(topics)
}

/// The response before version 8: a single group. Its error is at the top level since version 2,
/// and in every partition before.
fn single_response(group: OffsetFetchResponseGroup, version: i16) -> OffsetFetchResponse {
    let topics = group.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|p| {
            let partition = OffsetFetchResponsePartition::default()
                .with_partition_index(p.partition_index)
                .with_committed_offset(p.committed_offset)
                .with_metadata(p.metadata)
                .with_error_code(if version < 2 && group.error_code != 0 {
                    group.error_code
                } else {
                    p.error_code
                });
            if version >= 5 {
                partition.with_committed_leader_epoch(p.committed_leader_epoch)
            } else {
                partition
            }
        });
        OffsetFetchResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    let response = OffsetFetchResponse::default().with_topics(topics.collect());
    if version >= 2 {
        response.with_error_code(group.error_code)
    } else {
        response
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use klamm_base::metadata::RecordBatch;
    use klamm_base::metadata::testing::{claim, replay_all, topic};

    #[test]
    fn topics_are_identified_for_versions_without_ids() {
        let RecordBatch { mut records, .. } = claim(1);
        records.push(topic(5, "new"));
        let batch = RecordBatch {
            records,
            ..claim(1)
        };
        let image = replay_all(MetadataImage::default(), &[batch]);
        let topics = ["new", "deleted"].map(|name| {
            OffsetFetchRequestTopics::default()
                .with_name(TopicName(StrBytes::from_static_str(name)))
                .with_partition_indexes(vec![0])
        });
        let mut group = OffsetFetchRequestGroup::default().with_topics(Some(topics.into()));
        identify_topics(&image, &mut group);
        let ids: Vec<Uuid> = group.topics.iter().flatten().map(|t| t.topic_id).collect();
        assert_eq!(ids, [Uuid::from_u128(5), Uuid::nil()]);
    }
}
