//! The older entries of a manifest are in pages, which never change. So a read or an upload needs a few small
//! objects, however many uploads a partition has (decision 54). A page has the format of a manifest.
//!
//! Invariant: the first entry of a written manifest is an upload, because retention is judged by it.

use super::FormatError;
use super::manifest::{Entry, Manifest, Page, Within};
use klamm_base::metadata::WireReader;
use klamm_base::metadata::uploads::UploadName;

/// The entries of a page.
pub const PAGE_ENTRIES: usize = 64;
/// The newest entries are read most, so they stay in the manifest.
const NEWEST_ENTRIES: usize = 64;
/// A manifest of version 0 with more entries is read in ranges.
pub const LARGE: usize = 8 * PAGE_ENTRIES;

impl Manifest {
    /// Moves old entries into new pages, and returns these in the order in which they must be written.
    pub fn seal(&mut self, mut new_name: impl FnMut() -> UploadName) -> Vec<(UploadName, Self)> {
        let newest = self.entries.len().saturating_sub(NEWEST_ENTRIES);
        let newest = self.entries.split_off(newest);
        let (mut kept, mut pages) = (Vec::new(), Vec::new());
        for entry in std::mem::take(&mut self.entries) {
            kept.push(entry);
            while let Some(full) = take_full_run(&mut kept) {
                let name = new_name();
                kept.push(entry_for(name, &full, None));
                pages.push((name, self.page_of(full)));
            }
        }
        kept.extend(newest);
        self.entries = kept;
        pages
    }

    /// Replaces the entry at `at` with those of its page.
    pub fn expand(&mut self, at: usize, page: Self) {
        assert!(page.is_page_of(&self.entries[at]));
        self.entries.splice(at..=at, page.entries);
        self.remove_before(self.start);
    }

    /// Levels fall from page to page, so even a damaged one causes no endless descent.
    pub fn is_page_of(&self, entry: &Entry) -> bool {
        let uploads: u64 = self.entries.iter().map(Entry::uploads).sum();
        (self.start, self.end, uploads) == (entry.start, entry.end, entry.uploads())
            && self.entries.iter().all(|it| it.level() < entry.level())
    }

    /// Like [`Self::decode`], but the entries of a large manifest without pages are replaced with their ranges in
    /// the object. A restored cluster cannot write such a manifest again before it owns the bucket.
    pub fn decode_outline(bytes: &[u8], name: UploadName) -> Result<Self, FormatError> {
        let mut places = Vec::new();
        let mut manifest = Self::decode_with(bytes, |place| places.push(place))?;
        let fits = u32::try_from(bytes.len()).is_ok();
        if manifest.origin.is_some() || manifest.entries.len() <= LARGE || !fits {
            return Ok(manifest);
        }
        let runs = manifest.entries.chunks(PAGE_ENTRIES);
        let pages = runs.zip(places.chunks(PAGE_ENTRIES)).map(|(run, places)| {
            let range = places[0].start..places[places.len() - 1].end;
            let within = Within {
                position: range.start as u32,
                len: range.len() as u32,
                checksum: crc32c::crc32c(&bytes[range]),
            };
            entry_for(name, run, Some(within))
        });
        manifest.entries = pages.collect();
        Ok(manifest)
    }

    /// The page in a range that [`Self::decode_outline`] has named.
    pub fn decode_range(bytes: &[u8], within: Within) -> Result<Self, FormatError> {
        if bytes.is_empty() || crc32c::crc32c(bytes) != within.checksum {
            return Err(FormatError::Damaged);
        }
        let (mut reader, mut entries) = (WireReader::new(bytes), Vec::new());
        while !reader.is_empty() {
            entries.push(Entry::read(&mut reader)?);
        }
        Ok(Self::empty_at(0).page_of(entries))
    }

    fn page_of(&self, entries: Vec<Entry>) -> Self {
        Self {
            end: entries[entries.len() - 1].end,
            origin: self.origin.clone(),
            ..Self::empty_at(entries[0].start)
        }
        .with_entries(entries)
    }

    fn with_entries(self, entries: Vec<Entry>) -> Self {
        Self { entries, ..self }
    }
}

/// Removes the last entries if they have one level and fill a page. The first entry always stays.
fn take_full_run(entries: &mut Vec<Entry>) -> Option<Vec<Entry>> {
    let first = entries
        .len()
        .checked_sub(PAGE_ENTRIES)
        .filter(|at| *at > 0)?;
    let level = entries[first].level();
    let is_run = entries[first..].iter().all(|it| it.level() == level);
    is_run.then(|| entries.split_off(first))
}

fn entry_for(name: UploadName, entries: &[Entry], within: Option<Within>) -> Entry {
    let highest = |of: fn(&Entry) -> i64| entries.iter().map(of).max().unwrap_or(0);
    Entry {
        name,
        start: entries[0].start,
        end: highest(|it| it.end),
        parts: 0,
        bytes: entries.iter().map(|it| it.bytes).sum(),
        index_bytes: 0,
        max_timestamp: highest(|it| it.max_timestamp),
        arrived_ms: highest(|it| it.arrived_ms),
        page: Some(Page {
            level: entries[0].level() + 1,
            uploads: entries.iter().map(Entry::uploads).sum::<u64>() as u32,
            within,
        }),
    }
}
