//! Sends the batches of one client connection to the sources of their links, one request at a time, so that
//! they keep their order.
//!
//! The source recognizes the retries of idempotent producers. Other batches wait until their mirror is up to date: they
//! would not be copied back in time, and each retry would be stored again.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::warn;

use crate::copy::{Ends, Question, Writer};
use crate::source::{self, SourceError};
use crate::{Links, Running};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset, TopicId};
use klamm_base::metadata::links::MirrorState;
use klamm_base::tasks::join_all;
use klamm_broker::links::{Forward, ForwardedBatch, StoredAtSource};
use klamm_client::Client;
use klamm_client::cluster::{Topics, topic_name};
use klamm_client::metadata::Topic;
use klamm_network::connection::{ClientError, kafka_name};
use klamm_protocol::links::{Note, note};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::validate::Refusal;

pub(crate) const QUEUED_REQUESTS: usize = 256;
/// Later versions differ only for transactions, and in topic ids.
const NEWEST_PRODUCE: i16 = 11;
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The source responds by its timeout at the latest.
const SOURCE_SILENCE: Duration = SOURCE_TIMEOUT.saturating_add(Duration::from_secs(3));
/// A producer has sent its later batches before it learns of a failure, but not this much later.
const OVERTAKING: Duration = Duration::from_secs(1);
/// How long the status shows a failure. Those that follow within this time are not logged.
const RECENT: Duration = Duration::from_secs(30);

type Outcome = Result<StoredAtSource, Refusal>;

/// What all connections of this node have forwarded for a link.
#[derive(Default)]
pub(crate) struct ForwardReport {
    /// Of the last batch at the source, by partition.
    pub ends: HashMap<(TopicId, i32), Offset>,
    failure: Option<(String, Instant)>,
}

impl ForwardReport {
    pub fn note(&self, node: BrokerId) -> Option<Note> {
        let (why, _) = self
            .failure
            .as_ref()
            .filter(|(_, at)| at.elapsed() < RECENT)?;
        let text = format!(
            "Node {node} could not forward a write in the last {} s: {why}.",
            RECENT.as_secs()
        );
        Some(Note::new(note::FORWARDING_FAILS, text))
    }
}

/// The connections of one client to the source of a link.
struct Forwarder {
    running: Arc<Running>,
    source: Client,
    /// By the id of the mirror.
    topics: HashMap<TopicId, Topic>,
    /// The last batch that may not have reached its partition. A source that does not know the producer yet
    /// would accept the next one, and never this one (KAFKA-14312).
    failed: HashMap<(TopicId, i32), (BatchHeader, Instant)>,
    /// The ends of stored batches. The link may not know them yet.
    stored: HashMap<(TopicId, i32), Offset>,
}

pub(crate) async fn run(links: Arc<Links>, mut queued: mpsc::Receiver<Forward>) {
    let mut forwarders: HashMap<Arc<str>, Forwarder> = HashMap::new();
    while let Some(Forward {
        batches,
        deadline,
        is_awaited,
        reply,
    }) = queued.recv().await
    {
        let mut outcomes: Vec<Outcome> = vec![Err(not_sent()); batches.len()];
        let mut by_link: BTreeMap<&Arc<str>, Vec<(usize, &ForwardedBatch)>> = BTreeMap::new();
        for (at, batch) in batches.iter().enumerate() {
            by_link.entry(&batch.link).or_default().push((at, batch));
        }
        for (name, batches) in by_link {
            let Some(running) = links.running(name).filter(|it| it.source.is_ok()) else {
                continue;
            };
            forwarders.retain(|known, it| known != name || Arc::ptr_eq(&it.running, &running));
            let forwarder = forwarders.entry(name.clone()).or_insert_with(|| Forwarder {
                source: running.client().another(),
                running,
                topics: HashMap::new(),
                failed: HashMap::new(),
                stored: HashMap::new(),
            });
            let mut ready = batches.clone();
            let is_wanted = !reply.is_closed() && Instant::now() < deadline;
            if is_wanted && is_awaited {
                forwarder.await_mirrors(&links, &mut ready, deadline).await;
            }
            if is_wanted && !reply.is_closed() {
                forwarder.send(&links, &ready, &mut outcomes).await;
            }
            for (at, batch) in batches {
                forwarder.note(batch, &outcomes[at]);
            }
            if is_awaited && forwarder.running.link.rate > 0 {
                forwarder.hurry(&ready).await;
            }
        }
        let _ = reply.send(outcomes);
    }
}

impl Forwarder {
    /// Removes the batches without idempotence whose mirrors are not up to date by the deadline.
    async fn await_mirrors(
        &mut self,
        links: &Links,
        batches: &mut Vec<(usize, &ForwardedBatch)>,
        deadline: Instant,
    ) {
        let ends: Ends = without_idempotence(batches)
            .map(|id| (id, self.stored.remove(&id).unwrap_or(0)))
            .collect();
        if ends.is_empty() {
            return;
        }
        let deadline =
            links.broker.clock.mono() + deadline.saturating_duration_since(Instant::now());
        let behind = self
            .running
            .ask(|reply| {
                Question::Write(Writer {
                    ends,
                    deadline,
                    reply,
                })
            })
            .await;
        if behind.as_ref().is_some_and(|it| !it.is_empty()) {
            self.fail("its mirror was not up to date, and its producer is not idempotent");
        }
        // A promotion may have begun meanwhile.
        let image = links.broker.metadata.image();
        batches.retain(|(_, batch)| {
            let id = id_of(batch);
            let is_mirror = image
                .links()
                .mirror(id.0)
                .is_some_and(|it| it.state == MirrorState::Mirroring);
            is_mirror && behind.as_ref().is_some_and(|it| !it.contains_key(&id))
        });
    }

    /// Other topics can use up the link's rate just after these batches were admitted.
    async fn hurry(&self, batches: &[(usize, &ForwardedBatch)]) {
        let ends: Ends = without_idempotence(batches)
            .filter_map(|id| Some((id, *self.stored.get(&id)?)))
            .collect();
        if !ends.is_empty() {
            self.running.ask(|reply| Question::Hurry(ends, reply)).await;
        }
    }

    fn fail(&self, why: impl ToString) {
        let why = why.to_string();
        let before = self
            .running
            .forwarded
            .lock()
            .failure
            .replace((why.clone(), Instant::now()));
        if before.is_none_or(|(_, at)| at.elapsed() >= RECENT) {
            warn!(link = %self.running.name, why, "cannot forward a write to the source of a link");
        }
    }

    async fn send(
        &mut self,
        links: &Links,
        batches: &[(usize, &ForwardedBatch)],
        outcomes: &mut [Outcome],
    ) {
        if let Err(error) = self.look_up(links, batches).await {
            return self.fail(error);
        }
        let mut by_leader: BTreeMap<BrokerId, Vec<(usize, &ForwardedBatch)>> = BTreeMap::new();
        for (at, batch) in batches.iter().filter(|(_, batch)| self.may_send(batch)) {
            let (topic, number) = id_of(batch);
            if let Some(leader) = self
                .topics
                .get(&topic)
                .and_then(|it| it.partition(number)?.leader)
            {
                by_leader.entry(leader).or_default().push((*at, *batch));
            }
        }
        let sent = by_leader
            .iter()
            .map(|(leader, batches)| produce(&self.source, *leader, batches));
        for (batches, response) in by_leader.values().zip(join_all(sent).await) {
            if let Err(error) = &response {
                self.fail(error);
            }
            let topics = response.iter().flat_map(|it| &it.responses);
            let rows = topics.flat_map(|topic| {
                topic
                    .partition_responses
                    .iter()
                    .map(|row| ((&**topic.name, row.index), row))
            });
            let rows: HashMap<(&str, i32), &PartitionProduceResponse> = rows.collect();
            for (at, batch) in batches {
                let name = batch.partition.name();
                let row = rows.get(&(&*name.topic, name.partition));
                if let Some(code) = row.and_then(|it| it.error_code.err()) {
                    self.fail(format!("the source answers {}", kafka_name(code)));
                }
                outcomes[*at] = row.map_or(Err(Refusal::of(ErrorCode::RequestTimedOut)), |it| {
                    outcome(&batch.link, it)
                });
            }
        }
    }

    /// Finds the leaders of topics that are new, or had an error.
    async fn look_up(
        &mut self,
        links: &Links,
        batches: &[(usize, &ForwardedBatch)],
    ) -> Result<(), SourceError> {
        let unknown = batches
            .iter()
            .map(|(_, it)| &it.partition)
            .filter(|it| !self.topics.contains_key(&it.topic_id()));
        let unknown: BTreeMap<TopicId, &str> = unknown
            .map(|it| (it.topic_id(), &*it.name().topic))
            .collect();
        if unknown.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = unknown.values().copied().collect();
        let metadata =
            source::metadata(&self.source, &self.running.link, Topics::Named(&names)).await?;
        let image = links.broker.metadata.image();
        for (id, name) in unknown {
            let original = image
                .links()
                .mirror(id)
                .and_then(|it| source::original(&metadata, name, it).ok());
            self.topics
                .extend(original.map(|topic| (id, topic.clone())));
        }
        Ok(())
    }

    /// A stopped partition would never copy the batch, and each retry would store it again at the source.
    fn may_send(&self, batch: &ForwardedBatch) -> bool {
        let failed = self.failed.get(&id_of(batch));
        let overtakes = failed.is_some_and(|(failed, at)| {
            is_after(&batch.header, failed) && at.elapsed() < OVERTAKING
        });
        !overtakes && !self.running.stopped.lock().contains(&id_of(batch))
    }

    fn note(&mut self, batch: &ForwardedBatch, outcome: &Outcome) {
        let id = id_of(batch);
        if let Ok(stored) = outcome {
            let end = stored
                .first_offset
                .saturating_add(batch.header.record_count.into());
            self.stored.insert(id, end);
            self.running.forwarded.lock().ends.insert(id, end);
        }
        if !outcome
            .as_ref()
            .is_err_and(|refusal| refusal.code.is_retriable())
        {
            self.failed.remove(&id);
            return;
        }
        self.topics.remove(&id.0);
        let earlier = self
            .failed
            .get(&id)
            .filter(|(failed, _)| is_after(&batch.header, failed));
        if earlier.is_none_or(|(_, at)| at.elapsed() >= OVERTAKING) {
            self.failed.insert(id, (batch.header, Instant::now()));
        }
    }
}

fn id_of(batch: &ForwardedBatch) -> (TopicId, i32) {
    (batch.partition.topic_id(), batch.partition.name().partition)
}

fn without_idempotence(
    batches: &[(usize, &ForwardedBatch)],
) -> impl Iterator<Item = (TopicId, i32)> {
    batches
        .iter()
        .filter(|(_, it)| !it.header.has_producer_id())
        .map(|(_, it)| id_of(it))
}

fn is_after(batch: &BatchHeader, failed: &BatchHeader) -> bool {
    let producer = |it: &BatchHeader| (it.producer_id, it.producer_epoch);
    batch.has_producer_id()
        && producer(batch) == producer(failed)
        && batch.base_sequence > failed.base_sequence
}

/// Always with `acks=all`: the link copies only what the source has committed.
async fn produce(
    source: &Client,
    leader: BrokerId,
    batches: &[(usize, &ForwardedBatch)],
) -> Result<ProduceResponse, ClientError> {
    let same_topic =
        |a: &(usize, &ForwardedBatch), b: &(usize, &ForwardedBatch)| id_of(a.1).0 == id_of(b.1).0;
    let topics = batches.chunk_by(same_topic).map(|same| {
        let rows = same.iter().map(|(_, batch)| {
            PartitionProduceData::default()
                .with_index(id_of(batch).1)
                .with_records(Some(batch.records.clone()))
        });
        let name = topic_name(&same[0].1.partition.name().topic);
        TopicProduceData::default()
            .with_name(name)
            .with_partition_data(rows.collect())
    });
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(SOURCE_TIMEOUT.as_millis() as i32)
        .with_topic_data(topics.collect());
    let connection = source.broker(leader).await?;
    let version = connection.version_at_most::<ProduceRequest>(NEWEST_PRODUCE)?;
    connection.limit_silence(SOURCE_SILENCE);
    connection
        .send_waiting(&request, version, SOURCE_TIMEOUT)
        .await
}

/// The source's errors about leaders would make the producer look for another leader in this cluster.
fn outcome(link: &str, row: &PartitionProduceResponse) -> Outcome {
    match row.error_code.err() {
        None => Ok(StoredAtSource {
            first_offset: row.base_offset,
            log_append_time: row.log_append_time_ms,
        }),
        Some(ErrorCode::NotEnoughReplicas) => Err(not_sent()),
        Some(code) if code.is_retriable() => Err(Refusal::of(ErrorCode::RequestTimedOut)),
        Some(code) => {
            let detail = row
                .error_message
                .as_deref()
                .map_or_else(|| kafka_name(code), str::to_owned);
            Err(Refusal::new(
                code,
                format!("the source of link {link} has rejected the forwarded batch: {detail}"),
            ))
        }
    }
}

/// Producers try again, and know that the batch was not stored.
fn not_sent() -> Refusal {
    Refusal::of(ErrorCode::NotEnoughReplicas)
}
