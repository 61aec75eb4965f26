//! Acquires records for a member, and waits if there are none.
//!
//! A waiting fetch registers before its last attempt, so that it misses nothing.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::demand::Demand;
use super::partition::{Delivery, SharePartition};
use super::sessions::Turn;
use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{Offset, TopicId};
use klamm_protocol::record::batches::batches;
use klamm_replica::fetch::read_one;
use klamm_replica::isolation::Isolation;
use klamm_replica::partition::PartitionRead;
use klamm_replica::waiters::{Signal, Ticket};
use klamm_storage::cleaner::LogOwner;

pub struct ShareFetch {
    pub partitions: Vec<Arc<SharePartition>>,
    pub turn: Arc<Turn>,
    pub demand: Demand,
    pub max_bytes: usize,
    pub max_wait: Duration,
    pub isolation: Isolation,
}

/// The partitions that have records or an error.
pub type Fetched = Vec<((TopicId, i32), Result<Delivery, ErrorCode>)>;

impl ShareFetch {
    pub async fn run(mut self, broker: &Broker) -> Fetched {
        let deadline = Instant::now() + self.max_wait;
        let partitions = std::mem::take(&mut self.partitions);
        let mut fetched = self.attempt(broker, &partitions).await;
        while fetched.is_empty() && !*self.turn.is_over.lock() && Instant::now() < deadline {
            let _watches: Vec<_> = partitions
                .iter()
                .map(|it| Watch::new(it, self.isolation, &self.turn.signal))
                .collect();
            fetched = self.attempt(broker, &partitions).await;
            if fetched.is_empty() {
                let _ = timeout_at(deadline, self.turn.signal.raised()).await;
            }
        }
        fetched
    }

    async fn attempt(&mut self, broker: &Broker, partitions: &[Arc<SharePartition>]) -> Fetched {
        let mut fetched = Fetched::new();
        // Another leader may be delivering the same records.
        let may_be_replaced = broker.may_be_replaced();
        for partition in partitions {
            if self.demand.records <= 0 || self.max_bytes == 0 {
                break;
            }
            let result = match may_be_replaced {
                true => Err(ErrorCode::NotLeaderOrFollower),
                false => self.take(partition, broker).await,
            };
            fetched.extend(
                result
                    .transpose()
                    .map(|it| ((partition.key.topic_id, partition.key.partition), it)),
            );
        }
        if may_be_replaced {
            // Clients would repeat the request at once.
            tokio::time::sleep(self.max_wait.min(Duration::from_millis(100))).await;
        }
        fetched
    }

    async fn take(
        &mut self,
        partition: &SharePartition,
        broker: &Broker,
    ) -> Result<Option<Delivery>, ErrorCode> {
        let mut tried = None;
        // The offset moves if all records were skipped, or another member was faster.
        while let Some((offset, bytes)) = partition.next_read()?
            && tried.replace(offset) != Some(offset)
        {
            let (log, bytes) = (&partition.log, bytes.min(self.max_bytes));
            let signal = Some(&self.turn.signal);
            let mut read =
                read_one(&broker.replicas, log, offset, bytes, self.isolation, signal).await;
            if has_bug(Bug::ShareSkipsUploads) && log.readable().is_some_and(|it| offset < it.start)
            {
                read = Err(ErrorCode::OffsetOutOfRange);
            }
            let mut read = match read {
                Err(ErrorCode::OffsetOutOfRange) => {
                    let start = log.readable().map_or(0, |readable| readable.start);
                    partition.change(|deliveries| deliveries.skip(0..start));
                    continue;
                }
                read => read?,
            };
            hold_back_damage(&mut read, offset)?;
            // Only the first batch of a response may exceed its limit.
            if read.records.is_empty() || self.demand.has_records && read.len > self.max_bytes {
                break;
            }
            let delivery = match *self.turn.is_over.lock() {
                true => break,
                false => partition.acquire(offset, &read, &mut self.demand, broker.clock.mono()),
            };
            if let Some(delivery) = delivery {
                self.max_bytes = self.max_bytes.saturating_sub(delivery.records.len());
                return Ok(Some(delivery));
            }
            tokio::task::yield_now().await;
        }
        Ok(None)
    }
}

/// Ends a read before a batch with a wrong checksum, if another replica can repair it. Clients reject
/// such a batch, which would complete its records for good.
fn hold_back_damage(read: &mut PartitionRead, from: Offset) -> Result<(), ErrorCode> {
    if !read.partition.expects_repair() {
        return Ok(());
    }
    let (mut walk, mut intact, mut next) = (batches(&read.records), 0, from);
    let is_damaged = loop {
        match walk.next() {
            Some(Ok(batch)) if batch.verify_checksum().is_ok() => {
                (intact, next) = (walk.position(), batch.header.next_offset());
            }
            other => break other.is_some(),
        }
    };
    if is_damaged {
        read.partition.suspect(next);
        read.records.truncate(intact);
    }
    match is_damaged && intact == 0 {
        true => Err(ErrorCode::KafkaStorageError),
        false => Ok(()),
    }
}

/// The registrations of a waiting fetch in one partition; removed on drop.
struct Watch<'a> {
    partition: &'a SharePartition,
    isolation: Isolation,
    for_appends: Ticket,
    for_releases: Ticket,
}

impl<'a> Watch<'a> {
    fn new(partition: &'a SharePartition, isolation: Isolation, signal: &Arc<Signal>) -> Self {
        Self {
            partition,
            isolation,
            for_appends: partition.log.watch_readable(isolation, signal.clone()),
            for_releases: partition.watch(signal.clone()),
        }
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.partition
            .log
            .unwatch_readable(self.isolation, self.for_appends);
        self.partition.unwatch(self.for_releases);
    }
}
