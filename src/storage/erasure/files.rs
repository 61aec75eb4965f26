//! Lists and removes files that other threads may remove at the same time.
//!
//! Invariant: a successful removal is durable.

use std::io::{self, ErrorKind};
use std::path::Path;

use crate::file_error::FileError;
use klamm_base::disk::{DirEntry, Disk};

fn unless_gone<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}

/// The entries of a directory; none if it does not exist.
pub fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<DirEntry>, FileError> {
    unless_gone(disk.list(dir)).map_err(FileError::io("list", dir))
}

/// Removes these files and directories of `dir`. Syncs `dir` also if there are none, because an
/// earlier removal may not be durable.
pub fn remove<'a>(
    disk: &dyn Disk,
    dir: &Path,
    entries: impl IntoIterator<Item = &'a DirEntry>,
) -> Result<(), FileError> {
    for entry in entries {
        let path = dir.join(&entry.name);
        let removed = match entry.is_dir {
            true => disk.remove_dir_all(&path),
            false => disk.remove_file(&path),
        };
        unless_gone(removed).map_err(FileError::io("remove", &path))?;
    }
    unless_gone(disk.sync_dir(dir)).map_err(FileError::io("sync", dir))
}
