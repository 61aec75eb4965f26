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
use klamm_base::config::topic::{Flush, TopicConfig};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::tasks::{blocking, catching};
use klamm_base::time::millis;
use klamm_base::topic_name::validate_topic_name;
use klamm_coordinator::group::record::owned;
use klamm_protocol::peer::Purpose;
use klamm_protocol::record::compression::{Codec, Compression};
use klamm_protocol::record::validate::validate;
use klamm_replica::fetch::read_one;
use klamm_replica::isolation::Isolation;
use klamm_replica::partition::Acks;
use klamm_replica::waiters::Signal;

const ENABLE: &str = "errors.deadletterqueue.group.enable";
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
                    warn!(group = %source.key.group, partition = %source.log.name(), "cannot write dead letters yet: {problem}");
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
    let source_topic = source.log.name().topic.clone();
    // Dead letters of dead letters would never end.
    let name = config.dead_letter_topic_of(&source.key.group);
    let Some(name) = &name.filter(|name| **name != *source_topic) else {
        complete_before(Offset::MAX);
        return Ok(());
    };
    // The readers of a topic that nobody has chosen may lack the right to read the records.
    let is_chosen = config.chosen_dead_letter_topic().is_some();
    let copies = is_chosen && config.copies_dead_letters;
    if is_chosen {
        let rights = OwnerRights::of(broker, &config)?;
        rights.check_transfer(&source_topic, name, copies)?;
        broker.check_dead_letter_topic(name)?;
        if broker.metadata.image().topic(name).is_none() {
            rights.check_creation(name)?;
        }
    }
    let (partitions, topic) = prepare_topic(broker, name, is_chosen).await?;
    let first = waiting[0].offsets.start;
    let (records, start) = read(broker, source, first)
        .await
        .map_err(|error| format!("cannot read offset {first}: {error}"))?;
    let template = Template {
        key: source.key.clone(),
        topic: source_topic,
        copies,
        max_bytes: max_batch_bytes(&topic),
        now: broker.record_time(),
    };
    let given_up = waiting.clone();
    let letters = catching(blocking(move || template.letters(&given_up, &records)))
        .await
        .map_err(|error| format!("cannot decode offset {first}: {error}"))?;
    let target = TopicPartition::new(&**name, source.key.partition % partitions);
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

impl Broker {
    /// Fails with advice if a topic that a user has chosen cannot take dead letters.
    pub(crate) fn check_dead_letter_topic(&self, name: &str) -> Result<(), String> {
        let (image, share) = (self.metadata.image(), &self.config().share);
        if self.is_audit_log(name) {
            return Err(format!("topic {name} is the audit log; choose another one"));
        }
        if !name.starts_with(&share.dead_letter_prefix) {
            return Err(format!(
                "the name {name} must begin with `{}`, the value of errors.deadletterqueue.topic.name.prefix",
                share.dead_letter_prefix
            ));
        }
        validate_topic_name(name)
            .map_err(|_| format!("{name:?} is not a valid name of a topic"))?;
        let config = self.effective.topic(&image, name);
        Err(match image.topic(name) {
            None if share.creates_dead_letter_topics => return Ok(()),
            None => format!(
                "topic {name} does not exist; create it with `klamm topic create {name} --config {ENABLE}=true`"
            ),
            Some(_) if !config.takes_dead_letters => format!(
                "topic {name} does not accept dead letters; run `klamm topic alter {name} --config {ENABLE}=true`"
            ),
            Some(_) if config.cleanup_compact => format!(
                "topic {name} is compacted, so it would reject or remove dead letters; choose one with cleanup.policy=delete"
            ),
            Some(_) => return Ok(()),
        })
    }
}

/// The number of partitions and the configuration of a dead-letter topic. Creates it if it is missing.
async fn prepare_topic(
    broker: &Broker,
    name: &str,
    is_chosen: bool,
) -> Result<(i32, TopicConfig), String> {
    if broker.metadata.image().topic(name).is_none() {
        let configs = [
            (ENABLE, "true"),
            ("cleanup.policy", "delete"),
            ("message.timestamp.type", "CreateTime"),
        ];
        // A job ends when its letter is acknowledged, so the letter must be as durable as any queue.
        let default = broker.effective.topic(&broker.metadata.image(), name).flush;
        let flush = (default == Flush::Background).then_some(("flush", "auto"));
        let configs = configs.into_iter().chain(flush).map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(key.into())
                .with_value(Some(value.into()))
        });
        let topic = CreatableTopic::default()
            .with_name(owned(name).into())
            .with_num_partitions(if is_chosen { -1 } else { 1 })
            .with_replication_factor(-1)
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        if let Ok(response) = broker.controller.create_topics(request).await {
            broker.catch_up().await;
            let refusal = response.topics.into_iter().find_map(|it| it.error_message);
            if let Some(why) = refusal.filter(|_| broker.metadata.image().topic(name).is_none()) {
                return Err(format!("cannot create topic {name}: {why}"));
            }
        }
    }
    let image = broker.metadata.image();
    let missing = || format!("cannot create topic {name}, because no controller answers");
    let partitions = image.topic(name).ok_or_else(missing)?.partitions.len();
    Ok((partitions as i32, broker.effective.topic(&image, name)))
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
