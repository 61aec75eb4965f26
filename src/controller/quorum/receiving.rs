//! Receives a snapshot from the leader: the parts are written to a temporary file. A complete and
//! valid file gets its final name before raft installs it, so that a crash cannot leave a log without
//! the snapshot that replaces its beginning.

use std::io::IoSlice;
use std::sync::Arc;

use openraft::rt::WatchReceiver;
use tokio::sync::Mutex;

use super::error::{QuorumError, stopped};
use super::message::SnapshotPart;
use super::raft::{LogId, Snapshot, Vote};
use super::snapshot_file::SnapshotDir;
use super::state_machine::Raft;
use klamm_base::disk::{DiskFile, OpenMode};
use klamm_base::tasks::blocking;

#[derive(Default)]
pub struct Receiving {
    /// Locked while a part is stored or the snapshot is installed.
    transfer: Arc<Mutex<Option<Transfer>>>,
}

struct Transfer {
    last: LogId,
    file: Arc<dyn DiskFile>,
    end: u64,
}

impl Receiving {
    /// Stores a part; after the last one, installs the snapshot. Returns the vote of this node.
    pub async fn take(
        &self,
        raft: &Raft,
        snapshots: &SnapshotDir,
        part: SnapshotPart,
    ) -> Result<Vote, QuorumError> {
        let mut transfer = self.transfer.clone().lock_owned().await;
        let (vote, own) = (part.vote, raft.metrics().borrow_watched().vote);
        if own > vote {
            return Ok(own);
        }
        let snapshots = snapshots.clone();
        let storing = blocking(move || store(&snapshots, &mut transfer, part));
        let Some(snapshot) = storing.await? else {
            return Ok(vote);
        };
        let installed = raft.install_full_snapshot(vote, snapshot).await;
        installed.map(|response| response.vote).map_err(stopped)
    }
}

/// Returns the snapshot if it is complete.
fn store(
    snapshots: &SnapshotDir,
    transfer: &mut Option<Transfer>,
    part: SnapshotPart,
) -> Result<Option<Snapshot>, QuorumError> {
    let path = snapshots.receiving();
    let current = match transfer.take() {
        Some(current) if current.last == part.last && current.end == part.offset => current,
        _ if part.offset == 0 => Transfer {
            last: part.last,
            file: {
                snapshots.remove_if_present(&path)?;
                let file = snapshots.disk.open(&path, OpenMode::ReadWrite);
                file.map_err(QuorumError::io("create", &path))?
            },
            end: 0,
        },
        _ => {
            return Err(QuorumError::SnapshotOrder {
                offset: part.offset,
            });
        }
    };
    let write = || {
        current
            .file
            .write_all_at(&[IoSlice::new(&part.bytes)], part.offset)?;
        if part.is_last {
            current.file.sync_data()?;
        }
        Ok(())
    };
    write().map_err(QuorumError::io("write", &path))?;
    if !part.is_last {
        let end = part.offset + part.bytes.len() as u64;
        *transfer = Some(Transfer { end, ..current });
        return Ok(None);
    }
    let (meta, _) = snapshots.read(&path)?;
    if meta.last_log_id != Some(part.last) {
        return Err(QuorumError::SnapshotOrder {
            offset: part.offset,
        });
    }
    let file = snapshots.publish(&path, &part.last)?;
    Ok(Some(Snapshot {
        meta,
        snapshot: file,
    }))
}
