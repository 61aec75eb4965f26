//! The list of the uploads of a partition.
//!
//! Invariants: each entry begins where the previous one ends, the first one contains `start`, and the last
//! one ends at `end`. Without entries, `start` is `end`.
//!
//! An entry may stand for a [page](super::pages) of older entries. A manifest without such entries is *flat*.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::names::{Kind, Object};
use super::{FormatError, frame, read_u32, unframe};
use klamm_base::ids::{
    LeaderEpoch, NO_LEADER_EPOCH, Offset, ProducerEpoch, ProducerId, TimestampMs,
};
use klamm_base::metadata::uploads::{ManifestSummary, OldestEntry, UploadName};
use klamm_base::metadata::{DecodeError, WireReader, WireWriter};

const MAGIC: &[u8; 4] = b"KLMF";
/// The most parts of an entry. A damaged manifest must not cause endless work.
pub const MAX_PARTS: u32 = 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub start: Offset,
    pub end: Offset,
    /// The leader epoch and the checksum of the batch before `end`; −1 and 0 if they are unknown.
    pub end_epoch: LeaderEpoch,
    pub end_checksum: u32,
    pub is_compacted: bool,
    pub complete_ms: TimestampMs,
    pub entries: Vec<Entry>,
    /// The transactions whose markers come after `end`. A restore writes them, because a link needs them.
    pub unmarked: BTreeMap<ProducerId, Unmarked>,
    /// `None` in version 0, which has no pages either.
    pub origin: Option<Origin>,
}

/// Who has written a manifest, and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub cluster_id: Arc<str>,
    pub written_ms: TimestampMs,
}

/// What an entry says about the page for which it stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    /// Above that of all pages in it.
    pub level: u8,
    pub uploads: u32,
    /// Set if it is a range of a large manifest of version 0, and no object of its own.
    pub within: Option<Within>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Within {
    pub position: u32,
    pub len: u32,
    pub checksum: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unmarked {
    pub producer_epoch: ProducerEpoch,
    pub is_aborted: bool,
}

/// One upload. Its parts may also have batches at or after `end`, which do not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    pub name: UploadName,
    pub start: Offset,
    pub end: Offset,
    /// 0 if the log had no records with these offsets.
    pub parts: u32,
    pub bytes: u64,
    /// The memory that its index takes.
    pub index_bytes: u32,
    pub max_timestamp: TimestampMs,
    /// No record arrived later. Release 0.6 and earlier ones have stored the time of the upload.
    pub arrived_ms: TimestampMs,
    /// Set if this is a page. `bytes` and the times are then the sum and the maxima of its entries.
    pub page: Option<Page>,
}

impl Entry {
    /// The time from which retention counts, unless the records arrived later.
    pub fn retained_since(&self) -> TimestampMs {
        if self.max_timestamp >= 0 {
            self.max_timestamp
        } else {
            self.arrived_ms
        }
    }

    pub fn objects(&self) -> impl Iterator<Item = Object> + use<> {
        let name = self.name;
        let last = self.page.map_or(Kind::Index, |_| Kind::Page);
        let kinds = (0..self.parts).map(Kind::Part).chain([last]);
        kinds.map(move |kind| Object::new(name, kind))
    }

    /// 0 for an upload.
    pub fn level(&self) -> u8 {
        self.page.map_or(0, |page| page.level)
    }

    pub fn uploads(&self) -> u64 {
        self.page.map_or(1, |page| page.uploads.into())
    }

    pub(super) fn write(&self, w: &mut WireWriter<'_>) {
        self.name.write(w);
        w.i64(self.start);
        w.i64(self.end);
        w.uvarint(self.parts.into());
        w.uvarint(self.bytes);
        w.uvarint(self.index_bytes.into());
        w.i64(self.max_timestamp);
        w.i64(self.arrived_ms);
    }

    pub(super) fn read(r: &mut WireReader<'_>) -> Result<Self, DecodeError> {
        let entry = Self {
            name: UploadName::read(r)?,
            start: r.i64()?,
            end: r.i64()?,
            parts: read_u32(r)?,
            bytes: r.uvarint()?,
            index_bytes: read_u32(r)?,
            max_timestamp: r.i64()?,
            arrived_ms: r.i64()?,
            page: None,
        };
        let is_valid = (0..entry.end).contains(&entry.start)
            && entry.parts <= MAX_PARTS
            && entry.bytes < 1 << 52;
        is_valid.then_some(entry).ok_or(DecodeError::OutOfRange)
    }
}

impl Manifest {
    pub fn empty_at(offset: Offset) -> Self {
        Self {
            start: offset,
            end: offset,
            end_epoch: NO_LEADER_EPOCH,
            end_checksum: 0,
            is_compacted: false,
            complete_ms: 0,
            entries: Vec::new(),
            unmarked: BTreeMap::new(),
            origin: None,
        }
    }

    /// The index of the entry that contains `offset`.
    pub fn entry_of(&self, offset: Offset) -> Option<usize> {
        let at = self.entries.partition_point(|entry| entry.end <= offset);
        self.entries
            .get(at)
            .is_some_and(|entry| entry.start <= offset)
            .then_some(at)
    }

    pub fn bytes(&self) -> u64 {
        let sizes = self.entries.iter().map(|entry| entry.bytes);
        sizes.fold(0, u64::saturating_add)
    }

    pub fn is_flat(&self) -> bool {
        self.entries.iter().all(|entry| entry.page.is_none())
    }

    pub fn push(&mut self, entry: Entry) {
        assert_eq!(entry.start, self.end, "an upload begins at the end");
        (self.end, self.end_epoch, self.end_checksum) = (entry.end, NO_LEADER_EPOCH, 0);
        self.entries.push(entry);
    }

    /// Removes the records before `offset`, which may be above the end.
    pub fn remove_before(&mut self, offset: Offset) {
        if offset > self.end {
            (self.end, self.end_epoch, self.end_checksum) = (offset, NO_LEADER_EPOCH, 0);
        }
        self.start = self.start.max(offset);
        self.entries.retain(|entry| entry.end > offset);
        if self.entries.is_empty() {
            self.unmarked.clear();
        }
    }

    /// Removes the records from `offset` on, which may be below the start.
    pub fn remove_from(&mut self, offset: Offset) {
        if offset >= self.end {
            return;
        }
        assert!(self.is_flat(), "a page cannot end earlier");
        let start = self.start;
        self.entries.retain(|entry| entry.start.max(start) < offset);
        if let Some(last) = self.entries.last_mut() {
            last.end = offset;
        }
        self.start = start.min(offset);
        (self.end, self.end_epoch, self.end_checksum) = (offset, NO_LEADER_EPOCH, 0);
        self.complete_ms = 0;
        self.unmarked.clear();
    }

    pub fn summary(&self, name: UploadName) -> ManifestSummary {
        let oldest = self.entries.first().map(|entry| OldestEntry {
            end: entry.end,
            bytes: entry.bytes as i64,
            retained_since: entry.retained_since(),
        });
        ManifestSummary {
            name,
            start: self.start,
            end: self.end,
            end_epoch: self.end_epoch,
            is_compacted: self.is_compacted,
            entries: self.entries.iter().map(Entry::uploads).sum::<u64>() as i64,
            bytes: self.bytes() as i64,
            complete_ms: self.complete_ms,
            oldest: oldest.unwrap_or_default(),
        }
    }

    pub(super) fn is_valid(&self) -> bool {
        let mut pairs = self.entries.windows(2);
        let has_its_ends = match self.entries.first().zip(self.entries.last()) {
            Some((first, last)) => {
                (first.start..first.end).contains(&self.start) && last.end == self.end
            }
            None => self.start == self.end && self.start >= 0,
        };
        has_its_ends && pairs.all(|pair| pair[0].end == pair[1].start)
    }

    pub fn encode(&self) -> Bytes {
        assert!(
            self.is_valid(),
            "a manifest has no holes or overlaps: {self:?}"
        );
        let has_pages = self.origin.is_some();
        assert!(has_pages || self.is_flat(), "version 0 has no pages");
        frame(MAGIC, has_pages.into(), |w| {
            w.i64(self.start);
            w.i64(self.end);
            w.i64(self.end_epoch.into());
            w.uvarint(self.end_checksum.into());
            w.bool(self.is_compacted);
            w.i64(self.complete_ms);
            w.list(&self.entries, |w, entry| {
                entry.write(w);
                if has_pages {
                    w.option(entry.page, |w, page| {
                        w.bytes(&[page.level]);
                        w.uvarint(page.uploads.into());
                    });
                }
            });
            w.list(&Vec::from_iter(&self.unmarked), |w, (id, txn)| {
                w.i64(**id);
                w.i64(txn.producer_epoch.into());
                w.bool(txn.is_aborted);
            });
            if let Some(origin) = &self.origin {
                // Two reserved offsets.
                w.i64(self.end);
                w.i64(if self.is_compacted { self.end } else { 0 });
                w.str(&origin.cluster_id);
                w.i64(origin.written_ms);
            }
        })
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        Self::decode_with(bytes, |_| {})
    }

    /// Tells `note` the positions at which each entry begins and ends.
    pub(super) fn decode_with(
        bytes: &[u8],
        mut note: impl FnMut(Range<usize>),
    ) -> Result<Self, FormatError> {
        let (version, ref mut r) = unframe(MAGIC, bytes)?;
        let position = |r: &WireReader<'_>| bytes.len() - size_of::<u32>() - r.remaining();
        let mut manifest = Self {
            start: r.i64()?,
            end: r.i64()?,
            end_epoch: r.i32()?,
            end_checksum: read_u32(r)?,
            is_compacted: r.bool()?,
            complete_ms: r.i64()?,
            entries: r.list(17, |r| {
                let first = position(r);
                let mut entry = Entry::read(r)?;
                if version >= 1 {
                    entry.page = r.option(read_page)?;
                }
                note(first..position(r));
                Ok(entry)
            })?,
            unmarked: r.list(3, read_unmarked)?,
            origin: None,
        };
        if version >= 1 {
            let (_commits_to, _purged_to) = (r.i64()?, r.i64()?);
            manifest.origin = Some(Origin {
                cluster_id: r.text()?,
                written_ms: r.i64()?,
            });
        }
        manifest
            .is_valid()
            .then_some(manifest)
            .ok_or(FormatError::Damaged)
    }
}

fn read_page(r: &mut WireReader<'_>) -> Result<Page, DecodeError> {
    let page = Page {
        level: r.u8()?,
        uploads: read_u32(r)?,
        within: None,
    };
    let is_valid = page.level > 0 && page.uploads > 0;
    is_valid.then_some(page).ok_or(DecodeError::OutOfRange)
}

fn read_unmarked(r: &mut WireReader<'_>) -> Result<(ProducerId, Unmarked), DecodeError> {
    let id = r.i64()?;
    let txn = Unmarked {
        producer_epoch: r.i64()?.try_into().map_err(|_| DecodeError::OutOfRange)?,
        is_aborted: r.bool()?,
    };
    Ok((id, txn))
}
