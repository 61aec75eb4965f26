//! Removes the producer snapshots that no recovery needs any more.
//!
//! Invariant: a snapshot is removed only after a later one, below the saved recovery point, is durable.

use crate::checkpoint::offsets::RECOVERY_POINT;
use crate::cleaner::{LogOwner, with_log};
use crate::directory::is_disk_failure;
use crate::file_error::FileError;
use klamm_base::disk::OpenMode;

/// Call it after the recovery points were saved. Waits for the disk without the log's lock. After an error, the
/// next call tries again.
pub fn remove_replaced(owner: &dyn LogOwner) {
    let found = with_log(owner, |log| {
        if log.producers().snapshots().len() < 2 || log.check_online().is_err() {
            return None;
        }
        let saved = log
            .directory()
            .checkpointed(RECOVERY_POINT, log.partition())?;
        let replaced = Some(log.snapshots_replaced_at(saved)).filter(|it| !it.is_empty())?;
        Some((log.shared().home.clone(), log.files_for(saved)?, replaced))
    });
    let Some((home, kept, replaced)) = found.flatten() else {
        return;
    };
    let disk = home.disk();
    let dir = home.dir();
    let synced = kept
        .iter()
        .try_for_each(|path| disk.open(path, OpenMode::Read)?.sync_data());
    if let Err(error) = synced.and_then(|()| disk.sync_dir(&dir)) {
        if is_disk_failure(&error) {
            home.directory.fail(&FileError::io("sync", &dir)(error));
        }
        return;
    }
    for offset in replaced {
        with_log(owner, |log| log.remove_snapshot(offset));
    }
}
