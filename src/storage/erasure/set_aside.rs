//! Erases data in the [set-aside records](crate::set_aside) of a log directory.
//!
//! Invariants: a file is removed only if all its records are erased ones. Every other file that may
//! have an erased record is reported.

use std::path::Path;

use super::files;
use super::scope::{Cause, Erased, Ownership, Remainder, Scope};
use super::selection::{Found, Selection};
use crate::directory::LogDirectory;
use crate::file_error::FileError;
use crate::names::{LogDirName, SET_ASIDE};
use crate::scan::LogScan;
use klamm_base::disk::{DirEntry, Disk, OpenMode};
use klamm_base::ids::{Offset, TopicPartition};

/// Removes what can be removed, and adds the other files with erased data to `left`.
pub(crate) fn erase_set_aside(
    directory: &LogDirectory,
    erased: &Erased<'_>,
    left: &mut Vec<Remainder>,
) -> Result<(), FileError> {
    let (disk, root) = (&**directory.disk(), directory.path().join(SET_ASIDE));
    let described = directory.set_aside.all();
    for truncation in files::list(disk, &root)?.iter().filter(|it| it.is_dir) {
        let parent = root.join(&truncation.name);
        for entry in files::list(disk, &parent)? {
            let LogDirName::Log(log) = LogDirName::parse(&entry.name) else {
                continue;
            };
            let dir = parent.join(&entry.name);
            let records = described.iter().find(|it| it.path == dir);
            let is_certain = match erased.ownership(&log, records.and_then(|it| it.topic_id)) {
                Ownership::Foreign => continue,
                Ownership::Possible => false,
                // Without a description, the files may still be written.
                Ownership::Certain => records.is_some(),
            };
            let selection = selection_in(erased.scope, &log);
            if erase_files(disk, &dir, selection, is_certain, left)? {
                files::remove(disk, &root, [truncation])?;
                directory.set_aside.forget(&dir);
            }
        }
    }
    Ok(())
}

/// `None` stands for all records.
fn selection_in<'a>(scope: Scope<'a>, log: &TopicPartition) -> Option<Selection<'a>> {
    let (below, key) = match scope {
        Scope::DeletedTopics { .. } => return None,
        Scope::Before { offsets, .. } => (offsets[&log.partition], None),
        Scope::Key { key, .. } => (Offset::MAX, Some(key)),
    };
    Some(Selection { below, key })
}

/// Erases in the files of one truncation. Returns whether it has removed all of them.
fn erase_files(
    disk: &dyn Disk,
    dir: &Path,
    selection: Option<Selection<'_>>,
    is_certain: bool,
    left: &mut Vec<Remainder>,
) -> Result<bool, FileError> {
    let listing = files::list(disk, dir)?;
    let mut removable: Vec<&DirEntry> = Vec::new();
    for entry in &listing {
        let path = dir.join(&entry.name);
        let found = match selection {
            Some(selection) => find(disk, &path, selection),
            None => Ok(Found {
                selected: true,
                others: false,
            }),
        };
        let cause = match found {
            Err(error) => Cause::Failed(error.to_string()),
            Ok(found) if !found.selected => continue,
            Ok(found) if found.others => Cause::SetAsideWithOthers,
            Ok(_) if !is_certain => Cause::SetAsideOfUnknownTopic,
            Ok(_) => {
                removable.push(entry);
                continue;
            }
        };
        left.push(Remainder { path, cause });
    }
    let is_all = is_certain && removable.len() == listing.len();
    files::remove(disk, dir, removable)?;
    Ok(is_all)
}

/// Which records a file has. Fails if a part of it is damaged.
fn find(disk: &dyn Disk, path: &Path, selection: Selection<'_>) -> Result<Found, FileError> {
    let file = disk.open(path, OpenMode::Read);
    let file = file.map_err(FileError::io("open", path))?;
    let len = file.len().map_err(FileError::io("read", path))?;
    let (mut scan, mut all) = (LogScan::new(&*file, 0, len), Found::default());
    while let Some(next) = scan.next_batch().map_err(FileError::io("read", path))? {
        let (batch, _) = next.map_err(|bad| FileError::damaged(path, bad.to_string()))?;
        let found = selection.find(&batch);
        let found = found.map_err(|bad| FileError::damaged(path, bad.to_string()))?;
        all.selected |= found.selected;
        all.others |= found.others;
    }
    Ok(all)
}
