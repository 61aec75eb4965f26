//! How the previous process stopped: two small files in each log directory.
//!
//! - `.kafka_cleanshutdown` exists after a clean shutdown. It has Kafka's format (JSON with
//!   `version` 0 and `brokerEpoch`, KIP-966); klamm adds the boot ID. It is removed durably before
//!   anything else is changed.
//! - `.klamm-running` exists while klamm runs. If it is left behind, the page cache has provably
//!   survived only if it names the current boot, mount and directory, and no write has failed.
//!
//! Invariant: a boot ID in `.klamm-running` means that all logs are in the state that processes of
//! that boot and mount left. Otherwise the file does not get one until every log is recovered. If
//! the broker is killed before that, the next start repeats the recovery.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::checkpoint::meta_properties;
use crate::directory::WRITE_FAILED;
use crate::file_error::FileError;
use crate::loader::LastStop;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::disk::Disk;
use klamm_base::system::system;

pub const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
pub const RUNNING: &str = ".klamm-running";
/// Version of both files, as in Kafka.
const VERSION: i32 = 0;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Marker {
    version: i32,
    /// −1 if unknown, or if records were lost since.
    #[serde(default = "no_epoch")]
    broker_epoch: i64,
    #[serde(default)]
    boot_id: String,
    /// The process knows the journal of the directory. Versions that do not know it leave its file
    /// unchanged when they change the logs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    journal: bool,
    /// The process maintains the flush marks and the sizes of logs. Versions that do not know these
    /// files leave them unchanged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    proofs: bool,
    /// The last broker epoch that the controller confirmed, whatever was lost since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_epoch: Option<i64>,
    /// See [`Disk::cache_identity`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cache: Option<String>,
}

fn no_epoch() -> i64 {
    -1
}

/// What a log directory records about the previous process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreviousRun {
    pub stop: LastStop,
    /// The broker epoch of the previous process, if known. After a clean shutdown, the controller
    /// accepts it as proof of one (KIP-966).
    pub broker_epoch: Option<i64>,
}

/// All that the markers reveal about the previous process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastRun {
    pub stop: LastStop,
    pub broker_epoch: Option<i64>,
    pub last_epoch: Option<i64>,
    /// Otherwise the records in the journal are outdated.
    pub knows_journal: bool,
    /// Otherwise the flush marks and the sizes of logs are outdated.
    pub keeps_proofs: bool,
    /// The machine has not provably restarted, so the page cache may show unwritten data.
    pub may_be_cached: bool,
}

impl LastRun {
    /// The broker epoch, unless the stop may have lost data.
    pub fn proven_epoch(&self) -> Option<i64> {
        self.broker_epoch.filter(|_| self.kept_all_writes())
    }

    pub fn kept_all_writes(&self) -> bool {
        matches!(self.stop, LastStop::Clean | LastStop::Killed)
    }
}

/// The broker epochs in a marker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Epochs {
    /// No records were lost since the broker had this epoch.
    pub proven: Option<i64>,
    pub last: Option<i64>,
}

/// The ID of this boot of the machine. Empty if there is none; an empty ID never matches.
pub fn boot_id_of_machine() -> String {
    system().boot_id().unwrap_or_default()
}

/// Reads the files of the previous process and removes the clean shutdown marker. After an unclean
/// shutdown, call [`running`] only when all logs are recovered.
pub(super) fn begin(disk: &dyn Disk, dir: &Path, boot_id: &str) -> Result<LastRun, FileError> {
    let clean = read(disk, &dir.join(CLEAN_SHUTDOWN))?;
    let running = read(disk, &dir.join(RUNNING))?;
    let cache = cache_identity(disk, dir);
    let has_failed = disk.exists(&dir.join(WRITE_FAILED));
    let is_same_boot = |marker: &Marker| !boot_id.is_empty() && marker.boot_id == boot_id;
    let is_same_cache = |marker: &Marker| cache.is_some() && marker.cache == cache;
    // Both files exist for a moment at start and at shutdown. They also exist if a copy of a running
    // node was restored over a stopped one; then they do not match.
    let contradicts = |clean: &Marker, running: &Marker| {
        clean.proofs
            && (last_epoch_of(clean) != last_epoch_of(running)
                || (is_same_boot(running) && cache.is_some() && !is_same_cache(running)))
    };
    let (stop, marker) = match (&clean, &running) {
        (Some(clean), Some(running)) if contradicts(clean, running) => (LastStop::Lost, running),
        (Some(clean), _) => (LastStop::Clean, clean),
        (None, Some(running)) => {
            let is_proven =
                (is_same_cache(running) && !has_failed) || has_bug(Bug::BootIdProvesCache);
            match is_same_boot(running) && is_proven {
                true => (LastStop::Killed, running),
                false => (LastStop::Lost, running),
            }
        }
        (None, None) => {
            return Ok(LastRun {
                stop: LastStop::Foreign,
                broker_epoch: None,
                last_epoch: None,
                // Only a process that knows the journal leaves valid rounds in it.
                knows_journal: true,
                keeps_proofs: false,
                may_be_cached: true,
            });
        }
    };
    let last_run = LastRun {
        stop,
        broker_epoch: epoch_of(marker),
        last_epoch: last_epoch_of(marker),
        knows_journal: marker.journal,
        keeps_proofs: marker.proofs,
        may_be_cached: boot_id.is_empty() || marker.boot_id.is_empty() || is_same_boot(marker),
    };
    if clean.is_some() {
        // In this order: if the process is killed in between, nothing has changed yet and the clean
        // shutdown marker is still valid.
        if stop == LastStop::Clean {
            let running = Marker {
                boot_id: boot_id.to_owned(),
                // An older release may have left outdated rounds in the journal.
                journal: marker.proofs,
                cache,
                ..marker.clone()
            };
            write(disk, &dir.join(RUNNING), &running)?;
        }
        remove(disk, &dir.join(CLEAN_SHUTDOWN))?;
    }
    Ok(last_run)
}

fn cache_identity(disk: &dyn Disk, dir: &Path) -> Option<String> {
    disk.cache_identity(&dir.join(meta_properties::FILE_NAME))
}

impl Marker {
    fn new(boot_id: &str, epochs: Epochs) -> Self {
        Self {
            version: VERSION,
            broker_epoch: epochs.proven.unwrap_or(no_epoch()),
            boot_id: boot_id.to_owned(),
            journal: false,
            proofs: true,
            last_epoch: epochs.last,
            cache: None,
        }
    }
}

/// Records that this process runs on recovered logs.
pub(super) fn running(
    disk: &dyn Disk,
    dir: &Path,
    boot_id: &str,
    epochs: Epochs,
) -> Result<(), FileError> {
    let marker = Marker {
        journal: true,
        cache: cache_identity(disk, dir),
        ..Marker::new(boot_id, epochs)
    };
    write(disk, &dir.join(RUNNING), &marker)
}

/// Records the last broker epoch in a directory that the next start has to recover again.
pub(super) fn unrecovered(
    disk: &dyn Disk,
    dir: &Path,
    last_run: &LastRun,
    last: Option<i64>,
) -> Result<(), FileError> {
    let marker = Marker {
        journal: last_run.knows_journal,
        proofs: last_run.keeps_proofs,
        ..Marker::new("", Epochs { proven: None, last })
    };
    write(disk, &dir.join(RUNNING), &marker)
}

/// Records a clean shutdown.
pub(super) fn end(
    disk: &dyn Disk,
    dir: &Path,
    boot_id: &str,
    epochs: Epochs,
) -> Result<(), FileError> {
    let marker = Marker::new(boot_id, epochs);
    write(disk, &dir.join(CLEAN_SHUTDOWN), &marker)?;
    remove(disk, &dir.join(RUNNING))
}

fn last_epoch_of(marker: &Marker) -> Option<i64> {
    marker.last_epoch.or(epoch_of(marker))
}

fn epoch_of(marker: &Marker) -> Option<i64> {
    (marker.broker_epoch >= 0).then_some(marker.broker_epoch)
}

/// `None` if the file does not exist. Unreadable contents count as an empty marker, as in Kafka.
fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Marker>, FileError> {
    match disk.read(path) {
        Ok(contents) => Ok(Some(serde_json::from_slice(&contents).unwrap_or(Marker {
            broker_epoch: no_epoch(),
            // As without a marker: the journal may have the only copy of acknowledged records.
            journal: true,
            ..Marker::default()
        }))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::io("read", path)(error)),
    }
}

fn write(disk: &dyn Disk, path: &Path, marker: &Marker) -> Result<(), FileError> {
    let contents = serde_json::to_vec(marker).expect("plain fields make JSON");
    disk.replace(path, &contents)
        .map_err(FileError::io("write", path))
}

/// Removes a file durably, if it exists.
pub(super) fn remove(disk: &dyn Disk, path: &Path) -> Result<(), FileError> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(FileError::io("remove", path)(error)),
        Ok(()) => disk
            .sync_dir(path.parent().unwrap_or(Path::new(".")))
            .map_err(FileError::io("sync", path)),
    }
}

#[cfg(test)]
mod tests;
