//! Separates the logs that earlier releases let share a directory, on a file system that ignores case.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::case::in_other_case;
use super::checkpoints::DirCheckpoints;
use super::moves::Traces;
use super::stop_marker;
use crate::checkpoint::partition_metadata;
use crate::directory::LogDirectory;
use crate::file_error::FileError;
use crate::names::{FileKind, SegmentFile, log_dir_name};
use klamm_base::ids::TopicPartition;

/// A directory that may have records of several topics. It is neither served nor changed.
pub(super) struct SharedDir {
    /// The log whose name it has.
    pub log: TopicPartition,
    pub other: TopicPartition,
    pub reason: FileError,
}

/// Releases up to 0.4 let logs share a directory. Their checkpoints then name all of these logs.
///
/// Gives each such directory in `found` to the only log that has written to it. Removes the others from
/// `found`, and returns them.
pub(super) fn separate(
    directory: &LogDirectory,
    checkpoints: &DirCheckpoints,
    traces: &Traces,
    found: &mut Vec<TopicPartition>,
) -> Vec<SharedDir> {
    let mut shared = Vec::new();
    if !directory.ignores_case() {
        return shared;
    }
    let moving = traces.logs_in(directory);
    let has_records: BTreeMap<_, _> = (checkpoints.logs())
        .filter(|log| !moving.contains(log))
        .map(|log| (log.clone(), checkpoints.of(log).promised() > 0))
        .collect();
    for log in std::mem::take(found) {
        let mut sharing = in_other_case(&has_records, &log);
        if sharing.is_empty() || !has_records.contains_key(&log) {
            found.push(log);
            continue;
        }
        sharing.push(log.clone());
        let dir = directory.path().join(log_dir_name(&log));
        let writers: Vec<_> = sharing.iter().filter(|it| has_records[*it]).collect();
        let owner = match writers[..] {
            [only] => give_to(only, directory, &log, &sharing),
            [] if is_empty(directory, &dir) => give_to(&log, directory, &log, &sharing),
            _ => Err(FileError::io("use", &dir)(io::Error::other(format!(
                "it may have records of both {log} and {}, because its file system ignores case. Move it out of the log directory, and read it with `klamm dump`",
                sharing[0]
            )))),
        };
        match owner {
            Ok(owner) => found.push(owner),
            Err(reason) => {
                let other = sharing[0].clone();
                for log in sharing {
                    directory.keep_checkpoints_of(log);
                }
                shared.push(SharedDir { log, other, reason });
            }
        }
    }
    found.sort();
    shared
}

fn is_empty(directory: &LogDirectory, dir: &Path) -> bool {
    let is_segment =
        |name: &str| SegmentFile::parse(name).is_some_and(|it| it.kind == FileKind::Log);
    let listing = directory.disk().list(dir);
    listing.is_ok_and(|files| !files.iter().any(|it| it.len > 0 && is_segment(&it.name)))
}

/// A shared directory has the name of the `first` log, and the topic id of the last. Returns `owner`.
fn give_to(
    owner: &TopicPartition,
    directory: &LogDirectory,
    first: &TopicPartition,
    sharing: &[TopicPartition],
) -> Result<TopicPartition, FileError> {
    let disk = &**directory.disk();
    let dir = directory.path().join(log_dir_name(first));
    if owner == first {
        // The log gets its id again from the metadata.
        stop_marker::remove(disk, &dir.join(partition_metadata::FILE_NAME))?;
    } else {
        let renamed = disk.rename(&dir, &directory.path().join(log_dir_name(owner)));
        renamed.map_err(FileError::io("rename", &dir))?;
        directory.sync_names()?;
    }
    directory.forget_checkpoints(&sharing.iter().filter(|it| *it != owner).cloned().collect())?;
    tracing::warn!(partition = %owner, "topics whose names differ only in case shared a directory; this partition keeps it, because the others have no records");
    Ok(owner.clone())
}
