//! OffsetDelete v0: deletes committed offsets of partitions that the group does not consume
//! (KIP-496). This API is never flexible.

use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ErrorCode;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::AclOperation::{Delete, Read};
use klamm_base::metadata::access::AclResourceType::{Group, Topic};

pub fn handle(cx: &Context, mut request: OffsetDeleteRequest) -> Reply<OffsetDeleteResponse> {
    if let Err(code) = cx.session.check(Delete, Group, &request.group_id) {
        return Reply::Now(OffsetDeleteResponse::default().with_error_code(code.code()));
    }
    let image = cx.broker().metadata.image();
    let mut refused = Vec::new();
    let topics = std::mem::take(&mut request.topics);
    request.topics = topics
        .into_iter()
        .filter_map(|topic| known(cx.session, &image, topic, &mut refused))
        .collect();
    let answer = cx
        .broker()
        .groups
        .delete_offsets(request, cx.session.actor());
    Reply::later(async move {
        let mut response = answer.await;
        if response.error_code == 0 {
            response.topics.extend(refused);
        }
        response
    })
}

/// Returns the partitions of a topic that exist, and rejects the others. Rejects all if the client
/// may not read the topic.
fn known(
    session: &Session,
    image: &MetadataImage,
    mut topic: OffsetDeleteRequestTopic,
    refused: &mut Vec<OffsetDeleteResponseTopic>,
) -> Option<OffsetDeleteRequestTopic> {
    let allowed = session.check(Read, Topic, &topic.name);
    let found = allowed.is_ok().then(|| image.topic(&topic.name)).flatten();
    let code = allowed.err().unwrap_or(ErrorCode::UnknownTopicOrPartition);
    let exists = |index: i32| found.is_some_and(|t| t.partition(index).is_some());
    let (there, absent): (Vec<_>, Vec<_>) = topic
        .partitions
        .into_iter()
        .partition(|p| exists(p.partition_index));
    if !absent.is_empty() {
        let partitions = absent.iter().map(|p| {
            OffsetDeleteResponsePartition::default()
                .with_partition_index(p.partition_index)
                .with_error_code(code.code())
        });
        let response = OffsetDeleteResponseTopic::default().with_name(topic.name.clone());
        refused.push(response.with_partitions(partitions.collect()));
    }
    topic.partitions = there;
    (!topic.partitions.is_empty()).then_some(topic)
}
