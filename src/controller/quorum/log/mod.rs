//! The files of the metadata log: segments named `<first index, 20 digits>.log`, in the format
//! described in [`mod@format`].
//!
//! Opening the log truncates a torn tail after a crash. Damage to acknowledged entries is an error,
//! and nothing is truncated.
//!
//! Invariants:
//! - indexes have no gaps within and across segments
//! - a frame is never overwritten
//! - an entry is acknowledged only after `sync_data` has returned
//! - after a failed write or sync, nothing more is written, except that a full disk only refuses
//!   entries
//! - the newest segment has reserved space after its end, as long as the disk has any ([`space`])

use std::collections::VecDeque;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::entry::RaftEntry;

use self::format::{HEADER_LEN, a_later_append_follows, header, next_index, scan, write_frame};
use self::space::{RESERVE, Room, is_full, is_full_disk, reserve};
use crate::quorum::error::QuorumError;
use crate::quorum::raft::{Entry, LogId};
use klamm_base::disk::{Disk, DiskFile, OpenMode};

pub(in crate::quorum) mod format;
mod reading;
mod removal;
pub mod space;

/// Minimum size of a full segment; the next append starts a new one. Purging removes whole
/// segments. Small in tests, so that they have many segments.
const SEGMENT_BYTES: u64 = if cfg!(test) { 16 << 10 } else { 4 << 20 };
/// Memory limit for new entries, which are kept until the state machine reads them shortly after.
const FRESH_BYTES: usize = 1 << 20;

pub struct MetadataLog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// In index order, never empty. Appends go to the last one.
    segments: Vec<Segment>,
    last: Option<LogId>,
    last_membership: Option<u64>,
    /// End of the space that the newest segment has reserved.
    reserved: u64,
    /// The name of the newest segment is not durable yet.
    name_unsynced: bool,
    fresh: VecDeque<Entry>,
    fresh_bytes: usize,
    poisoned: bool,
}

struct Segment {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    /// The entry before the first one; `None` if the segment starts the log.
    before: Option<LogId>,
    /// Position of each entry's frame. Segments stay far below 4 GiB.
    positions: Vec<u32>,
    end: u64,
}

impl Segment {
    fn first_index(&self) -> u64 {
        next_index(&self.before)
    }

    fn next_index(&self) -> u64 {
        self.first_index() + self.positions.len() as u64
    }

    /// Where an entry begins, or the end of the segment.
    fn position(&self, index: u64) -> u64 {
        let position = self.positions.get((index - self.first_index()) as usize);
        position.map_or(self.end, |position| u64::from(*position))
    }
}

fn file_name(first_index: u64) -> String {
    format!("{first_index:020}.log")
}

impl MetadataLog {
    /// Opens the log in `dir` and truncates a torn tail. Creates a log if the directory is empty.
    ///
    /// # Errors
    /// Damage before the tail, missing segments, and disk errors.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, QuorumError> {
        create_dir(&*disk, dir)?;
        let mut first_indexes: Vec<u64> = disk
            .list(dir)
            .map_err(QuorumError::io("list", dir))?
            .iter()
            .filter_map(|entry| entry.name.strip_suffix(".log")?.parse().ok())
            .collect();
        first_indexes.sort();
        let mut log = Self {
            disk,
            dir: dir.to_owned(),
            segments: Vec::new(),
            last: None,
            last_membership: None,
            reserved: 0,
            name_unsynced: false,
            fresh: VecDeque::new(),
            fresh_bytes: 0,
            poisoned: false,
        };
        let newest = first_indexes.last().copied();
        for first_index in first_indexes {
            log.open_segment(first_index, Some(first_index) == newest)?;
        }
        if log.segments.is_empty() {
            log.start_segment(None)?;
        } else {
            log.renew_reserve();
        }
        Ok(log)
    }

    fn open_segment(&mut self, first_index: u64, newest: bool) -> Result<(), QuorumError> {
        let path = self.dir.join(file_name(first_index));
        if let Some(previous) = self.segments.last()
            && previous.next_index() != first_index
        {
            return Err(QuorumError::MissingEntries {
                dir: self.dir.clone(),
                from: previous.next_index(),
                to: first_index,
            });
        }
        let bytes = match newest {
            true => read_durable(&*self.disk, &path),
            false => self.disk.read(&path),
        };
        let bytes = bytes.map_err(QuorumError::io("read", &path))?;
        let scanned = scan(&bytes, first_index).map_err(|source| QuorumError::Decode {
            path: path.clone(),
            source,
        })?;
        if let Some(at) = scanned.broken_at
            && (!newest || a_later_append_follows(&bytes, at))
        {
            return Err(QuorumError::Damaged {
                path,
                at,
                what: "an entry's checksum does not match".into(),
            });
        }
        let Some((before, last)) = scanned.ids else {
            // A crash left the segment without a complete entry. Nothing in it was acknowledged.
            return self.remove(&path);
        };
        let file = self
            .disk
            .open(&path, OpenMode::ReadWrite)
            .map_err(QuorumError::io("open", &path))?;
        if scanned.end < bytes.len() as u64 {
            tracing::info!(path = %path.display(), from = scanned.end, to = bytes.len(), "truncating the torn tail of the metadata log");
            file.set_len(scanned.end)
                .and_then(|()| file.sync_data())
                .map_err(QuorumError::io("truncate", &path))?;
        }
        self.last = last;
        self.last_membership = scanned.membership.or(self.last_membership);
        self.segments.push(Segment {
            path,
            file,
            before,
            positions: scanned.positions,
            end: scanned.end,
        });
        Ok(())
    }

    /// The last entry, or the last purged one if none follows it.
    pub fn last(&self) -> Option<LogId> {
        self.last
    }

    /// Index of the last membership that was found or appended. It may have been removed since.
    pub fn last_membership(&self) -> Option<u64> {
        self.last_membership
    }

    /// The last entry that was purged.
    pub fn purged(&self) -> Option<LogId> {
        self.segments.first().and_then(|segment| segment.before)
    }

    /// Appends entries in one write and syncs them. Returns the number of bytes written.
    ///
    /// # Errors
    /// If the disk is full ([`is_full_disk`]), nothing was appended, and the call can be repeated.
    pub fn append(&mut self, entries: Vec<Entry>) -> Result<u64, QuorumError> {
        self.check_not_poisoned()?;
        if self.segments.last().is_some_and(|s| s.end >= SEGMENT_BYTES) {
            self.guard(Self::next_segment)?;
        }
        let segment = self.segments.last_mut().expect("never empty");
        let (at, mut bytes, mut positions) = (segment.end, Vec::new(), Vec::new());
        for entry in &entries {
            assert_eq!(
                entry.log_id.index,
                segment.next_index() + positions.len() as u64,
                "raft appends without gaps"
            );
            positions.push((at + bytes.len() as u64) as u32);
            write_frame(&mut bytes, at as u32, entry);
        }
        self.write_at_end(&bytes)?;
        self.guard(|log| {
            let segment = log.segments.last_mut().expect("never empty");
            segment
                .file
                .sync_data()
                .map_err(QuorumError::io("sync", &segment.path))?;
            segment.positions.append(&mut positions);
            segment.end = at + bytes.len() as u64;
            log.sync_names()
        })?;
        if let Some(entry) = entries.iter().rfind(|it| it.get_membership().is_some()) {
            self.last_membership = Some(entry.log_id.index);
        }
        if let Some(last) = entries.last() {
            self.last = Some(last.log_id);
        }
        if self.fresh_bytes + bytes.len() <= FRESH_BYTES || self.fresh.is_empty() {
            self.fresh_bytes += bytes.len();
            self.fresh.extend(entries);
        }
        Ok(bytes.len() as u64)
    }

    /// Writes without a sync. A full disk leaves the log as it was.
    fn write_at_end(&mut self, bytes: &[u8]) -> Result<(), QuorumError> {
        let segment = self.segments.last().expect("never empty");
        let failed = QuorumError::io("append to", &segment.path);
        let (at, needed) = (segment.end, bytes.len() as u64);
        if at + needed + RESERVE > self.reserved {
            match reserve(&*segment.file, at, needed) {
                Ok(end) => self.reserved = end,
                Err(error) => return Err(failed(error)),
            }
        }
        let Err(error) = segment.file.write_all_at(&[IoSlice::new(bytes)], at) else {
            return Ok(());
        };
        // The file system did not keep the reserved space. Removes the part that was written.
        self.reserved = 0;
        self.poisoned = !is_full(&error) || segment.file.set_len(at).is_err();
        Err(failed(error))
    }

    /// The space for new entries.
    pub fn room(&self) -> Room {
        let end = self.segments.last().expect("never empty").end;
        // Without an answer, the next write shows whether there is space.
        let space = self.disk.space(&self.dir);
        Room {
            reserved: self.reserved.saturating_sub(end),
            free: space.map_or(u64::MAX, |space| space.free),
        }
    }

    /// Runs work that needs a little space on a full disk: the reserved space is free meanwhile.
    pub fn lend_reserve<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let segment = self.segments.last().expect("never empty");
        // If this fails, so does the work.
        let _ = segment.file.set_len(segment.end);
        let result = work();
        self.renew_reserve();
        result
    }

    /// Reserves space after the end of the log, as far as the disk has any.
    fn renew_reserve(&mut self) {
        let segment = self.segments.last().expect("never empty");
        self.reserved = reserve(&*segment.file, segment.end, 0).unwrap_or(segment.end);
    }

    /// Starts the next segment. On a full disk, the log continues in the current one, which has
    /// reserved space.
    fn next_segment(&mut self) -> Result<(), QuorumError> {
        match self.start_segment(self.last) {
            Err(error) if is_full_disk(&error) => {
                // At the next start, it would be in the way of the entries that follow.
                let path = self.dir.join(file_name(next_index(&self.last)));
                if self.disk.exists(&path) {
                    self.remove(&path)?;
                }
                Ok(())
            }
            Err(error) => Err(error),
            Ok(()) => {
                let full = &self.segments[self.segments.len() - 2];
                // Frees the reserved space.
                full.file
                    .set_len(full.end)
                    .map_err(QuorumError::io("truncate", &full.path))
            }
        }
    }

    fn start_segment(&mut self, before: Option<LogId>) -> Result<(), QuorumError> {
        let path = self.dir.join(file_name(next_index(&before)));
        let file = self
            .disk
            .open(&path, OpenMode::ReadWrite)
            .map_err(QuorumError::io("create", &path))?;
        let reserved = reserve(&*file, 0, HEADER_LEN as u64 + RESERVE)
            .map_err(QuorumError::io("reserve space for", &path))?;
        // The header and the file name need no sync yet: nothing refers to them before the first
        // append.
        file.write_all_at(&[IoSlice::new(&header(&before))], 0)
            .map_err(QuorumError::io("write", &path))?;
        self.name_unsynced = true;
        self.reserved = reserved;
        self.segments.push(Segment {
            path,
            file,
            before,
            positions: Vec::new(),
            end: HEADER_LEN as u64,
        });
        Ok(())
    }

    fn sync_names(&mut self) -> Result<(), QuorumError> {
        if std::mem::take(&mut self.name_unsynced) {
            self.disk
                .sync_dir(&self.dir)
                .map_err(QuorumError::io("sync", &self.dir))?;
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> Result<(), QuorumError> {
        self.disk
            .remove_file(path)
            .map_err(QuorumError::io("remove", path))?;
        self.disk
            .sync_dir(&self.dir)
            .map_err(QuorumError::io("sync", &self.dir))
    }

    fn check_not_poisoned(&self) -> Result<(), QuorumError> {
        if self.poisoned {
            Err(QuorumError::Poisoned {
                dir: self.dir.clone(),
            })
        } else {
            Ok(())
        }
    }

    fn guard(
        &mut self,
        write: impl FnOnce(&mut Self) -> Result<(), QuorumError>,
    ) -> Result<(), QuorumError> {
        let result = write(self);
        self.poisoned |= result.is_err();
        result
    }
}

/// Syncs a file and reads it from the disk. The previous process may not have synced its last entries,
/// and after a failed sync the page cache keeps entries that never reach the disk.
fn read_durable(disk: &dyn Disk, path: &Path) -> std::io::Result<Vec<u8>> {
    let file = disk.open(path, OpenMode::ReadWrite)?;
    // The first sync may report a failure from before this start.
    file.sync_data().or_else(|_| file.sync_data())?;
    let mut bytes = vec![0; file.len()? as usize];
    disk.read_uncached(path, &mut bytes, 0)?;
    Ok(bytes)
}

/// Creates a directory durably, including missing parents.
fn create_dir(disk: &dyn Disk, dir: &Path) -> Result<(), QuorumError> {
    let missing: Vec<&Path> = dir
        .ancestors()
        .take_while(|d| !d.as_os_str().is_empty() && !disk.exists(d))
        .collect();
    disk.create_dir_all(dir)
        .map_err(QuorumError::io("create", dir))?;
    for created in missing {
        let parent = created
            .parent()
            .filter(|p| !p.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        disk.sync_dir(parent)
            .map_err(QuorumError::io("sync", parent))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
