//! Small files in Kafka's formats that are always replaced as a whole: offset checkpoints, leader
//! epochs, `partition.metadata`, `meta.properties`.
//!
//! Invariant: after a crash a file has either its old or its new contents. A missing file reads as
//! empty; a damaged one is an error that names it.
//!
//! A checkpoint is a text file: the version (0), the number of entries, and one entry per line.

pub mod meta_properties;
pub mod offsets;
pub mod partition_metadata;

use std::fmt::Write;
use std::io;
use std::path::Path;

use crate::file_error::FileError;
use klamm_base::disk::Disk;

const VERSION: &str = "0";

/// The text of a small file; `None` if it does not exist.
pub(super) fn read_text(disk: &dyn Disk, path: &Path) -> Result<Option<String>, FileError> {
    match disk.read(path) {
        Ok(contents) => String::from_utf8(contents)
            .map(Some)
            .map_err(|_| FileError::damaged(path, "not UTF-8")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::io("read", path)(error)),
    }
}

pub(super) fn replace(disk: &dyn Disk, path: &Path, contents: &[u8]) -> Result<(), FileError> {
    disk.replace(path, contents)
        .map_err(FileError::io("replace", path))
}

/// Reads a checkpoint and parses its lines with `parse`. A missing or empty file has no entries
/// (`CheckpointFile.read`).
pub(super) fn read_lines<T>(
    disk: &dyn Disk,
    path: &Path,
    mut parse: impl FnMut(&str) -> Option<T>,
) -> Result<Vec<T>, FileError> {
    let Some(text) = read_text(disk, path)? else {
        return Ok(Vec::new());
    };
    let mut lines = text.lines();
    match lines.next() {
        None => return Ok(Vec::new()),
        Some(VERSION) => {}
        Some(other) => {
            return Err(FileError::damaged(
                path,
                format!("unknown version {other:?}, expected {VERSION}"),
            ));
        }
    }
    let Some(count) = lines.next() else {
        return Ok(Vec::new());
    };
    let count: usize = count
        .parse()
        .map_err(|_| FileError::damaged(path, format!("invalid number of entries {count:?}")))?;
    let malformed = |line: &str| FileError::damaged(path, format!("invalid line {line:?}"));
    let entries = lines
        .map(|line| parse(line).ok_or_else(|| malformed(line)))
        .collect::<Result<Vec<T>, _>>()?;
    if entries.len() != count {
        return Err(FileError::damaged(
            path,
            format!("expected {count} entries, found {}", entries.len()),
        ));
    }
    Ok(entries)
}

/// Replaces a checkpoint.
pub(super) fn write_lines(
    disk: &dyn Disk,
    path: &Path,
    lines: impl ExactSizeIterator<Item: std::fmt::Display>,
) -> Result<(), FileError> {
    let mut text = format!("{VERSION}\n{}\n", lines.len());
    for line in lines {
        writeln!(text, "{line}").expect("writing to a string does not fail");
    }
    replace(disk, path, text.as_bytes())
}

/// Parses an id in a file. Kafka also accepts it with padding.
fn parse_id(text: &str) -> Option<uuid::Uuid> {
    klamm_base::metadata::uuid64::parse(text.strip_suffix("==").unwrap_or(text))
}
