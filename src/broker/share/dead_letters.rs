//! Writes the records that a group has given up to its dead-letter topic (KIP-1191).
//!
//! While that fails, the records stay incomplete. After a crash, a dead letter may be written twice.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{CreateTopicsRequest, ProduceRequest};
use tracing::warn;

use super::deliveries::GivenUp;
use super::partition::SharePartition;
use crate::base::ErrorCode;
use crate::base::ids::{Offset, TimestampMs, TopicPartition};
use crate::base::time::millis;
use crate::broker::Broker;
use crate::config::TopicConfig;
use crate::coordinator::group::record::owned;
use crate::peer::Purpose;
use crate::record::builder::BatchBuilder;
use crate::record::compression::Codec;
use crate::record::owned::{Record, decode};
use crate::record::validate::validate;
use crate::replica::acknowledgement::{AcknowledgementWait, Unacknowledged};
use crate::replica::fetch::read_one;
use crate::replica::isolation::Isolation;
use crate::replica::partition::Acks;

/// The names of the headers that klamm adds begin with this.
pub const HEADER_PREFIX: &str = "__dlq.errors.";

const RETRY_AFTER: Duration = Duration::from_secs(1);
const TIMEOUT_MS: i32 = 10_000;
/// Bytes to read at a time.
const READ_BYTES: usize = 256 << 10;
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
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
        match send_some(broker, source, &waiting).await {
            Ok(end) => {
                last_problem = None;
                source.change(|deliveries| {
                    for it in waiting.iter().filter(|it| it.offsets.start < end) {
                        deliveries.archived(it.offsets.start..it.offsets.end.min(end));
                    }
                });
            }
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

/// Sends one batch. Returns the offset before which all waiting records are done.
async fn send_some(
    broker: &Broker,
    source: &SharePartition,
    waiting: &[GivenUp],
) -> Result<Offset, String> {
    let config = broker
        .effective
        .share_group(&broker.metadata.image(), &source.key.group);
    let name = &*config.dead_letter_topic;
    // Dead letters of dead letters would never end.
    if name.is_empty() || name == &*source.log.name().topic {
        return Ok(Offset::MAX);
    }
    let (partitions, topic) = prepare_topic(broker, name).await?;
    let mut letters = Letters {
        source,
        batch: BatchBuilder::new(Codec::None),
        max_bytes: topic.max_message_bytes.max(0) as usize,
        now: broker.record_time(),
    };
    let (mut originals, mut end) = match config.copies_dead_letters {
        true => read_originals(source, waiting).await?,
        false => (BTreeMap::new(), Offset::MAX),
    };
    for (offset, why) in waiting
        .iter()
        .flat_map(|it| it.offsets.clone().map(move |offset| (offset, it)))
    {
        if offset >= end || !letters.add(offset, why, originals.remove(&offset)) {
            end = offset;
            break;
        }
    }
    let count = letters.batch.len();
    let target = TopicPartition::new(name, source.key.partition % partitions);
    produce(broker, &target, &topic, letters.batch.build())
        .await
        .map_err(|error| format!("cannot write to {target}: {error}"))?;
    broker.metrics.share.dead_letters_written(count as u64);
    Ok(end)
}

/// The number of partitions and the configuration of a dead-letter topic, if it may be used.
async fn prepare_topic(broker: &Broker, name: &str) -> Result<(i32, TopicConfig), String> {
    const ENABLE: &str = "errors.deadletterqueue.group.enable";
    let share = broker.config().share.clone();
    if !name.starts_with(&share.dead_letter_prefix) {
        return Err(format!(
            "topic {name} does not begin with errors.deadletterqueue.topic.name.prefix"
        ));
    }
    if share.creates_dead_letter_topics && broker.metadata.image().topic(name).is_none() {
        let enable = CreatableTopicConfig::default()
            .with_name(ENABLE.into())
            .with_value(Some("true".into()));
        let topic = CreatableTopic::default()
            .with_name(owned(name).into())
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_configs(vec![enable]);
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

/// The first waiting records that still exist, and the offset up to which they were looked for.
async fn read_originals(
    source: &SharePartition,
    waiting: &[GivenUp],
) -> Result<(BTreeMap<Offset, Record>, Offset), String> {
    let first = waiting[0].offsets.start;
    let (mut found, mut end) = (BTreeMap::new(), first + 1);
    let records = match read_one(&source.log, first, READ_BYTES, Isolation::ReadUncommitted).await {
        Err(ErrorCode::OffsetOutOfRange) => return Ok((found, end)),
        read => {
            read.map_err(|error| format!("cannot read offset {first}: {error}"))?
                .records
        }
    };
    let is_waiting = |offset| {
        let at = waiting.partition_point(|it| it.offsets.end <= offset);
        waiting
            .get(at)
            .is_some_and(|it| it.offsets.contains(&offset))
    };
    let mut bytes = 0;
    // Clients reject damaged batches. Their dead letters have no copy.
    for batch in decode(&records, DECOMPRESSED_BYTES_MAX).map_while(Result::ok) {
        end = end.max(batch.header.next_offset());
        for record in batch.records().map_while(Result::ok) {
            bytes += size(&record);
            if is_waiting(record.offset) {
                found.insert(record.offset, record);
            }
        }
        if bytes > READ_BYTES {
            break;
        }
    }
    Ok((found, end))
}

/// Most bytes that a record takes in a batch.
fn size(record: &Record) -> usize {
    let field = |bytes: Option<&Bytes>| 5 + bytes.map_or(0, Bytes::len);
    let headers = record
        .headers
        .iter()
        .map(|(key, value)| field(Some(key)) + field(value.as_ref()));
    20 + field(record.key.as_ref()) + field(record.value.as_ref()) + headers.sum::<usize>()
}

struct Letters<'a> {
    source: &'a SharePartition,
    batch: BatchBuilder,
    max_bytes: usize,
    now: TimestampMs,
}

impl Letters<'_> {
    /// Returns `false` if the batch is full. A record that is too large by itself is not copied.
    fn add(&mut self, offset: Offset, why: &GivenUp, original: Option<Record>) -> bool {
        let message = match why.is_rejected {
            true => "Offset rejected by client.",
            false => "Offset delivery count exceeded the threshold.",
        };
        let SharePartition { key, log, .. } = self.source;
        let context = [
            ("topic", log.name().topic.to_string()),
            ("partition", key.partition.to_string()),
            ("offset", offset.to_string()),
            ("group", key.group.to_string()),
            ("delivery.count", why.count.to_string()),
            ("message", message.to_owned()),
        ];
        let context = context
            .map(|(name, value)| (format!("{HEADER_PREFIX}{name}").into(), Some(value.into())));
        let mut letter = original.unwrap_or_default();
        // A producer must not be able to choose where the record is sent back to.
        letter
            .headers
            .retain(|(name, _)| !name.starts_with(HEADER_PREFIX.as_bytes()));
        letter.headers.extend(context.clone());
        if self.batch.uncompressed_size() + size(&letter) > self.max_bytes {
            if !self.batch.is_empty() {
                return false;
            }
            letter = Record {
                headers: context.into(),
                ..Record::default()
            };
        }
        let headers = letter
            .headers
            .iter()
            .map(|(name, value)| (&**name, value.as_deref()));
        self.batch.push(
            self.now,
            letter.key.as_deref(),
            letter.value.as_deref(),
            headers,
        );
        true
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
    let Some(offset) = appended.commits_at else {
        return Ok(());
    };
    let wait = AcknowledgementWait::new(vec![(
        (),
        Unacknowledged {
            partition,
            acks: Acks::All,
            led_since: appended.led_since,
            offset,
        },
    )]);
    let failures = wait
        .acknowledged(millis(TIMEOUT_MS), || broker.is_cut_off())
        .await;
    failures.first().map_or(Ok(()), |(_, error)| Err(*error))
}
