//! Translates Fetch requests and responses.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use kafka_protocol::messages::{BrokerId, FetchRequest, ProducerId, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::api::deduplicate::deduplicate;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
use klamm_replica::fetch::PartitionFetch;
use klamm_replica::fetch_session::{FetchPartition, FetchTopic, SessionRequest};
use klamm_replica::isolation::Isolation;

const TOPIC_IDS_SINCE: i16 = 13;
/// A repeated partition would be read and watched again each time. In a request with no more partitions
/// than this, looking for repetitions costs more than it can save.
const REPEATS_IGNORED: usize = 16;

pub(super) fn session_request(cx: &Context, request: FetchRequest) -> SessionRequest {
    let uses_topic_ids = cx.version() >= TOPIC_IDS_SINCE;
    let name_of = |name: &TopicName| match cx.broker().replicas.topic(name) {
        Some(topic) => topic.name().clone(),
        None => Arc::from(name.as_str()),
    };
    let topic = |name: &TopicName, id: TopicId| match uses_topic_ids {
        true => FetchTopic { id, name: None },
        false => FetchTopic {
            id: TopicId::nil(),
            name: Some(name_of(name)),
        },
    };
    let mut partitions =
        Vec::with_capacity(request.topics.iter().map(|t| t.partitions.len()).sum());
    for wanted in &request.topics {
        let topic = topic(&wanted.topic, wanted.topic_id);
        partitions.extend(wanted.partitions.iter().map(|p| FetchPartition {
            topic: topic.clone(),
            partition: p.partition,
            current_leader_epoch: p.current_leader_epoch,
            fetch_offset: p.fetch_offset,
            last_fetched_epoch: p.last_fetched_epoch,
            max_bytes: p.partition_max_bytes,
        }));
    }
    if partitions.len() > REPEATS_IGNORED {
        partitions = deduplicate(partitions, |it| (it.topic.clone(), it.partition));
    }
    let mut forgotten = Vec::new();
    for gone in &request.forgotten_topics_data {
        let topic = topic(&gone.topic, gone.topic_id);
        forgotten.extend(gone.partitions.iter().map(|p| (topic.clone(), *p)));
    }
    let (session_id, epoch) = match cx.version() {
        7.. => (request.session_id, request.session_epoch),
        _ => (0, -1),
    };
    SessionRequest {
        session_id,
        epoch,
        uses_topic_ids,
        partitions,
        forgotten,
    }
}

/// Encodes results in order. Results of one topic that follow each other share an entry.
pub(super) fn topic_responses<'a>(
    version: i16,
    results: impl Iterator<Item = (&'a FetchPartition, &'a PartitionFetch)>,
    isolation: Isolation,
) -> Vec<FetchableTopicResponse> {
    let mut topics: Vec<FetchableTopicResponse> = Vec::new();
    for (wanted, fetch) in results {
        let data = partition_data(version, wanted, fetch, isolation);
        match topics.last_mut().filter(|t| same_topic(t, &wanted.topic)) {
            Some(topic) => topic.partitions.push(data),
            None => topics.push(topic_response(&wanted.topic, data)),
        }
    }
    topics
}

fn topic_response(topic: &FetchTopic, first: PartitionData) -> FetchableTopicResponse {
    let response = FetchableTopicResponse::default().with_partitions(vec![first]);
    match &topic.name {
        Some(name) if topic.id.is_nil() => {
            response.with_topic(TopicName(StrBytes::from_string(name.to_string())))
        }
        _ => response.with_topic_id(topic.id),
    }
}

fn partition_data(
    version: i16,
    wanted: &FetchPartition,
    fetch: &PartitionFetch,
    isolation: Isolation,
) -> PartitionData {
    let data = PartitionData::default()
        .with_partition_index(wanted.partition)
        .with_aborted_transactions(None);
    let read = match fetch {
        PartitionFetch::Failed(code) => {
            let old = version <= 5 && *code == ErrorCode::KafkaStorageError;
            let code = if old {
                ErrorCode::NotLeaderOrFollower
            } else {
                *code
            };
            return data
                .with_error_code(code.code())
                .with_high_watermark(-1)
                .with_last_stable_offset(-1)
                .with_log_start_offset(-1)
                .with_records(Some(Bytes::new()));
        }
        PartitionFetch::Read(read) => read,
    };
    let mut data = data
        .with_high_watermark(read.high_watermark)
        .with_last_stable_offset(read.last_stable_offset)
        .with_log_start_offset(read.log_start_offset)
        .with_records(Some(read.records.clone()));
    if let Some(id) = read.preferred_replica {
        data.preferred_read_replica = BrokerId(id);
    }
    if let Some(end) = read.diverging {
        data.diverging_epoch = EpochEndOffset::default()
            .with_epoch(end.epoch)
            .with_end_offset(end.end_offset);
    }
    if isolation == Isolation::ReadCommitted {
        let aborted = read.aborted.iter().map(|txn| {
            AbortedTransaction::default()
                .with_producer_id(ProducerId(txn.producer_id))
                .with_first_offset(txn.first_offset)
        });
        data.aborted_transactions = Some(aborted.collect());
    }
    data
}

fn same_topic(response: &FetchableTopicResponse, topic: &FetchTopic) -> bool {
    match topic.id.is_nil() {
        false => response.topic_id == topic.id,
        true => topic.name.as_deref() == Some(response.topic.as_str()),
    }
}
