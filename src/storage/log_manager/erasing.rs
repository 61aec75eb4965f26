//! The part of an [erasure](crate::erasure) that covers all files except the segments of open logs.
//!
//! Invariants:
//! - the names on the disks decide, so that files of earlier processes are found, too;
//! - a place that cannot be read or changed is reported;
//! - only files that no log needs are removed.

use std::path::{Path, PathBuf};

use super::{Known, LogManager, ManagedDir};
use crate::checkpoint::partition_metadata;
use crate::directory::LogDirectory;
use crate::erasure::{Cause, Erased, Ownership, Remainder, Scope, erase_set_aside, files};
use crate::file_error::FileError;
use crate::flusher;
use crate::journal;
use crate::names::{
    FileKind, FileState, LogDirName, SegmentFile, log_of_renamed, parse_trace_dir_name,
};
use klamm_base::disk::DirEntry;
use klamm_base::ids::{TimestampMs, TopicPartition};

impl LogManager {
    /// Removes the erased data from the files that wait for their removal, from the directories of
    /// moves, from the journals and from the set-aside records. Returns the places that may still have it.
    ///
    /// Call it after the logs are deleted, or after their segments have lost the records: the
    /// segments of an open log are not read. A running move of such a log begins its copy again.
    pub fn erase_remains(&self, topic: &str, scope: Scope<'_>, now: TimestampMs) -> Vec<Remainder> {
        let erased = Erased { topic, scope };
        self.finish_deletions(now);
        let mut left = self.unopened_with(&erased);
        // No log changes its log directory meanwhile, and no copy gets new files.
        let paused = self.pause_moves();
        for dir in &self.dirs {
            let directory = &dir.directory;
            if directory.offline().is_none()
                && let Err(error) = self.erase_files(dir, &erased, &mut left)
            {
                left.push(failed(directory, directory.path().to_owned(), error));
            }
        }
        drop(paused);
        for dir in &self.dirs {
            left.extend(erase_journal(dir, &erased, &left));
            match dir.directory.offline() {
                Some(offline) => left.push(Remainder {
                    path: offline.path.clone(),
                    cause: Cause::Offline(offline.reason.to_string()),
                }),
                None => dir.directory.refresh_room(),
            }
        }
        left.extend(self.unusable.iter().map(|dir| Remainder {
            path: dir.path.clone(),
            cause: Cause::Offline(dir.reason.to_string()),
        }));
        left.sort_by(|a, b| a.path.cmp(&b.path));
        left.dedup_by(|a, b| a.path == b.path);
        left
    }

    fn unopened_with(&self, erased: &Erased<'_>) -> Vec<Remainder> {
        let mut left = Vec::new();
        for (log, unopened) in self.unopened_logs() {
            let (directory, path) = (&unopened.home.directory, unopened.dir());
            let shares_files = (unopened.shared_with.as_ref())
                .is_some_and(|other| erased.covers_name(&other.topic));
            if shares_files || ownership(directory, &path, &log, erased) != Ownership::Foreign {
                let cause = Cause::Unopened(unopened.reason.to_string());
                left.push(Remainder { path, cause });
            }
        }
        left
    }

    fn erase_files(
        &self,
        dir: &ManagedDir,
        erased: &Erased<'_>,
        left: &mut Vec<Remainder>,
    ) -> Result<(), FileError> {
        let directory = &dir.directory;
        let listing = directory.disk().list(directory.path());
        let listing = listing.map_err(FileError::io("list", directory.path()))?;
        for entry in listing.iter().filter(|entry| entry.is_dir) {
            let path = directory.path().join(&entry.name);
            match self.erase_in(directory, &path, &entry.name, erased) {
                Ok(cause) => left.extend(cause.map(|cause| Remainder { path, cause })),
                Err(error) => left.push(failed(directory, path, error)),
            }
        }
        let is_covered = |entry: &&DirEntry| {
            deleted_log(entry).is_some_and(|(log, may_be_shortened)| {
                erased.covers_name(&full_name(log, may_be_shortened, erased).topic)
            })
        };
        remove_deleted(directory, listing.iter().filter(is_covered))?;
        erase_set_aside(directory, erased, left)
    }

    /// Erases in the directory of a log or a move. Returns why it may still have the data.
    fn erase_in(
        &self,
        directory: &LogDirectory,
        path: &Path,
        name: &str,
        erased: &Erased<'_>,
    ) -> Result<Option<Cause>, FileError> {
        let is_covered =
            |log: &TopicPartition| ownership(directory, path, log, erased) != Ownership::Foreign;
        if let Some((log, ..)) = parse_trace_dir_name(name) {
            if !is_covered(&log) {
                return Ok(None);
            }
            if !self.release_files_of_move(&log, path) {
                return Ok(Some(Cause::InterruptedMove));
            }
            // The directory stays, because a start draws conclusions from its name.
            let disk = &**directory.disk();
            let listing = files::list(disk, path)?;
            let is_segment = |entry: &&DirEntry| SegmentFile::parse(&entry.name).is_some();
            return files::remove(disk, path, listing.iter().filter(is_segment)).map(|()| None);
        }
        match LogDirName::parse(name) {
            LogDirName::Log(log) if is_covered(&log) => self.erase_in_log(path, &log, erased),
            LogDirName::Aside => {
                let log = log_of_renamed(name).map(|(log, short)| full_name(log, short, erased));
                Ok(log.filter(is_covered).map(|_| Cause::Stray))
            }
            LogDirName::Log(_) | LogDirName::Deleted | LogDirName::Foreign => Ok(None),
        }
    }

    /// Removes the `.deleted` files of a log that stays open.
    fn erase_in_log(
        &self,
        path: &Path,
        partition: &TopicPartition,
        erased: &Erased<'_>,
    ) -> Result<Option<Cause>, FileError> {
        let log = match self.known.lock().get(partition) {
            Some(Known::Unopened(unopened)) if unopened.dir() == path => return Ok(None),
            known => known.and_then(Known::open).cloned(),
        };
        let log = log.filter(|log| !log.is_deleted() && log.home.dir() == path);
        let (Some(log), Scope::Before { id, .. } | Scope::Key { id, .. }) = (log, erased.scope)
        else {
            return Ok(Some(Cause::Undeleted));
        };
        if log.journal_key().is_some_and(|key| key.topic != id) {
            return Ok(Some(Cause::Undeleted));
        }
        if let Err(offline) = log.check_online() {
            return Ok(Some(Cause::Offline(offline.reason.to_string())));
        }
        let disk = &**log.home.disk();
        let listing = files::list(disk, path)?;
        let parsed = (listing.iter()).filter_map(|it| Some((SegmentFile::parse(&it.name)?, it)));
        let deleted = (parsed.clone()).filter(|(file, _)| file.state == FileState::Deleted);
        files::remove(disk, path, deleted.map(|(_, entry)| entry))?;
        let may_have_data = |file: &SegmentFile| match erased.scope {
            Scope::Before { offsets, .. } => file.base_offset < offsets[&partition.partition],
            Scope::Key { .. } | Scope::DeletedTopics { .. } => true,
        };
        let is_downloading = parsed.into_iter().any(|(file, _)| {
            (file.kind, file.state) == (FileKind::Log, FileState::Download) && may_have_data(&file)
        });
        Ok(match log.home.dir() == path {
            true => is_downloading.then_some(Cause::Download),
            // The directory was renamed meanwhile, so the listing may have missed its files.
            false => Some(Cause::Undeleted),
        })
    }
}

/// Judges the directory of a log. Reads its topic ID only if its name fits.
fn ownership(
    directory: &LogDirectory,
    dir: &Path,
    log: &TopicPartition,
    erased: &Erased<'_>,
) -> Ownership {
    if !erased.covers_name(&log.topic) {
        return Ownership::Foreign;
    }
    let id = partition_metadata::read(&**directory.disk(), dir);
    erased.ownership(log, id.unwrap_or_default())
}

/// The result of [`log_of_renamed`] for the directory of a deleted log.
fn deleted_log(entry: &DirEntry) -> Option<(TopicPartition, bool)> {
    let is_deleted = entry.is_dir && LogDirName::parse(&entry.name) == LogDirName::Deleted;
    log_of_renamed(&entry.name).filter(|_| is_deleted)
}

/// Takes a name that may have been shortened for that of the erased topic, if it fits.
fn full_name(log: TopicPartition, may_be_shortened: bool, erased: &Erased<'_>) -> TopicPartition {
    match may_be_shortened && erased.topic.starts_with(&*log.topic) {
        true => TopicPartition::new(erased.topic, log.partition),
        false => log,
    }
}

fn remove_deleted<'a>(
    directory: &LogDirectory,
    deleted: impl IntoIterator<Item = &'a DirEntry>,
) -> Result<(), FileError> {
    // Otherwise, a power failure could give a directory its old name back without its files.
    directory.sync_names()?;
    files::remove(&**directory.disk(), directory.path(), deleted)
}

/// Wipes the journal of a directory. `left` has the unopened logs with erased data.
fn erase_journal(dir: &ManagedDir, erased: &Erased<'_>, left: &[Remainder]) -> Option<Remainder> {
    let root = dir.directory.path();
    let cause = if dir.flusher.journal.is_kept_for_unopened() {
        // The file has the records of all logs that the start has not opened, also of deleted ones.
        let is_unopened_here = |it: &Remainder| {
            matches!(it.cause, Cause::Unopened(_)) && it.path.parent() == Some(root)
        };
        let is_deleted = matches!(erased.scope, Scope::DeletedTopics { .. });
        (is_deleted || left.iter().any(is_unopened_here)).then_some(Cause::KeptJournal)
    } else {
        // The caller reports an offline directory.
        matches!(flusher::wipe_journal(&dir.flusher), Ok(false)).then_some(Cause::Unflushed)
    };
    let path = root.join(journal::FILE_NAME);
    cause.map(|cause| Remainder { path, cause })
}

/// Reports an error. A failed write may take the directory offline.
fn failed(directory: &LogDirectory, path: PathBuf, error: FileError) -> Remainder {
    let cause = Cause::Failed(error.to_string());
    if matches!(error, FileError::Io { operation, .. } if operation != "list") {
        drop(directory.judge(error));
    }
    Remainder { path, cause }
}
