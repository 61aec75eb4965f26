//! Reads and verifies objects, and tells a bad object from a store that fails.
//!
//! Invariant: a part is always read as a range, so that a check fails wherever a consumer would.

use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::format::FormatError;
use crate::format::ending::Ending;
use crate::format::index::{Index, count_intact};
use crate::format::manifest::{Entry, Manifest};
use crate::format::names::{Folder, Kind, Object, SnapshotName, endings_folder, parse_ending};
use crate::format::point::TailPart;
use crate::format::snapshot::{self, Snapshot};
use crate::store::{Objects, StoreError, WRONG_RANGE};
use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::metadata::uploads::UploadName;
use klamm_base::tasks::blocking;

const PARALLEL_PAGES: usize = 8;

/// A manifest with the entries of all its pages.
#[derive(Clone, Debug)]
pub struct Tree {
    /// As it is in its object.
    pub root: Manifest,
    pub flat: Manifest,
    pub pages: Vec<UploadName>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    #[error("it is missing")]
    Missing,
    #[error("it is damaged")]
    Damaged,
    /// The object may be intact.
    #[error("{0}")]
    Failed(String),
}

impl From<StoreError> for FetchError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Missing => Self::Missing,
            StoreError::Failed(why) => Self::Failed(why),
        }
    }
}

impl From<FormatError> for FetchError {
    fn from(error: FormatError) -> Self {
        match error {
            FormatError::Damaged => Self::Damaged,
            FormatError::Newer => Self::Failed(error.to_string()),
        }
    }
}

/// `None` if the object is missing or damaged.
pub fn if_intact<T>(fetched: Result<T, FetchError>) -> Result<Option<T>, StoreError> {
    match fetched {
        Ok(object) => Ok(Some(object)),
        Err(FetchError::Missing | FetchError::Damaged) => Ok(None),
        Err(FetchError::Failed(why)) => Err(StoreError::Failed(why)),
    }
}

impl Objects {
    pub(crate) async fn manifest(
        &self,
        folder: Folder,
        name: UploadName,
    ) -> Result<Manifest, FetchError> {
        let bytes = self
            .get(folder.path(Object::new(name, Kind::Manifest)), None)
            .await?;
        Ok(Manifest::decode(&bytes)?)
    }

    pub(crate) async fn index(
        &self,
        folder: Folder,
        name: UploadName,
    ) -> Result<Index, FetchError> {
        let bytes = self
            .get(folder.path(Object::new(name, Kind::Index)), None)
            .await?;
        let index = Index::decode(&bytes)?;
        (index.entry.name == name)
            .then_some(index)
            .ok_or(FetchError::Damaged)
    }

    /// The page for which `entry` stands.
    pub(crate) async fn page(&self, folder: Folder, entry: &Entry) -> Result<Manifest, FetchError> {
        let page = match entry.page.and_then(|page| page.within) {
            Some(within) => {
                let path = folder.path(Object::new(entry.name, Kind::Manifest));
                let first = u64::from(within.position);
                let bytes = self.get(path, Some(first..first + u64::from(within.len)));
                Manifest::decode_range(&bytes.await?, within)?
            }
            None => {
                let path = folder.path(Object::new(entry.name, Kind::Page));
                Manifest::decode(&self.get(path, None).await?)?
            }
        };
        let is_right = page.is_page_of(entry);
        is_right.then_some(page).ok_or(FetchError::Damaged)
    }

    /// Replaces the pages that have some of `offsets` with their entries. Returns their names.
    pub(crate) async fn expand(
        &self,
        folder: Folder,
        manifest: &mut Manifest,
        offsets: Range<Offset>,
    ) -> Result<Vec<UploadName>, FetchError> {
        let mut names = Vec::new();
        loop {
            let is_wanted =
                |it: &&Entry| it.page.is_some() && it.start < offsets.end && offsets.start < it.end;
            let wanted: Vec<Entry> = manifest.entries.iter().filter(is_wanted).cloned().collect();
            if wanted.is_empty() {
                return Ok(names);
            }
            names.extend(wanted.iter().map(|entry| entry.name));
            let pages = stream::iter(wanted).map(|it| async move { self.page(folder, &it).await });
            let pages: Vec<Manifest> = pages.buffered(PARALLEL_PAGES).try_collect().await?;
            for page in pages {
                let at = manifest.entry_of(page.end - 1).expect("it was found there");
                manifest.expand(at, page);
            }
        }
    }

    pub(crate) async fn tree_of(&self, folder: Folder, root: Manifest) -> Result<Tree, FetchError> {
        let mut flat = root.clone();
        let pages = self.expand(folder, &mut flat, 0..Offset::MAX).await?;
        Ok(Tree { root, flat, pages })
    }

    pub(crate) async fn tree(&self, folder: Folder, name: UploadName) -> Result<Tree, FetchError> {
        self.tree_of(folder, self.manifest(folder, name).await?)
            .await
    }

    /// A whole part, verified with its index.
    pub(crate) async fn part(
        &self,
        folder: Folder,
        index: &Index,
        number: u32,
    ) -> Result<Bytes, FetchError> {
        self.chunks(folder, index, index.chunks_of(number)).await
    }

    /// Some chunks of one part, verified with their index.
    pub(crate) async fn chunks(
        &self,
        folder: Folder,
        index: &Index,
        chunks: Range<usize>,
    ) -> Result<Bytes, FetchError> {
        let own = index.chunks[chunks.clone()].to_vec();
        let part = own.first().ok_or(FetchError::Damaged)?.part;
        let path = folder.path(Object::new(index.entry.name, Kind::Part(part)));
        let positions = index.positions(chunks);
        let bytes = self.get(path.clone(), Some(positions.clone())).await?;
        let received = bytes.clone();
        if blocking(move || count_intact(&own, &received) == own.len()).await {
            return Ok(bytes);
        }
        self.compare_with_whole(path, positions, &bytes).await?;
        Err(FetchError::Damaged)
    }

    /// Fails if the object has other `bytes` in this range. Such a store makes intact objects look damaged, and
    /// uploading them again or skipping them would not help.
    async fn compare_with_whole(
        &self,
        path: String,
        range: Range<u64>,
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        let whole = self.get(path, None).await?;
        let within = |position: u64| whole.len().min(position as usize);
        let is_same = whole[within(range.start)..within(range.end)] == *bytes;
        is_same
            .then_some(())
            .ok_or_else(|| StoreError::Failed(WRONG_RANGE.into()))
    }

    pub(crate) async fn tail(&self, folder: Folder, part: &TailPart) -> Result<Bytes, FetchError> {
        let path = folder.path(Object::new(part.name, Kind::Tail));
        let bytes = self.get(path, None).await?;
        let expected = (part.bytes as usize, part.checksum);
        let verifying = move || {
            let is_intact = (bytes.len(), crc32c::crc32c(&bytes)) == expected;
            is_intact.then_some(bytes).ok_or(FetchError::Damaged)
        };
        blocking(verifying).await
    }

    /// What all nodes have written about the deletion at this time. A damaged ending counts as missing.
    pub(crate) async fn ending(
        &self,
        id: TopicId,
        deleted_ms: TimestampMs,
    ) -> Result<Option<Ending>, StoreError> {
        let (folder, mut all) = (endings_folder(id), None::<Ending>);
        for listed in self.list(folder.clone()).await? {
            if parse_ending(&listed.name) != Some(deleted_ms) {
                continue;
            }
            let bytes = self.get(format!("{folder}/{}", listed.name), None).await;
            let decoded = bytes
                .map_err(FetchError::from)
                .and_then(|bytes| Ok(Ending::decode(&bytes)?));
            if let Some(ending) = if_intact(decoded)? {
                all.get_or_insert_default().merge(ending);
            }
        }
        Ok(all)
    }

    /// Fails unless the store returns a range from inside this snapshot.
    pub(crate) async fn check_ranges(&self, name: SnapshotName) -> Result<(), StoreError> {
        let range = 1..snapshot::MAGIC.len() as u64;
        let bytes = self.get(name.path(), Some(range.clone())).await?;
        if bytes == snapshot::MAGIC[1..] {
            return Ok(());
        }
        self.compare_with_whole(name.path(), range, &bytes).await
    }

    pub(crate) async fn snapshot(&self, name: SnapshotName) -> Result<Snapshot, FetchError> {
        let bytes = self.get(name.path(), None).await?;
        let snapshot = blocking(move || Snapshot::decode(&bytes)).await?;
        let is_right = snapshot.point.is_some() == name.is_point();
        is_right.then_some(snapshot).ok_or(FetchError::Damaged)
    }
}
