//! Sends records back, with one batch for each partition.
//!
//! Every attempt has its own producer epoch, so its batches begin at sequence number 0. A broker
//! therefore appends only one of them, however often the attempt is repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::origins::Job;
use crate::bounds::settled_bounds;
use crate::metadata::Topic;
use crate::producer::accumulator::NewRecord;
use crate::producer::{Identity, ProducerOptions, init_producer_id};
use crate::{Client, Producer};
use klamm_base::ErrorCode;
use klamm_base::ids::{ProducerEpoch, ProducerId, TopicPartition};
use klamm_base::tasks::join_all;
use klamm_base::time::Clock;
use klamm_network::connection::ClientError;

pub struct Sender {
    client: Arc<Client>,
    /// The producer of the last attempt of this run.
    last: Option<(ProducerId, ProducerEpoch)>,
}

/// Whether the broker has rejected a batch for one of its records.
pub fn concerns_record(error: &ClientError) -> bool {
    use ErrorCode::*;
    matches!(
        error.code(),
        Some(MessageTooLarge | RecordListTooLarge | InvalidRecord | InvalidTimestamp)
    )
}

/// Whether records for other topics, or other records, may still be accepted.
pub fn is_refusal(error: &ClientError) -> bool {
    use ErrorCode::*;
    concerns_record(error)
        || matches!(
            error.code(),
            Some(TopicAuthorizationFailed | InvalidTopicException)
        )
}

/// Whether the broker has a batch of this attempt with another number of records. Letters or their
/// records were then deleted since the first try.
fn has_other_batch(result: &Result<(), ClientError>) -> bool {
    matches!(result, Err(error) if error.code() == Some(ErrorCode::OutOfOrderSequenceNumber))
}

impl Sender {
    pub fn new(client: Arc<Client>) -> Self {
        Self { client, last: None }
    }

    /// The producer for a new attempt. `None` if the cluster has no producer ids.
    pub async fn next_producer(
        &mut self,
    ) -> Result<Option<(ProducerId, ProducerEpoch)>, ClientError> {
        self.last = match self.last {
            // Kafka keeps the highest epoch for fencing.
            Some((id, epoch)) if epoch < ProducerEpoch::MAX - 1 => Some((id, epoch + 1)),
            _ => init_producer_id(&self.client).await?,
        };
        Ok(self.last)
    }

    /// Returns the results in the order of the jobs.
    pub async fn send(
        &self,
        jobs: &[&Job],
        producer: Option<(ProducerId, ProducerEpoch)>,
    ) -> Vec<Result<(), ClientError>> {
        let mut batches = BTreeMap::<&TopicPartition, Vec<&Job>>::new();
        for job in jobs {
            batches.entry(&job.to).or_default().push(job);
        }
        let mut topics = BTreeMap::new();
        for name in batches.keys().map(|it| &*it.topic).collect::<BTreeSet<_>>() {
            topics.insert(name, self.client.topic(name, false).await);
        }
        let is_repeated = producer.is_some() && producer != self.last;
        let topics = &topics;
        let sending = batches.iter().map(|(to, batch)| async move {
            let topic = topics[&*to.topic].as_ref().map_err(ClientError::clone)?;
            let mut result = self.produce(topic, batch, producer).await;
            if is_repeated && has_other_batch(&result) {
                // That batch counts only if it survives its replication.
                settled_bounds(&self.client, &to.topic, std::slice::from_ref(*to)).await?;
                result = self.produce(topic, batch, producer).await;
                if has_other_batch(&result) {
                    return Ok(());
                }
            }
            result
        });
        let results: BTreeMap<_, _> = batches.keys().zip(join_all(sending).await).collect();
        jobs.iter().map(|job| results[&&job.to].clone()).collect()
    }

    /// Sends the jobs of one partition.
    async fn produce(
        &self,
        topic: &Topic,
        jobs: &[&Job],
        producer: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<(), ClientError> {
        let options = ProducerOptions {
            compresses_to_fit: true,
            batch_bytes: ProducerOptions::ONE_BATCH,
            ..ProducerOptions::default()
        };
        let identity = producer.map(Identity::new);
        let (producer, mut deliveries) =
            Producer::start(self.client.clone(), topic.clone(), &options, identity);
        let timestamp = Clock::system().wall_ms();
        for Job { to, record } in jobs {
            let record = NewRecord {
                timestamp,
                key: record.key.clone(),
                value: record.value.clone(),
                headers: record.headers.clone(),
            };
            let is_accepted = producer.send(Some(to.partition), record).await;
            assert!(is_accepted, "nothing can fail before the batch is sent");
        }
        drop(producer);
        let delivery = deliveries.next().await.expect("each record is reported");
        assert_eq!(delivery.records, jobs.len(), "there is one batch");
        delivery.result.map(|_| ())
    }
}
