//! The copy of a log in its new directory. Each pass brings it up to date with a [`MoveView`].
//!
//! Segments are copied as bytes, so offsets, batches, indexes and aborted transactions stay exactly
//! as they are. Retention, compaction, repair and truncation continue meanwhile: the next pass drops
//! or repeats the segments that they have changed.
//!
//! Invariants: what a pass has recorded as copied is durable. Bytes that were read during a
//! truncation may be wrong, but their generation is outdated in every later view.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use super::error::MoveError;
use crate::checkpoint::partition_metadata;
use crate::directory::{LogDirectory, LogHome};
use crate::file_error::FileError;
use crate::leader_epochs::{self, EpochEntry, LeaderEpochCache};
use crate::log::MoveView;
use crate::names::{DAMAGED, FileKind, FileState, PURGED_OFFSET, RELEASED_PRODUCERS};
use crate::producer_state::snapshot_file_name;
use crate::segment::{Segment, Stamp, Twin};
use crate::write_back::WINDOW;
use klamm_base::disk::{Disk, OpenMode};
use klamm_base::ids::Offset;

/// Bytes per read and write.
const CHUNK: u64 = 1 << 20;

/// See the module.
pub(super) struct Mirror {
    pub home: Arc<LogHome>,
    segments: BTreeMap<Offset, Copied>,
    snapshots: BTreeSet<Offset>,
    epochs: Vec<EpochEntry>,
    /// A truncation may replace a snapshot with another one at the same offset.
    truncations: u64,
    /// Files were created or removed since the directory was last synced.
    has_new_names: bool,
}

/// The copy of a segment.
struct Copied {
    original: Weak<Segment>,
    generation: u32,
    bytes: u64,
    twin: Option<(Stamp, Arc<Segment>)>,
}

impl Copied {
    fn is_of(&self, segment: &Arc<Segment>, stamp: Stamp) -> bool {
        self.original.as_ptr() == Arc::as_ptr(segment) && self.generation == stamp.generation
    }
}

impl Mirror {
    /// Begins a copy in the existing directory `dir`. Removes what an earlier process has left there.
    pub fn begin(
        directory: &Arc<LogDirectory>,
        dir: PathBuf,
        view: &MoveView,
    ) -> Result<Self, MoveError> {
        let disk = &**directory.disk();
        remove_files(disk, &dir).map_err(MoveError::Target)?;
        if let Some(id) = view.topic_id {
            partition_metadata::write(disk, &dir, id).map_err(MoveError::Target)?;
        }
        Ok(Self {
            home: LogHome::new(directory.clone(), dir),
            segments: BTreeMap::new(),
            snapshots: BTreeSet::new(),
            epochs: Vec::new(),
            truncations: view.truncations,
            has_new_names: true,
        })
    }

    fn bytes_of(&self, segment: &Arc<Segment>, stamp: Stamp) -> u64 {
        let copied = self.segments.get(&segment.base_offset());
        let copied = copied.filter(|copied| copied.is_of(segment, stamp));
        copied.map_or(0, |copied| copied.bytes)
    }

    /// The bytes of records that the copy lacks.
    pub fn missing(&self, view: &MoveView) -> u64 {
        let all = view.segments.iter();
        all.map(|(segment, stamp)| stamp.size - self.bytes_of(segment, *stamp))
            .sum()
    }

    /// The size of the copy, and the offset that it has reached. Within a segment, that is an estimate.
    pub fn progress(&self, view: &MoveView) -> (u64, Offset) {
        let size = self.segments.values().map(|copied| copied.bytes).sum();
        for (n, (segment, stamp)) in view.segments.iter().enumerate() {
            let (base_offset, bytes) = (segment.base_offset(), self.bytes_of(segment, *stamp));
            if bytes < stamp.size {
                let next = view.segments.get(n + 1);
                let end = next.map_or(view.log_end, |(next, _)| next.base_offset());
                let part = i128::from(end - base_offset) * i128::from(bytes);
                return (size, base_offset + (part / i128::from(stamp.size)) as i64);
            }
        }
        (size, view.log_end)
    }

    /// Copies at most `budget` bytes of records, and subtracts them from it. Returns whether the copy
    /// now equals `view`.
    pub fn pass(&mut self, view: &MoveView, budget: &mut u64) -> Result<bool, MoveError> {
        self.drop_outdated(view)?;
        let (directory, bytes) = (&self.home.directory, self.missing(view));
        directory.check_online()?;
        let (disk, path) = (&**directory.disk(), directory.path());
        if directory
            .room
            .in_background(disk, path)
            .is_some_and(|room| room < bytes)
        {
            let path = path.to_owned();
            return Err(MoveError::NoRoom { path, bytes });
        }
        for (segment, stamp) in &view.segments {
            if !self.copy_segment(segment, *stamp, budget)? {
                return Ok(false);
            }
        }
        for offset in &view.snapshots {
            if !self.snapshots.contains(offset) {
                self.copy_small_file(view, &snapshot_file_name(*offset))?;
                self.snapshots.insert(*offset);
            }
        }
        self.store_epochs(view)?;
        for name in [PURGED_OFFSET, RELEASED_PRODUCERS, DAMAGED] {
            self.copy_small_file(view, name)?;
        }
        if self.has_new_names {
            let dir = self.home.dir();
            let synced = self.home.disk().sync_dir(&dir);
            synced.map_err(not_written("sync", &dir))?;
            self.has_new_names = false;
        }
        Ok(true)
    }

    /// The segments of the copy, after a pass that has returned true.
    pub fn segments(&self) -> Vec<Arc<Segment>> {
        let twins = self.segments.values().flat_map(|copied| &copied.twin);
        twins.map(|(_, twin)| twin.clone()).collect()
    }

    /// Removes the files that the log no longer has, or has replaced.
    fn drop_outdated(&mut self, view: &MoveView) -> Result<(), MoveError> {
        let is_outdated = |base_offset: &Offset, copied: &mut Copied| {
            let all = &view.segments;
            let at = all.binary_search_by_key(base_offset, |(it, _)| it.base_offset());
            !at.is_ok_and(|at| copied.is_of(&all[at].0, all[at].1))
        };
        let mut files = Vec::new();
        for (base_offset, _) in self.segments.extract_if(.., is_outdated) {
            files.extend(FileKind::OF_SEGMENT.map(|kind| (base_offset, kind)));
        }
        let is_truncated = self.truncations != view.truncations;
        self.truncations = view.truncations;
        let is_gone = |offset: &Offset| is_truncated || !view.snapshots.contains(offset);
        let snapshots = self.snapshots.extract_if(.., is_gone);
        files.extend(snapshots.map(|offset| (offset, FileKind::ProducerSnapshot)));
        for (offset, kind) in files {
            self.store(&self.home.file(offset, kind, FileState::Live), None)?;
        }
        Ok(())
    }

    /// Returns whether the budget was enough.
    fn copy_segment(
        &mut self,
        segment: &Arc<Segment>,
        stamp: Stamp,
        budget: &mut u64,
    ) -> Result<bool, MoveError> {
        let (home, base_offset) = (self.home.clone(), segment.base_offset());
        let path = |kind| home.file(base_offset, kind, FileState::Live);
        let copied = self.segments.entry(base_offset).or_insert_with(|| Copied {
            original: Arc::downgrade(segment),
            generation: stamp.generation,
            bytes: 0,
            twin: None,
        });
        if copied.twin.as_ref().is_some_and(|(of, _)| *of == stamp) {
            return Ok(true);
        }
        let bytes = copied.bytes..stamp.size.min(copied.bytes.saturating_add(*budget));
        if bytes.start == 0 || !bytes.is_empty() {
            self.has_new_names |= bytes.start == 0;
            *budget -= bytes.end - bytes.start;
            copy_bytes(segment, &**home.disk(), &path(FileKind::Log), bytes.clone())?;
            copied.bytes = bytes.end;
        }
        if bytes.end < stamp.size {
            return Ok(false);
        }
        let Twin { segment, indexes } = segment.twin(&home, stamp).map_err(MoveError::Source)?;
        segment.store_arrival();
        segment.close_files();
        copied.twin = Some((stamp, segment));
        for (kind, contents) in indexes {
            self.store(&path(kind), contents.as_deref())?;
        }
        Ok(true)
    }

    /// Writes the leader epochs from memory, because the original's file may be behind.
    fn store_epochs(&mut self, view: &MoveView) -> Result<(), MoveError> {
        if self.epochs == view.epochs {
            return Ok(());
        }
        let (dir, mut cache) = (self.home.dir(), LeaderEpochCache::new());
        for entry in &view.epochs {
            cache.assign(entry.epoch, entry.start_offset);
        }
        if view.epochs.is_empty() {
            self.store(&dir.join(leader_epochs::FILE_NAME), None)?;
        }
        (cache.flush(&**self.home.disk(), &dir)).map_err(MoveError::Target)?;
        self.epochs.clone_from(&view.epochs);
        Ok(())
    }

    fn copy_small_file(&mut self, view: &MoveView, name: &str) -> Result<(), MoveError> {
        let from = view.shared.home.dir().join(name);
        let contents = read(&**view.shared.home.disk(), &from).map_err(MoveError::Source)?;
        self.store(&self.home.dir().join(name), contents.as_deref())
    }

    /// Gives a file of the copy these contents, or removes it. Writes only what has changed: the
    /// switch should wait for as few syncs as possible.
    fn store(&mut self, path: &Path, contents: Option<&[u8]>) -> Result<(), MoveError> {
        let disk = &**self.home.disk();
        let old = read(disk, path).map_err(MoveError::Target)?;
        if old.as_deref() == contents {
            return Ok(());
        }
        self.has_new_names |= old.is_none() || contents.is_none();
        let Some(contents) = contents else {
            return disk.remove_file(path).map_err(not_written("remove", path));
        };
        let old = old.unwrap_or_default();
        let has_grown = contents.starts_with(&old);
        let same = if has_grown { old.len() } else { 0 };
        let write = || {
            let file = disk.open(path, OpenMode::ReadWrite)?;
            if !has_grown {
                file.set_len(0)?;
            }
            if same < contents.len() {
                file.write_all_at(&[IoSlice::new(&contents[same..])], same as u64)?;
            }
            file.sync_data()
        };
        write().map_err(not_written("write", path))
    }
}

/// Durably copies a part of a segment's `.log` file to the same positions in the file at `path`.
fn copy_bytes(
    segment: &Segment,
    disk: &dyn Disk,
    path: &Path,
    bytes: Range<u64>,
) -> Result<(), MoveError> {
    let from = segment.log_file().map_err(MoveError::Source)?;
    let to = disk.open(path, OpenMode::ReadWrite);
    let to = to.map_err(not_written("create", path))?;
    let mut buffer = vec![0; (bytes.end - bytes.start).min(CHUNK) as usize];
    for at in bytes.clone().step_by(CHUNK as usize) {
        let chunk = &mut buffer[..(bytes.end - at).min(CHUNK) as usize];
        let read = from.read_exact_at(chunk, at);
        read.map_err(|error| MoveError::Source(FileError::io("read", &segment.path())(error)))?;
        let written = to.write_all_at(&[IoSlice::new(chunk)], at);
        written.map_err(not_written("write", path))?;
        // The disk writes while the next chunk is read. The sync reports any error.
        let _ = to.start_writeback(at, chunk.len() as u64);
        if at >= bytes.start + WINDOW {
            to.finish_writeback(at - WINDOW, CHUNK)
                .map_err(not_written("sync", path))?;
        }
    }
    to.sync_data().map_err(not_written("sync", path))
}

fn not_written(operation: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> MoveError {
    move |error| MoveError::Target(FileError::io(operation, path)(error))
}

/// The contents of a file; `None` if it does not exist.
fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    match disk.read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(FileError::io("read", path)),
    }
}

/// Removes the files in a directory, and keeps the directory.
pub(super) fn remove_files(disk: &dyn Disk, dir: &Path) -> Result<(), FileError> {
    let listing = disk.list(dir).map_err(FileError::io("list", dir))?;
    for entry in listing.iter().filter(|entry| !entry.is_dir) {
        let path = dir.join(&entry.name);
        (disk.remove_file(&path)).map_err(FileError::io("remove", &path))?;
    }
    Ok(())
}
