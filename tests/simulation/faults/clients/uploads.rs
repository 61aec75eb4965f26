//! Clients of a cluster with a bucket.

use super::client::{Batch, Client, Isolation};
use crate::faults::history::Upload;
use crate::faults::plan::{Partition, Topic};
use crate::faults::wire::{Attempt, check};
use klamm_protocol::record::builder::Producer;

const LATEST_TIERED: i64 = -5;

/// Adds to the history how far the partitions are uploaded.
pub async fn watch(client: &mut Client, partitions: &[Partition]) -> Attempt<()> {
    for &partition in partitions {
        let asked = client.recorder.now();
        let listing = client.list_offset(partition, Isolation::Uncommitted, LATEST_TIERED);
        let upload = Upload {
            partition,
            end: listing.await? + 1,
            asked,
            answered: client.recorder.now(),
        };
        client.recorder.history().uploads.push(upload);
    }
    Ok(())
}

/// A producer that never gets its acknowledgement, so that it still retries when its batch has left the disks.
#[derive(Default)]
pub struct Retrier(Option<Batch>);

impl Retrier {
    pub async fn round(&mut self, client: &mut Client) -> Attempt<()> {
        let batch = match &self.0 {
            Some(batch) => batch,
            None => {
                let (id, epoch) = client.init_producer(None).await?;
                let producer = Producer {
                    id,
                    epoch,
                    base_sequence: 0,
                };
                let batch = client.batch(Partition(Topic::Plain, 1), producer, None, &[None]);
                self.0.insert(batch)
            }
        };
        let request = batch.request(-1);
        let response = client
            .wire
            .ask_leader(batch.partition, 11, &request)
            .await?;
        check(
            "Produce",
            response.responses[0].partition_responses[0].error_code,
        )
    }
}
