//! The backup and tiered storage (decision 0054).
//!
//! Leaders [upload] their records to a bucket, and [read] those that have left the disks. The
//! controller's node adds [restore points](point) and [snapshots of the metadata](cluster), so that the cluster
//! can be [restored](restore). The bucket has the objects, and the metadata says which of them count.
//! `docs/bucket.md` explains the words and the main path.
//!
//! Invariant: no write, replication, election or start waits for the bucket.

mod attachment;
mod catalog;
mod changes;
mod cluster;
mod concerns;
mod deleted_topics;
mod describe;
mod erased;
mod fetch;
pub mod format;
mod lineage;
mod listing;
mod locks;
mod owner;
mod pace;
mod point;
mod purge;
mod read;
mod refill;
pub mod restore;
pub mod store;
mod topic_restore;
mod troubles;
mod upload;
mod yielding;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::cluster::Snapshots;
use self::lineage::Lineage;
use self::locks::Ranked;
use self::owner::{Ownership, Standing};
use self::point::Points;
use self::read::Reads;
use self::store::{Objects, Store, StoreError};
use self::troubles::Troubles;
use self::upload::Uploader;
use klamm_base::config::bucket_url::BucketUrl;
use klamm_base::config::def::bucket::URL;
use klamm_base::metadata::MetadataImage;
use klamm_base::metrics::bucket::StoreMetrics;
use klamm_base::tasks::spawn_vital;
use klamm_base::{ApiError, ErrorCode};
use klamm_broker::Broker;
use klamm_controller::ControllerHandle;
use klamm_protocol::bucket::ChangeBucketRequest;

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(10);

/// The bucket on this node.
pub struct Tier {
    broker: Arc<Broker>,
    url: Option<String>,
    /// A temporary copy only reads the bucket, and only what its clients ask for.
    is_temporary: bool,
    /// An error if this node has no URL, or cannot use its keys.
    objects: Result<Objects, StoreError>,
    metrics: Arc<StoreMetrics>,
    ownership: Ranked<Ownership>,
    lineage: Ranked<Lineage>,
    /// Asks for a check of the owner now.
    doubts_bucket: Notify,
    troubles: Ranked<Troubles>,
    uploader: Uploader,
    reads: Reads,
    snapshots: Ranked<Snapshots>,
    points: Points,
    started: Instant,
    topic_restores: topic_restore::TopicRestores,
    runtime: tokio::runtime::Handle,
    stop: CancellationToken,
}

impl Tier {
    /// Only restores topics, unless this node has a URL or its cluster a bucket. `store` replaces that of the URL.
    pub fn start(
        broker: &Arc<Broker>,
        store: Option<Arc<dyn Store>>,
        is_temporary: bool,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> Arc<Self> {
        let (config, metrics) = (
            broker.config().bucket.clone(),
            Arc::<StoreMetrics>::default(),
        );
        let url = config
            .url
            .as_deref()
            .and_then(|url| BucketUrl::parse(url).ok());
        let store = match (&url, store) {
            (None, _) => Err(format!("it has no {URL}")),
            (Some(_), Some(store)) => Ok(store),
            (Some(url), None) => store::open(url, &config),
        };
        let objects = store.map(|store| Objects::new(store, metrics.clone()));
        let tier = Arc::new(Self {
            broker: broker.clone(),
            url: url.map(|url| url.to_string()),
            is_temporary,
            objects: objects.map_err(StoreError::Failed),
            metrics,
            ownership: Ranked::default(),
            lineage: Ranked::default(),
            doubts_bucket: Notify::new(),
            troubles: Ranked::default(),
            uploader: Uploader::default(),
            reads: Reads::default(),
            snapshots: Ranked::default(),
            points: Points::default(),
            started: Instant::now(),
            topic_restores: Default::default(),
            runtime: tokio::runtime::Handle::current(),
            stop: stop.clone(),
        });
        tier.attach();
        tier.attach_restores();
        let running = stop.clone().run_until_cancelled_owned(tier.clone().run());
        spawn_vital("bucket", tasks.track_future(running));
        tier
    }

    async fn run(self: Arc<Self>) {
        let restores = self.broker.restarter().task("topic-restores");
        tokio::join!(
            restores.keep_running(|| self.clone().restore_topics()),
            self.clone().use_bucket(),
        );
    }

    async fn use_bucket(self: Arc<Self>) {
        let is_due = |image: &MetadataImage| {
            image.broker(self.broker.id).is_some() && self.has_bucket(image)
        };
        self.broker.metadata.wait_until(is_due).await;
        // Each restarts by itself, so that the one that reports a late backup outlives the others.
        let task = |name: &str| self.broker.restarter().task(name);
        if self.is_temporary {
            self.ownership.lock().standing = Standing::Temporary;
            task("bucket-watch")
                .keep_running(|| self.clone().raise_concerns())
                .await;
            return;
        }
        tokio::join!(
            task("bucket-owner").keep_running(|| self.clone().watch_owner()),
            task("uploads").keep_running(|| self.clone().upload()),
            task("upload-commits").keep_running(|| self.clone().commit_uploads()),
            task("metadata-backup").keep_running(|| self.clone().keep_cluster()),
            task("restore-points").keep_running(|| self.clone().take_points()),
            task("oldest-restore-point").keep_running(|| self.clone().follow_oldest_point()),
            task("deleted-topics").keep_running(|| self.clone().keep_deleting_topics()),
            task("bucket-watch").keep_running(|| self.clone().raise_concerns()),
            task("refill").keep_running(|| self.clone().refill()),
        );
    }

    fn has_bucket(&self, image: &MetadataImage) -> bool {
        self.url.is_some() || image.bucket().claim().is_some()
    }

    fn objects(&self) -> Result<&Objects, StoreError> {
        self.objects.as_ref().map_err(StoreError::clone)
    }

    /// `remote.copy.interval.ms`.
    fn interval(&self) -> Duration {
        Duration::from_millis(self.broker.config().bucket.copy_interval_ms as u64)
    }

    fn is_controller(&self) -> bool {
        self.broker.controller.is_active()
            && self.broker.metadata.image().controller_id() == self.broker.id
    }

    /// After success, this node has applied all metadata up to the controller's decision.
    async fn change(
        &self,
        controller: &ControllerHandle,
        mut request: ChangeBucketRequest,
    ) -> Result<(), ApiError> {
        (request.broker_id, request.broker_epoch) =
            (self.broker.id, self.broker.registered_epoch());
        let changing = async {
            controller.change_bucket(request).await?;
            self.broker.catch_up().await;
            Ok(())
        };
        let changed = timeout(CONTROLLER_TIMEOUT, changing).await;
        changed.unwrap_or_else(|_| Err(ErrorCode::RequestTimedOut.into()))
    }
}
