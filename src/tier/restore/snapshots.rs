//! Reads the snapshots and restore points of a bucket, or says why a restore has none.

use super::RestoreError;
use crate::catalog::Catalog;
use crate::fetch::if_intact;
use crate::format::names::{SNAPSHOTS, SnapshotName};
use crate::format::snapshot::Snapshot;
use crate::store::Objects;

/// The most snapshots that are tried.
const MAX_ATTEMPTS: usize = 16;

pub(super) fn refused(problem: impl Into<String>, advice: impl Into<String>) -> RestoreError {
    RestoreError::Refused {
        problem: problem.into(),
        advice: advice.into(),
    }
}

pub(super) async fn read_catalog(objects: &Objects) -> Result<Catalog, RestoreError> {
    let catalog = Catalog::of(&objects.list(SNAPSHOTS.into()).await?);
    if catalog.names().is_empty() {
        return Err(refused(
            "there is no backup at this URL",
            "give the value of remote.log.storage.url that the cluster had, with its prefix",
        ));
    }
    Ok(catalog)
}

pub(super) async fn first_intact(
    objects: &Objects,
    names: &[SnapshotName],
    damaged: &mut Vec<String>,
) -> Result<(SnapshotName, Snapshot), RestoreError> {
    for name in names.iter().take(MAX_ATTEMPTS) {
        match if_intact(objects.snapshot(*name).await)? {
            Some(snapshot) => return Ok((*name, snapshot)),
            None => damaged.push(name.path()),
        }
    }
    Err(match names.first() {
        Some(name) => refused(
            format!("{} and the snapshots before it are damaged", name.path()),
            "restore one of them, for example from an earlier version",
        ),
        None => refused(
            "the bucket has no backup from that time or before",
            "`klamm backup list` shows the restore points; they stay for remote.log.delete.delay.ms",
        ),
    })
}
