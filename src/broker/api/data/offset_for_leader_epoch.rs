//! OffsetForLeaderEpoch v2–4: the end offset of a leader epoch in the leader's log. Clients and
//! followers use it to detect diverging logs (KIP-101, KIP-279, KIP-320).
//!
//! - v3: replica id
//! - v4: flexible
//!
//! The response has the largest epoch that is not above the requested one. An epoch before all local
//! ones is returned as it is, and its end is searched in the bucket. If the requested epoch is later than all
//! known ones, the response has epoch −1 and offset −1 without an error.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderTopic;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use tokio::time::Instant;

use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::bucket::PARALLEL_SEARCHES;
use crate::epoch_search::{EpochSearch, SearchKey};
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::metadata::access::AclOperation::{ClusterAction, Describe};
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_replica::manager::ReplicaManager;
use klamm_replica::partition::Partition;
use klamm_replica::uploaded::UploadedRange;

/// Short, because the client's fetches wait behind the response. Its next request continues the search.
const SEARCH_TIME: Duration = Duration::from_secs(2);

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
    let mut response = OffsetForLeaderEpochResponse::default().with_topics(topics.collect());
    let searches = searches_in_bucket(&cx.broker().replicas, &response);
    if searches.is_empty() {
        return Reply::Now(response);
    }
    let broker = cx.broker().clone();
    let deadline = Instant::now() + SEARCH_TIME;
    Reply::later(async move {
        let searches = stream::iter(searches).map(|(at, search)| {
            let broker = broker.clone();
            async move { (at, search.run(&broker, deadline).await) }
        });
        let mut results = searches.buffer_unordered(PARALLEL_SEARCHES);
        while let Some(((topic, partition), end)) = results.next().await {
            let answer = &mut response.topics[topic].partitions[partition];
            match end {
                Ok(end) => answer.end_offset = answer.end_offset.min(end),
                Err(code) => *answer = unknown(answer.partition).with_error_code(code.code()),
            }
        }
        response
    })
}

/// An epoch that may end before the local records.
struct InBucket {
    key: SearchKey,
    range: UploadedRange,
    search: EpochSearch,
}

impl InBucket {
    fn new(partition: &Partition, epoch: LeaderEpoch) -> Option<Self> {
        let (first, latest) = partition.with_log(|log| {
            let epochs = log.epochs();
            epochs.first().copied().zip(epochs.last().copied())
        })??;
        // After the epochs, so that it includes what has left the disk meanwhile.
        let range = partition.only_uploaded()?;
        let later = [first.epoch, range.manifest.end_epoch];
        let mut search = EpochSearch::new(epoch, range.offsets.clone(), later)?;
        // A remembered search must also hold after more records have left the disk.
        search.found = Some((first.epoch, first.start_offset));
        let key = SearchKey {
            topic_id: range.topic_id,
            partition: range.partition.partition,
            latest_epoch: latest.epoch,
            asked_epoch: epoch,
        };
        Some(Self { key, range, search })
    }

    async fn run(self, broker: &Broker, deadline: Instant) -> Result<Offset, ErrorCode> {
        let known = broker.epoch_searches.lock().get(self.key);
        let mut search = known.unwrap_or(self.search);
        let start = self.range.offsets.start;
        let result = broker
            .search_epoch(self.range, &mut search, || deadline)
            .await;
        let (_, end) = search.found.expect("it began with the first local epoch");
        broker.epoch_searches.lock().remember(self.key, search);
        result.map(|()| end.max(start))
    }
}

/// Each search has the indexes of its topic and partition in `local`, the answers from the local logs.
fn searches_in_bucket(
    replicas: &ReplicaManager,
    local: &OffsetForLeaderEpochResponse,
) -> Vec<((usize, usize), InBucket)> {
    let mut searches = Vec::new();
    for (t, topic) in local.topics.iter().enumerate() {
        let answers = topic.partitions.iter().enumerate();
        for (p, answer) in answers.filter(|(_, it)| it.leader_epoch >= 0) {
            let partition = replicas.partition(&topic.topic, answer.partition);
            let search = partition.and_then(|it| InBucket::new(&it, answer.leader_epoch));
            searches.extend(search.map(|it| ((t, p), it)));
        }
    }
    searches
}

fn unknown(partition: i32) -> EpochEndOffset {
    EpochEndOffset::default()
        .with_partition(partition)
        .with_leader_epoch(-1)
        .with_end_offset(-1)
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
        let response = unknown(asked.partition);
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
