//! ListOffsets v1–11: finds offsets: the earliest, the latest, or the first at or after a
//! timestamp.
//!
//! - v2: isolation level
//! - v4: leader epoch (KIP-320)
//! - v5: OFFSET_NOT_AVAILABLE
//! - v6: flexible
//! - v7: maximum timestamp (KIP-734)
//! - v8: earliest local offset (KIP-405)
//! - v9: last tiered offset (KIP-1005)
//! - v10: timeout (KIP-1075)
//! - v11: earliest pending upload (KIP-1023)
//!
//! klamm has no tiered storage: the earliest local offset is the earliest offset, and no offset is
//! tiered or pending. If no offset matches, the response has offset −1 and timestamp −1 without an
//! error.

use std::collections::HashSet;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_replica::isolation::Isolation;
use klamm_replica::manager::ReplicaManager;
use klamm_replica::partition::{Found, ListOffset, OffsetQuestion};

const LATEST: TimestampMs = -1;
const EARLIEST: TimestampMs = -2;
const MAX_TIMESTAMP: TimestampMs = -3;
const EARLIEST_LOCAL: TimestampMs = -4;
const LATEST_TIERED: TimestampMs = -5;
const EARLIEST_PENDING_UPLOAD: TimestampMs = -6;

pub fn handle(cx: &Context, mut request: ListOffsetsRequest) -> Reply<ListOffsetsResponse> {
    let version = cx.version();
    let isolation = if request.isolation_level == 1 {
        Isolation::ReadCommitted
    } else {
        Isolation::ReadUncommitted
    };
    let duplicates = duplicates(&request);
    let topics = std::mem::take(&mut request.topics);
    let (topics, denied) = cx
        .session
        .split(Describe, Topic, topics, |topic| &topic.name);
    request.topics = topics;
    let searches = |p: &ListOffsetsPartition| p.timestamp >= 0 || p.timestamp == MAX_TIMESTAMP;
    let blocks = request
        .topics
        .iter()
        .flat_map(|t| &t.partitions)
        .any(searches);
    let answer = move |replicas: &ReplicaManager| {
        let topics = request
            .topics
            .iter()
            .map(|topic| answer_topic(replicas, topic, version, isolation, &duplicates));
        let denied = denied.iter().map(|topic| deny(topic, version));
        ListOffsetsResponse::default().with_topics(topics.chain(denied).collect())
    };
    if !blocks {
        return Reply::Now(answer(&cx.broker().replicas));
    }
    // A search by timestamp may read records from the disk.
    let broker = cx.broker().clone();
    Reply::later(async move {
        match tokio::task::spawn_blocking(move || answer(&broker.replicas)).await {
            Ok(response) => response,
            Err(e) => std::panic::resume_unwind(e.into_panic()),
        }
    })
}

/// Partitions that are listed twice get an error, because the client could not assign the results
/// (`ListOffsetsRequest.duplicatePartitions`).
fn duplicates(request: &ListOffsetsRequest) -> HashSet<(String, i32)> {
    let mut seen = HashSet::new();
    let mut twice = HashSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            if !seen.insert((topic.name.as_str(), partition.partition_index)) {
                twice.insert((topic.name.to_string(), partition.partition_index));
            }
        }
    }
    twice
}

fn answer_topic(
    replicas: &ReplicaManager,
    topic: &ListOffsetsTopic,
    version: i16,
    isolation: Isolation,
    duplicates: &HashSet<(String, i32)>,
) -> ListOffsetsTopicResponse {
    let partitions = topic.partitions.iter().map(|asked| {
        let duplicate = !duplicates.is_empty()
            && duplicates.contains(&(topic.name.to_string(), asked.partition_index));
        let found = match question(asked.timestamp, version) {
            _ if duplicate => Err(ErrorCode::InvalidRequest),
            None => Err(ErrorCode::UnsupportedVersion),
            Some(question) => replicas
                .partition_or_error(&topic.name, asked.partition_index)
                .and_then(|p| {
                    p.list_offset(&ListOffset {
                        question,
                        isolation,
                        current_leader_epoch: asked.current_leader_epoch,
                    })
                }),
        };
        respond(asked.partition_index, found, version)
    });
    ListOffsetsTopicResponse::default()
        .with_name(topic.name.clone())
        .with_partitions(partitions.collect())
}

fn deny(topic: &ListOffsetsTopic, version: i16) -> ListOffsetsTopicResponse {
    let denied = Err(ErrorCode::TopicAuthorizationFailed);
    let partitions = topic.partitions.iter();
    let partitions = partitions.map(|asked| respond(asked.partition_index, denied, version));
    ListOffsetsTopicResponse::default()
        .with_name(topic.name.clone())
        .with_partitions(partitions.collect())
}

/// Converts a timestamp to a query. `None` if this version does not support it.
fn question(timestamp: TimestampMs, version: i16) -> Option<OffsetQuestion> {
    match (timestamp, version) {
        (LATEST, _) => Some(OffsetQuestion::Latest),
        (EARLIEST, _) | (EARLIEST_LOCAL, 8..) => Some(OffsetQuestion::Earliest),
        (MAX_TIMESTAMP, 7..) => Some(OffsetQuestion::MaxTimestamp),
        (LATEST_TIERED, 9..) | (EARLIEST_PENDING_UPLOAD, 11..) => Some(OffsetQuestion::Nowhere),
        (0.., _) => Some(OffsetQuestion::AtOrAfter(timestamp)),
        _ => None,
    }
}

fn respond(
    index: i32,
    found: Result<Option<Found>, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default()
        .with_partition_index(index)
        .with_offset(-1)
        .with_timestamp(-1);
    match found {
        Ok(Some(found)) => {
            let response = response
                .with_offset(found.offset)
                .with_timestamp(found.timestamp);
            if version >= 4 {
                response.with_leader_epoch(found.leader_epoch)
            } else {
                response
            }
        }
        Ok(None) => response,
        // Older clients do not know the code, and retry after this one (KIP-207).
        Err(ErrorCode::OffsetNotAvailable) if version < 5 => {
            response.with_error_code(ErrorCode::LeaderNotAvailable.code())
        }
        Err(code) => response.with_error_code(code.code()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_timestamps_need_their_versions() {
        let first_version =
            |timestamp| (1..=11).find(|version| question(timestamp, *version).is_some());
        let firsts: Vec<_> = (-7..=1).rev().map(first_version).collect();
        assert_eq!(
            firsts,
            [
                Some(1),
                Some(1),
                Some(1),
                Some(1),
                Some(7),
                Some(8),
                Some(9),
                Some(11),
                None
            ]
        );
    }
}
