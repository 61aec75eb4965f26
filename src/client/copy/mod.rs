//! Copies records to the same partitions of another topic, and continues an interrupted copy.

pub mod catch_up;
pub mod resume;
pub mod takeover;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{BoxFuture, LocalBoxFuture};

use self::catch_up::source_consumer;
use self::resume::{Checkpoint, Copied, UnderWay};
use super::cluster::Client;
use super::consumer::Polled;
use super::producer::Producer;
use super::producer::accumulator::NewRecord;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::record::owned::Record;

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("records of {0} were deleted before they were read")]
    Deleted(TopicPartition),
    #[error(
        "an unclean election has removed the records of {0} from offset {1}, and the copy may have some of them"
    )]
    Truncated(TopicPartition, Offset),
}

/// Progress of one partition.
#[derive(Debug)]
pub struct Partition {
    /// The next record to copy.
    pub position: Offset,
    /// Copying ends before this offset of the source.
    pub end: Offset,
    pub copied: Copied,
    pub under_way: UnderWay,
    /// The latest checkpoint, if it is not committed yet.
    pub checkpoint: Option<Checkpoint>,
}

impl Partition {
    /// Moves the checkpoint past the copies that the target has deleted since. `begin` is the offset
    /// of the first record in `copied`.
    // Not an `async fn`, which would be compiled in the unoptimized crate that awaits it.
    pub fn skip_deleted<'a>(
        &'a mut self,
        here: &'a Arc<Client>,
        from: TopicPartition,
        begin: Offset,
    ) -> BoxFuture<'a, Result<(), CopyError>> {
        Box::pin(async move {
            let deleted = self.checkpoint.map_or(0, |it| begin - it.target) as usize;
            let range = (self.position, self.end);
            if deleted > 0
                && let Some(source) =
                    catch_up::after_deleted(here, from, range, deleted, &self.copied).await?
            {
                self.position = source;
                self.checkpoint = Some(Checkpoint {
                    source,
                    target: begin,
                });
            }
            Ok(())
        })
    }
}

/// Sends all records that are not copied yet. Ends early if the producer accepts no more; its
/// delivery results contain the reason.
// Not an `async fn`, which would be compiled in the unoptimized crate that awaits it.
pub fn feed<'a>(
    here: &'a Arc<Client>,
    source: &'a str,
    producer: Producer,
    partitions: &'a RefCell<BTreeMap<i32, Partition>>,
) -> LocalBoxFuture<'a, Result<(), CopyError>> {
    Box::pin(send_records(here, source, producer, partitions))
}

async fn send_records(
    here: &Arc<Client>,
    source: &str,
    producer: Producer,
    partitions: &RefCell<BTreeMap<i32, Partition>>,
) -> Result<(), CopyError> {
    let mut consumer = source_consumer(here);
    let open: Vec<_> = partitions
        .borrow()
        .iter()
        .filter(|(_, partition)| partition.position < partition.end)
        .map(|(number, p)| (TopicPartition::new(source, *number), p.position))
        .collect();
    consumer.assign(open);
    while !consumer.is_empty() {
        let fetched = match consumer.poll().await? {
            Polled::Records(fetched) => fetched,
            Polled::OutOfRange { partition, .. } => return Err(CopyError::Deleted(partition)),
            Polled::Truncated { partition, end, .. } => {
                return Err(CopyError::Truncated(partition, end.offset));
            }
        };
        let number = fetched.partition.partition;
        let with = |change: &mut dyn FnMut(&mut Partition) -> bool| {
            let mut partitions = partitions.borrow_mut();
            change(partitions.get_mut(&number).expect("it was assigned"))
        };
        for record in fetched.records {
            let next = record.offset + 1;
            let is_wanted = with(&mut |p| {
                let is_wanted = next <= p.end && !p.copied.contains(&record);
                if is_wanted {
                    p.under_way.send();
                }
                is_wanted
            });
            if is_wanted && !producer.send(Some(number), new_record(record)).await {
                return Ok(());
            }
            with(&mut |p| {
                p.position = next.min(p.end);
                true
            });
        }
        let is_done = with(&mut |p| {
            p.position = fetched.position.min(p.end);
            p.under_way.mark(p.position);
            p.position == p.end
        });
        if is_done {
            consumer.remove(&fetched.partition);
        }
    }
    Ok(())
}

fn new_record(record: Record) -> NewRecord {
    NewRecord {
        timestamp: record.timestamp,
        key: record.key,
        value: record.value,
        headers: record.headers,
    }
}
