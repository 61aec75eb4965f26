//! Reads the records with which recovery completes logs after a stop that was not clean.
//!
//! Invariants: only records that continue the log are appended, after the ordinary checks; the
//! journal is not changed. So a crash during recovery only repeats it.

use std::collections::HashMap;
use std::convert::Infallible;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use uuid::Uuid;

use super::FILE_NAME;
use super::format::{BadHeader, Entry, FileHeader, LogKey, Round, RoundBuffer, live_rounds};
use crate::file_error::FileError;
use klamm_base::disk::{BLOCK, Disk, OpenMode};
use klamm_base::ids::Offset;
use klamm_protocol::record::batches::batches;

/// Bytes per read. An unreadable block makes only this part unusable.
const STEP: usize = 1 << 20;

/// The valid records of a journal, by log.
#[derive(Debug, Default)]
pub struct Replay {
    logs: HashMap<LogKey, Vec<Part>>,
    /// A part of the journal is damaged, so any log may lack flushed records.
    is_damaged: bool,
}

/// Consecutive records of one log.
#[derive(Debug)]
pub struct Part {
    offsets: Range<Offset>,
    batches: Bytes,
}

/// The valid rounds of a journal file. Unreadable parts are skipped.
pub fn read_rounds(disk: &dyn Disk, path: &Path) -> Result<Vec<Round>, FileError> {
    Ok(read_checked(disk, path)?.0)
}

/// The valid rounds, and whether no other round can be needed.
fn read_checked(disk: &dyn Disk, path: &Path) -> Result<(Vec<Round>, bool), FileError> {
    let (file, is_readable) = read_file(disk, path)?;
    match FileHeader::parse(&file) {
        Ok(header) => {
            let rounds = live_rounds(&file, header.id);
            let has_no_gap = (rounds.first().zip(rounds.last()))
                .is_none_or(|(first, last)| first.sequence == last.oldest);
            let is_whole = is_readable && has_no_gap && file.len() as u64 >= header.size;
            Ok((rounds, is_whole))
        }
        Err(BadHeader::Damaged) => Err(FileError::damaged(path, "the header is damaged")),
        Err(BadHeader::UnknownVersion(version)) => Err(FileError::Unsupported {
            path: path.to_owned(),
            reason: format!(
                "version {version} of the journal is not supported; start the newer release of klamm that wrote it"
            ),
        }),
    }
}

/// The contents of a file, and whether all of it was readable.
fn read_file(disk: &dyn Disk, path: &Path) -> Result<(Bytes, bool), FileError> {
    let file = disk
        .open(path, OpenMode::Read)
        .map_err(FileError::io("open", path))?;
    let mut contents = vec![0; file.len().map_err(FileError::io("read", path))? as usize];
    let mut is_readable = true;
    for (n, part) in contents.chunks_mut(STEP).enumerate() {
        if let Err(error) = file.read_exact_at(part, (n * STEP) as u64) {
            tracing::error!(path = %path.display(), %error, "cannot read a part of the journal; acknowledged records may be missing");
            part.fill(0);
            is_readable = false;
        }
    }
    Ok((contents.into(), is_readable))
}

/// Removes the records of all logs but those that `is_kept` names, for logs that cannot be opened at
/// this start.
pub fn retain(
    disk: &dyn Disk,
    dir: &Path,
    is_kept: impl Fn(&LogKey) -> bool,
) -> Result<(), FileError> {
    let replay = Replay::read(disk, dir)?;
    let (id, mut rounds) = (Uuid::new_v4(), Vec::new());
    let kept = replay.logs.iter().filter(|(key, _)| is_kept(key));
    let parts = kept.flat_map(|(key, parts)| parts.iter().map(move |part| (*key, part)));
    for (sequence, (key, Part { offsets, batches })) in (0..).zip(parts) {
        let mut round = RoundBuffer::new(batches.len() + BLOCK, BLOCK);
        let copied = round.add_records(key, offsets.clone(), batches.len(), |memory| {
            memory.copy_from_slice(batches);
            Ok::<_, Infallible>(())
        });
        let Ok(()) = copied;
        rounds.extend_from_slice(round.finish(id, sequence, 0));
    }
    let mut file = vec![0; BLOCK];
    let size = (BLOCK + rounds.len()) as u64;
    FileHeader { id, size }.write_to(&mut file);
    file.extend(rounds);
    let path = dir.join(FILE_NAME);
    disk.replace(&path, &file)
        .map_err(FileError::io("write", &path))
}

impl Replay {
    /// Reads the journal of a log directory.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Self, FileError> {
        let path = dir.join(FILE_NAME);
        if !disk.exists(&path) {
            return Ok(Self::default());
        }
        let (rounds, is_whole) = match read_checked(disk, &path) {
            Err(FileError::Damaged { .. }) => (Vec::new(), false),
            read => read?,
        };
        if !is_whole {
            tracing::error!(path = %path.display(), "the journal is damaged; records that were acknowledged shortly before the stop may be missing");
        }
        Ok(Self {
            logs: Self::parts_by_log(&rounds),
            is_damaged: !is_whole,
        })
    }

    pub fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    pub fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    /// Bytes of the records of a log.
    pub fn bytes_of(&self, key: LogKey) -> u64 {
        let sizes = self.parts(key).iter().map(|part| part.batches.len() as u64);
        sizes.sum()
    }

    /// The offset up to which the journal has made a log durable; 0 if it has no entries.
    pub fn end_of(&self, key: LogKey) -> Offset {
        let ends = self.parts(key).iter().map(|part| part.offsets.end);
        ends.max().unwrap_or(0)
    }

    fn parts_by_log(rounds: &[Round]) -> HashMap<LogKey, Vec<Part>> {
        let mut logs: HashMap<LogKey, Vec<Part>> = HashMap::new();
        for round in rounds {
            for entry in round.entries() {
                match entry {
                    Entry::Records {
                        log,
                        offsets,
                        batches,
                    } => logs.entry(log).or_default().push(Part { offsets, batches }),
                    Entry::Forget { log, from } => {
                        let parts = logs.entry(log).or_default();
                        parts.retain(|part| part.offsets.start < from);
                        for part in parts {
                            part.offsets.end = part.offsets.end.min(from);
                        }
                    }
                }
            }
        }
        logs
    }

    /// Whether the journal contains records of the log that follow `end`.
    pub fn continues(&self, key: LogKey, end: Offset) -> bool {
        self.parts(key)
            .iter()
            .any(|part| part.offsets.contains(&end))
    }

    /// The records of a log, in the order in which they were written.
    pub fn parts(&self, key: LogKey) -> &[Part] {
        self.logs.get(&key).map_or(&[], Vec::as_slice)
    }
}

impl Part {
    /// The batches at and after the log end offset `end`; none if they would leave a gap.
    pub fn after(&self, end: Offset) -> Bytes {
        if !self.offsets.contains(&end) {
            return Bytes::new();
        }
        let (mut from, mut to, mut position) = (0, 0, 0);
        for batch in batches(&self.batches).map_while(Result::ok) {
            position += batch.bytes().len();
            if batch.header.next_offset() <= end {
                from = position;
            }
            if batch.header.next_offset() <= self.offsets.end {
                to = position;
            }
        }
        self.batches.slice(from..to.max(from))
    }
}
