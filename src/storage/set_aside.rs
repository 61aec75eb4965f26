//! Keeps the records that a truncation removes, so that an operator can still read them.
//!
//! A replica cannot know which of its records are committed: its high watermark trails the leader's,
//! and the stored one trails further. So every truncation keeps its records.
//!
//! ```text
//! set-aside/<time>.<n>/records.json                 partition, topic ID, offsets and time
//! set-aside/<time>.<n>/topic-partition/<offset>.log   record batches, as in a segment
//! ```
//!
//! Invariant: `records.json` is written last, and is durable before the truncation begins. Without
//! it, the log still has the records, and the next start removes the copy.

use std::collections::HashSet;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::file_error::FileError;
use super::names::{FileKind, FileState, SET_ASIDE, SegmentFile, log_dir_name};
use klamm_base::disk::{Disk, OpenMode, Space};
use klamm_base::ids::{Offset, TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::uuid64;
use klamm_base::tasks::DiskMutex;

const DESCRIPTION: &str = "records.json";
const RETENTION_MS: i64 = 7 * 24 * 3_600_000;
/// While less than one part in this many of a file system is free, set-aside records may take at
/// most one such part.
const SHARE_OF_DISK: u64 = 10;
/// The space that the directories and the description of one truncation take.
const OVERHEAD: u64 = 16 << 10;
/// Bytes per read and write of a copy.
const STEP: u64 = 1 << 20;

/// The records that one truncation has removed from a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAsideRecords {
    pub partition: TopicPartition,
    /// `None` if the log had none, or if release 0.6 or an earlier one has set the records aside.
    pub topic_id: Option<TopicId>,
    pub offsets: Range<Offset>,
    /// The high watermark of the replica before the truncation.
    pub high_watermark: Offset,
    /// The directory with the records; `klamm dump` prints it.
    pub path: PathBuf,
    pub bytes: u64,
    /// When the records are removed. A nearly full disk may require it earlier.
    pub expires: TimestampMs,
}

impl SetAsideRecords {
    /// Whether the replica knew that some of the records were committed. Otherwise they are usually
    /// the unacknowledged end of a former leader's log.
    pub fn were_committed(&self) -> bool {
        self.offsets.start < self.high_watermark
    }
}

/// The contents of `records.json`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Description {
    topic: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_id: Option<String>,
    partition: i32,
    start_offset: Offset,
    end_offset: Offset,
    high_watermark: Offset,
    bytes: u64,
    time: TimestampMs,
}

impl Description {
    fn in_dir(self, dir: &Path) -> SetAsideRecords {
        let partition = TopicPartition::new(self.topic.as_str(), self.partition);
        SetAsideRecords {
            path: dir.join(log_dir_name(&partition)),
            partition,
            topic_id: self.topic_id.as_deref().and_then(uuid64::parse),
            offsets: self.start_offset..self.end_offset,
            high_watermark: self.high_watermark,
            bytes: self.bytes,
            expires: self.time.saturating_add(RETENTION_MS),
        }
    }
}

/// What a truncation is about to remove.
pub(super) struct Cut<'a> {
    pub partition: &'a TopicPartition,
    pub topic_id: Option<TopicId>,
    pub offsets: Range<Offset>,
    pub high_watermark: Offset,
    pub pieces: Vec<Piece>,
}

/// The end of one segment's file.
pub(super) struct Piece {
    pub path: PathBuf,
    pub bytes: Range<u64>,
    pub first_offset: Offset,
    /// The whole file is durable and will not be changed, so a link can replace the copy.
    pub is_final: bool,
}

impl Piece {
    /// False for the zeros that a power failure leaves in place of unwritten records.
    pub fn may_have_records(&self, disk: &dyn Disk) -> bool {
        let Ok(file) = disk.open(&self.path, OpenMode::Read) else {
            return true;
        };
        let Range { start, end } = self.bytes;
        let mut buffer = vec![0; end.saturating_sub(start).min(STEP) as usize];
        (start..end).step_by(STEP as usize).any(|at| {
            let part = &mut buffer[..(end - at).min(STEP) as usize];
            file.read_exact_at(part, at).is_err() || part.iter().any(|byte| *byte != 0)
        })
    }
}

/// The set-aside records of one log directory; see the module.
#[derive(Default)]
pub(super) struct SetAside {
    all: DiskMutex<Vec<SetAsideRecords>>,
}

impl SetAside {
    pub fn all(&self) -> Vec<SetAsideRecords> {
        self.all.lock().clone()
    }

    /// Stops listing the records at `path`, whose files were removed.
    pub fn forget(&self, path: &Path) {
        self.all.lock().retain(|kept| kept.path != path);
    }

    /// Finds the records that earlier processes have set aside. Unreadable ones are left alone.
    pub fn load(&self, disk: &dyn Disk, directory: &Path) {
        let root = directory.join(SET_ASIDE);
        let entries = disk.list(&root).unwrap_or_default();
        for entry in entries.iter().filter(|entry| entry.is_dir) {
            let dir = root.join(&entry.name);
            let read = disk.read(&dir.join(DESCRIPTION));
            match read.and_then(|json| Ok(serde_json::from_slice::<Description>(&json)?)) {
                Ok(description) => self.all.lock().push(description.in_dir(&dir)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    let _ = disk.remove_dir_all(&dir);
                }
                Err(error) => {
                    tracing::warn!(path = %dir.display(), %error, "cannot read the description of quarantined records; remove the directory if you do not need them");
                }
            }
        }
    }

    /// Stores the records durably. After an error, the caller must not truncate.
    pub fn keep(
        &self,
        disk: &dyn Disk,
        directory: &Path,
        cut: &Cut<'_>,
        now: TimestampMs,
    ) -> Result<(), FileError> {
        let sizes = cut
            .pieces
            .iter()
            .map(|piece| piece.bytes.end - piece.bytes.start);
        let description = Description {
            topic: cut.partition.topic.to_string(),
            topic_id: cut.topic_id.map(uuid64::to_string),
            partition: cut.partition.partition,
            start_offset: cut.offsets.start,
            end_offset: cut.offsets.end,
            high_watermark: cut.high_watermark,
            bytes: sizes.sum(),
            time: now,
        };
        if description.bytes == 0 {
            return Ok(());
        }
        let json = serde_json::to_vec(&description).expect("plain fields make JSON");
        let dir = self.create_dir(disk, directory, now)?;
        let records = description.in_dir(&dir);
        let written = write_pieces(disk, &records.path, &cut.pieces).and_then(|()| {
            let path = dir.join(DESCRIPTION);
            disk.replace(&path, &json)
                .map_err(FileError::io("write", &path))?;
            [&directory.join(SET_ASIDE), directory]
                .into_iter()
                .try_for_each(|dir| disk.sync_dir(dir).map_err(FileError::io("sync", dir)))
        });
        if written.is_err() {
            let _ = disk.remove_dir_all(&dir);
            return written;
        }
        let (partition, path) = (&records.partition, records.path.display());
        let (from, to) = (records.offsets.start, records.offsets.end);
        if records.were_committed() {
            tracing::warn!(%partition, from, to, %path, "quarantined committed records before a truncation; read them with klamm dump within 7 days");
        } else {
            tracing::info!(%partition, from, to, %path, "quarantined records before a truncation");
        }
        self.all.lock().push(records);
        Ok(())
    }

    fn create_dir(
        &self,
        disk: &dyn Disk,
        directory: &Path,
        now: TimestampMs,
    ) -> Result<PathBuf, FileError> {
        // The lock keeps two truncations from choosing the same name.
        let all = self.all.lock();
        let name = |n| directory.join(SET_ASIDE).join(format!("{now}.{n}"));
        let dir = (all.len()..).map(name).find(|dir| !disk.exists(dir));
        let dir = dir.expect("a directory has finitely many entries");
        disk.create_dir_all(&dir)
            .map_err(FileError::io("create", &dir))?;
        Ok(dir)
    }

    /// Removes the records that have expired or that take too much space, and forgets those that an
    /// operator has removed.
    pub fn expire(&self, disk: &dyn Disk, directory: &Path, now: TimestampMs) {
        let mut all = self.all();
        if all.is_empty() {
            return;
        }
        let space = disk.space(directory).ok();
        let count = removable(&mut all, space, now);
        let mut removed = HashSet::new();
        for (n, records) in all.iter().enumerate() {
            // Only the status shows committed records, so only their removal must be noticed early.
            let is_gone = || records.were_committed() && !disk.exists(&records.path);
            if n >= count && !is_gone() {
                continue;
            }
            let dir = records.path.parent().expect("the path has two parts");
            match disk.remove_dir_all(dir) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::debug!(path = %dir.display(), %error, "cannot remove quarantined records; retrying later");
                }
                Ok(()) | Err(_) => {
                    tracing::info!(partition = %records.partition, path = %dir.display(), "removed quarantined records");
                    removed.insert(&records.path);
                }
            }
        }
        if !removed.is_empty() {
            self.all.lock().retain(|kept| !removed.contains(&kept.path));
        }
    }
}

/// Sorts the least valuable records first, and returns how many of them have to go.
fn removable(all: &mut [SetAsideRecords], space: Option<Space>, now: TimestampMs) -> usize {
    all.sort_by_key(|records| {
        (
            records.expires > now,
            records.were_committed(),
            records.expires,
        )
    });
    let size = |records: &SetAsideRecords| records.bytes.saturating_add(OVERHEAD);
    let mut taken = all.iter().map(size).fold(0, u64::saturating_add);
    let Space { total, mut free } = space.unwrap_or(Space { total: 0, free: 0 });
    let share = total / SHARE_OF_DISK;
    let mut count = 0;
    while let Some(records) = all.get(count)
        && (records.expires <= now || (free < share && taken > share))
    {
        taken = taken.saturating_sub(size(records));
        free = free.saturating_add(size(records));
        count += 1;
    }
    count
}

fn write_pieces(disk: &dyn Disk, dir: &Path, pieces: &[Piece]) -> Result<(), FileError> {
    disk.create_dir_all(dir)
        .map_err(FileError::io("create", dir))?;
    for piece in pieces.iter().filter(|piece| !piece.bytes.is_empty()) {
        let file = SegmentFile {
            base_offset: piece.first_offset,
            kind: FileKind::Log,
            state: FileState::Live,
        };
        let to = dir.join(file.name());
        if !piece.is_final || disk.link(&piece.path, &to).is_err() {
            copy(disk, piece, &to).map_err(FileError::io("write", &to))?;
        }
    }
    disk.sync_dir(dir).map_err(FileError::io("sync", dir))
}

fn copy(disk: &dyn Disk, piece: &Piece, to: &Path) -> io::Result<()> {
    let Range { start, end } = piece.bytes;
    // The copy must not take the last space, which metadata and deletions need.
    let space = disk.space(to.parent().unwrap_or(to));
    if space.is_ok_and(|space| space.free / 2 < end - start) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let source = disk.open(&piece.path, OpenMode::Read)?;
    let target = disk.open(to, OpenMode::ReadWrite)?;
    let mut buffer = vec![0; (end - start).min(STEP) as usize];
    for at in (start..end).step_by(STEP as usize) {
        let part = &mut buffer[..(end - at).min(STEP) as usize];
        // An unreadable block must not prevent the truncation that replaces it.
        if let Err(error) = source.read_exact_at(part, at) {
            tracing::warn!(path = %piece.path.display(), position = at, %error, "cannot read records to quarantine them; the copy has zeros there");
            part.fill(0);
        }
        target.write_all_at(&[IoSlice::new(part)], at - start)?;
    }
    target.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scarce_space_removes_uncommitted_records_first_and_then_the_oldest() {
        const MIB: u64 = 1 << 20;
        let records = |expires, high_watermark| SetAsideRecords {
            partition: TopicPartition::new("t", 0),
            topic_id: None,
            offsets: 5..10,
            high_watermark,
            path: PathBuf::new(),
            bytes: 4 * MIB,
            expires,
        };
        let removed = |free, now| {
            let mut all = [records(2, 9), records(4, 5), records(1, 9), records(3, 9)];
            let total = 100 * MIB;
            let count = removable(&mut all, Some(Space { total, free }), now);
            all[..count]
                .iter()
                .map(|gone| gone.expires)
                .collect::<Vec<_>>()
        };
        assert_eq!(removed(10 * MIB, 0), [0; 0]);
        assert_eq!(removed(10 * MIB, 2), [1, 2]);
        assert_eq!(removed(9 * MIB, 0), [4]);
        assert_eq!(removed(0, 0), [4, 1], "the rest is below a tenth");
    }
}
