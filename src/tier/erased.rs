//! Searches the bucket for data that an erasure has removed from the disks. Only a purge removes it here.
//!
//! Invariant: the listings decide, so that objects which no manifest names are searched, too.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::Tier;
use crate::fetch::if_intact;
use crate::format::names::{Folder, Kind, is_of_topic, topic_folder};
use crate::listing::Listing;
use crate::restore;
use crate::store::StoreError;
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::blocking;
use klamm_broker::trash::erasure::Target;
use klamm_storage::erasure::Selection;

const PARALLEL_GETS: usize = 4;
/// Enough to find one of klamm's objects among others.
pub(crate) const LISTED_OBJECTS: usize = 100;

impl Tier {
    pub(crate) async fn object_with(&self, erased: &Target) -> Result<Option<String>, StoreError> {
        let image = Arc::clone(&self.broker.metadata.image());
        let Some(topic_id) = erased.existing() else {
            return self.object_of_deleted(&image, &erased.name).await;
        };
        for (partition, selection) in erased.selections() {
            let found = self
                .object_in(
                    &image,
                    Folder {
                        topic_id,
                        partition,
                    },
                    selection,
                )
                .await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        match erased.key {
            // An earlier topic with the name has the same keys.
            Some(_) => self.object_of_deleted(&image, &erased.name).await,
            None => Ok(None),
        }
    }

    /// A deleted topic that no restore point has may have had any name.
    async fn object_of_deleted(
        &self,
        image: &MetadataImage,
        name: &str,
    ) -> Result<Option<String>, StoreError> {
        let objects = self.objects()?;
        let absent = restore::absent_topics(objects, image).await;
        let mut ids = BTreeSet::from_iter(image.bucket().deleted_topics().map(|(id, _)| id));
        for topic in absent.map_err(|error| StoreError::Failed(error.to_string()))? {
            match topic.name == name && image.topic_by_id(topic.id).is_none() {
                true => ids.insert(topic.id),
                false => ids.remove(&topic.id),
            };
        }
        for folder in ids.into_iter().map(topic_folder) {
            let listed = objects.list_some(folder.clone(), LISTED_OBJECTS).await?;
            if let Some(object) = listed.iter().find(|it| is_of_topic(&it.name)) {
                return Ok(Some(format!("{folder}/{}", object.name)));
            }
        }
        Ok(None)
    }

    async fn object_in(
        &self,
        image: &MetadataImage,
        folder: Folder,
        selection: Selection<'_>,
    ) -> Result<Option<String>, StoreError> {
        let objects = self.objects()?;
        let listing = Listing::of(&objects.list(folder.to_string()).await?);
        let partition = image
            .topic_by_id(folder.topic_id)
            .and_then(|it| it.partition(folder.partition));
        let tree = match partition.and_then(|it| it.uploads()?.manifest.as_ref()) {
            Some(manifest) => if_intact(objects.tree(folder, manifest.name).await)?,
            None => None,
        };
        let entries = tree.iter().flat_map(|it| &it.flat.entries);
        let later = BTreeSet::from_iter(
            entries
                .filter(|it| it.start >= selection.below)
                .map(|it| it.name),
        );
        let suspects = listing.objects().filter(|it| {
            matches!(it.kind, Kind::Part(_) | Kind::Tail) && !later.contains(&it.upload)
        });
        let searches = stream::iter(Vec::from_iter(suspects)).map(|object| async move {
            let path = folder.path(object);
            let bytes = match objects.get(path.clone(), None).await {
                Err(StoreError::Missing) => return Ok(None),
                bytes => bytes?,
            };
            let (below, key) = (selection.below, selection.key.map(<[u8]>::to_vec));
            let searching = move || {
                Selection {
                    below,
                    key: key.as_deref(),
                }
                .may_be_in(&bytes)
            };
            Ok(blocking(searching).await.then_some(path))
        });
        let found = searches
            .buffer_unordered(PARALLEL_GETS)
            .try_filter_map(|it| std::future::ready(Ok(it)));
        std::pin::pin!(found).try_next().await
    }
}
