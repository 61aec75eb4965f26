//! Applies the parts that a leader has sent to the partitions. Blocks on the disk.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use super::{PartitionId, Step, Work};
use crate::manager::ReplicaManager;
use crate::partition::{Awaited, FetchedRecords, FollowError, OffsetWatch, Partition};
use crate::waiters::Signal;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs};
use klamm_storage::AppendsTogether;

/// The result of one [`Work`].
#[derive(Debug)]
pub struct Performed {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    pub result: Result<(), FollowError>,
}

/// Records that must be durable before the next confirmation, which tells the leader that this replica has
/// them: acknowledgements wait for the disk, or the replica may join the ISR.
#[derive(Default)]
pub struct Unflushed {
    /// `None` without such records, so that other work allocates nothing.
    signal: Option<Arc<Signal>>,
    watches: Vec<OffsetWatch>,
}

impl Unflushed {
    /// `offset` is the one after the last record.
    fn add(&mut self, partition: Arc<Partition>, leader_epoch: LeaderEpoch, offset: Offset) {
        let awaited = Awaited::Flushed { leader_epoch };
        let signal = self.signal.get_or_insert_default();
        // The flush may have ended already.
        signal.raise();
        let watch = OffsetWatch::new(partition, awaited, offset, signal);
        self.watches.push(watch);
    }

    pub fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    /// Resolves when all records are durable, or no longer have to be. All logs are flushed at the
    /// same time.
    pub fn poll_flushed(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some(signal) = self.signal.as_ref().filter(|_| !self.watches.is_empty()) {
            ready!(signal.poll_raised(cx));
            // The others are checked when it is their turn, so a round of flushes takes linear time.
            while let Some(last) = self.watches.last_mut()
                && last.is_reached() != Ok(false)
            {
                self.watches.pop();
            }
        }
        Poll::Ready(())
    }
}

/// Applies `work` in order. A failure affects only its own partition.
pub fn perform(
    replicas: &ReplicaManager,
    work: Vec<Work>,
    now: TimestampMs,
) -> (Vec<Performed>, Unflushed) {
    let _together = (work.len() > 1).then(AppendsTogether::begin);
    let mut unflushed = Unflushed::default();
    let perform = |work: Work| {
        let (topic, number) = work.partition;
        let partition = replicas
            .topic_by_id(topic)
            .and_then(|topic| topic.partition(number));
        let result = match partition {
            Some(partition) => apply(replicas, &partition, &work, now).map(|flush_to| {
                if let Some(offset) = flush_to.filter(|_| !has_bug(Bug::UnflushedConfirmation)) {
                    unflushed.add(partition, work.leader_epoch, offset);
                }
            }),
            None => Err(FollowError::Outdated),
        };
        Performed {
            partition: work.partition,
            leader_epoch: work.leader_epoch,
            result,
        }
    };
    let performed = work.into_iter().map(perform).collect();
    (performed, unflushed)
}

/// Returns the offset up to which the log must be flushed, if it must.
fn apply(
    replicas: &ReplicaManager,
    partition: &Partition,
    work: &Work,
    now: TimestampMs,
) -> Result<Option<Offset>, FollowError> {
    let (epoch, offset) = (work.leader_epoch, work.offset);
    let append = |offset: Offset, fetched: &FetchedRecords| {
        let flush_to = partition.append_as_follower(epoch, offset, fetched, now)?;
        replicas.metrics.replication.copied(fetched.records.len());
        Ok(flush_to)
    };
    match &work.step {
        Step::Append(fetched) => {
            let mut later = work.later.iter();
            later.try_fold(append(offset, fetched)?, |_, (at, it)| append(*at, it))
        }
        Step::Truncate(diverging) => partition
            .truncate_as_follower(epoch, offset, *diverging, now)
            .map(|()| None),
        Step::RestartAt(log_start, producers) => partition
            .restart_as_follower_at(epoch, offset, *log_start, producers, now)
            .map(|()| None),
    }
}
