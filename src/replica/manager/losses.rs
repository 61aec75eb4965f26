//! The partitions that may have lost records since the start of this broker, for the status.

use super::ReplicaManager;
use crate::partition::Partition;
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_base::metadata::{BrokerRegistration, MetadataImage, PartitionRegistration};

/// How long a loss is remembered.
const REMEMBERED_MS: i64 = 24 * 3_600_000;

/// This broker leads a partition that may lack acknowledged records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PossibleLoss {
    pub partition: TopicPartition,
    /// The offset of the first record that may be lost.
    pub end_offset: Offset,
    at: TimestampMs,
}

impl ReplicaManager {
    /// Those of the last day.
    pub fn possible_losses(&self, now: TimestampMs) -> Vec<PossibleLoss> {
        let mut losses = self.losses.lock();
        losses.retain(|_, loss| now - loss.at < REMEMBERED_MS);
        losses.values().cloned().collect()
    }

    /// The partitions in which a follower has shown, within the last day, that this broker was elected
    /// with a shorter log after a crash.
    pub fn shorter_logs(&self, now: TimestampMs) -> Vec<PossibleLoss> {
        let mut logs = self.shorter_logs.lock();
        logs.retain(|_, loss| now - loss.at < REMEMBERED_MS);
        logs.values().cloned().collect()
    }

    pub(super) fn note_shorter_log(
        &self,
        partition: &TopicPartition,
        end_offset: Offset,
        at: TimestampMs,
    ) {
        tracing::warn!(%partition, end_offset, "a replica that returned after the election has a longer log; it quarantines its records from this offset on");
        let loss = PossibleLoss {
            partition: partition.clone(),
            end_offset,
            at,
        };
        self.shorter_logs.lock().insert(partition.clone(), loss);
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
        if let Some((end_offset, _)) = log {
            self.note_loss(partition.name(), end_offset, now);
        }
    }

    /// Notes the partitions without another replica, if a log directory is older than the last run of
    /// this broker. `own` is its new registration.
    pub fn note_set_back(&self, image: &MetadataImage, own: &BrokerRegistration, now: TimestampMs) {
        let epochs = self.logs.last_epoch().zip(own.last_served_epoch);
        if epochs.is_none_or(|(stored, served)| stored >= served) {
            return;
        }
        for topic in image.topics().iter_by_id() {
            let only_here = topic.iter().filter(|(_, it)| it.replicas[..] == [own.id]);
            for partition in
                only_here.filter_map(|(number, _)| self.topic_by_id(topic.id)?.partition(number))
            {
                if let Some(end_offset) = partition.with_log(|log| log.log_end_offset()) {
                    self.note_loss(partition.name(), end_offset, now);
                }
            }
        }
    }

    pub fn note_loss(&self, partition: &TopicPartition, end_offset: Offset, at: TimestampMs) {
        tracing::warn!(%partition, end_offset, "records from this offset on may be lost: the election was unclean, or no replica has them");
        let loss = PossibleLoss {
            partition: partition.clone(),
            end_offset,
            at,
        };
        self.losses.lock().insert(partition.clone(), loss);
    }
}
