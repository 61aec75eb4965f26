//! Downloads the records of a planned partition, in their order.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};

use super::RestoreError;
use super::markers::Markers;
use super::partition::PlannedPartition;
use crate::fetch::FetchError;
use crate::format::index::Index;
use crate::format::manifest::{Entry, Manifest, Unmarked};
use crate::format::names::{Folder, Kind, Object};
use crate::format::point::TailPart;
use crate::store::{Objects, StoreError};
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs, TopicPartition};
use klamm_base::tasks::blocking;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::batches;

const PARALLEL_PARTS: usize = 3;

/// Whole, verified batches at their original offsets. It may have none.
#[derive(Clone, Debug, Default)]
pub struct Piece {
    pub records: Bytes,
    /// The size of its object.
    pub downloaded: u64,
    /// These are the markers after the last restored record.
    pub is_closing: bool,
    /// The path of an object whose records are left out.
    pub skipped: Option<String>,
}

/// Objects, with the offsets of which they are the source.
#[derive(Clone)]
pub(super) enum Source {
    Entry(Entry, Range<Offset>),
    Tail(TailPart),
    /// A missing manifest.
    Lost(Object, Range<Offset>),
}

/// A part with its index, or a tail.
pub(super) struct Fetched {
    pub index: Option<Arc<Index>>,
    pub offsets: Range<Offset>,
    pub bytes: Bytes,
}

/// An object that cannot be used, and the offsets that it has.
pub(super) struct Unfetched {
    pub object: Object,
    pub offsets: Range<Offset>,
    pub error: FetchError,
}

impl Source {
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Entry(entry, _) => entry.bytes,
            Self::Tail(part) => part.bytes.into(),
            Self::Lost(..) => 0,
        }
    }
}

fn entries_from(manifest: &Manifest, from: Offset) -> impl Iterator<Item = Source> {
    let entries = manifest.entries.iter().filter(move |it| it.end > from);
    entries.map(move |it| Source::Entry(it.clone(), it.start.max(from)..it.end))
}

impl PlannedPartition {
    /// Of the records from `from` on, in their order.
    pub(super) fn sources(&self, from: Offset) -> Vec<Source> {
        let from = from.max(self.start);
        let mut sources: Vec<Source> = Vec::new();
        sources.extend(self.manifest.iter().flat_map(|it| entries_from(it, from)));
        if let Some((object, offsets)) = self.lost.clone().filter(|(_, it)| it.end > from) {
            sources.push(Source::Lost(object, offsets));
        }
        sources.extend(
            self.tail
                .iter()
                .filter(|it| it.end > from)
                .cloned()
                .map(Source::Tail),
        );
        sources
    }

    /// The batches that have records from `from` on. The last piece ends the transactions that lack their markers.
    /// The stream ends after an error.
    pub fn batches(
        &self,
        objects: &Objects,
        from: Offset,
    ) -> BoxStream<'static, Result<Piece, RestoreError>> {
        let first = from.max(self.start);
        let download = Download {
            name: self.name.clone(),
            folder: self.folder,
            markers: Markers::new(self.unmarked()),
            next: first,
            end: self.end,
            is_first: true,
            is_in_gap: false,
            accepts_missing: self.accepts_missing,
            last_epoch: 0,
            end_epoch: self.summary.as_ref().map_or(0, |summary| summary.end_epoch),
            marker_epoch: self.leader_epoch,
            marker_time: self.marker_time,
        };
        let fetched = fetch(objects.clone(), self.folder, self.sources(from));
        let pieces = stream::unfold(Some((fetched, download)), |state| async move {
            let (mut fetched, mut download) = state?;
            let piece = match fetched.next().await {
                None => return Some((Ok(download.close()), None)),
                Some(Err(unfetched)) => match download.skip(unfetched) {
                    Ok(piece) => piece,
                    Err(error) => return Some((Err(error), None)),
                },
                Some(Ok(part)) => {
                    let piece;
                    (piece, download) = blocking(move || (download.pass(part), download)).await;
                    piece
                }
            };
            Some((Ok(piece), Some((fetched, download))))
        });
        pieces.boxed()
    }

    /// The transactions that have no marker below the end, as far as the bucket lists them.
    fn unmarked(&self) -> BTreeMap<i64, Unmarked> {
        match &self.manifest {
            _ if self.start >= self.end => BTreeMap::new(),
            Some(manifest) if self.tail.is_empty() => manifest.unmarked.clone(),
            _ => self.open.iter().copied().collect(),
        }
    }
}

/// Turns the objects of one partition into its batches.
struct Download {
    name: TopicPartition,
    folder: Folder,
    markers: Markers,
    /// The offset after the last batch. It is above `end` if an earlier attempt has written some closing markers.
    next: Offset,
    end: Offset,
    is_first: bool,
    /// The records from `next` on are lost.
    is_in_gap: bool,
    accepts_missing: bool,
    /// The leader epochs of the last batch so far, of the last one in the manifest, and of the closing markers.
    last_epoch: LeaderEpoch,
    end_epoch: LeaderEpoch,
    marker_epoch: LeaderEpoch,
    marker_time: TimestampMs,
}

impl Download {
    fn pass(&mut self, mut part: Fetched) -> Piece {
        if std::mem::take(&mut self.is_first) {
            // The first offset may be inside a batch.
            part.offsets.start = first_batch(&part.bytes, self.next);
        }
        let resumes_at =
            BatchHeader::parse(&part.bytes).map_or(self.next, |header| header.base_offset);
        let gap = self.end_gap(resumes_at.max(part.offsets.start), self.last_epoch);
        let aborted = part.index.as_ref().map(|index| &index.aborted[..]);
        let mut records = self.markers.pass(&part.bytes, part.offsets, aborted);
        if let Some(last) = batches(&records).map_while(Result::ok).last() {
            (self.next, self.last_epoch) = (last.header.next_offset(), last.header.leader_epoch);
        }
        if !gap.is_empty() {
            records = [&gap[..], &records[..]].concat().into();
        }
        Piece {
            records,
            downloaded: part.bytes.len() as u64,
            ..Piece::default()
        }
    }

    fn skip(&mut self, unfetched: Unfetched) -> Result<Piece, RestoreError> {
        let path = self.folder.path(unfetched.object);
        if let FetchError::Failed(why) = unfetched.error {
            return Err(StoreError::Failed(why).into());
        }
        if !self.accepts_missing {
            return Err(RestoreError::Missing {
                partition: self.name.to_string(),
                object: path,
                why: unfetched.error.to_string(),
            });
        }
        (self.is_in_gap, self.is_first) = (true, false);
        Ok(Piece {
            skipped: Some(path),
            ..Piece::default()
        })
    }

    fn end_gap(&mut self, end: Offset, leader_epoch: LeaderEpoch) -> Vec<u8> {
        if !std::mem::take(&mut self.is_in_gap) {
            return Vec::new();
        }
        let offsets = self.next..end;
        self.next = self.next.max(end);
        self.markers.fill(offsets, leader_epoch, self.marker_time)
    }

    fn close(mut self) -> Piece {
        let mut records = self.end_gap(self.end, self.last_epoch.max(self.end_epoch));
        let written = (self.next - self.end).max(0) as usize;
        let closing = self
            .markers
            .finish(self.end, self.marker_epoch, self.marker_time);
        records.extend(closing.get(written..).unwrap_or_default().concat());
        Piece {
            records: records.into(),
            is_closing: true,
            ..Piece::default()
        }
    }
}

/// The base offset of the first batch that has a record from `offset` on.
fn first_batch(part: &[u8], offset: Offset) -> Offset {
    let mut all = batches(part).map_while(Result::ok).map(|it| it.header);
    all.find(|it| it.next_offset() > offset)
        .map_or(offset, |it| it.base_offset)
}

/// The verified objects of these sources, in their order.
pub(super) fn fetch(
    objects: Objects,
    folder: Folder,
    sources: Vec<Source>,
) -> BoxStream<'static, Result<Fetched, Unfetched>> {
    let for_indexes = objects.clone();
    let indexes = stream::iter(sources).map(move |source| {
        let objects = for_indexes.clone();
        async move {
            let Source::Entry(entry, offsets) = &source else {
                return vec![Ok((source, None))];
            };
            match objects.index(folder, entry.name).await.map(Arc::new) {
                Ok(index) => {
                    let chunks = index.chunks.iter().filter(|it| it.end > offsets.start);
                    let mut numbers: Vec<u32> = chunks.map(|it| it.part).collect();
                    numbers.dedup();
                    numbers
                        .into_iter()
                        .map(|number| Ok((source.clone(), Some((index.clone(), number)))))
                        .collect()
                }
                Err(error) => {
                    let object = Object::new(entry.name, Kind::Index);
                    vec![Err(Unfetched {
                        object,
                        offsets: offsets.clone(),
                        error,
                    })]
                }
            }
        }
    });
    let parts = indexes.buffered(PARALLEL_PARTS).flat_map(stream::iter);
    let fetched = parts.map(move |part| {
        let objects = objects.clone();
        async move {
            let (object, offsets, index, bytes) = match part? {
                (Source::Entry(entry, offsets), Some((index, number))) => {
                    let bytes = objects.part(folder, &index, number).await;
                    (
                        Object::new(entry.name, Kind::Part(number)),
                        offsets,
                        Some(index),
                        bytes,
                    )
                }
                (Source::Tail(part), _) => {
                    let bytes = objects.tail(folder, &part).await;
                    (
                        Object::new(part.name, Kind::Tail),
                        part.start..part.end,
                        None,
                        bytes,
                    )
                }
                (Source::Lost(object, offsets), _) => {
                    (object, offsets, None, Err(FetchError::Missing))
                }
                (Source::Entry(..), None) => unreachable!("an entry has an index"),
            };
            match bytes {
                Ok(bytes) => Ok(Fetched {
                    index,
                    offsets,
                    bytes,
                }),
                Err(error) => Err(Unfetched {
                    object,
                    offsets,
                    error,
                }),
            }
        }
    });
    fetched.buffered(PARALLEL_PARTS).boxed()
}
