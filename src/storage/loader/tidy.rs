//! Completes operations in a log's directory that a stop interrupted: deletions and segment
//! replacements.

use std::collections::BTreeSet;
use std::path::Path;

use super::Loader;
use crate::directory::LogHome;
use crate::file_error::FileError;
use crate::names::{FileKind, FileState, SegmentFile};
use crate::scan::LogScan;
use klamm_base::disk::{DirEntry, Disk, OpenMode};
use klamm_base::ids::Offset;

impl Loader<'_> {
    /// Removes deleted files, and completes or undoes interrupted segment replacements. Returns the
    /// remaining files. The result is durable, so that removed files cannot reappear after newer
    /// records.
    pub(super) fn tidy(&self, home: &LogHome) -> Result<Vec<DirEntry>, FileError> {
        let (disk, dir) = (home.disk(), home.dir());
        let list = || disk.list(&dir).map_err(FileError::io("list", &dir));
        let listing = list()?;
        let files: Vec<(SegmentFile, &DirEntry)> = listing
            .iter()
            .filter_map(|entry| Some((SegmentFile::parse(&entry.name)?, entry)))
            .collect();
        let is_log = |file: &SegmentFile| file.kind == FileKind::Log;
        let logs: BTreeSet<Offset> = files
            .iter()
            .filter(|(f, _)| is_log(f) && f.state == FileState::Live)
            .map(|(f, _)| f.base_offset)
            .collect();
        let is_orphan = |file: &SegmentFile| {
            file.state == FileState::Live
                && file.kind != FileKind::ProducerSnapshot
                && !logs.contains(&file.base_offset)
        };
        let temporary: Vec<&str> = listing
            .iter()
            .map(|entry| entry.name.as_str())
            .filter(|name| name.ends_with(".tmp"))
            .collect();
        if temporary.is_empty()
            && files
                .iter()
                .all(|(file, _)| file.state == FileState::Live && !is_orphan(file))
        {
            return Ok(listing);
        }
        let remove = |name: &str| {
            let path = dir.join(name);
            tracing::debug!(path = %path.display(), "removing a leftover file");
            disk.remove_file(&path)
                .map_err(FileError::io("remove", &path))
        };
        // Swap files at or above an unfinished compaction belong to it (KAFKA-6264).
        let of = |state: FileState| files.iter().filter(move |(file, _)| file.state == state);
        let first_cleaned = of(FileState::Cleaned)
            .map(|(file, _)| file.base_offset)
            .min()
            .unwrap_or(Offset::MAX);
        let swapped = || of(FileState::Swap).filter(|(file, _)| file.base_offset < first_cleaned);
        let mut replaced: Option<(Offset, Offset)> = None;
        for (file, entry) in swapped().filter(|(file, _)| is_log(file)) {
            let end = end_of_file(&**disk, &dir.join(&entry.name), entry.len, file.base_offset)?;
            let (first, last) = replaced.unwrap_or((file.base_offset, end));
            replaced = Some((first.min(file.base_offset), last.max(end)));
        }
        for (file, entry) in &files {
            let goes = match file.state {
                FileState::Deleted | FileState::Cleaned | FileState::Download => true,
                FileState::Swap => file.base_offset >= first_cleaned,
                FileState::Live => {
                    is_orphan(file)
                        || replaced
                            .is_some_and(|(first, end)| (first..end).contains(&file.base_offset))
                }
            };
            if goes {
                remove(&entry.name)?;
            }
        }
        for name in temporary {
            remove(name)?;
        }
        if replaced.is_some() {
            // Removed files must be durably gone before their names are reused.
            disk.sync_dir(&dir).map_err(FileError::io("sync", &dir))?;
        }
        // If a log were still `.swap` at the next start, its renamed indexes would count as the old ones.
        let indexes = swapped().filter(|(file, _)| !is_log(file));
        for (file, entry) in swapped().filter(|(file, _)| is_log(file)).chain(indexes) {
            let (from, to) = (
                dir.join(&entry.name),
                dir.join(
                    SegmentFile {
                        state: FileState::Live,
                        ..*file
                    }
                    .name(),
                ),
            );
            tracing::info!(path = %to.display(), "completing an interrupted segment replacement");
            disk.rename(&from, &to)
                .map_err(FileError::io("rename", &from))?;
            if is_log(file) {
                disk.sync_dir(&dir).map_err(FileError::io("sync", &dir))?;
            }
        }
        disk.sync_dir(&dir).map_err(FileError::io("sync", &dir))?;
        list()
    }
}

/// The next offset after the last batch of a file.
fn end_of_file(
    disk: &dyn Disk,
    path: &Path,
    len: u64,
    base_offset: Offset,
) -> Result<Offset, FileError> {
    let file = disk
        .open(path, OpenMode::Read)
        .map_err(FileError::io("open", path))?;
    let mut scan = LogScan::new(&*file, 0, len);
    let mut end = base_offset;
    while let Some(Ok((header, _))) = scan.next_header().map_err(FileError::io("read", path))? {
        end = header.next_offset();
    }
    Ok(end)
}
