//! Acquires records for a member, and waits if there are none.
//!
//! A waiting fetch registers before its last attempt, so that it misses nothing. It ends early if records wait for
//! its member on another node (see [`super::worker_wakeup`]).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::demand::Demand;
use super::excerpt::Excerpt;
use super::partition::SharePartition;
use super::sessions::{AcquirePermit, MemberKey};
use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{Offset, TopicId};
use klamm_base::unaccepted::Reason;
use klamm_protocol::record::batches::batches;
use klamm_replica::fetch::read_one;
use klamm_replica::isolation::Isolation;
use klamm_replica::partition::{Partition, PartitionRead};
use klamm_replica::waiters::{Signal, Ticket};

/// A fetch stops collecting scattered records of a partition when it has read this many bytes of the log.
const COLLECTED_BYTES_MAX: usize = 8 << 20;

pub struct ShareFetch {
    pub partitions: Vec<Arc<SharePartition>>,
    pub permit: Arc<AcquirePermit>,
    pub demand: Demand,
    pub max_bytes: usize,
    pub max_wait: Duration,
    pub isolation: Isolation,
}

/// The partitions that have records or an error.
pub type Fetched = Vec<((TopicId, i32), Result<Excerpt, ErrorCode>)>;

/// The result of one read.
enum Taken {
    /// With the offset after their last batch.
    Records(Excerpt, Offset),
    /// The records were deleted or skipped, or another member was faster.
    Missed,
    /// They are not written or not downloaded yet.
    NotYet,
    /// The fetch takes no more.
    Enough,
}

impl ShareFetch {
    pub async fn run(mut self, broker: &Broker) -> Fetched {
        let deadline = Instant::now() + self.max_wait;
        let partitions = std::mem::take(&mut self.partitions);
        let mut fetched = self.attempt(broker, &partitions).await;
        let may_wait = fetched.is_empty() && self.begin_wait(broker, &partitions);
        while may_wait
            && fetched.is_empty()
            && !*self.permit.is_over.lock()
            && Instant::now() < deadline
        {
            let _watches: Vec<_> = partitions
                .iter()
                .map(|it| Watch::new(it, self.isolation, &self.permit.signal))
                .collect();
            fetched = self.attempt(broker, &partitions).await;
            if fetched.is_empty() {
                let _ = timeout_at(deadline, self.permit.signal.raised()).await;
            }
        }
        self.permit.end_wait();
        if let Some(partition) = partitions.first()
            && !fetched.is_empty()
        {
            // It may have left records for others.
            partition.wakeup.wake();
        }
        fetched
    }

    /// Returns `false` if the member is needed on another node.
    fn begin_wait(&self, broker: &Broker, partitions: &[Arc<SharePartition>]) -> bool {
        let Some(partition) = partitions.first() else {
            return true;
        };
        partition.wakeup.note_idle_worker();
        let member = MemberKey {
            group: partition.key.group.clone(),
            id: self.demand.member.clone(),
        };
        broker.shares.sessions.lock().begin_wait(&member)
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
    ) -> Result<Option<Excerpt>, ErrorCode> {
        let mut parts = Vec::new();
        let mut collected = 0;
        let mut next = partition.next_read()?;
        while let Some((offset, bytes)) = next {
            next = match self.take_at(partition, broker, offset, bytes).await {
                Ok(Taken::Records(excerpt, end)) => {
                    collected += excerpt.records.len();
                    let excerpt = broker.shares.decoder.thin_out(excerpt).await;
                    self.max_bytes = self.max_bytes.saturating_sub(excerpt.records.len());
                    partition
                        .log
                        .metrics()
                        .fetched(excerpt.records.len() as u64);
                    parts.push(excerpt);
                    if self.demand.records <= 0 || collected >= COLLECTED_BYTES_MAX {
                        break;
                    }
                    partition.further_read(end)
                }
                // Records on the disk need not wait for the bucket.
                Ok(Taken::NotYet) => {
                    let uploaded = partition
                        .log
                        .only_uploaded()
                        .filter(|it| offset < it.offsets.end);
                    uploaded.and_then(|it| partition.further_read(it.offsets.end))
                }
                Ok(Taken::Missed) if parts.is_empty() => {
                    tokio::task::yield_now().await;
                    let is_still_available = partition
                        .further_read(offset)
                        .is_some_and(|(at, _)| at == offset);
                    partition
                        .next_read()?
                        .filter(|(at, _)| *at != offset && !is_still_available)
                }
                Err(error) if parts.is_empty() => return Err(error),
                _ => None,
            };
        }
        Ok(Excerpt::concat(parts))
    }

    async fn take_at(
        &mut self,
        partition: &SharePartition,
        broker: &Broker,
        offset: Offset,
        bytes: usize,
    ) -> Result<Taken, ErrorCode> {
        let log = &partition.log;
        let bytes = bytes.min(self.max_bytes);
        let signal = Some(&self.permit.signal);
        let mut read = read_one(&broker.replicas, log, offset, bytes, self.isolation, signal).await;
        if has_bug(Bug::ShareSkipsUploads) && log.readable().is_some_and(|it| offset < it.start) {
            read = Err(ErrorCode::OffsetOutOfRange);
        }
        let mut read = match read {
            Err(ErrorCode::OffsetOutOfRange) => {
                let start = log.readable().map_or(0, |readable| readable.start);
                partition.change(|deliveries| deliveries.pass_deleted(start));
                return Ok(Taken::Missed);
            }
            read => read?,
        };
        if read.records.is_empty() {
            return Ok(Taken::NotYet);
        }
        if partition.has_admission() {
            pass_compacted(broker, partition, &mut read, offset).await;
        }
        broker.check_rules(partition)?;
        let is_over = self.permit.is_over.lock();
        // Only the first batch of a response may exceed its limit.
        if *is_over || self.demand.has_records && read.len > self.max_bytes {
            return Ok(Taken::Enough);
        }
        let acquired = partition.acquire(offset, &read, &mut self.demand, broker.clock.mono());
        Ok(acquired.map_or(Taken::Missed, |(excerpt, end)| Taken::Records(excerpt, end)))
    }
}

/// Completes the records that compaction has removed since their labels were read, and ends the read
/// before the first batch that was not checked. Clients do not acknowledge a response without records.
async fn pass_compacted(
    broker: &Broker,
    partition: &SharePartition,
    read: &mut PartitionRead,
    from: Offset,
) {
    let mut headers = batches(&read.records).flatten().map(|it| it.header);
    if headers.all(|it| it.record_count > it.last_offset_delta) {
        return;
    }
    let labels = broker.shares.decoder.labels(read, from).await;
    partition.change(|deliveries| {
        for offsets in &labels.removed {
            deliveries.pass(offsets.clone(), Some(Reason::Compacted));
        }
    });
    let checked = batches(&read.records)
        .flatten()
        .take_while(|it| it.header.base_offset < labels.end);
    let bytes = checked.map(|it| it.bytes().len()).sum();
    read.records.truncate(bytes);
}

/// The registrations of a waiting fetch in one partition; removed on drop.
struct Watch<'a> {
    partition: &'a SharePartition,
    _for_appends: AppendWatch<'a>,
    for_releases: Ticket,
}

impl<'a> Watch<'a> {
    fn new(partition: &'a SharePartition, isolation: Isolation, signal: &Arc<Signal>) -> Self {
        Self {
            partition,
            _for_appends: AppendWatch::new(&partition.log, isolation, signal),
            for_releases: partition.watch(signal.clone()),
        }
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.partition.unwatch(self.for_releases);
    }
}

/// Raises a signal once when more records of a log can be read; removed on drop.
pub(super) struct AppendWatch<'a> {
    log: &'a Partition,
    isolation: Isolation,
    ticket: Ticket,
}

impl<'a> AppendWatch<'a> {
    pub fn new(log: &'a Partition, isolation: Isolation, signal: &Arc<Signal>) -> Self {
        Self {
            log,
            isolation,
            ticket: log.watch_readable(isolation, signal.clone()),
        }
    }
}

impl Drop for AppendWatch<'_> {
    fn drop(&mut self) {
        self.log.unwatch_readable(self.isolation, self.ticket);
    }
}
