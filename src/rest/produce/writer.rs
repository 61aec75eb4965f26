//! Sends the records of a request to their leaders, with the caller's client, and retries.
//!
//! The Kafka client has a producer, too. It needs a task, reports batches instead of records, and
//! collects records over time, none of which suits a request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use tokio::time::{Instant, sleep};

use super::identities::{Lease, Pool};
use super::queues::{Limits, Queues};
use super::records::{Outcome, Records};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, NO_LEADER};
use klamm_base::metadata::TopicImage;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::tasks::join_all;
use klamm_client::producer::{Partitioner, init_producer_id};
use klamm_client::retry::{Retry, pause};
use klamm_network::connection::ClientError;
use klamm_registry::Registry;
use klamm_web::{Caller, Error};

/// How long a leader waits for its replicas before it responds with an error.
const REPLICATION_TIMEOUT_MS: i32 = 10_000;
/// How often a request that waits for another node checks whether that node still leads.
const LEADER_CHECK: Duration = Duration::from_millis(250);
/// A quota delays the caller's next request, which must not time out. The request that has exceeded the
/// quota waits for the rest of a longer pause itself.
const THROTTLE_MAX: Duration = Duration::from_secs(10);
/// A topic that was just created through another node may be unknown here for a moment.
const NEW_TOPIC_TIMEOUT: Duration = Duration::from_millis(500);

/// What all requests of a node share.
pub struct Producer {
    pub registry: Option<Arc<Registry>>,
    identities: Pool,
    writes: AtomicU32,
}

impl Producer {
    pub fn new(registry: Option<Arc<Registry>>) -> Self {
        Self {
            registry,
            identities: Pool::default(),
            writes: AtomicU32::new(0),
        }
    }

    /// Returns the outcome of each record.
    pub async fn write(&self, caller: &Caller, topic: &str, records: &Records) -> Vec<Outcome> {
        if records.all.is_empty() {
            return Vec::new();
        }
        let written = self.try_write(caller, topic, records).await;
        written.unwrap_or_else(|error| vec![Err(Arc::new(error)); records.all.len()])
    }

    async fn try_write(
        &self,
        caller: &Caller,
        name: &str,
        records: &Records,
    ) -> Result<Vec<Outcome>, Error> {
        // The leaders check this, too. It comes first because errors reveal what this node knows.
        may_write(caller, name)?;
        let topic = find_or_create(caller, name).await;
        let topic = topic.map_err(|it| Error::from(it).with_topic_right(AclOperation::Create))?;
        let partitioner = match records
            .all
            .iter()
            .any(|it| it.key.is_some() && it.partition.is_none())
        {
            true => Box::pin(caller.node.placement(&topic)).await.partitioner,
            false => Partitioner::default(),
        };
        let mut lease = self.lease(caller).await?;
        let keyless = self.keyless_partition(&topic);
        let mut queues = Queues::new(
            records,
            &topic,
            (partitioner, keyless),
            limits(caller, &topic),
        );
        let (mut attempt, mut deadline) = (0, None);
        loop {
            let Some(current) = current(caller, &topic) else {
                queues.give_up(Error::new(40403, format!("topic {name} was deleted")));
                return Ok(queues.into_outcomes());
            };
            let batches = queues.round(&mut lease.identity);
            if batches.is_empty() {
                return Ok(queues.into_outcomes());
            }
            let began = Instant::now();
            let Some(error) = send(caller, &current, batches, &mut queues, &mut lease).await else {
                continue;
            };
            let timeout = caller.client().options().operation_timeout;
            if Instant::now() >= *deadline.get_or_insert(began + timeout) {
                let message = format!("{error}; the record may or may not have been written");
                queues.give_up(Error::new(50003, message));
                return Ok(queues.into_outcomes());
            }
            sleep(pause(attempt)).await;
            attempt += 1;
        }
    }

    async fn lease(&self, caller: &Caller) -> Result<Lease<'_>, ClientError> {
        if let Some(lease) = self.identities.idle() {
            return Ok(lease);
        }
        let assigned = Box::pin(init_producer_id(caller.client())).await?;
        let (id, _) = assigned.expect("this node assigns producer ids");
        Ok(self.identities.adopt(id))
    }

    /// The partition for records without a key: another one for each write, with a leader if possible. All
    /// topics share the counter, so without the hash a topic could always get the same partition.
    fn keyless_partition(&self, topic: &TopicImage) -> i32 {
        let count = topic.partitions.len() as i32;
        let first =
            Partitioner::Murmur2.partition(&self.writes.fetch_add(1, Relaxed).to_le_bytes(), count);
        let has_leader = |number: &i32| topic.partitions[*number as usize].has_leader();
        let found = (first..count).chain(0..first).find(has_leader);
        found.unwrap_or(first)
    }
}

pub fn may_write(caller: &Caller, topic: &str) -> Result<(), Error> {
    caller.check(AclOperation::Write, AclResourceType::Topic, topic)
}

async fn find_or_create(caller: &Caller, name: &str) -> Result<Arc<TopicImage>, ClientError> {
    let broker = caller.node.broker();
    let known = || broker.metadata.image().topic(name).cloned();
    if let Some(topic) = known() {
        return Ok(topic);
    }
    let mut retry = match broker.config().log.auto_create_topics_enable {
        true => caller.client().retry(),
        false => Retry::new(NEW_TOPIC_TIMEOUT),
    };
    loop {
        let asked = Box::pin(caller.client().try_topic(name, true)).await;
        if let Some(topic) = known() {
            return Ok(topic);
        }
        let deleted = || ClientError::refused(name, ErrorCode::UnknownTopicOrPartition);
        retry.after(asked.err().unwrap_or_else(deleted)).await?;
    }
}

fn current(caller: &Caller, topic: &TopicImage) -> Option<Arc<TopicImage>> {
    let image = caller.node.broker().metadata.image();
    image.topic_by_id(topic.id).cloned()
}

fn limits(caller: &Caller, topic: &TopicImage) -> Limits {
    let broker = caller.node.broker();
    let frame_bytes = broker.config().network.largest_request();
    // Without the setting, the leader's response tells that a batch is too large.
    let hosted = broker.replicas.topic_by_id(topic.id);
    Limits {
        batch_bytes: hosted.map_or(usize::MAX, |it| it.config().max_message_bytes as usize),
        // The rest is for the fields around the batches.
        request_bytes: frame_bytes - frame_bytes / 4,
    }
}

/// Sends one request to each leader. Returns an error if a batch needs another attempt.
async fn send(
    caller: &Caller,
    topic: &TopicImage,
    batches: Vec<(i32, Bytes)>,
    queues: &mut Queues<'_>,
    lease: &mut Lease<'_>,
) -> Option<ClientError> {
    let mut by_leader = BTreeMap::<BrokerId, Vec<_>>::new();
    for batch in batches {
        let leader = topic.partitions[batch.0 as usize].leader;
        by_leader.entry(leader).or_default().push(batch);
    }
    let asked = by_leader.iter().map(|it| ask(caller, topic, *it.0, it.1));
    let responses = join_all(asked).await;
    let mut passing = None;
    for (batches, response) in by_leader.values().zip(responses) {
        for (at, (partition, _)) in batches.iter().enumerate() {
            let rows = response.as_ref().map_err(ClientError::clone);
            let row = rows.map(|rows| &rows[at]);
            passing = queues
                .answered(*partition, row, &mut lease.identity)
                .or(passing);
        }
    }
    passing
}

/// Returns a row for each batch, in their order.
async fn ask(
    caller: &Caller,
    topic: &TopicImage,
    leader: BrokerId,
    batches: &[(i32, Bytes)],
) -> Result<Vec<PartitionProduceResponse>, ClientError> {
    let leaderless = || {
        let subject = format!("partition {}-{}", topic.name, batches[0].0);
        ClientError::refused(subject, ErrorCode::LeaderNotAvailable)
    };
    if leader == NO_LEADER {
        return Err(leaderless());
    }
    let rows = batches.iter().map(|(partition, bytes)| {
        let row = PartitionProduceData::default().with_index(*partition);
        row.with_records(Some(bytes.clone()))
    });
    let data = TopicProduceData::default()
        .with_topic_id(topic.id)
        .with_partition_data(rows.collect());
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(REPLICATION_TIMEOUT_MS)
        .with_topic_data(vec![data]);
    let exchange = async { caller.client().broker(leader).await?.send(&request).await };
    // A node that has lost its power or its network does not close the connection.
    let replaced = async {
        let leads = |now: Arc<TopicImage>| now.partitions[batches[0].0 as usize].leader == leader;
        while current(caller, topic).is_some_and(leads) {
            sleep(LEADER_CHECK).await;
        }
    };
    let response = tokio::select! {
        biased;
        response = exchange => response?,
        () = replaced, if leader != caller.node.broker().id => return Err(leaderless()),
    };
    let throttle = Duration::from_millis(response.throttle_time_ms.max(0) as u64);
    if throttle > THROTTLE_MAX {
        sleep(throttle - THROTTLE_MAX).await;
    }
    let rows = response.responses.into_iter().next();
    let rows = rows.map(|it| it.partition_responses).unwrap_or_default();
    match rows
        .iter()
        .map(|it| it.index)
        .eq(batches.iter().map(|it| it.0))
    {
        true => Ok(rows),
        false => Err(ClientError::Incomplete {
            api: "Produce",
            missing: format!("the partitions of topic {}", topic.name),
        }),
    }
}
