//! Reads where the logs in a data directory begin and end, without opening or repairing them.

use std::collections::BTreeMap;
use std::path::Path;

use crate::quorum::error::QuorumError;
use klamm_base::disk::{Disk, OpenMode};
use klamm_base::ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use klamm_storage::checkpoint::{offsets, partition_metadata};
use klamm_storage::names::{FileKind, FileState, LogDirName, SegmentFile};
use klamm_storage::offset_index::ENTRY_LEN;
use klamm_storage::scan::LogScan;

#[derive(Clone, Copy, Debug)]
pub struct FoundLog {
    /// `None` if the log does not say it.
    pub topic_id: Option<TopicId>,
    pub start: Offset,
    pub end: Offset,
    /// The leader epoch of the last batch; −1 if the last segment has none.
    pub epoch: LeaderEpoch,
    /// The log ends below its last stored high watermark.
    pub is_short: bool,
}

/// The logs of a data directory. Those that cannot be read are left out.
pub fn find(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<BTreeMap<TopicPartition, FoundLog>, QuorumError> {
    let checkpoint = |name| offsets::read(disk, &dir.join(name)).unwrap_or_default();
    let starts = checkpoint(offsets::LOG_START);
    let watermarks = checkpoint(offsets::HIGH_WATERMARK);
    let mut found = BTreeMap::new();
    for entry in disk.list(dir).map_err(QuorumError::io("list", dir))? {
        if let LogDirName::Log(partition) = LogDirName::parse(&entry.name)
            && let Some(mut log) = read(disk, &dir.join(&entry.name))
        {
            log.start = log.start.max(starts.get(&partition).copied().unwrap_or(0));
            log.is_short = watermarks.get(&partition).is_some_and(|it| *it > log.end);
            found.insert(partition, log);
        }
    }
    Ok(found)
}

fn read(disk: &dyn Disk, dir: &Path) -> Option<FoundLog> {
    let entries = disk.list(dir).ok()?;
    let files = entries.iter().filter_map(|it| SegmentFile::parse(&it.name));
    let segments: Vec<SegmentFile> = files
        .filter(|file| file.kind == FileKind::Log && file.state == FileState::Live)
        .collect();
    let last = *segments.iter().max_by_key(|file| file.base_offset)?;
    let batch = last_batch(disk, dir, last, last_indexed(disk, dir, last).unwrap_or(0));
    // After a crash, the index may point beyond the end.
    let batch = batch.or_else(|| last_batch(disk, dir, last, 0));
    let (end, epoch) = batch.unwrap_or((last.base_offset, -1));
    Some(FoundLog {
        topic_id: partition_metadata::read(disk, dir).ok().flatten(),
        start: segments.iter().map(|file| file.base_offset).min()?,
        end,
        epoch,
        is_short: false,
    })
}

/// The position of the last batch in the index of a segment.
fn last_indexed(disk: &dyn Disk, dir: &Path, segment: SegmentFile) -> Option<u64> {
    let kind = FileKind::OffsetIndex;
    let path = dir.join(SegmentFile { kind, ..segment }.name());
    let index = disk.open(&path, OpenMode::Read).ok()?;
    let entries = index.len().ok()? / ENTRY_LEN as u64;
    let mut position = [0; 4];
    let at = (entries * ENTRY_LEN as u64).checked_sub(position.len() as u64)?;
    index.read_exact_at(&mut position, at).ok()?;
    Some(u32::from_be_bytes(position).into())
}

/// The end offset and leader epoch of the last complete batch from a position on.
fn last_batch(
    disk: &dyn Disk,
    dir: &Path,
    segment: SegmentFile,
    from: u64,
) -> Option<(Offset, LeaderEpoch)> {
    let file = disk.open(&dir.join(segment.name()), OpenMode::Read).ok()?;
    let mut scan = LogScan::new(&*file, from, file.len().ok()?);
    let mut last = None;
    while let Ok(Some(Ok((header, _)))) = scan.next_header() {
        last = Some((header.next_offset(), header.leader_epoch));
    }
    last
}
