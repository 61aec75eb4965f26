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
//! If no offset matches, the response has offset −1 and timestamp −1 without an error.

use std::collections::HashSet;

use futures_util::{StreamExt, stream};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use tokio::time::Instant;

use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::bucket::{PARALLEL_SEARCHES, SEARCH_TIMEOUT, Search};
use klamm_base::ErrorCode;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::tasks::workers::are_many_waiting;
use klamm_base::time::millis;
use klamm_replica::disk_queues::DiskWork;
use klamm_replica::isolation::Isolation;
use klamm_replica::manager::ReplicaManager;
use klamm_replica::partition::{Found, ListOffset, OffsetQuestion};
use klamm_replica::uploaded::UploadedRange;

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
    let timeout = match request.timeout_ms {
        ms @ 1.. => millis(ms),
        _ => SEARCH_TIMEOUT,
    };
    let replicas = &cx.broker().replicas;
    let partitions = request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .filter_map(|it| replicas.partition(&topic.name, it.partition_index))
    });
    // A search by timestamp may read records from the disk.
    let waits = blocks || (are_many_waiting() && partitions.clone().any(|it| it.is_stuck()));
    let queue = waits.then(|| {
        replicas
            .disk_queues
            .of(DiskWork::Search, partitions.map(|it| it.disk()))
    });
    let answer = move |replicas: &ReplicaManager| {
        let topics = request
            .topics
            .iter()
            .map(|topic| answer_topic(replicas, topic, version, isolation, &duplicates));
        let denied = denied.iter().map(|topic| deny(topic, version));
        let response = ListOffsetsResponse::default().with_topics(topics.chain(denied).collect());
        let further = blocks.then(|| searches_in_bucket(replicas, &request, &response));
        (response, further.unwrap_or_default())
    };
    let Some(queue) = queue else {
        return Reply::Now(answer(replicas).0);
    };
    let broker = cx.broker().clone();
    let deadline = Instant::now() + timeout;
    Reply::later(async move {
        let own = broker.clone();
        let (mut response, further) = queue.run(move || answer(&own.replicas)).await;
        let searches = stream::iter(further).map(|InBucket { at, range, search }| {
            let broker = broker.clone();
            async move { (at, broker.search_uploads(range, search, deadline).await) }
        });
        let mut results = searches.buffer_unordered(PARALLEL_SEARCHES);
        while let Some(((topic, partition), found)) = results.next().await {
            let answer = &mut response.topics[topic].partitions[partition];
            if found != Ok(None) {
                *answer = respond(answer.partition_index, found, version);
            }
        }
        response
    })
}

/// The rest of a search by time.
struct InBucket {
    /// The indexes of the topic and the partition in the response.
    at: (usize, usize),
    range: UploadedRange,
    search: Search,
}

/// `local` has the answers from the local records.
fn searches_in_bucket(
    replicas: &ReplicaManager,
    request: &ListOffsetsRequest,
    local: &ListOffsetsResponse,
) -> Vec<InBucket> {
    let mut searches = Vec::new();
    for (t, (topic, answers)) in request.topics.iter().zip(&local.topics).enumerate() {
        for (p, (asked, answer)) in topic.partitions.iter().zip(&answers.partitions).enumerate() {
            let search = match asked.timestamp {
                _ if answer.error_code != 0 => continue,
                MAX_TIMESTAMP => Search::Largest(answer.timestamp.max(0)),
                target @ 0.. => Search::AtOrAfter(target),
                _ => continue,
            };
            let partition = replicas.partition(&topic.name, asked.partition_index);
            let range = partition.and_then(|partition| partition.only_uploaded());
            let at = (t, p);
            searches.extend(range.map(|range| InBucket { at, range, search }));
        }
    }
    searches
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
        (EARLIEST, _) => Some(OffsetQuestion::Earliest),
        (EARLIEST_LOCAL, 8..) => Some(OffsetQuestion::EarliestLocal),
        (MAX_TIMESTAMP, 7..) => Some(OffsetQuestion::MaxTimestamp),
        (LATEST_TIERED, 9..) => Some(OffsetQuestion::LastUploaded),
        (EARLIEST_PENDING_UPLOAD, 11..) => Some(OffsetQuestion::NextUpload),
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
