//! Reads entries: new ones from memory, others from their segments.

use std::ops::Range;

use super::format::{next_index, parse_frame};
use super::{MetadataLog, Segment};
use crate::quorum::entry;
use crate::quorum::error::QuorumError;
use crate::quorum::raft::Entry;

impl MetadataLog {
    /// Size of all entries from index `from` on.
    pub fn bytes_from(&self, from: u64) -> u64 {
        let bytes = |s: &Segment| match from.saturating_sub(s.first_index()) {
            skip if skip >= s.positions.len() as u64 => 0,
            skip => s.end - u64::from(s.positions[skip as usize]),
        };
        self.segments.iter().map(bytes).sum()
    }

    /// Reads the existing entries of a range.
    pub fn read(&mut self, range: Range<u64>) -> Result<Vec<Entry>, QuorumError> {
        let end = range.end.min(next_index(&self.last));
        let mut entries = Vec::with_capacity(end.saturating_sub(range.start) as usize);
        let mut index = range.start.max(next_index(&self.purged()));
        while index < end {
            if self.fresh.front().is_some_and(|e| e.log_id.index == index) {
                entries.extend(self.fresh.pop_front());
                index += 1;
                continue;
            }
            let Some(segment) = self.segments.iter().rfind(|s| s.first_index() <= index) else {
                break;
            };
            let upto = end.min(segment.next_index());
            if upto <= index {
                break;
            }
            read_frames(segment, index..upto, &mut entries)?;
            index = upto;
        }
        if self.fresh.is_empty() || self.fresh.front().is_some_and(|e| e.log_id.index < end) {
            self.fresh.clear();
            self.fresh_bytes = 0;
        }
        Ok(entries)
    }

    /// Reads existing entries of a range until they have about `bytes` bytes, but at least one.
    /// Unlike [`read`](Self::read), leaves new entries in memory for the state machine.
    pub fn read_some(&self, range: Range<u64>, bytes: u64) -> Result<Vec<Entry>, QuorumError> {
        let end = range.end.min(next_index(&self.last));
        let (mut entries, mut left) = (Vec::new(), bytes);
        let mut index = range.start.max(next_index(&self.purged()));
        while index < end && left > 0 {
            let Some(segment) = self.segments.iter().rfind(|s| s.first_index() <= index) else {
                break;
            };
            let begin = segment.position(index);
            let mut upto = index + 1;
            if let Some(fresh) = self.fresh_entry(index) {
                entries.push(fresh.clone());
            } else {
                let last = end.min(segment.next_index());
                while upto < last && segment.position(upto + 1) - begin <= left {
                    upto += 1;
                }
                read_frames(segment, index..upto, &mut entries)?;
            }
            left = left.saturating_sub(segment.position(upto) - begin);
            index = upto;
        }
        Ok(entries)
    }

    fn fresh_entry(&self, index: u64) -> Option<&Entry> {
        let found = self
            .fresh
            .binary_search_by_key(&index, |entry| entry.log_id.index);
        found.ok().map(|at| &self.fresh[at])
    }

    /// The first of the last entries that are at most `count` and have at most `bytes` bytes.
    pub fn first_of_last(&self, count: u64, bytes: u64) -> u64 {
        let next = next_index(&self.last);
        let (mut first, mut size) = (next, 0);
        for segment in self.segments.iter().rev() {
            size += segment.end;
            if size > bytes {
                break;
            }
            first = segment.first_index();
        }
        first.max(next.saturating_sub(count))
    }
}

pub(super) fn read_frames(
    segment: &Segment,
    range: Range<u64>,
    entries: &mut Vec<Entry>,
) -> Result<(), QuorumError> {
    let first = (range.start - segment.first_index()) as usize;
    let count = (range.end - range.start) as usize;
    let positions = &segment.positions[first..first + count];
    let start = u64::from(positions[0]);
    let end = segment
        .positions
        .get(first + count)
        .map_or(segment.end, |p| u64::from(*p));
    let mut bytes = vec![0; (end - start) as usize];
    segment
        .file
        .read_exact_at(&mut bytes, start)
        .map_err(QuorumError::io("read", &segment.path))?;
    for position in positions {
        let at = u64::from(*position);
        let damaged = || QuorumError::Damaged {
            path: segment.path.clone(),
            at,
            what: "an entry's checksum does not match".into(),
        };
        let frame = parse_frame(&bytes[(at - start) as usize..]).ok_or_else(damaged)?;
        entries.push(
            entry::decode(frame.entry).map_err(|source| QuorumError::Decode {
                path: segment.path.clone(),
                source,
            })?,
        );
    }
    Ok(())
}
