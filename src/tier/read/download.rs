//! Loads one item of the cache, and verifies it. A download outlives the fetch that has started it.

use std::ops::Range;
use std::sync::Arc;

use tracing::{error, warn};

use super::cache::{Charge, Content, Item, Key, raise};
use crate::Tier;
use crate::fetch::FetchError;
use crate::format::index::{Index, count_intact};
use crate::format::manifest::{Entry, Manifest};
use crate::format::names::{Folder, Kind, Object};
use crate::listing::Listing;
use crate::troubles::{BadObject, Failing};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::uploads::UploadName;
use klamm_base::tasks::{blocking, catching, spawn_isolated};

#[derive(Clone)]
pub struct Download {
    pub key: Key,
    pub partition: TopicPartition,
    /// The records that cannot be read if it fails.
    pub offsets: Range<Offset>,
    /// For a span: its index, and the chunk after it.
    pub span: Option<(Arc<Index>, usize)>,
    /// For a page: the entry that stands for it.
    pub page: Option<Entry>,
}

impl Download {
    fn object(&self) -> Object {
        let kind = match (self.key.item, &self.span) {
            (Item::Span(first), Some((index, _))) => Kind::Part(index.chunks[first].part),
            (Item::Page(_), _) if self.page.as_ref().and_then(|it| it.page?.within).is_none() => {
                Kind::Page
            }
            (Item::Manifest | Item::Page(_), _) => Kind::Manifest,
            _ => Kind::Index,
        };
        Object::new(self.key.upload, kind)
    }
}

impl Tier {
    pub(super) fn start_download(self: &Arc<Self>, download: Download, charge: Charge) {
        let tier = self.clone();
        let loading = async move {
            let loaded = catching(tier.load(&download)).await;
            let loaded =
                loaded.unwrap_or_else(|panicked| Err(FetchError::Failed(panicked.to_string())));
            let now = tier.broker.clock.mono();
            let (content, chunks_end) = match loaded {
                Ok((content, chunks_end)) => {
                    tier.note_success(&download, chunks_end);
                    if let (Content::Manifest(manifest), Item::Manifest) =
                        (&content, download.key.item)
                    {
                        tier.note_later_start(&download, manifest.start);
                    }
                    (Some(content), chunks_end)
                }
                Err(error) => {
                    tier.note_failure(&download, error);
                    // Only the first chunk is known to be bad.
                    let first = if let Item::Span(first) = download.key.item {
                        first
                    } else {
                        0
                    };
                    (None, first + 1)
                }
            };
            let waiting =
                tier.reads
                    .cache
                    .lock()
                    .finish(download.key, content, chunks_end, charge, now);
            raise(waiting);
        };
        let _on_runtime = self.runtime.enter();
        spawn_isolated(self.stop.clone().run_until_cancelled_owned(loading));
    }

    /// For a span, also returns the end of its intact chunks.
    async fn load(&self, download: &Download) -> Result<(Content, usize), FetchError> {
        let (
            objects,
            Key {
                folder,
                upload,
                item,
            },
        ) = (self.objects()?, download.key);
        if let Some(entry) = &download.page {
            return Ok((
                Content::Manifest(objects.page(folder, entry).await?.into()),
                0,
            ));
        }
        let (first, index, end) = match (item, download.span.clone()) {
            (Item::Span(first), Some((index, end))) => (first, index, end),
            (Item::Manifest, _) => {
                return Ok((
                    Content::Manifest(self.load_manifest(folder, upload).await?.into()),
                    0,
                ));
            }
            _ => {
                return Ok((
                    Content::Index(objects.index(folder, upload).await?.into()),
                    0,
                ));
            }
        };
        let positions = index.positions(first..end);
        self.pace_download((positions.end - positions.start) as usize)
            .await;
        let mut bytes = objects
            .get(folder.path(download.object()), Some(positions.clone()))
            .await?;
        let verifying = move || {
            let intact =
                &index.chunks[first..first + count_intact(&index.chunks[first..end], &bytes)];
            let last = intact.last().ok_or(FetchError::Damaged)?;
            bytes.truncate((last.positions().end - positions.start) as usize);
            Ok((Content::Records(bytes), first + intact.len()))
        };
        blocking(verifying).await
    }

    /// Waits for `remote.log.manager.fetch.max.bytes.per.second`.
    pub(crate) async fn pace_download(&self, bytes: usize) {
        let rate = || self.broker.config().bucket.fetch_rate;
        self.reads.pace.admit(bytes, rate).await;
    }

    /// The owner deletes a manifest when no restore point needs it. A cluster that was restored beside it then reads
    /// the newest one of that owner, if that has the same records.
    async fn load_manifest(
        &self,
        folder: Folder,
        name: UploadName,
    ) -> Result<Manifest, FetchError> {
        let loaded = self.load_outline(folder, name).await;
        let image = Arc::clone(&self.broker.metadata.image());
        if loaded != Err(FetchError::Missing) || image.own_claim().is_some() {
            return loaded;
        }
        let listing = Listing::of(&self.objects()?.list(folder.to_string()).await?);
        let newest = listing.names(Kind::Manifest).next();
        let newest = newest.filter(|it| it.sequence > name.sequence);
        let newest = self
            .load_outline(folder, newest.ok_or(FetchError::Missing)?)
            .await?;
        let original = image.bucket().claim().map(|it| &it.cluster_id);
        let is_foreign =
            (newest.origin.as_ref()).is_some_and(|it| Some(&it.cluster_id) != original);
        // Uploads that have replaced all earlier ones lack what compaction has removed, and readers would skip
        // that. The topics of a temporary copy may have been compacted before their policy was changed.
        let is_replaced =
            (newest.entries.first()).is_none_or(|it| it.name.sequence > name.sequence);
        let may_lack_records = is_replaced && (newest.is_compacted || self.is_temporary);
        (!is_foreign && !may_lack_records)
            .then_some(newest)
            .ok_or(FetchError::Missing)
    }

    async fn load_outline(&self, folder: Folder, name: UploadName) -> Result<Manifest, FetchError> {
        let _turn = self.reads.manifest_turns.acquire().await;
        let path = folder.path(Object::new(name, Kind::Manifest));
        let bytes = self.objects()?.get(path, None).await?;
        Ok(blocking(move || Manifest::decode_outline(&bytes, name)).await?)
    }

    fn note_success(&self, download: &Download, chunks_end: usize) {
        let end = download
            .span
            .as_ref()
            .map_or(Offset::MAX, |(index, _)| index.chunks[chunks_end - 1].end);
        let (object, offsets) = (download.object(), download.offsets.start..end);
        let mut troubles = self.troubles.lock();
        troubles.downloads = None;
        troubles.forget(download.key.folder, |bad| {
            bad.was_read
                && bad.object == object
                && (bad.is_missing || offsets.contains(&bad.offsets.start))
        });
    }

    /// The manifest of another cluster may lack records that this one still offers.
    fn note_later_start(&self, download: &Download, start: Offset) {
        let offsets = download.offsets.start..start.min(download.offsets.end);
        if !offsets.is_empty() {
            let gone = Download {
                offsets,
                ..download.clone()
            };
            self.note_failure(&gone, FetchError::Missing);
        }
    }

    fn note_failure(&self, download: &Download, error: FetchError) {
        let (partition, object) = (
            &download.partition,
            download.key.folder.path(download.object()),
        );
        let mut troubles = self.troubles.lock();
        if let FetchError::Failed(why) = &error {
            if Failing::note(
                &mut troubles.downloads,
                why.clone(),
                self.broker.clock.mono(),
            ) {
                warn!(%partition, object, %error, "cannot read from the bucket; consumers retry");
            }
            return;
        }
        let bad = BadObject {
            partition: partition.clone(),
            object: download.object(),
            offsets: download.offsets.clone(),
            is_missing: error == FetchError::Missing,
            was_read: true,
        };
        if troubles.add(download.key.folder, bad) {
            error!(%partition, object, offsets = ?download.offsets, "cannot use an object in the bucket: {error}");
        }
    }
}
