//! Reads the backup: makes the data directory of a new cluster from it, or plans the restore of a [topic].
//!
//! A restore takes one restore point, or all uploads up to a time, and never a mixture of both ([basis]). Compacted
//! topics and tails are downloaded. Other logs begin empty after their uploads.
//!
//! Invariants: it only reads the bucket, and the node does not start before the directory is complete.

mod basis;
mod contents;
mod erasure;
mod groups;
mod later;
mod logs;
mod markers;
mod offsets;
mod options;
mod partition;
mod pieces;
mod plan;
mod resume;
mod snapshots;
#[cfg(test)]
mod tests;
mod topic;
mod verify;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;

pub use self::basis::Basis;
pub use self::groups::GroupLogs;
pub(crate) use self::groups::{NEVER_DELETED, left_out_endings};
pub use self::later::RevokedAccess;
use self::logs::Logs;
pub use self::options::RestoreOptions;
pub(crate) use self::options::check_room;
pub use self::partition::PlannedPartition;
pub use self::pieces::Piece;
pub use self::plan::Plan;
use self::resume::Attempt;
pub use self::topic::{Found, Origin, TopicPlan};
pub use self::verify::{Rate, Verified};
use crate::fetch::if_intact;
use crate::format::names::Check;
use crate::store::{Objects, StoreError};
use klamm_base::config::protection;
use klamm_base::disk::Disk;
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::blocking;
use klamm_controller::quorum::recovery::{RecoveryError, founding};
use klamm_protocol::backup::ListBackupsResponse;

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("cannot read the bucket: {0}")]
    Store(#[from] StoreError),
    /// Nothing was written.
    #[error("{problem}")]
    Refused { problem: String, advice: String },
    #[error("{partition} needs {object}, but {why}")]
    Missing {
        partition: String,
        object: String,
        why: String,
    },
    #[error("{0}")]
    Failed(String),
}

impl RestoreError {
    /// For a response, which has only one text.
    pub(crate) fn with_advice(&self) -> String {
        match self {
            Self::Refused { problem, advice } => format!("{problem}; {advice}"),
            error => error.to_string(),
        }
    }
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
    /// A verification has begun, for this many bytes.
    Verifying(u64),
    /// Bytes of records.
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
    /// `log.dir.min.free.bytes`.
    pub min_free_bytes: u64,
}

#[derive(Clone, Debug)]
pub struct Restored {
    pub cluster_id: String,
    /// Committed offsets of groups that were above the end of their partitions.
    pub lowered_offsets: usize,
    /// Objects that were left out of downloads, with [`RestoreOptions::accepts_missing`].
    pub skipped: Vec<String>,
}

/// Fails unless the directory is empty, does not exist, or has an interrupted restore. For that, it returns the
/// time that continues it.
pub fn check_target(disk: &dyn Disk, dir: &Path) -> Result<Option<TimestampMs>, RestoreError> {
    founding::check_unused(disk, dir)?;
    Ok(earlier_attempt(disk, dir).map(|it| it.at))
}

fn earlier_attempt(disk: &dyn Disk, dir: &Path) -> Option<Attempt> {
    let text = disk.read(&founding::metadata_dir(dir).join(founding::PROGRESS));
    Attempt::parse(str::from_utf8(&text.ok()?).ok()?)
}

/// Fails unless the downloads fit on the disk. The directory need not exist.
pub fn check_space(target: &Target, plan: &Plan) -> Result<(), RestoreError> {
    let dir = std::path::absolute(&target.dir).unwrap_or_else(|_| target.dir.to_path_buf());
    let Some(space) = dir.ancestors().find_map(|dir| target.disk.space(dir).ok()) else {
        return Ok(());
    };
    let bytes = plan
        .partitions
        .iter()
        .map(PlannedPartition::download_bytes)
        .sum();
    let room = klamm_storage::background_room(space, target.min_free_bytes);
    check_room(
        bytes,
        1,
        &[room],
        "choose a larger disk with --data, or fewer topics with --topics",
    )
}

/// Opens the logs, with what an earlier attempt has written of the same plan.
fn begin(target: Target, plan: &Plan) -> Result<Logs, RestoreError> {
    let (disk, dir) = (target.disk.clone(), target.dir.clone());
    let (earlier, attempt) = (
        earlier_attempt(&*disk, &dir).unwrap_or_default(),
        Attempt::of(plan),
    );
    if earlier.fingerprints.is_empty() {
        check_space(&target, plan)?;
    }
    founding::begin(&*disk, &dir)?;
    let logs = Logs::open(target, |name| {
        let planned = attempt.fingerprints.get(name);
        planned.is_some() && planned == earlier.fingerprints.get(name)
    })?;
    write_file(&*disk, &dir, founding::PROGRESS, &attempt.to_text())?;
    Ok(logs)
}

fn write_file(disk: &dyn Disk, dir: &Path, name: &str, text: &str) -> Result<(), RestoreError> {
    let path = founding::metadata_dir(dir).join(name);
    let written = disk.replace(&path, text.as_bytes());
    written
        .map_err(|error| RestoreError::Failed(format!("cannot write {}: {error}", path.display())))
}

/// Not an `async fn`: its body would be compiled in the commands, which are not optimized.
pub fn plan(
    objects: Objects,
    options: RestoreOptions,
    on_progress: OnProgress,
) -> BoxFuture<'static, Result<Plan, RestoreError>> {
    Box::pin(async move { Plan::read(&objects, options, &on_progress).await })
}

pub fn write(
    objects: Objects,
    plan: Arc<Plan>,
    target: Target,
    on_progress: OnProgress,
) -> BoxFuture<'static, Result<Restored, RestoreError>> {
    Box::pin(async move {
        let (own, planned) = (target.clone(), plan.clone());
        let logs = Arc::new(blocking(move || begin(own, &planned)).await?);
        let (lowered_offsets, skipped) = logs.write_all(&objects, &plan, &on_progress).await?;
        let finishing = move || {
            let directory = logs.close(plan.basis.snapshot.image.next_broker_epoch())?;
            drop(logs);
            if plan.protection().is_secured() {
                let text = plan.protection().to_text();
                write_file(&*target.disk, &target.dir, protection::FILE_NAME, &text)?;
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
            let cluster_id = founding::finish(
                target.disk.clone(),
                &target.dir,
                &node,
                &plan.image(target.now),
            )?;
            // Without the marker of the recovery, it has no effect.
            let _ = target
                .disk
                .remove_file(&founding::metadata_dir(&target.dir).join(founding::PROGRESS));
            Ok(Restored {
                cluster_id,
                lowered_offsets,
                skipped,
            })
        };
        blocking(finishing).await
    })
}

/// The restore points and the deleted topics. `present` is the metadata of the running cluster, if there is one.
pub fn list(
    objects: Objects,
    present: Option<Arc<MetadataImage>>,
) -> BoxFuture<'static, Result<ListBackupsResponse, RestoreError>> {
    Box::pin(async move { contents::list(&objects, present).await })
}

pub fn verify(
    objects: Objects,
    options: RestoreOptions,
    rate: Rate,
    on_progress: OnProgress,
) -> BoxFuture<'static, Result<Verified, RestoreError>> {
    Box::pin(async move {
        let plan = Plan::read(&objects, options, &on_progress).await?;
        // A restore point may expire meanwhile. Its records then show that.
        if_intact(
            objects
                .check_ranges(plan.basis.name)
                .await
                .map_err(Into::into),
        )?;
        verify::verify(
            &objects,
            &plan.basis,
            &Vec::from_iter(&plan.partitions),
            &rate,
            &on_progress,
        )
        .await
    })
}

/// When the owner has last found its backup complete. `None` if it does not note that, like release 0.5.
pub fn last_check(objects: Objects) -> BoxFuture<'static, Result<Option<Check>, RestoreError>> {
    Box::pin(async move { Ok(contents::last_check(&objects).await?) })
}

/// The topics that the bucket has, and `present` has not.
pub(crate) async fn absent_topics(
    objects: &Objects,
    present: &MetadataImage,
) -> Result<Vec<contents::AbsentTopic>, RestoreError> {
    let catalog = snapshots::read_catalog(objects).await?;
    Ok(contents::absent_topics(objects, &catalog, present).await?)
}
