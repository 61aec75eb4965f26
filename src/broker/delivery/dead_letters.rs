//! Writes the records that a group has given up to its dead-letter topic (KIP-1191).
//!
//! While that fails, the records stay incomplete. After a crash, a dead letter may be written twice.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{CreateTopicsRequest, ProduceRequest};
use tracing::warn;

use super::deliveries::GivenUp;
use super::letters::Template;
use super::owner::OwnerRights;
use super::partition::SharePartition;
use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::config::TopicConfig;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::tasks::{blocking, catching};
use klamm_base::time::millis;
use klamm_coordinator::group::record::owned;
use klamm_protocol::peer::Purpose;
use klamm_protocol::record::compression::{Codec, Compression};
use klamm_protocol::record::validate::validate;
use klamm_replica::fetch::read_one;
use klamm_replica::isolation::Isolation;
use klamm_replica::partition::Acks;
use klamm_replica::waiters::Signal;

const RETRY_AFTER: Duration = Duration::from_secs(1);
const TIMEOUT_MS: i32 = 10_000;
/// Bytes to read at a time.
const READ_BYTES: usize = 256 << 10;
/// The newest version with topic names.
const PRODUCE_VERSION: i16 = 12;

/// Runs as long as the partition.
pub(super) async fn send_all(broker: &Broker, source: &SharePartition) {
    let mut last_problem = None;
    loop {
        let waiting = source.archiving();
        if waiting.is_empty() {
            source.dead_letters.notified().await;
            continue;
        }
        match send_some(broker, source, waiting.into()).await {
            Ok(()) => last_problem = None,
            Err(problem) => {
                if last_problem.as_ref() != Some(&problem) {
                    warn!(group = %source.key.group, partition = %source.log.name(), "dead letters must wait: {problem}");
                }
                last_problem = Some(problem);
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// Sends the dead letters of the first waiting records, and completes these records.
async fn send_some(
    broker: &Broker,
    source: &SharePartition,
    waiting: Arc<[GivenUp]>,
) -> Result<(), String> {
    let complete_before = |end: Offset| {
        source.change(|deliveries| {
            for it in waiting.iter().take_while(|it| it.offsets.start < end) {
                deliveries.archived(it.offsets.start..it.offsets.end.min(end));
            }
        });
    };
    let config = broker
        .effective
        .share_group(&broker.metadata.image(), &source.key.group);
    let (name, source_topic) = (&*config.dead_letter_topic, source.log.name().topic.clone());
    // Dead letters of dead letters would never end.
    if name.is_empty() || name == &*source_topic {
        complete_before(Offset::MAX);
        return Ok(());
    }
    if broker.is_audit_log(name) {
        return Err(format!("{name} is the audit log; choose another topic"));
    }
    let rights = OwnerRights::of(broker, &config)?;
    rights.check_transfer(&source_topic, &config)?;
    let (partitions, topic) = prepare_topic(broker, name, &rights).await?;
    let first = waiting[0].offsets.start;
    let (records, start) = read(broker, source, first)
        .await
        .map_err(|error| format!("cannot read offset {first}: {error}"))?;
    let template = Template {
        key: source.key.clone(),
        topic: source_topic,
        copies: config.copies_dead_letters,
        max_bytes: max_batch_bytes(&topic),
        now: broker.record_time(),
    };
    let given_up = waiting.clone();
    let letters = catching(blocking(move || template.letters(&given_up, &records)))
        .await
        .map_err(|error| format!("cannot decode offset {first}: {error}"))?;
    let target = TopicPartition::new(name, source.key.partition % partitions);
    for batch in letters.batches {
        produce(broker, &target, &topic, batch.bytes)
            .await
            .map_err(|error| format!("cannot write to {target}: {error}"))?;
        broker
            .metrics
            .share
            .dead_letters_written(batch.count as u64);
        complete_before(batch.end);
    }
    complete_before(letters.end.max(start));
    Ok(())
}

/// The largest uncompressed batch that the topic accepts, whatever its content is.
fn max_batch_bytes(topic: &TopicConfig) -> usize {
    let max = topic.max_message_bytes.min(topic.segment_bytes).max(0) as usize;
    match Compression::of_topic(topic.compression, Codec::None).codec {
        Codec::None => max,
        // Random bytes grow when they are compressed, with Snappy by at most a sixth.
        _ => (max - max / 7).saturating_sub(64),
    }
}

/// The number of partitions and the configuration of a dead-letter topic, if it may be used.
async fn prepare_topic(
    broker: &Broker,
    name: &str,
    rights: &OwnerRights<'_>,
) -> Result<(i32, TopicConfig), String> {
    const ENABLE: &str = "errors.deadletterqueue.group.enable";
    let share = broker.config().share.clone();
    if !name.starts_with(&share.dead_letter_prefix) {
        return Err(format!(
            "topic {name} does not begin with errors.deadletterqueue.topic.name.prefix"
        ));
    }
    if share.creates_dead_letter_topics && broker.metadata.image().topic(name).is_none() {
        rights.check_creation(name)?;
        let configs = [(ENABLE, "true"), ("message.timestamp.type", "CreateTime")];
        let configs = configs.map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(key.into())
                .with_value(Some(value.into()))
        });
        let topic = CreatableTopic::default()
            .with_name(owned(name).into())
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_configs(configs.into());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        if broker.controller.create_topics(request).await.is_ok() {
            broker.catch_up().await;
        }
    }
    let image = broker.metadata.image();
    let topic = image
        .topic(name)
        .ok_or_else(|| format!("topic {name} does not exist; create it with {ENABLE}=true"))?;
    let config = broker.effective.topic(&image, name);
    match config.takes_dead_letters {
        true => Ok((topic.partitions.len() as i32, config)),
        false => Err(format!("topic {name} needs {ENABLE}=true")),
    }
}

/// The batches from an offset on. If that offset was deleted, no batches and the log start offset.
async fn read(
    broker: &Broker,
    source: &SharePartition,
    first: Offset,
) -> Result<(Bytes, Offset), ErrorCode> {
    let (signal, isolation) = (Arc::new(Signal::default()), Isolation::ReadUncommitted);
    let attempt = || {
        read_one(
            &broker.replicas,
            &source.log,
            first,
            READ_BYTES,
            isolation,
            Some(&signal),
        )
    };
    let mut read = attempt().await;
    // Records in the bucket take several downloads.
    while read.as_ref().is_ok_and(|read| read.records.is_empty())
        && tokio::time::timeout(RETRY_AFTER, signal.raised())
            .await
            .is_ok()
    {
        read = attempt().await;
    }
    match read {
        Err(ErrorCode::OffsetOutOfRange) => {
            let start = source.log.readable().map(|readable| readable.start);
            let start = start.filter(|start| first < *start);
            Ok((Bytes::new(), start.ok_or(ErrorCode::OffsetOutOfRange)?))
        }
        // The high watermark of a new leader can be below records that were delivered.
        Ok(read) if read.records.is_empty() => Err(ErrorCode::OffsetNotAvailable),
        read => Ok((read?.records, first)),
    }
}

/// Appends a batch with `acks=all`, on this node or another one.
async fn produce(
    broker: &Broker,
    target: &TopicPartition,
    config: &TopicConfig,
    batch: Bytes,
) -> Result<(), ErrorCode> {
    let leader = broker
        .leader_of(target)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if leader != broker.id {
        let data = PartitionProduceData::default()
            .with_index(target.partition)
            .with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(owned(&target.topic).into())
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        let sending = async {
            broker
                .peers
                .connection(leader, Purpose::DeadLetters)
                .await?
                .send_version(&request, PRODUCE_VERSION)
                .await
        };
        let response = sending.await.map_err(|_| ErrorCode::NetworkException)?;
        let result = response
            .responses
            .iter()
            .flat_map(|it| &it.partition_responses)
            .next();
        return ErrorCode::try_from_code(result.ok_or(ErrorCode::NetworkException)?.error_code)
            .map_or(Ok(()), Err);
    }
    let (partition, now) = (
        broker
            .replicas
            .partition_or_error(&target.topic, target.partition)?,
        broker.record_time(),
    );
    let appended = validate(Some(&batch), config, PRODUCE_VERSION, now)
        .and_then(|batch| partition.append_records_to_leader(&batch, None, Acks::All, now))
        .map_err(|refusal| refusal.code)?;
    broker
        .acknowledged(partition, appended, millis(TIMEOUT_MS))
        .await
}
