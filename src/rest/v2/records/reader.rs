//! Fetches records with the rights of a caller and fills pages with them, within the memory that all
//! readers of a node share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout_at};

use super::page::{Chunk, Page, Pause, Wanted};
use crate::v2::common::{kafka_error, try_again};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_client::Consumer;
use klamm_client::consumer::{ConsumerOptions, Polled, fetch_once, memory_of};
use klamm_client::offsets::IsolationLevel;
use klamm_registry::{Parsed, Registry};
use klamm_web::{
    Caller, Error, Exceeded, LentClient, Pool, ResponseMemory, Share, Threads, part_of_memory,
};

/// Longest time for which a call waits for records.
pub const LONGEST_WAIT: Duration = Duration::from_secs(20);
/// Longest time for which a fetch waits. The last fetch of a reader delays the next one on its connection.
const FETCH_WAIT: Duration = Duration::from_millis(200);
/// How long a page that has enough records waits for those of other brokers.
const LINGER: Duration = Duration::from_millis(10);
/// Size of a fetch from one broker, and of its decoded records.
const FETCH_BYTES: usize = 1 << 20;
/// Larger records only cost a further fetch.
const USUAL_RECORD_BYTES: usize = 1 << 10;
/// Largest decompressed batch.
const BATCH_BYTES: usize = 32 << 20;
/// Most chunks that are converted at the same time.
const CONVERSIONS: usize = 4;

/// The offset of the next record in each partition.
pub type Positions = BTreeMap<TopicPartition, Offset>;

/// What all readers of a node share.
pub struct Resources {
    pub registry: Option<Arc<Registry>>,
    /// The bytes of readers between two calls.
    idle: Arc<Pool>,
    conversions: Threads,
}

/// After an error or a cancelled read, it must not be used again.
pub struct Reader {
    consumer: Consumer,
    lent: LentClient,
    /// After the records that are in pages.
    pub positions: Positions,
    /// Records that did not fit into the last page.
    rest: Option<Chunk>,
}

/// When a page that is not full is returned.
pub struct Wait {
    pub deadline: Instant,
    /// Earlier, if its keys and values have this size.
    pub min_bytes: usize,
    /// Earlier, if all partitions are read up to this offset.
    pub end: Offset,
}

pub enum Read {
    /// A JSON array.
    Records(Bytes),
    /// A position is outside the log.
    OutOfRange(TopicPartition),
}

impl Resources {
    pub fn new(registry: Option<Arc<Registry>>) -> Arc<Self> {
        Arc::new(Self {
            registry,
            idle: Pool::new(part_of_memory(16, 128 << 20)),
            conversions: Threads::new(CONVERSIONS),
        })
    }

    /// The memory to keep a reader until the next call; `None` if too many others are kept.
    pub fn admit_idle(&self, caller: &Caller, reader: &Reader) -> Option<Share> {
        let rest = reader.rest.as_ref().map_or(0, memory_of_chunk);
        // Its connections keep the buffers of the last response, too.
        let bytes = rest.max(FETCH_BYTES) + FETCH_BYTES + reader.consumer.expected_bytes();
        self.idle.take(&caller.session, bytes).ok()
    }

    /// The inner error is one that another attempt would meet again.
    async fn schema(
        &self,
        caller: &Caller,
        wanted: &Wanted,
    ) -> Result<Result<Parsed, Error>, Error> {
        let Some(registry) = &self.registry else {
            return Ok(Err(Error::new(404, "schema.registry.enable is false")));
        };
        let (id, subject) = (wanted.id, wanted.subject());
        match registry.schema(caller, id, Some(&subject)).await {
            Err(error) if error.status().is_server_error() => Err(try_again(format!(
                "cannot look up the schema {id}: {}",
                error.message
            ))),
            found => Ok(found),
        }
    }

    /// Moves records from the chunk to the page until a pause other than for a schema.
    async fn convert(
        &self,
        caller: &Caller,
        mut page: Page,
        mut chunk: Chunk,
    ) -> Result<(Page, Chunk, Option<Pause>), Error> {
        loop {
            let converting = self.conversions.run(move || {
                let pause = page.append(&mut chunk).err();
                (page, chunk, pause)
            });
            let pause;
            (page, chunk, pause) = converting.await?;
            let Some(Pause::Needs(wanted)) = pause else {
                return Ok((page, chunk, pause));
            };
            match self.schema(caller, &wanted).await? {
                // The record is not at fault, so the error must not advise to skip it.
                Err(error) if error.status() == 403 && page.format.needs_schemas() => {
                    return Err(error);
                }
                found => page.schemas.insert(wanted, found),
            };
        }
    }
}

impl Reader {
    /// `longest_wait` is the longest time for which a call will wait for new records.
    pub fn new(
        caller: &Caller,
        positions: Positions,
        isolation: IsolationLevel,
        longest_wait: Duration,
    ) -> Self {
        let options = options(isolation, longest_wait);
        let lent = caller.lend_client();
        let mut consumer = Consumer::new(lent.client.clone(), options);
        consumer.assign(positions.clone());
        Self {
            consumer,
            lent,
            positions,
            rest: None,
        }
    }

    /// For a reader of one partition: fetches about `count` records from the leader that this node knows, without the
    /// look-ups of a consumer. Returns the end of the partition, or `None` if that has brought no records.
    pub async fn prefetch(
        &mut self,
        caller: &Caller,
        isolation: IsolationLevel,
        count: usize,
    ) -> Option<Offset> {
        let (partition, offset) = self
            .positions
            .first_key_value()
            .map(|(it, offset)| (it.clone(), *offset))?;
        let topic = caller
            .node
            .broker()
            .metadata
            .image()
            .topic(&partition.topic)?
            .clone();
        let leader = topic
            .partitions
            .get(partition.partition as usize)
            .filter(|it| it.has_leader())?
            .leader;
        let options = ConsumerOptions {
            partition_max_bytes: count.saturating_mul(USUAL_RECORD_BYTES).min(FETCH_BYTES) as i32,
            max_records: count,
            ..options(isolation, Duration::ZERO)
        };
        let (fetched, end) = fetch_once(
            &self.lent.client,
            (leader, topic.id),
            (partition, offset),
            &options,
        )
        .await?;
        self.consumer.seek(&fetched.partition, fetched.position);
        self.rest = Some(Chunk {
            partition: fetched.partition,
            records: fetched.records.into(),
            end: fetched.position,
        });
        Some(end)
    }

    /// A record that cannot be converted ends the page. If it is the first, the error has `advice` about it.
    pub async fn read(
        &mut self,
        resources: &Resources,
        caller: &Caller,
        mut page: Page,
        mut wait: Wait,
        advice: fn(&TopicPartition, Offset) -> String,
    ) -> Result<Read, Error> {
        let mut memory = caller.begin_response();
        while !page.is_full() {
            let chunk = match self.rest.take() {
                Some(rest) => rest,
                None => match timeout_at(wait.deadline, self.consumer.poll()).await {
                    Err(_) => break,
                    Ok(polled) => match polled.map_err(kafka_error)? {
                        Polled::Records(fetched) => Chunk {
                            partition: fetched.partition,
                            records: fetched.records.into(),
                            end: fetched.position,
                        },
                        // As in the Java consumer, the position returns to the end of the kept records.
                        Polled::Truncated { partition, end, .. } => Chunk {
                            partition,
                            records: Default::default(),
                            end: end.offset,
                        },
                        Polled::OutOfRange { partition, .. } => {
                            return Ok(Read::OutOfRange(partition));
                        }
                    },
                },
            };
            // The records may have been fetched before the right was taken away.
            let topic = &chunk.partition.topic;
            caller.check(AclOperation::Read, AclResourceType::Topic, topic)?;
            // The records stay in memory while their JSON is written, which is longer.
            let copies = if page.count == 0 { 2 } else { 3 };
            match hold(
                &mut memory,
                page.json_len() + copies * memory_of_chunk(&chunk),
            ) {
                Err(_) if page.count > 0 => {
                    self.rest = Some(chunk);
                    break;
                }
                held => held?,
            }
            let (filled, chunk, pause) = resources.convert(caller, page, chunk).await?;
            page = filled;
            hold(&mut memory, page.json_len())?;
            let next = chunk.records.front().map_or(chunk.end, |it| it.offset);
            self.positions.insert(chunk.partition.clone(), next);
            match pause {
                Some(Pause::Unfit(reason)) if page.count == 0 => {
                    let advice = advice(&chunk.partition, next);
                    return Err(unfit(&chunk.partition, next, &reason, &advice));
                }
                Some(_) => {
                    self.rest = Some(chunk);
                    break;
                }
                None if next >= wait.end => break,
                None if page.count > 0 && page.bytes >= wait.min_bytes => {
                    wait.deadline = wait.deadline.min(Instant::now() + LINGER);
                }
                None => {}
            }
        }
        caller.check_secret()?;
        Ok(Read::Records(memory.attach_to(page.into_json())))
    }
}

fn options(isolation: IsolationLevel, longest_wait: Duration) -> ConsumerOptions {
    ConsumerOptions {
        isolation,
        max_wait: longest_wait.min(FETCH_WAIT),
        max_bytes: FETCH_BYTES as i32,
        batch_max_bytes: BATCH_BYTES,
        decoded_max_bytes: FETCH_BYTES,
        ..ConsumerOptions::default()
    }
}

/// Resizes the share of one response.
fn hold(memory: &mut ResponseMemory, bytes: usize) -> Result<(), Error> {
    memory.resize(bytes).map_err(|exceeded| match exceeded {
        Exceeded::User => try_again("this user is receiving too many large responses"),
        Exceeded::Node => try_again("this node is sending too many large responses"),
    })
}

fn memory_of_chunk(chunk: &Chunk) -> usize {
    chunk.records.iter().map(memory_of).sum()
}

fn unfit(at: &TopicPartition, offset: Offset, reason: &str, advice: &str) -> Error {
    let TopicPartition { topic, partition } = at;
    let record = format!("the record at offset {offset} in partition {partition} of {topic}");
    Error::new(
        42203,
        format!("cannot convert {record}: {reason}. {advice}"),
    )
}
