//! Fetches of consumers from several partitions: reads available records within the limits, and
//! waits for the minimum size.
//!
//! Invariants: partitions are read in the order of the request. The first partition with records
//! ignores the limits for its first batch, so that a client always makes progress. A waiting fetch
//! registers before its last check, so that no append is missed. (`ReplicaManager.fetchMessages`
//! and `readFromLog`, `DelayedFetch`.)

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::fetch_route::Route;
use super::fetch_session::{FetchPartition, FetchPlan, FetchTopic};
use super::isolation::Isolation;
use super::manager::ReplicaManager;
use super::partition::{Partition, PartitionRead, ReadRequest};
use super::uploaded::Downloaded;
use super::waiters::{Signal, Ticket};
use crate::disk_queues::DiskWork;
use klamm_base::ErrorCode;
use klamm_base::ids::{NO_LEADER_EPOCH, Offset};
use klamm_base::memory::Share;
use klamm_base::tasks::workers::are_many_waiting;

/// Interval at which a fetch looks whether its partitions are still stuck.
const STUCK_CHECK: Duration = Duration::from_millis(20);

/// Limits of the whole fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchLimits {
    pub isolation: Isolation,
    pub min_bytes: usize,
    pub max_bytes: usize,
}

/// The result for one partition.
pub enum PartitionFetch {
    Read(Box<PartitionRead>),
    Failed(ErrorCode),
}

impl PartitionFetch {
    /// Bytes of records. An upper bound until they are taken.
    pub fn len(&self) -> usize {
        match self {
            PartitionFetch::Read(read) => read.len,
            PartitionFetch::Failed(_) => 0,
        }
    }

    /// What counts for the limits of the fetch. As in Kafka, that includes an incomplete last batch.
    fn planned_len(&self) -> usize {
        self.as_read().map_or(0, |read| read.len + read.left_out)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A response that must not wait: an error, a diverging epoch, another replica, or the end of an
    /// older segment, which cannot grow.
    fn is_urgent(&self) -> bool {
        match self {
            PartitionFetch::Read(read) => {
                read.diverging.is_some()
                    || read.preferred_replica.is_some()
                    || read.is_in_older_segment
            }
            PartitionFetch::Failed(_) => true,
        }
    }

    /// Whether the limit of this partition is reached, so that waiting cannot add records.
    fn is_full(&self) -> bool {
        matches!(self, PartitionFetch::Read(read) if read.is_full)
    }

    pub fn as_read(&self) -> Option<&PartitionRead> {
        match self {
            PartitionFetch::Read(read) => Some(read),
            PartitionFetch::Failed(_) => None,
        }
    }

    pub fn is_cold(&self) -> bool {
        matches!(self, PartitionFetch::Read(read) if read.plan.is_some() && read.is_cold)
    }

    /// Verifies and takes the records. Blocks on the disk if they are [cold](Self::is_cold).
    pub fn load(self, isolation: Isolation) -> Self {
        let PartitionFetch::Read(mut read) = self else {
            return self;
        };
        if let Err(code) = read.take(isolation) {
            if read.leader.is_none() {
                return PartitionFetch::Failed(code);
            }
            // The leader has another copy of the records.
            (read.preferred_replica, read.len) = (read.leader, 0);
            read.records.clear();
        }
        PartitionFetch::Read(read)
    }
}

/// Reads all partitions of the plan within the limits. Never waits for the disk. Without a `route`,
/// only a leader serves. `signal` is raised when records from the bucket have arrived.
///
/// A result may have only the length of its records, so that a fetch which waits for more does not
/// verify them again and again. [`load`] or [`take`] adds them.
pub fn read(
    replicas: &ReplicaManager,
    plan: &FetchPlan,
    route: Option<&Route>,
    limits: FetchLimits,
    signal: Option<&Arc<Signal>>,
) -> Vec<PartitionFetch> {
    let mut left = limits.max_bytes;
    let mut missing = limits.min_bytes;
    let mut first = true;
    // Larger responses of a few consumers would evict each other before they are sent.
    let mut cold_left = limits.min_bytes.max(Share::ReadAhead.bytes() as usize / 2);
    let read = |wanted: &FetchPartition| {
        let partition = match find(replicas, wanted) {
            Ok(partition) => partition,
            Err(code) => return PartitionFetch::Failed(code),
        };
        let request = ReadRequest {
            offset: wanted.fetch_offset,
            max_bytes: left.min(wanted.max_bytes.max(0) as usize),
            at_least_one_batch: first,
            current_leader_epoch: wanted.current_leader_epoch,
            last_fetched_epoch: wanted.last_fetched_epoch,
            isolation: limits.isolation,
        };
        let read = match route {
            Some(route) => partition.read_nearby(&request, route),
            None => partition.read(&request),
        };
        let read = read.and_then(|read| add_uploaded(replicas, read, request, signal));
        let mut fetched = read.map_or_else(PartitionFetch::Failed, |mut read| {
            if read.is_cold && cold_left == 0 {
                (read.plan, read.len) = (None, 0);
            } else if read.is_cold {
                cold_left = cold_left.saturating_sub(read.len);
            }
            PartitionFetch::Read(Box::new(read))
        });
        // The fetch will not wait. A partition that fails here leaves its room to the others.
        if fetched.len() >= missing && !fetched.is_cold() {
            fetched = fetched.load(limits.isolation);
        }
        left = left.saturating_sub(fetched.planned_len());
        missing = missing.saturating_sub(fetched.planned_len());
        first &= fetched.is_empty();
        fetched
    };
    plan.partitions.iter().map(read).collect()
}

/// Adds records that are only in the bucket, if they have been downloaded.
fn add_uploaded(
    replicas: &ReplicaManager,
    mut read: PartitionRead,
    mut request: ReadRequest,
    signal: Option<&Arc<Signal>>,
) -> Result<PartitionRead, ErrorCode> {
    while let Some(wanted) = read.uploaded.take() {
        match replicas.read_uploaded(&wanted, signal)? {
            Downloaded::NotYet => {}
            Downloaded::NoneBefore(next) => {
                assert!(next > request.offset, "a gap has offsets");
                (request.offset, request.last_fetched_epoch) = (next, NO_LEADER_EPOCH);
                read = read.partition.read(&request)?;
            }
            Downloaded::Records { records, aborted } => {
                (read.len, read.records) = (records.len(), records);
                read.is_in_older_segment = true;
                if request.isolation == Isolation::ReadCommitted {
                    read.aborted = aborted;
                }
            }
        }
    }
    Ok(read)
}

/// Whether the fetch can respond now with these results.
pub fn is_enough(plan: &FetchPlan, fetched: &[PartitionFetch], limits: FetchLimits) -> bool {
    let bytes: usize = fetched.iter().map(PartitionFetch::planned_len).sum();
    bytes >= limits.min_bytes
        || fetched.iter().any(PartitionFetch::is_urgent)
        || (!plan.has_idle && fetched.iter().all(PartitionFetch::is_full))
}

/// Whether a read would add one more to many threads that wait for a disk.
pub fn is_stuck(replicas: &ReplicaManager, plan: &FetchPlan) -> bool {
    are_many_waiting()
        && plan
            .partitions
            .iter()
            .any(|wanted| find(replicas, wanted).is_ok_and(|it| it.is_stuck()))
}

/// Waits until the fetch has enough bytes or `max_wait` is over, then reads.
pub async fn wait(
    replicas: &ReplicaManager,
    plan: &mut FetchPlan,
    is_allowed: &(impl Fn(&FetchTopic) -> bool + Sync),
    route: Option<&Route>,
    limits: FetchLimits,
    max_wait: Duration,
) -> Vec<PartitionFetch> {
    let deadline = Instant::now() + max_wait;
    let signal = plan.signal();
    loop {
        plan.add_idle(false, is_allowed);
        while is_stuck(replicas, plan) {
            tokio::time::sleep(STUCK_CHECK).await;
        }
        let watch = Watch::new(replicas, plan, limits, &signal);
        let fetched = read(replicas, plan, route, limits, Some(&signal));
        if is_enough(plan, &fetched, limits) {
            return fetched;
        }
        drop(fetched);
        if timeout_at(deadline, signal.raised()).await.is_err() {
            return read(replicas, plan, route, limits, None);
        }
        drop(watch);
    }
}

/// Verifies and takes the records of all results. Blocks on the disk unless they are
/// [resident](is_resident).
pub fn take(fetched: Vec<PartitionFetch>, isolation: Isolation) -> Vec<PartitionFetch> {
    fetched.into_iter().map(|it| it.load(isolation)).collect()
}

/// Like [`take`], but on the pool for blocking work if records are not in memory, so that other
/// connections do not wait for the disk.
pub async fn load(
    replicas: &ReplicaManager,
    fetched: Vec<PartitionFetch>,
    isolation: Isolation,
) -> Vec<PartitionFetch> {
    if is_resident(&fetched) {
        return take(fetched, isolation);
    }
    let queue = {
        let cold = fetched
            .iter()
            .filter(|it| it.is_cold())
            .filter_map(PartitionFetch::as_read);
        replicas
            .disk_queues
            .of(DiskWork::Read, cold.map(|it| it.partition.disk()))
    };
    queue.run(move || take(fetched, isolation)).await
}

/// Reads whole batches of one partition from `offset` on, from the disk if necessary. Like [`read`], it
/// does not wait for the bucket.
pub async fn read_one(
    replicas: &ReplicaManager,
    partition: &Arc<Partition>,
    offset: Offset,
    max_bytes: usize,
    isolation: Isolation,
    signal: Option<&Arc<Signal>>,
) -> Result<PartitionRead, ErrorCode> {
    let request = ReadRequest {
        offset,
        max_bytes,
        at_least_one_batch: true,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        isolation,
    };
    let mut read = add_uploaded(replicas, partition.read(&request)?, request, signal)?;
    if !read.is_cold {
        return read.take(isolation).map(|()| read);
    }
    match load(
        replicas,
        vec![PartitionFetch::Read(Box::new(read))],
        isolation,
    )
    .await
    .remove(0)
    {
        PartitionFetch::Read(read) => Ok(*read),
        PartitionFetch::Failed(code) => Err(code),
    }
}

/// Whether all records are in memory.
pub fn is_resident(fetched: &[PartitionFetch]) -> bool {
    !fetched.iter().any(PartitionFetch::is_cold)
}

/// The requested partition. An unknown topic id has its own error code (KIP-516).
fn find(replicas: &ReplicaManager, wanted: &FetchPartition) -> Result<Arc<Partition>, ErrorCode> {
    let topic = match wanted.topic.id.is_nil() {
        false => replicas
            .live_topic(wanted.topic.id)
            .ok_or(ErrorCode::UnknownTopicId)?,
        true => wanted
            .topic
            .name
            .as_deref()
            .and_then(|n| replicas.topic(n))
            .ok_or(ErrorCode::UnknownTopicOrPartition)?,
    };
    topic.partition_or_error(wanted.partition)
}

/// Registrations of a waiting fetch in its partitions; removed on drop.
struct Watch {
    places: Vec<(Arc<Partition>, Isolation, Ticket)>,
}

impl Watch {
    fn new(
        replicas: &ReplicaManager,
        plan: &FetchPlan,
        limits: FetchLimits,
        signal: &Arc<Signal>,
    ) -> Self {
        let partitions = plan
            .partitions
            .iter()
            .filter_map(|wanted| find(replicas, wanted).ok());
        let places = partitions.map(|partition| {
            let ticket = partition.watch_readable(limits.isolation, signal.clone());
            (partition, limits.isolation, ticket)
        });
        Self {
            places: places.collect(),
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        for (partition, isolation, ticket) in &self.places {
            partition.unwatch_readable(*isolation, *ticket);
        }
    }
}
