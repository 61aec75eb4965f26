//! OffsetForLeaderEpoch v2–4: the end offset of a leader epoch in the leader's log. Clients and
//! followers use it to detect diverging logs (KIP-101, KIP-279, KIP-320).
//!
//! - v3: replica id
//! - v4: flexible
//!
//! The response has the largest epoch that is not above the requested one. If the requested epoch
//! is older than all known ones, it has epoch −1 and offset −1 without an error.

use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderTopic;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::{ClusterAction, Describe};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_replica::manager::ReplicaManager;

pub fn handle(
    cx: &Context,
    request: OffsetForLeaderEpochRequest,
) -> Reply<OffsetForLeaderEpochResponse> {
    // Followers of Kafka's protocol have a right on the cluster instead of the topics.
    let is_follower = cx.session.may_on_cluster(ClusterAction);
    let topics = request.topics.iter().map(|topic| {
        let allowed = match is_follower {
            true => Ok(()),
            false => cx.session.check(Describe, Topic, &topic.topic),
        };
        answer_topic(&cx.broker().replicas, topic, allowed)
    });
    Reply::Now(OffsetForLeaderEpochResponse::default().with_topics(topics.collect()))
}

fn answer_topic(
    replicas: &ReplicaManager,
    topic: &OffsetForLeaderTopic,
    allowed: Result<(), ErrorCode>,
) -> OffsetForLeaderTopicResult {
    let partitions = topic.partitions.iter().map(|asked| {
        let found = allowed
            .and_then(|()| replicas.partition_or_error(&topic.topic, asked.partition))
            .and_then(|p| p.end_of_epoch(asked.current_leader_epoch, asked.leader_epoch));
        let response = EpochEndOffset::default()
            .with_partition(asked.partition)
            .with_leader_epoch(-1)
            .with_end_offset(-1);
        match found {
            Ok(Some(end)) => response
                .with_leader_epoch(end.epoch)
                .with_end_offset(end.end_offset),
            Ok(None) => response,
            Err(code) => response.with_error_code(code.code()),
        }
    });
    OffsetForLeaderTopicResult::default()
        .with_topic(topic.topic.clone())
        .with_partitions(partitions.collect())
}
