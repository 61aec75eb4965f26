//! OffsetCommit v2–10: commits offsets of a group.
//!
//! - v5: no retention time (KIP-211)
//! - v6: leader epochs (KIP-320)
//! - v7: static members (KIP-345)
//! - v8: flexible
//! - v9: member epochs (KIP-848)
//! - v10: topic ids (KIP-516)
//!
//! Unknown partitions are rejected individually. The offsets of the others are stored with the
//! topic id, whatever the version, so they do not apply to a later topic with the same name.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::Ordering::Relaxed;

use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metadata::access::AclResourceType::{Group, Topic};
use klamm_coordinator::group::request::{CommitOutcome, Outsider, Sender};
use klamm_coordinator::group::shard::commit::refuse_commit;
use klamm_protocol::events::RESET_TAG;
use klamm_protocol::links::COPY_TAG;
use klamm_protocol::restores::RESTORE_TAG;

const TOPIC_IDS_SINCE: i16 = 10;
/// The default client id of Java's admin client begins with this, so also that of Kafka's tools.
const ADMIN_CLIENT: &str = "adminclient-";

pub fn handle(cx: &Context, mut request: OffsetCommitRequest) -> Reply<OffsetCommitResponse> {
    let version = cx.version();
    let image = cx.broker().metadata.image();
    if let Err(code) = cx.session.check(Read, Group, &request.group_id) {
        return Reply::Now(refuse_commit(&request, code));
    }
    let mut refused = Vec::new();
    let topics = std::mem::take(&mut request.topics);
    request.topics = topics
        .into_iter()
        .filter_map(|topic| known(cx.session, &image, topic, version, &mut refused))
        .collect();
    if request.topics.is_empty() {
        return Reply::Now(OffsetCommitResponse::default().with_topics(refused));
    }
    let broker = cx.broker().clone();
    let outsider = outsider(cx, &request);
    let group = request.group_id.0.clone();
    let answer = broker.groups.commit_offsets(version, request, outsider);
    Reply::later(async move {
        let CommitOutcome {
            mut response,
            missing_starts,
        } = answer.await;
        if !missing_starts.is_empty() {
            let committed = response.topics.iter().flat_map(|topic| {
                let stored = topic.partitions.iter().filter(|it| it.error_code == 0);
                stored.map(|it| (topic.topic_id, it.partition_index))
            });
            let committed = committed.collect();
            Box::pin(broker.store_starts(group, missing_starts, committed)).await;
        }
        let committed = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .filter(|partition| partition.error_code == 0);
        broker.metrics.groups.committed(committed.count() as u64);
        response
            .topics
            .iter_mut()
            .for_each(|topic| name_as_asked(topic, version));
        response.topics.extend(refused);
        response
    })
}

/// `None` if a member commits.
fn outsider(cx: &Context, request: &OffsetCommitRequest) -> Option<Outsider> {
    if request.generation_id_or_member_epoch >= 0 {
        return None;
    }
    let mut hasher = DefaultHasher::new();
    request.group_id.as_str().hash(&mut hasher);
    let group = hasher.finish();
    let previous_group = cx.session.committed_group.swap(group, Relaxed);
    let is_marked = request.unknown_tagged_fields.contains_key(&RESET_TAG);
    let is_copy = request.unknown_tagged_fields.contains_key(&COPY_TAG);
    let is_restore = request.unknown_tagged_fields.contains_key(&RESTORE_TAG);
    let sender = if is_restore && cx.session.node().is_some() {
        Sender::Restore
    } else if is_copy && cx.session.node().is_some() {
        Sender::Link
    } else if is_marked || cx.client_id().starts_with(ADMIN_CLIENT) {
        Sender::Tool
    } else if previous_group == group {
        Sender::Repeating
    } else {
        Sender::New
    };
    let by = cx.session.actor();
    Some(Outsider { by, sender })
}

/// The response has topic names or ids, like the request.
fn name_as_asked(topic: &mut OffsetCommitResponseTopic, version: i16) {
    if version >= TOPIC_IDS_SINCE {
        topic.name = TopicName::default();
    } else {
        topic.topic_id = TopicId::nil();
    }
}

/// Returns the partitions of a topic that exist, and rejects the others. Rejects all if the client
/// may not read the topic.
fn known(
    session: &Session,
    image: &MetadataImage,
    mut topic: OffsetCommitRequestTopic,
    version: i16,
    refused: &mut Vec<OffsetCommitResponseTopic>,
) -> Option<OffsetCommitRequestTopic> {
    let (found, code) = match version {
        TOPIC_IDS_SINCE.. => (image.live_topic(topic.topic_id), ErrorCode::UnknownTopicId),
        _ => (image.topic(&topic.name), ErrorCode::UnknownTopicOrPartition),
    };
    let name = match (found, version) {
        (Some(found), _) => Some(&*found.name),
        (None, TOPIC_IDS_SINCE..) => None,
        (None, _) => Some(&**topic.name),
    };
    let allowed = name.map_or(Ok(()), |name| session.check(Read, Topic, name));
    let found = allowed.and_then(|()| found.ok_or(code));
    let response = OffsetCommitResponseTopic::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic.topic_id);
    let refuse = |indexes: Vec<i32>, code: ErrorCode| {
        let partitions = indexes.into_iter().map(|index| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(code.code())
        });
        response.clone().with_partitions(partitions.collect())
    };
    let found = match found {
        Ok(found) => found,
        Err(code) => {
            let indexes = topic.partitions.iter().map(|p| p.partition_index);
            refused.push(refuse(indexes.collect(), code));
            return None;
        }
    };
    let (there, absent): (Vec<_>, Vec<_>) = topic
        .partitions
        .into_iter()
        .partition(|p| found.partition(p.partition_index).is_some());
    if !absent.is_empty() {
        refused.push(refuse(
            absent.iter().map(|p| p.partition_index).collect(),
            ErrorCode::UnknownTopicOrPartition,
        ));
    }
    topic.partitions = there;
    topic.topic_id = found.id;
    topic.name = TopicName(StrBytes::from_string(found.name.to_string()));
    (!topic.partitions.is_empty()).then_some(topic)
}
