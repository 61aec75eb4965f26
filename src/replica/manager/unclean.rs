//! The unclean elections that this broker has won since its start, for the status.

use super::ReplicaManager;
use crate::base::ids::{Offset, TimestampMs, TopicPartition};
use crate::metadata::PartitionRegistration;
use crate::replica::partition::Partition;

/// How long an election is remembered.
const REMEMBERED_MS: i64 = 24 * 3_600_000;

/// This broker leads a partition that may lack acknowledged records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UncleanElection {
    pub partition: TopicPartition,
    /// The offset of the first record that may be lost.
    pub end_offset: Offset,
    at: TimestampMs,
}

impl ReplicaManager {
    /// Those of the last day.
    pub fn unclean_elections(&self, now: TimestampMs) -> Vec<UncleanElection> {
        let mut elections = self.unclean.lock();
        elections.retain(|_, election| now - election.at < REMEMBERED_MS);
        elections.values().cloned().collect()
    }

    /// Call this when this broker has become the leader.
    pub(super) fn note_election(
        &self,
        partition: &Partition,
        registration: &PartitionRegistration,
        now: TimestampMs,
    ) {
        if !registration.recovering {
            return;
        }
        let log = partition.with_log(|log| (log.log_end_offset(), log.is_damaged()));
        // The only replica is elected uncleanly after every power failure. It knows what it has lost.
        let log = log.filter(|(_, is_damaged)| *is_damaged || registration.replicas.len() > 1);
        let Some((end_offset, _)) = log else { return };
        let partition = partition.name().clone();
        tracing::warn!(%partition, end_offset, "leading after an unclean election; records from this offset on may be lost");
        let election = UncleanElection {
            partition: partition.clone(),
            end_offset,
            at: now,
        };
        self.unclean.lock().insert(partition, election);
    }
}
