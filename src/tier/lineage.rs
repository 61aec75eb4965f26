//! Whether the backup continues this cluster's metadata (decision 0083).
//!
//! A copy of a disk has the claim of its original, so the claim cannot tell them apart. But the first snapshot that
//! one of them writes has something that the metadata of the other lacks.
//!
//! Invariant: only what can never leave the metadata counts as lacking, so no crash or failover stops the uploads.

use std::sync::Arc;

use crate::Tier;
use crate::catalog::Catalog;
use crate::fetch::if_intact;
use crate::format::names::{Folder, SnapshotName};
use crate::store::StoreError;
use klamm_base::metadata::uploads::{UploadName, Uploads};
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_protocol::bucket::ChangeBucketRequest;

/// Part of a sentence.
pub const DIVERGED: &str = "this cluster's disks were copied or rolled back, and the bucket was written from another state of them";
/// Enough for the newest snapshot and the newest restore point, with some snapshots between them.
const REMEMBERED: usize = 16;

/// The snapshots that were last judged, and whether they are of this cluster's history. The oldest first.
#[derive(Default)]
pub struct Lineage(Vec<(SnapshotName, bool)>);

impl Lineage {
    pub fn note(&mut self, name: SnapshotName, is_own: bool) {
        if self.0.len() == REMEMBERED {
            self.0.remove(0);
        }
        self.0.push((name, is_own));
    }

    fn is_own(&self, name: SnapshotName) -> Option<bool> {
        let found = self.0.iter().rfind(|(known, _)| *known == name);
        found.map(|(_, is_own)| *is_own)
    }
}

/// Whether `now` can be a later state of the metadata in a `snapshot`.
fn can_follow(snapshot: &MetadataImage, now: &MetadataImage) -> bool {
    let has_processes = snapshot.brokers().values().all(|theirs| {
        let own = now.broker(theirs.id).filter(|it| it.epoch == theirs.epoch);
        own.is_none_or(|it| it.incarnation_id == theirs.incarnation_id)
    });
    let has_uploads = snapshot.topics().iter().all(|topic| {
        let Some(own) = now.topic_by_id(topic.id) else {
            return true;
        };
        topic.iter().all(|(number, theirs)| {
            let own = own.partition(number).and_then(|it| it.uploads());
            let follows = |theirs: &Arc<Uploads>| {
                own.is_some_and(|own| own.sequence > theirs.sequence || own == theirs)
            };
            theirs.uploads().is_none_or(follows)
        })
    });
    snapshot.offset() <= now.offset()
        && snapshot.next_broker_epoch() <= now.next_broker_epoch()
        && has_processes
        && has_uploads
}

/// One manifest of each topic in a `snapshot` that `now` has neither as existing nor as deleted.
fn unknown_topics(snapshot: &MetadataImage, now: &MetadataImage) -> Vec<(Folder, UploadName)> {
    let manifest_of = |topic: &Arc<TopicImage>| {
        topic.iter().find_map(|(partition, it)| {
            let folder = Folder {
                topic_id: topic.id,
                partition,
            };
            Some((folder, it.uploads()?.manifest.as_ref()?.name))
        })
    };
    let unknown = snapshot.topics().iter().filter(|topic| {
        now.topic_by_id(topic.id).is_none() && now.bucket().deleted_at(topic.id).is_none()
    });
    unknown.filter_map(manifest_of).collect()
}

impl Tier {
    /// The snapshot that a restore would take, if it has this cluster's token but is of another history.
    pub(crate) async fn unknown_snapshot(
        &self,
        catalog: &Catalog,
    ) -> Result<Option<SnapshotName>, StoreError> {
        let token = self.broker.metadata.image().own_claim().map(|it| it.token);
        let newest = [
            catalog.up_to(None).first().copied(),
            catalog.points().next_back(),
        ];
        for name in newest.into_iter().flatten() {
            if Some(name.token) == token && !self.is_own_snapshot(name).await? {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    async fn is_own_snapshot(&self, name: SnapshotName) -> Result<bool, StoreError> {
        let known = self.lineage.lock().is_own(name);
        if let Some(is_own) = known {
            return Ok(is_own);
        }
        let Some(snapshot) = if_intact(self.objects()?.snapshot(name).await)? else {
            return Ok(true);
        };
        let mut is_own = self.continues(&snapshot.image).await?;
        if !is_own {
            // The metadata of this node may be behind that of its cluster.
            let caught_up = self.change(&self.broker.controller, ChangeBucketRequest::default());
            caught_up.await.map_err(|_| {
                StoreError::Failed("the bucket is ahead of this node's metadata, and the controller does not answer".into())
            })?;
            is_own = self.continues(&snapshot.image).await?;
        }
        self.lineage.lock().note(name, is_own);
        Ok(is_own)
    }

    async fn continues(&self, snapshot: &MetadataImage) -> Result<bool, StoreError> {
        let now = Arc::clone(&self.broker.metadata.image());
        if !can_follow(snapshot, &now) {
            return Ok(false);
        }
        // The metadata forgets a deleted topic only after its objects are gone.
        for (folder, name) in unknown_topics(snapshot, &now) {
            if if_intact(self.objects()?.manifest(folder, name).await)?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
