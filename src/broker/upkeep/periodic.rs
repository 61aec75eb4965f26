//! Periodic work on all logs: retention, flushes, checkpoints, expiry of producers, and logs that
//! could not be created for lack of room. Also manages the threads of the log cleaner.
//!
//! Runs on its own thread, because most of this waits for the disk.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::cleaning::CleanerThreads;
use super::moving::MoverThread;
use super::producers::ProducerExpiry;
use crate::replication::deletions::{self, Deletions};
use crate::{Broker, cluster_view::publisher};
use klamm_base::ids::TimestampMs;
use klamm_base::tasks::wait_for_task;
use klamm_base::time::Mono;
use klamm_storage::snapshots;
use klamm_storage::{Log, cleaner};

/// Interval for checking what is due. By default, nothing is due more often.
const STEP: Duration = Duration::from_secs(1);
/// Retention interval while a directory has no room for clients.
const RETENTION_INTERVAL_WITHOUT_ROOM_MS: i64 = 2000;
/// Longest wait for the controller in a round of retention.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs until `stop` receives a message or its sender is dropped. The thread must have the broker's
/// runtime.
pub fn run(broker: &Arc<Broker>, stop: &Receiver<()>) {
    let start = broker.clock.mono();
    let mut retention = Due::at(start);
    let mut recovery_points = Due::at(start);
    let mut high_watermarks = Due::at(start);
    let mut log_starts = Due::at(start);
    let mut producer_expiry = ProducerExpiry::new(broker);
    let mut cleaners = CleanerThreads::default();
    cleaners.adjust(broker);
    let mut mover = MoverThread::default();
    let mut finished_moves = 0;
    while let Err(RecvTimeoutError::Timeout) = stop.recv_timeout(STEP) {
        let now = broker.clock.mono();
        let config = broker.config();
        let (upkeep, logs) = (&config.log_upkeep, &broker.replicas.logs);
        cleaners.adjust(broker);
        mover.start_if_needed(broker);
        if std::mem::replace(&mut finished_moves, logs.finished_moves()) != finished_moves {
            let _alone = broker.publishing.lock();
            broker
                .replication
                .following
                .follow_all(broker, &broker.metadata.image());
        }
        logs.expire_set_aside(broker.deletion_time());
        logs.tick(broker.clock.wall_ms());
        publisher::retry(broker);
        let interval = if logs.wants_room() {
            RETENTION_INTERVAL_WITHOUT_ROOM_MS
        } else {
            i64::MAX
        };
        if retention.is_due(now, interval.min(upkeep.retention_check_interval_ms)) {
            delete_old_segments(broker);
        }
        if recovery_points.is_due(now, i64::from(upkeep.flush_offset_checkpoint_interval_ms)) {
            logs.checkpoint_recovery_points();
            broker.each_partition(|partition| snapshots::remove_replaced(partition));
        }
        if high_watermarks.is_due(
            now,
            config
                .replication
                .replica_high_watermark_checkpoint_interval_ms,
        ) {
            logs.checkpoint_high_watermarks();
        }
        if log_starts.is_due(
            now,
            i64::from(upkeep.flush_start_offset_checkpoint_interval_ms),
        ) {
            logs.checkpoint_log_start_offsets();
        }
        producer_expiry.run_if_due(broker, now);
    }
    mover.stop();
    cleaners.stop(broker);
}

/// Compacted logs are handled by the cleaner, which knows which one it is working on.
pub(crate) fn delete_old_segments(broker: &Arc<Broker>) {
    if !broker.knows_defaults() {
        return;
    }
    // No record is too old at time zero, but the limits on size still apply.
    let now = broker.deletion_time().unwrap_or(0);
    let cleaner_runs = broker.config().cleaner.enable;
    let is_ours = |log: &Log| !(log.config().allows_compaction() && cleaner_runs);
    let delete =
        || broker.each_partition(|partition| cleaner::delete_old_segments(partition, now, is_ours));
    delete();
    if commit_expiry(broker, now) {
        delete();
    }
}

/// Retention goes through the metadata if a log is uploaded, or its expired records go to the trash.
/// Returns whether it had anything to commit.
fn commit_expiry(broker: &Arc<Broker>, now: TimestampMs) -> bool {
    let mut expired = Deletions::new();
    let image = broker.metadata.image().clone();
    if image.bucket().claim().is_some() || image.trash().former_retentions().next().is_some() {
        broker.each_partition(|partition| {
            let id = (partition.topic_id(), partition.name().partition);
            expired.extend(partition.expired_before(now).map(|it| (id, it)));
        });
    }
    if expired.is_empty() {
        return false;
    }
    let broker = broker.clone();
    let committing = async move {
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        deletions::record(&broker, expired, deadline).await;
        let _ = timeout_at(deadline, broker.catch_up()).await;
    };
    wait_for_task(committing).is_some()
}

/// A periodic task.
struct Due {
    last: Mono,
}

impl Due {
    fn at(last: Mono) -> Self {
        Self { last }
    }

    fn is_due(&mut self, now: Mono, interval_ms: i64) -> bool {
        let due = now.since(self.last) >= Duration::from_millis(interval_ms.max(0) as u64);
        if due {
            self.last = now;
        }
        due
    }
}
