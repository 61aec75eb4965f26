//! Applies the parts that a leader has sent to the partitions. Blocks on the disk.

use super::{PartitionId, Step, Work};
use crate::manager::ReplicaManager;
use crate::partition::{FetchedRecords, FollowError, Partition};
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs};
use klamm_storage::AppendsTogether;

/// The result of one [`Work`].
#[derive(Debug)]
pub struct Performed {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    pub result: Result<(), FollowError>,
}

/// Applies `work` in order. A failure affects only its own partition.
pub fn perform(replicas: &ReplicaManager, work: Vec<Work>, now: TimestampMs) -> Vec<Performed> {
    let _together = (work.len() > 1).then(AppendsTogether::begin);
    let perform = |work: Work| {
        let (topic, number) = work.partition;
        let partition = replicas
            .topic_by_id(topic)
            .and_then(|topic| topic.partition(number));
        let result = match partition {
            Some(partition) => apply(replicas, &partition, &work, now),
            None => Err(FollowError::Outdated),
        };
        Performed {
            partition: work.partition,
            leader_epoch: work.leader_epoch,
            result,
        }
    };
    work.into_iter().map(perform).collect()
}

fn apply(
    replicas: &ReplicaManager,
    partition: &Partition,
    work: &Work,
    now: TimestampMs,
) -> Result<(), FollowError> {
    let (epoch, offset) = (work.leader_epoch, work.offset);
    let append = |offset: Offset, fetched: &FetchedRecords| {
        partition.append_as_follower(epoch, offset, fetched, now)?;
        replicas.metrics.replication.copied(fetched.records.len());
        Ok(())
    };
    match &work.step {
        Step::Append(fetched) => {
            append(offset, fetched)?;
            work.later.iter().try_for_each(|(at, it)| append(*at, it))
        }
        Step::Truncate(diverging) => partition.truncate_as_follower(epoch, offset, *diverging, now),
        Step::RestartAt(log_start, producers) => {
            partition.restart_as_follower_at(epoch, offset, *log_start, producers, now)
        }
    }
}
