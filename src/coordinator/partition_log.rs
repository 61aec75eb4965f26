//! A partition of this broker as a coordinator's log.

use std::future::Future;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::log::{Authority, CoordinatorLog};
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs, TopicPartition};
use klamm_base::{ErrorCode, disk};
use klamm_protocol::record::batches::batches;
use klamm_replica::partition::{Acks, OffsetWatch, Partition};
use klamm_replica::waiters::Signal;
use klamm_storage::cleaner::LogOwner;
use klamm_storage::{Log, ReadError};

pub struct PartitionLog(pub Arc<Partition>);

impl PartitionLog {
    fn with_log<T>(&self, work: impl FnOnce(&mut Log) -> T) -> Result<T, ErrorCode> {
        self.0.with_log(work).ok_or(ErrorCode::NotLeaderOrFollower)
    }
}

impl CoordinatorLog for PartitionLog {
    fn topic_partition(&self) -> &TopicPartition {
        self.0.name()
    }

    fn max_batch_bytes(&self) -> usize {
        // Without a log there is no limit; the append will return the error.
        self.with_log(|log| log.config().max_message_bytes.max(0) as usize)
            .unwrap_or(usize::MAX)
    }

    fn check_append(&self, leader_epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        self.0.check_in_sync_replicas(leader_epoch)
    }

    fn append_batch(
        &self,
        batch: Bytes,
        authority: Authority,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<Offset, ErrorCode> {
        let (transaction_version, guard) = match authority {
            Authority::Records { guard } => (0, guard),
            Authority::Marker {
                transaction_version,
            } => (transaction_version, None),
        };
        self.0
            .append_built(&batch, transaction_version, guard, leader_epoch, now)
    }

    fn committed(&self, leader_epoch: LeaderEpoch) -> Result<Offset, ErrorCode> {
        let high_watermark = self.with_log(|log| log.high_watermark())?;
        // Checked last: epochs only increase, so the high watermark belongs to this epoch.
        if self.0.led_since()? == leader_epoch {
            Ok(high_watermark)
        } else {
            Err(ErrorCode::NotLeaderOrFollower)
        }
    }

    fn wait_committed(
        &self,
        leader_epoch: LeaderEpoch,
        end: Offset,
    ) -> impl Future<Output = Result<(), ErrorCode>> + Send + 'static {
        let signal = Arc::new(Signal::default());
        let mut watch = OffsetWatch::new(self.0.clone(), Acks::All, leader_epoch, end, &signal);
        async move {
            loop {
                match watch.is_reached() {
                    // A producer would get an error because too few replicas are left. Here only
                    // the commit matters.
                    Ok(true) | Err(ErrorCode::NotEnoughReplicasAfterAppend) => return Ok(()),
                    Ok(false) => signal.raised().await,
                    Err(error) => return Err(error),
                }
            }
        }
    }

    fn extent(&self) -> Result<Range<Offset>, ErrorCode> {
        self.with_log(|log| log.log_start_offset()..log.log_end_offset())
    }

    fn read_log(&self, from: Offset, max_bytes: usize) -> Result<Bytes, ErrorCode> {
        let plan = self.with_log(|log| log.read(from, max_bytes, true, log.log_end_offset()))?;
        let failed = |error: ReadError| {
            if error.is_damage() {
                self.0.suspect(from);
            }
            error.code()
        };
        let mut plan = plan.map_err(failed)?.without_checksums();
        plan.load().map_err(failed)?;
        let mapped = plan.finish().map_err(failed)?.records;
        // Decodes records from a copy, so that a disk error cannot change checked bytes.
        let records = Bytes::copy_from_slice(&mapped);
        if disk::is_lost(&mapped) {
            return Err(ErrorCode::KafkaStorageError);
        }
        if !batches(&records).all(|batch| batch.is_ok_and(|it| it.verify_checksum().is_ok())) {
            self.0.suspect(from);
            // The coordinator retries. Without a good copy, it loads what it can decode.
            if self.0.expects_repair() {
                return Err(ErrorCode::KafkaStorageError);
            }
        }
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::disk::simulated::SimulatedDisk;
    use klamm_replica::testing::{OWN, Replicas, append, open, registration};

    #[test]
    fn damaged_records_are_loaded_only_after_a_repair_has_failed() {
        let disk = SimulatedDisk::default();
        let manager = open(OWN, &disk, &["/a"], "boot");
        let replicas = Replicas::on(manager, vec![registration(OWN, &[1, 2])]);
        let log = PartitionLog(replicas.partition(0));
        append(&log.0);
        let path = log.with_log(|log| log.segments()[0].path()).unwrap();
        disk.damage(&path, |bytes| bytes[68] ^= 1);
        assert_eq!(log.read_log(0, 1000), Err(ErrorCode::KafkaStorageError));
        assert_eq!(log.0.take_suspicion(), Some(0));
        log.0.set_repair_has_failed(true);
        assert!(log.read_log(0, 1000).is_ok());
    }
}
