//! Makes the data directory of a single node from a bucket, as a new cluster.
//!
//! Compacted topics are downloaded. Other logs begin empty after their uploads, and consumers read those from
//! the bucket.
//!
//! Invariants: it only reads the bucket, and the node does not start before the directory is complete.

mod logs;
mod offsets;
mod plan;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use self::logs::Logs;
pub use self::plan::{Plan, PlannedPartition, Wish};
use crate::store::{Objects, StoreError};
use klamm_base::config::protection;
use klamm_base::disk::Disk;
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::tasks::blocking;
use klamm_controller::quorum::recovery::{RecoveryError, founding};

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("cannot read the bucket: {0}")]
    Store(#[from] StoreError),
    /// Nothing was written.
    #[error("{problem}")]
    Refused { problem: String, advice: String },
    #[error("{0}")]
    Failed(String),
}

impl From<RecoveryError> for RestoreError {
    fn from(error: RecoveryError) -> Self {
        match error {
            RecoveryError::Refused { problem, advice } => Self::Refused { problem, advice },
            error => Self::Failed(error.to_string()),
        }
    }
}

/// What has been done since the last call.
#[derive(Clone, Copy, Debug)]
pub enum Progress {
    /// Planning has begun, for this many partitions.
    Planning(usize),
    Planned,
    /// Bytes of compacted topics.
    Downloaded(u64),
    /// The log of a partition is complete.
    Written,
}

pub type OnProgress = Arc<dyn Fn(Progress) + Send + Sync>;

/// Where a cluster is restored.
#[derive(Clone)]
pub struct Target {
    pub disk: Arc<dyn Disk>,
    pub dir: Arc<Path>,
    pub node_id: BrokerId,
    pub now: TimestampMs,
}

#[derive(Clone, Debug)]
pub struct Restored {
    pub cluster_id: String,
    /// Committed offsets of groups that were above the end of their partitions.
    pub lowered_offsets: usize,
    /// Parts of compacted topics that were left out, with [`Wish::accepts_missing`].
    pub skipped: Vec<String>,
}

/// Fails unless the directory is empty or does not exist.
pub fn check_target(disk: &dyn Disk, dir: &Path) -> Result<(), RestoreError> {
    Ok(founding::check_empty(disk, dir)?)
}

/// Not an `async fn`: its body would be compiled in the commands, which are not optimized.
pub fn plan(
    objects: Objects,
    wish: Wish,
    on_progress: OnProgress,
) -> BoxFuture<'static, Result<Plan, RestoreError>> {
    Box::pin(async move { Plan::read(&objects, wish, &on_progress).await })
}

pub fn write(
    objects: Objects,
    plan: Arc<Plan>,
    target: Target,
    on_progress: OnProgress,
) -> BoxFuture<'static, Result<Restored, RestoreError>> {
    Box::pin(async move {
        let own = target.clone();
        let begun = blocking(move || {
            founding::begin(&*own.disk, &own.dir)?;
            Logs::open(own)
        });
        let logs = Arc::new(begun.await?);
        let (lowered_offsets, skipped) = logs.write_all(&objects, &plan, &on_progress).await?;
        let finishing = move || {
            let directory = logs.close(plan.snapshot.image.next_broker_epoch())?;
            drop(logs);
            if plan.snapshot.protection.is_secured() {
                let path = founding::metadata_dir(&target.dir).join(protection::FILE_NAME);
                let written = target
                    .disk
                    .replace(&path, plan.snapshot.protection.to_text().as_bytes());
                written.map_err(|error| {
                    RestoreError::Failed(format!("cannot write {}: {error}", path.display()))
                })?;
            }
            let epochs = plan
                .partitions
                .iter()
                .map(|it| ((it.folder.topic_id, it.folder.partition), it.leader_epoch));
            let epochs: HashMap<_, _> = epochs.collect();
            let node = founding::Founder {
                id: target.node_id,
                directory,
                leader_epoch: &|topic, partition| epochs[&(topic, partition)],
            };
            let cluster_id =
                founding::finish(target.disk, &target.dir, &node, &plan.image(target.now))?;
            Ok(Restored {
                cluster_id,
                lowered_offsets,
                skipped,
            })
        };
        blocking(finishing).await
    })
}
