//! Serves records from the bucket. A read never waits: it returns what the [cache] has, and starts the
//! download of what it lacks.
//!
//! The first miss loads one chunk. A reader that continues gets larger spans, and some of them ahead; their
//! number doubles whenever it has to wait. Nothing is known about a reader but the spans that it has left.
//!
//! Invariant: a missing or damaged object is an error. Only offsets that an intact index lacks are skipped.

mod cache;
mod download;
mod search;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Semaphore;

use self::cache::{Cache, Content, Item, ItemOptions, Key, Lookup, Pool};
use self::download::Download;
use crate::Tier;
use crate::format::index::Index;
use crate::format::manifest::{Entry, Manifest};
use crate::format::names::Folder;
use crate::format::pages::{LARGE, PAGE_ENTRIES};
use crate::pace::Pace;
use klamm_base::ErrorCode;
use klamm_base::ids::Offset;
use klamm_base::metadata::uploads::UploadName;
use klamm_base::time::Mono;
use klamm_protocol::record::batches::batches;
use klamm_replica::uploaded::{Downloaded, UploadedRange, UploadedRead};
use klamm_replica::waiters::Signal;

const SPAN_BYTES: u64 = 8 << 20;
const MAX_DEPTH: usize = 4;
/// A manifest of version 0 may be much larger than what the cache keeps of it.
const PARALLEL_MANIFESTS: usize = 32;

pub struct Reads {
    cache: Mutex<Cache>,
    pace: Pace,
    manifest_turns: Semaphore,
}

impl Default for Reads {
    fn default() -> Self {
        Self {
            cache: Mutex::default(),
            pace: Pace::default(),
            manifest_turns: Semaphore::new(PARALLEL_MANIFESTS),
        }
    }
}

/// `None` while the item is being loaded.
type Polled<T> = Result<Option<T>, ErrorCode>;

/// Downloaded chunks.
struct Span {
    chunks: Range<usize>,
    /// From the requested chunk on.
    records: Bytes,
}

/// One attempt to read, with the lock of the cache.
struct Reader<'a> {
    tier: &'a Arc<Tier>,
    cache: MutexGuard<'a, Cache>,
    range: &'a UploadedRange,
    signal: Option<&'a Arc<Signal>>,
    now: Mono,
}

impl Tier {
    pub(crate) fn read(
        self: &Arc<Self>,
        wanted: &UploadedRead,
        signal: Option<&Arc<Signal>>,
    ) -> Result<Downloaded, ErrorCode> {
        let offset = wanted.range.offsets.start;
        let mut reader = self.reader(&wanted.range, signal);
        let Some((manifest, at)) = reader.entry_of(offset)? else {
            return Ok(Downloaded::NotYet);
        };
        let end = manifest.entries[at].end.min(wanted.range.offsets.end);
        let Some(index) = reader.index(&manifest.entries[at])? else {
            return Ok(Downloaded::NotYet);
        };
        let chunk = index.chunks.partition_point(|chunk| chunk.end <= offset);
        if chunk == index.chunks.len() {
            return Ok(Downloaded::NoneBefore(end));
        }
        let before = at.checked_sub(1).map(|at| &manifest.entries[at]);
        let polled = reader.span(&index, chunk, before);
        reader.read_ahead(manifest.entries[at].end, &index, chunk);
        let Some(span) = polled? else {
            return Ok(Downloaded::NotYet);
        };
        let key = reader.key(index.entry.name, Item::Span(span.chunks.start));
        drop(reader);
        let Some((positions, next)) = cut(&span.records, offset..end, wanted) else {
            return Ok(Downloaded::NoneBefore(end));
        };
        if positions.end == span.records.len() || next >= end {
            self.reads
                .cache
                .lock()
                .release(key, self.broker.clock.mono());
        }
        Ok(Downloaded::Records {
            records: span.records.slice(positions),
            aborted: index.aborted_within(offset..next),
        })
    }

    fn reader<'a>(
        self: &'a Arc<Self>,
        range: &'a UploadedRange,
        signal: Option<&'a Arc<Signal>>,
    ) -> Reader<'a> {
        Reader {
            tier: self,
            cache: self.reads.cache.lock(),
            range,
            signal,
            now: self.broker.clock.mono(),
        }
    }

    /// The other half is for the allocator, which keeps freed buffers for some seconds.
    fn cache_limit(&self) -> usize {
        self.broker.config().bucket.read_memory() as usize / 2
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        self.reads.cache.lock().used()
    }

    pub(crate) fn shrink_cache(&self) {
        self.reads
            .cache
            .lock()
            .shrink(self.cache_limit(), self.broker.clock.mono());
    }
}

/// The positions of the whole batches within `offsets` that fit, and the offset after them. `None` if no batch
/// has such an offset.
fn cut(
    records: &[u8],
    offsets: Range<Offset>,
    wanted: &UploadedRead,
) -> Option<(Range<usize>, Offset)> {
    let (mut positions, mut next) = (0..0, offsets.start);
    for batch in batches(records).map_while(Result::ok) {
        let len = batch.bytes().len();
        if batch.header.next_offset() <= offsets.start {
            positions = positions.end + len..positions.end + len;
            continue;
        }
        let is_first = positions.is_empty();
        if batch.header.base_offset >= offsets.end {
            return (!is_first).then_some((positions, offsets.end));
        }
        if positions.len() + len > wanted.max_bytes && !(is_first && wanted.at_least_one_batch) {
            break;
        }
        (positions.end, next) = (positions.end + len, batch.header.next_offset());
    }
    Some((positions, next))
}

impl Reader<'_> {
    fn key(&self, upload: UploadName, item: Item) -> Key {
        let folder = Folder {
            topic_id: self.range.topic_id,
            partition: self.range.partition.partition,
        };
        Key {
            folder,
            upload,
            item,
        }
    }

    fn manifest(&mut self) -> Polled<Arc<Manifest>> {
        let summary = &self.range.manifest;
        let uploads = summary.entries as usize;
        let entries = uploads.min(LARGE).max(uploads / PAGE_ENTRIES);
        let key = self.key(summary.name, Item::Manifest);
        self.list(key, entries, summary.start..summary.end, None)
    }

    fn page(&mut self, entry: &Entry) -> Polled<Arc<Manifest>> {
        let key = self.key(entry.name, Item::Page(entry.start));
        self.list(key, PAGE_ENTRIES, entry.start..entry.end, Some(entry))
    }

    fn list(
        &mut self,
        key: Key,
        entries: usize,
        offsets: Range<Offset>,
        page: Option<&Entry>,
    ) -> Polled<Arc<Manifest>> {
        let content = self.whole(key, entries * size_of::<Entry>(), offsets, page)?;
        Ok(content.and_then(|content| match content {
            Content::Manifest(manifest) => Some(manifest),
            _ => None,
        }))
    }

    /// The manifest or page with the upload that contains `offset`, and its index there.
    fn entry_of(&mut self, offset: Offset) -> Polled<(Arc<Manifest>, usize)> {
        let mut polled = self.manifest()?;
        while let Some(list) = polled {
            // Otherwise, the metadata has gone back, and the leader has yet to find the later uploads.
            let at = list.entry_of(offset).ok_or(ErrorCode::KafkaStorageError)?;
            if list.entries[at].page.is_none() {
                return Ok(Some((list, at)));
            }
            polled = self.page(&list.entries[at])?;
        }
        Ok(None)
    }

    fn index(&mut self, entry: &Entry) -> Polled<Arc<Index>> {
        let key = self.key(entry.name, Item::Index);
        let content = self.whole(
            key,
            entry.index_bytes as usize,
            entry.start..entry.end,
            None,
        )?;
        Ok(content.and_then(|content| match content {
            Content::Index(index) => Some(index),
            _ => None,
        }))
    }

    fn whole(
        &mut self,
        key: Key,
        bytes: usize,
        offsets: Range<Offset>,
        page: Option<&Entry>,
    ) -> Polled<Content> {
        match self.cache.get(key, self.signal, self.now) {
            Lookup::Ready(content) => return Ok(Some(content)),
            Lookup::Failed => return Err(ErrorCode::KafkaStorageError),
            Lookup::Loading => {}
            Lookup::Absent => {
                let options = ItemOptions {
                    key,
                    pool: Pool::Needed,
                    bytes,
                    chunks_end: 0,
                    depth: 0,
                };
                self.start(&options, offsets, None, page.cloned());
            }
        }
        Ok(None)
    }

    /// The span that contains a chunk, with its depth, whether it is loaded or not.
    fn span_with(&self, upload: UploadName, chunk: usize) -> Option<(Range<usize>, usize)> {
        let found = self.cache.span_up_to(self.key(upload, Item::Span(chunk)));
        found.filter(|(chunks, _)| chunks.contains(&chunk))
    }

    /// `before` is the previous entry, unless the reader will not continue.
    fn span(&mut self, index: &Arc<Index>, chunk: usize, before: Option<&Entry>) -> Polled<Span> {
        let upload = index.entry.name;
        if let Some((chunks, depth)) = self.span_with(upload, chunk) {
            let key = self.key(upload, Item::Span(chunks.start));
            match self.cache.get(key, self.signal, self.now) {
                Lookup::Ready(Content::Records(records)) => {
                    let skipped =
                        index.chunks[chunk].position - index.chunks[chunks.start].position;
                    let records = records.slice(skipped as usize..);
                    return Ok(Some(Span { chunks, records }));
                }
                Lookup::Failed => return Err(ErrorCode::KafkaStorageError),
                Lookup::Absent => {}
                _ => {
                    self.cache.raise_depth(key, (2 * depth).min(MAX_DEPTH));
                    return Ok(None);
                }
            }
        }
        let previous = match chunk.checked_sub(1) {
            Some(previous) => self.span_with(upload, previous),
            None => before.and_then(|entry| {
                self.cache
                    .span_up_to(self.key(entry.name, Item::Span(usize::MAX)))
            }),
        };
        let depth = previous.map_or(0, |(_, depth)| depth.max(1));
        if depth == 0 || self.start_span(index, chunk, Pool::Ahead, depth).is_none() {
            self.start_span(index, chunk, Pool::Needed, depth);
        }
        Ok(None)
    }

    /// Returns the chunk after the span; `None` without room.
    fn start_span(
        &mut self,
        index: &Arc<Index>,
        first: usize,
        pool: Pool,
        depth: usize,
    ) -> Option<usize> {
        let key = self.key(index.entry.name, Item::Span(first));
        let most = SPAN_BYTES.min(self.tier.cache_limit() as u64 / 8);
        let end = index
            .span(first, if pool == Pool::Ahead { most } else { 0 })
            .end;
        let end = self.cache.span_after(key).map_or(end, |next| next.min(end));
        let bytes = index.chunks[first..end]
            .iter()
            .map(|chunk| chunk.len as usize);
        let options = ItemOptions {
            key,
            pool,
            bytes: bytes.sum(),
            chunks_end: end,
            depth,
        };
        self.start(
            &options,
            index.offsets(first..first + 1),
            Some((index.clone(), end)),
            None,
        )
        .then_some(end)
    }

    fn start(
        &mut self,
        options: &ItemOptions,
        offsets: Range<Offset>,
        span: Option<(Arc<Index>, usize)>,
        page: Option<Entry>,
    ) -> bool {
        let Some(charge) =
            self.cache
                .admit(options, self.tier.cache_limit(), self.signal, self.now)
        else {
            return false;
        };
        let download = Download {
            key: options.key,
            partition: self.range.partition.clone(),
            offsets,
            span,
            page,
        };
        self.tier.start_download(download, charge);
        true
    }

    /// Makes sure that the spans after the one with `chunk` are loading, as far as there is room. `entry_end` is
    /// where its entry ends.
    fn read_ahead(&mut self, mut entry_end: Offset, index: &Arc<Index>, chunk: usize) {
        let Some((chunks, depth)) = self.span_with(index.entry.name, chunk) else {
            return;
        };
        self.signal = None;
        let end = self.range.offsets.end;
        let (mut index, mut next) = (Some(index.clone()), chunks.end);
        for _ in 0..depth {
            if index
                .as_ref()
                .is_none_or(|index| next == index.chunks.len())
            {
                let found = (entry_end < end).then(|| self.entry_of(entry_end));
                let Some(Ok(Some((list, at)))) = found else {
                    return;
                };
                entry_end = list.entries[at].end;
                (index, next) = (self.index(&list.entries[at]).ok().flatten(), 0);
            }
            let Some(index) = index.as_ref().filter(|index| next < index.chunks.len()) else {
                continue;
            };
            if index.offsets(next..next + 1).start >= end {
                return;
            }
            let known = self.span_with(index.entry.name, next).map(|(chunks, _)| {
                let key = self.key(index.entry.name, Item::Span(chunks.start));
                self.cache.get(key, None, self.now);
                self.cache.raise_depth(key, depth);
                chunks.end
            });
            match known.or_else(|| self.start_span(index, next, Pool::Ahead, depth)) {
                Some(after) => next = after,
                None => return,
            }
        }
    }
}
