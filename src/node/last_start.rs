//! The file that keeps the protection of a secured node from one start to the next (decision 0028).
//!
//! The metadata has a copy. The file stops a start before the node opens a port, and also works
//! while the cluster has no majority.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use tracing::warn;

use super::{METADATA_DIR, StartError};
use klamm_base::config::protection::{FILE_NAME, Protection};
use klamm_base::config::{BrokerConfig, Settings};
use klamm_base::disk::Disk;

fn path(first_dir: &Path) -> PathBuf {
    first_dir.join(METADATA_DIR).join(FILE_NAME)
}

/// Whether the node of this data directory was secured at its last start.
pub fn was_secured(disk: &dyn Disk, first_dir: &Path) -> bool {
    let path = path(first_dir);
    disk.exists(&path) && read(disk, &path).is_none_or(|it| it.is_secured())
}

/// Whether the node of this data directory read the groups in tokens at its last start.
pub(super) fn had_groups(disk: &dyn Disk, first_dir: &Path) -> bool {
    read(disk, &path(first_dir)).is_some_and(|it| it.has_groups())
}

/// An open node has no file. Without a readable one, the copy in the metadata decides.
fn read(disk: &dyn Disk, path: &Path) -> Option<Protection> {
    let bytes = disk.read(path).ok()?;
    Protection::parse(&String::from_utf8_lossy(&bytes))
}

/// Fails if the node would be more open than at its last start. Returns the settings with the listener
/// for other nodes of that start: a new listener called PLAINTEXT must not take its place.
pub fn check(disk: &dyn Disk, settings: Settings) -> Result<Settings, StartError> {
    let config = BrokerConfig::of(&settings);
    let Some(last) = read(disk, &path(config.node.data_dirs()[0].as_ref())) else {
        return Ok(settings);
    };
    let now = Protection::of(&settings);
    if !config.cluster.security_downgrade_enable {
        let checked = now.check_against_last_start(&last);
        checked.map_err(StartError::LessSafe)?;
    }
    let used = last.node_listener();
    Ok(
        match now.node_listener() != used && config.listener(used).is_some() {
            true => settings.with_node_listener(used),
            false => settings,
        },
    )
}

/// Records the protection of a start that has succeeded. A full disk must not stop the node.
pub(super) fn record(disk: &dyn Disk, first_dir: &Path, now: &Protection) {
    let path = path(first_dir);
    let written = match now.is_worth_keeping() {
        true if read(disk, &path).as_ref() == Some(now) => return,
        true => disk.replace(&path, now.to_text().as_bytes()),
        false if !disk.exists(&path) => return,
        false => disk.remove_file(&path),
    };
    if let Some(error) = written.err().filter(|it| it.kind() != ErrorKind::NotFound) {
        warn!(path = %path.display(), %error, "cannot record the security of this start");
    }
}
