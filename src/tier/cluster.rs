//! The work of the controller's node on the folder of snapshots: it writes those of the metadata, and deletes the
//! expired ones.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;

use crate::Tier;
use crate::catalog::{Catalog, Expiry};
use crate::changes::{self, Allowance};
use crate::format::names::{SNAPSHOTS, SnapshotKind, SnapshotName};
use crate::format::snapshot::Snapshot;
use crate::lineage::DIVERGED;
use crate::store::StoreError;
use crate::troubles::Failing;
use klamm_base::config::protection::Protection;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord, NodeDefaults};
use klamm_base::tasks::blocking;
use klamm_base::time::Mono;
use klamm_protocol::bucket::DescribeBucketRequest;

/// Without [changes]. Before restore points, also at most `remote.copy.interval.ms`.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(600);
pub const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// The status is judged from the bucket, so the folder is listed at least this often.
const LIST_INTERVAL: Duration = Duration::from_secs(30);
const LATE_LISTING: &str = "the object store does not list an object that it has just stored, so a restore may miss records; use an object store with consistent listings, and no cache in front of it";

/// What this node knows of the folder, while it is the controller.
#[derive(Default)]
pub struct Snapshots {
    /// See [`crate::owner::Ownership::generation`].
    generation: u64,
    /// With the time of its listing.
    catalog: Option<(Catalog, Mono)>,
    /// The number of snapshots that this node has written.
    writes: u64,
    written: Option<Written>,
    /// Why the last written snapshot could not be used as restores and consumers would use it.
    defect: Option<String>,
}

/// The last snapshot of this process.
#[derive(Clone)]
struct Written {
    at: Mono,
    image: MetadataImage,
    allowance: Allowance,
    complete_ms: TimestampMs,
}

impl Tier {
    /// Never returns.
    pub(crate) async fn keep_cluster(self: Arc<Self>) {
        loop {
            sleep(ROUND_INTERVAL.min(self.interval() / 2)).await;
            let mut result = Ok(());
            if self.is_controller() && self.is_owner() {
                // Deleting can be what makes room.
                result = self.delete_expired_snapshots().await;
                result = self.write_snapshot_if_due().await.and(result);
                self.announce().await;
            } else {
                *self.snapshots.lock() = Snapshots::default();
            }
            let failing = &mut self.troubles.lock().cluster;
            match result {
                Ok(()) => *failing = None,
                Err(error) => {
                    if Failing::note(failing, error.to_string(), self.broker.clock.mono()) {
                        warn!(%error, "cannot upload the metadata, or delete old snapshots; retrying");
                    }
                }
            }
        }
    }

    pub(crate) fn is_restoring_a_topic(&self) -> bool {
        self.broker
            .controller
            .image()
            .running_restores()
            .next()
            .is_some()
    }

    /// Nothing expires during the restore of a topic, which may need the oldest restore point.
    pub(crate) fn expiry(&self) -> Expiry {
        let delay_ms = if self.is_restoring_a_topic() {
            i64::MAX
        } else {
            self.broker.config().bucket.delete_delay_ms
        };
        Expiry {
            now: self.broker.deletion_time(),
            delay_ms,
        }
    }

    fn with_snapshots<T>(&self, work: impl FnOnce(&mut Snapshots) -> T) -> T {
        let generation = self.ownership.lock().generation;
        let mut snapshots = self.snapshots.lock();
        if snapshots.generation != generation {
            *snapshots = Snapshots {
                generation,
                ..Snapshots::default()
            };
        }
        work(&mut snapshots)
    }

    /// `None` without a recent listing.
    pub(crate) fn with_catalog<T>(&self, read: impl FnOnce(&Catalog) -> T) -> Option<T> {
        let now = self.broker.clock.mono();
        self.with_snapshots(|snapshots| {
            let catalog = snapshots.catalog.as_ref();
            let (catalog, _) = catalog.filter(|(_, at)| now.since(*at) < 4 * LIST_INTERVAL)?;
            Some(read(catalog))
        })
    }

    pub(crate) async fn read_catalog(&self) -> Result<Catalog, StoreError> {
        let (at, writes) = (
            self.broker.clock.mono(),
            self.with_snapshots(|it| it.writes),
        );
        let catalog = Catalog::of(&self.objects()?.list(SNAPSHOTS.into()).await?);
        self.with_snapshots(|snapshots| {
            // Otherwise, it may lack the newest one.
            if snapshots.writes == writes {
                snapshots.catalog = Some((catalog.clone(), at));
            }
        });
        Ok(catalog)
    }

    async fn delete_expired_snapshots(&self) -> Result<(), StoreError> {
        let now = self.broker.clock.mono();
        let period = LIST_INTERVAL.min(self.interval() * 4);
        let known = self.with_snapshots(|it| it.catalog.clone());
        let catalog = match known.filter(|(_, at)| now.since(*at) < period) {
            Some((catalog, _)) => catalog,
            None => self.read_catalog().await?,
        };
        let expired = catalog.expired(self.expiry());
        if !expired.is_empty() {
            self.delete(&expired).await?;
            self.read_catalog().await?;
        }
        Ok(())
    }

    /// Returns the number of deleted restore points.
    pub(crate) async fn delete_earlier_points(&self) -> Result<i64, StoreError> {
        let purged = self.read_catalog().await?.purged();
        self.delete(&Vec::from_iter(purged.iter().map(|it| it.path())))
            .await?;
        self.read_catalog().await?;
        Ok(purged.iter().filter(|it| it.is_point()).count() as i64)
    }

    async fn write_snapshot_if_due(&self) -> Result<(), StoreError> {
        let (now, image) = (
            self.broker.clock.mono(),
            Arc::clone(&self.broker.metadata.image()),
        );
        let last = self.with_snapshots(|it| it.written.clone());
        let is_due = |last: &Written| {
            // A restore point can have metadata that this node has yet to apply.
            last.image.offset() < image.offset()
                && (now.since(last.at) >= SNAPSHOT_INTERVAL
                    || (last.allowance.has_room(now)
                        && changes::matter_for_restore(&last.image, &image)))
        };
        if !last.as_ref().is_none_or(is_due) {
            return Ok(());
        }
        if last.is_some_and(|last| now.since(last.at) < SNAPSHOT_INTERVAL) {
            self.with_snapshots(|it| it.written.iter_mut().for_each(|it| it.allowance.spend(now)));
        }
        self.write_metadata().await
    }

    pub(crate) async fn write_snapshot_if_changed(&self) -> Result<(), StoreError> {
        let last = self.with_snapshots(|it| it.written.clone());
        let image = Arc::clone(&self.broker.metadata.image());
        if last.is_some_and(|last| !changes::matter_for_restore(&last.image, &image)) {
            return Ok(());
        }
        self.write_metadata().await
    }

    async fn write_metadata(&self) -> Result<(), StoreError> {
        let described = self.describe(DescribeBucketRequest::default()).await;
        let earlier_ms =
            self.with_snapshots(|it| it.written.as_ref().map_or(0, |it| it.complete_ms));
        let snapshot = Snapshot {
            complete_ms: described.complete_ms.max(earlier_ms),
            protection: Protection::of(&self.broker.effective.settings()),
            image: self.with_own_defaults(&Arc::clone(&self.broker.metadata.image())),
            point: None,
        };
        let written =
            self.write_snapshot(&snapshot, SnapshotKind::Metadata, self.broker.record_time());
        written.await.map(drop)
    }

    pub(crate) async fn write_snapshot(
        &self,
        snapshot: &Snapshot,
        kind: SnapshotKind,
        time: TimestampMs,
    ) -> Result<SnapshotName, StoreError> {
        let not_owner = || StoreError::Failed("the cluster does not own the bucket".into());
        let token = snapshot.image.own_claim().ok_or_else(not_owner)?.token;
        let catalog = self.read_catalog().await?;
        if self.unknown_snapshot(&catalog).await?.is_some() {
            self.doubts_bucket.notify_one();
            return Err(StoreError::Failed(DIVERGED.into()));
        }
        let name = SnapshotName {
            number: catalog.next_number(),
            time,
            token,
            kind,
        };
        let copy = snapshot.clone();
        self.put(name.path(), blocking(move || copy.encode()).await)
            .await?;
        self.lineage.lock().note(name, true);
        let at = self.broker.clock.mono();
        self.with_snapshots(|snapshots| {
            snapshots.writes += 1;
            snapshots
                .catalog
                .iter_mut()
                .for_each(|(it, _)| it.add(name));
            let last = snapshots.written.as_ref();
            if last.is_none_or(|it| it.image.offset() <= snapshot.image.offset()) {
                snapshots.written = Some(Written {
                    at,
                    image: snapshot.image.clone(),
                    allowance: last.map(|it| it.allowance).unwrap_or_default(),
                    complete_ms: snapshot.complete_ms,
                });
            }
        });
        let defect = match self.check_store(name).await {
            // A later snapshot has replaced it already.
            Ok(()) | Err(StoreError::Missing) => None,
            Err(StoreError::Failed(why)) => Some(why),
        };
        self.with_snapshots(|it| it.defect = defect);
        Ok(name)
    }

    /// Restores find objects in listings, and consumers read ranges. Both must work for a snapshot that was just
    /// written.
    async fn check_store(&self, written: SnapshotName) -> Result<(), StoreError> {
        let objects = self.objects()?;
        let listed = Catalog::of(&objects.list(SNAPSHOTS.into()).await?);
        // After the listing, so that it shows that the snapshot was not deleted before.
        objects.check_ranges(written).await?;
        let is_listed = listed.names().contains(&written);
        is_listed
            .then_some(())
            .ok_or_else(|| StoreError::Failed(LATE_LISTING.into()))
    }

    /// See [`Snapshots::defect`].
    pub(crate) fn store_defect(&self) -> Option<String> {
        self.with_snapshots(|it| it.defect.clone())
    }

    /// The names of the topics whose uploads are on.
    pub(crate) fn uploaded_topics(&self, image: &MetadataImage) -> HashSet<Arc<str>> {
        let settings = self.broker.effective.settings();
        let names = image.topics().iter_by_id().map(|topic| topic.name.clone());
        names
            .filter(|name| changes::config_of(&settings, image, name).is_uploaded())
            .collect()
    }

    /// A node that has always been alone has not published its defaults. Without them, a restored node would
    /// apply a retention of seven days.
    pub(crate) fn with_own_defaults(&self, image: &MetadataImage) -> MetadataImage {
        let (mut image, broker_id) = (image.clone(), self.broker.id);
        let directory = image
            .broker(broker_id)
            .and_then(|own| own.log_dirs.first().copied());
        if let Some(directory) = directory.filter(|_| image.defaults_of(broker_id).is_none()) {
            let values = self.broker.effective.settings().shared_values();
            let defaults = Some(Arc::new(NodeDefaults { broker_id, values }));
            let record = MetadataRecord::NodeDefaults {
                directory,
                defaults,
            };
            let replayed = image.replay(&record, &mut MetadataDelta::default());
            replayed.expect("defaults always apply");
        }
        image
    }
}
