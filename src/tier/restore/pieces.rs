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
use klamm_base::ids::Offset;
use klamm_base::tasks::blocking;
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
}

/// Objects, with the offsets of which they are the source.
#[derive(Clone)]
pub(super) enum Source {
    Entry(Entry, Range<Offset>),
    Tail(TailPart),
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
        sources.extend(
            self.manifest
                .iter()
                .flat_map(|(_, it)| entries_from(it, from)),
        );
        sources.extend(
            self.tail
                .iter()
                .filter(|it| it.end > from)
                .cloned()
                .map(Source::Tail),
        );
        sources.extend(
            self.later
                .iter()
                .flat_map(|(_, it)| entries_from(it, from.max(it.start))),
        );
        sources
    }

    /// The batches that have records from `from` on. Transactions that must not count are aborted, and the last
    /// piece ends those that lack their markers. After [`RestoreError::Missing`], the stream continues with the next
    /// object.
    pub fn batches(
        &self,
        objects: &Objects,
        from: Offset,
    ) -> BoxStream<'static, Result<Piece, RestoreError>> {
        let (folder, name) = (self.folder, self.name.clone());
        let (end, leader_epoch, time) = (self.end, self.leader_epoch, self.marker_time);
        let is_continued = from > self.start;
        let first = from.max(self.start);
        let markers = Some(Markers::new(self.aborts_from, self.unmarked()));
        let fetched = fetch(objects.clone(), folder, self.sources(from));
        let pieces = stream::unfold(
            (fetched, markers, true),
            move |(mut fetched, markers, is_first)| {
                let name = name.clone();
                async move {
                    let mut markers = markers?;
                    let piece = match fetched.next().await {
                        None => {
                            let written = if is_continued {
                                (first - end).max(0) as usize
                            } else {
                                0
                            };
                            let closing = markers.finish(end, leader_epoch, time);
                            let records =
                                closing.get(written..).unwrap_or_default().concat().into();
                            let piece = Piece {
                                records,
                                downloaded: 0,
                                is_closing: true,
                            };
                            return Some((Ok(piece), (fetched, None, false)));
                        }
                        Some(Err(Unfetched {
                            error: FetchError::Failed(why),
                            ..
                        })) => {
                            return Some((
                                Err(StoreError::Failed(why).into()),
                                (fetched, None, false),
                            ));
                        }
                        Some(Err(Unfetched { object, error, .. })) => Err(RestoreError::Missing {
                            partition: name.to_string(),
                            object: folder.path(object),
                            why: error.to_string(),
                        }),
                        Some(Ok(mut part)) => {
                            // The first offset may be inside a batch.
                            if is_first {
                                part.offsets.start = first_batch(&part.bytes, first);
                            }
                            let piece;
                            (markers, piece) = blocking(move || {
                                let aborted = part.index.as_ref().map(|it| &it.aborted[..]);
                                let records = markers.pass(&part.bytes, part.offsets, aborted);
                                let downloaded = part.bytes.len() as u64;
                                (
                                    markers,
                                    Piece {
                                        records,
                                        downloaded,
                                        is_closing: false,
                                    },
                                )
                            })
                            .await;
                            Ok(piece)
                        }
                    };
                    Some((piece, (fetched, Some(markers), false)))
                }
            },
        );
        pieces.boxed()
    }

    /// The transactions that have no marker below the end, as far as the bucket lists them.
    fn unmarked(&self) -> BTreeMap<i64, Unmarked> {
        match (&self.later, &self.manifest) {
            _ if self.start >= self.end => BTreeMap::new(),
            (Some((_, later)), _) => later.unmarked.clone(),
            (None, Some((_, manifest))) if self.tail.is_empty() => manifest.unmarked.clone(),
            (None, _) => {
                let open = self.open.iter();
                open.map(|(id, epoch)| {
                    (
                        *id,
                        Unmarked {
                            producer_epoch: *epoch,
                            is_aborted: true,
                        },
                    )
                })
                .collect()
            }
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
