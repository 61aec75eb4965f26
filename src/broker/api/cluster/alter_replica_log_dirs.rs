//! AlterReplicaLogDirs v1–2: moves replicas of this broker to another of its log directories
//! (KIP-113). The response comes when the moves have started; DescribeLogDirs shows their progress.
//!
//! - v2: flexible

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::describe_log_dirs::absolute;
use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::upkeep::move_events;
use klamm_base::ErrorCode;
use klamm_base::events::Actor;
use klamm_base::ids::TopicPartition;
use klamm_base::tasks::blocking;
use klamm_storage::names::can_move;

/// The log directory for each partition, or why it cannot be used.
type Asked = BTreeMap<TopicPartition, Result<Uuid, ErrorCode>>;

pub fn handle(
    cx: &Context,
    request: AlterReplicaLogDirsRequest,
) -> Reply<AlterReplicaLogDirsResponse> {
    let broker = cx.broker().clone();
    let access = cx.check_api();
    let directories = directories(&broker);
    // If a partition occurs twice, its last entry counts.
    let mut asked = Asked::new();
    for dir in &request.dirs {
        let found = directories.get(&dir.path).copied();
        let directory = access.and(found.unwrap_or(Err(ErrorCode::LogDirNotFound)));
        for topic in &dir.topics {
            let name: Arc<str> = topic.name.as_str().into();
            let partitions = topic.partitions.iter();
            asked.extend(partitions.map(|n| (TopicPartition::new(name.clone(), *n), directory)));
        }
    }
    if access.is_err() {
        return Reply::Now(response(asked));
    }
    let by = cx.session.actor();
    // A later request of the connection may cancel these moves.
    Reply::alone(async move {
        let altered = blocking(move || alter(&broker, asked, &by));
        response(altered.await)
    })
}

/// The configured directories by the names that DescribeLogDirs gives them.
fn directories(broker: &Broker) -> BTreeMap<StrBytes, Result<Uuid, ErrorCode>> {
    let (config, logs) = (broker.config(), &broker.replicas.logs);
    let mut all = BTreeMap::new();
    for path in config.node.data_dirs().iter().map(Path::new) {
        let mut online = logs.directories().filter(|it| it.offline().is_none());
        let id = online.find(|it| it.path() == path).map(|it| it.id());
        all.insert(absolute(path), id.ok_or(ErrorCode::KafkaStorageError));
    }
    all
}

fn alter(broker: &Broker, mut asked: Asked, by: &Actor) -> Asked {
    let mut moves = BTreeMap::new();
    for (partition, result) in &mut asked {
        *result = match can_move(partition) {
            true => result.and_then(|to| check_replica(broker, partition, to)),
            false => Err(ErrorCode::InvalidTopicException),
        };
        moves.extend(result.ok().map(|to| (partition.clone(), to)));
    }
    let events = move_events::of_request(broker, &moves, by);
    let errors = broker.replicas.logs.request_moves(&moves);
    for (_, event) in events
        .into_iter()
        .filter(|(name, _)| !errors.contains_key(name))
    {
        broker.events().record(event);
    }
    let errors = errors.into_iter();
    asked.extend(errors.map(|(partition, code)| (partition, Err(code))));
    asked
}

/// Fails unless this broker has the replica. A replica that it gets later is created in `to`.
fn check_replica(broker: &Broker, name: &TopicPartition, to: Uuid) -> Result<Uuid, ErrorCode> {
    match broker.replicas.partition(&name.topic, name.partition) {
        Some(partition) if partition.is_offline() => Err(ErrorCode::KafkaStorageError),
        Some(_) => Ok(to),
        None => {
            broker.replicas.logs.prefer_directory(name.clone(), to);
            let image = broker.metadata.image();
            let topic = image.topic(&name.topic);
            Err(match topic.and_then(|it| it.partition(name.partition)) {
                Some(_) => ErrorCode::ReplicaNotAvailable,
                None => ErrorCode::UnknownTopicOrPartition,
            })
        }
    }
}

fn response(results: Asked) -> AlterReplicaLogDirsResponse {
    let results: Vec<_> = results.into_iter().collect();
    let topics = results
        .chunk_by(|(a, _), (b, _)| a.topic == b.topic)
        .map(|topic| {
            let partitions = topic.iter().map(|(name, result)| {
                AlterReplicaLogDirPartitionResult::default()
                    .with_partition_index(name.partition)
                    .with_error_code(result.err().map_or(0, |code| code.code()))
            });
            let name = StrBytes::from_string(topic[0].0.topic.to_string());
            AlterReplicaLogDirTopicResult::default()
                .with_topic_name(TopicName(name))
                .with_partitions(partitions.collect())
        });
    AlterReplicaLogDirsResponse::default().with_results(topics.collect())
}
