//! Writes to each data directory regularly, so that a hung disk is found although the metadata does
//! not change. A node that is alone does not probe: no other one could take over.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::time::{Instant, sleep, sleep_until};

use super::disk_watch::Probed;
use super::log::space::{RESERVE, is_full};
use super::shared::Shared;
use super::voter_files::{sync_hints, write_held};
use klamm_base::disk::{Disk, OpenMode};
use klamm_base::remedy::is_refusal;
use klamm_base::tasks::blocking;
use klamm_storage::checkpoint::meta_properties;

/// The file that is written in each data directory.
const PROBE: &str = ".klamm-probe";

/// Keeps the file `held` current. Its sync is the probe of the metadata log's directory.
pub async fn probe_metadata(shared: &Shared, disk: Arc<dyn Disk>, dir: PathBuf) {
    let mut due = Instant::now();
    let mut is_new = true;
    loop {
        shared.has_others().await;
        let is_due = tokio::select! {
            biased;
            () = sleep_until(due) => true,
            () = shared.held_changed.notified() => false,
        };
        let held = shared.state.lock().held.clone();
        let (disk, path) = (disk.clone(), dir.clone());
        let probing = blocking(move || {
            let mut written = write_held(&*disk, &path, &held);
            if is_due {
                written = written.and_then(|()| sync_hints(&*disk, &path, is_new));
            }
            (written, disk.space(&path))
        });
        let ((written, space), took) = shared.disks.timed(probing).await;
        if !is_due {
            continue;
        }
        due = Instant::now() + shared.disks.step();
        is_new &= written.is_err();
        let failure = written.err().filter(|e| !is_full(e) && !is_refusal(e));
        let before = shared.disks.set_probed(Probed {
            took,
            is_full: space.is_ok_and(|space| space.free < 2 * RESERVE),
            has_failed: failure.is_some(),
        });
        if let Some(error) = failure.filter(|_| !before.has_failed) {
            tracing::error!(path = %dir.display(), %error, "cannot write to the directory of the metadata log");
        }
    }
}

/// Probes a data directory. Only the time counts: the logs handle its errors.
pub async fn probe_log_dir(shared: &Shared, disk: Arc<dyn Disk>, dir: PathBuf) {
    loop {
        shared.has_others().await;
        let (disk, dir) = (disk.clone(), dir.clone());
        let probing = blocking(move || write_probe(&*disk, &dir));
        let _ = shared.disks.timed(probing).await;
        sleep(shared.disks.step()).await;
    }
}

fn write_probe(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    // The directory may be a mount point without its volume.
    if !disk.exists(&dir.join(meta_properties::FILE_NAME)) {
        return Ok(());
    }
    let file = disk.open(&dir.join(PROBE), OpenMode::ReadWrite)?;
    file.write_all_at(&[IoSlice::new(b"klamm checks that this disk answers\n")], 0)?;
    file.sync_data()
}
