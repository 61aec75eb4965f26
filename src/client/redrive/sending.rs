//! Sends records back, with a result for each. A rejected record does not stop the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::origins::Job;
use crate::producer::accumulator::NewRecord;
use crate::producer::{Deliveries, ProducerOptions};
use crate::{Client, Producer};
use klamm_base::ErrorCode;
use klamm_base::time::Clock;
use klamm_network::connection::ClientError;

pub struct Sender {
    client: Arc<Client>,
    /// By topic. A producer ends with its first error.
    producers: BTreeMap<Arc<str>, (Producer, Deliveries)>,
}

/// Whether the broker has rejected a batch for one of its records.
fn concerns_record(error: &ClientError) -> bool {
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

impl Sender {
    pub fn new(client: Arc<Client>) -> Self {
        Self {
            client,
            producers: BTreeMap::new(),
        }
    }

    /// Returns the results in the order of the jobs. Sends nothing after an error that is no refusal.
    pub async fn send(&mut self, jobs: &[&Job]) -> Vec<Result<(), ClientError>> {
        let mut by_topic = BTreeMap::<_, Vec<usize>>::new();
        for (n, job) in jobs.iter().enumerate() {
            by_topic.entry(&job.to.topic).or_default().push(n);
        }
        let (mut results, mut failure) = (vec![Ok(()); jobs.len()], None::<ClientError>);
        let mut portions: Vec<_> = by_topic.into_values().collect();
        while let Some(portion) = portions.pop() {
            let of_portion: Vec<_> = portion.iter().map(|n| jobs[*n]).collect();
            let (mut accepted, error) = match &failure {
                Some(error) => (BTreeMap::new(), Some(error.clone())),
                None => self.produce(&of_portion).await,
            };
            let Some(error) = error else { continue };
            let mut unsent = Vec::new();
            for n in &portion {
                match accepted.get_mut(&jobs[*n].to.partition) {
                    Some(count @ 1..) => *count -= 1,
                    _ => unsent.push(*n),
                }
            }
            if concerns_record(&error) && portion.len() > 1 {
                // The error does not name the record.
                portions.extend(unsent.into_iter().rev().map(|n| vec![n]));
                continue;
            }
            for n in unsent {
                results[n] = Err(error.clone());
            }
            failure = Some(error).filter(|it| !is_refusal(it));
        }
        results
    }

    /// Sends jobs of one topic. Returns how many of its first jobs each partition has accepted, and
    /// the error for the others.
    async fn produce(&mut self, jobs: &[&Job]) -> (BTreeMap<i32, usize>, Option<ClientError>) {
        let (topic, mut accepted) = (&jobs[0].to.topic, BTreeMap::new());
        let options = ProducerOptions {
            compresses_to_fit: true,
            ..ProducerOptions::default()
        };
        let (producer, mut deliveries) = match self.producers.remove(topic) {
            Some(open) => open,
            None => match Producer::open(self.client.clone(), topic, options).await {
                Ok(open) => open,
                Err(error) => return (accepted, Some(error)),
            },
        };
        let (timestamp, mut pending) = (Clock::system().wall_ms(), 0);
        for Job { to, record } in jobs {
            let record = NewRecord {
                timestamp,
                key: record.key.clone(),
                value: record.value.clone(),
                headers: record.headers.clone(),
            };
            if !producer.send(Some(to.partition), record).await {
                // A delivery has the reason.
                break;
            }
            pending += 1;
        }
        let mut error = None;
        while pending > 0 {
            let delivery = deliveries.next().await.expect("each record is reported");
            pending -= delivery.records;
            match delivery.result {
                Ok(_) => *accepted.entry(delivery.partition).or_default() += delivery.records,
                Err(new) => error = error.or(Some(new)),
            }
        }
        if error.is_none() {
            self.producers.insert(topic.clone(), (producer, deliveries));
        }
        (accepted, error)
    }
}
