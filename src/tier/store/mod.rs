//! Where the objects are kept. Objects never change, so a store needs only four requests.

mod directory;
mod s3;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use klamm_base::config::bucket_url::BucketUrl;
use klamm_base::config::def::bucket::BucketConfig;
use klamm_base::metrics::bucket::{StoreMetrics, StoreRequest};
use klamm_base::tasks::{blocking, spawn_isolated};

const GET_TIMEOUT: Duration = Duration::from_secs(30);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);
/// A partition with many terabytes has hundreds of pages.
const LIST_TIMEOUT: Duration = Duration::from_secs(600);
/// A shared directory that hangs occupies no more threads than this.
const BLOCKING_THREADS: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("the object is missing")]
    Missing,
    /// The cause and what to do, without a capital or a full stop. It contains no credential.
    #[error("{0}")]
    Failed(String),
}

pub type Answer<T> = BoxFuture<'static, Result<T, StoreError>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Relative to the listed folder.
    pub name: String,
    pub bytes: u64,
}

/// Names are relative to the prefix of the URL. A request may take effect after its future was dropped.
pub trait Store: Send + Sync {
    /// The object is durable when this returns, and never visible in part.
    fn put(&self, name: String, bytes: Bytes) -> Answer<()>;

    /// Returns fewer bytes than `range` if the object is shorter.
    fn get(&self, name: String, range: Option<Range<u64>>) -> Answer<Bytes>;

    /// All objects below a folder, in any order. `folder` has no slash at its end.
    fn list(&self, folder: String) -> Answer<Vec<Listed>>;

    /// A missing object is no error.
    fn delete(&self, names: Vec<String>) -> Answer<()>;
}

/// Sends no request. The result has threads of its own, so that signing and a store that hangs do not delay
/// clients.
pub fn open(url: &BucketUrl, config: &BucketConfig) -> Result<Arc<dyn Store>, String> {
    let threads = Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(BLOCKING_THREADS)
        .thread_name("bucket")
        .enable_all()
        .build();
    let threads = threads.map_err(|error| format!("cannot start a thread: {error}"))?;
    let threads = Threads(Some(threads));
    Ok(match url {
        BucketUrl::S3 { bucket, prefix } => {
            Arc::new(s3::S3::open(bucket, prefix, config, threads)?)
        }
        BucketUrl::Directory(root) => Arc::new(directory::Directory::new(root, threads)),
    })
}

struct Threads(Option<Runtime>);

impl Threads {
    fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Answer<T> {
        let _on_runtime = self.0.as_ref().expect("only a drop takes it").enter();
        let task = AbortOnDropHandle::new(spawn_isolated(request));
        let ended = |_| {
            Err(StoreError::Failed(
                "the request could not be made; check the keys rsm.config.*".into(),
            ))
        };
        Box::pin(async move { task.await.unwrap_or_else(ended) })
    }

    fn run_blocking<T: Send + 'static>(
        &self,
        request: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
    ) -> Answer<T> {
        self.run(async {
            // A request that is abandoned while it waits for a thread must not run later.
            let is_awaited = Arc::new(());
            let awaited = Arc::downgrade(&is_awaited);
            let abandoned = || StoreError::Failed("the request was abandoned".into());
            blocking(move || {
                awaited
                    .upgrade()
                    .ok_or_else(abandoned)
                    .and_then(|_| request())
            })
            .await
        })
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// A store whose requests have a time limit, and are counted.
#[derive(Clone)]
pub struct Objects {
    store: Arc<dyn Store>,
    metrics: Arc<StoreMetrics>,
}

impl Objects {
    pub fn new(store: Arc<dyn Store>, metrics: Arc<StoreMetrics>) -> Self {
        Self { store, metrics }
    }

    pub(crate) async fn put(&self, name: String, bytes: Bytes) -> Result<(), StoreError> {
        let len = bytes.len();
        let answer = self.store.put(name, bytes);
        self.watch(StoreRequest::Put, CHANGE_TIMEOUT, answer, |()| len)
            .await
    }

    pub(crate) async fn get(
        &self,
        name: String,
        range: Option<Range<u64>>,
    ) -> Result<Bytes, StoreError> {
        let answer = self.store.get(name, range);
        self.watch(StoreRequest::Get, GET_TIMEOUT, answer, Bytes::len)
            .await
    }

    pub(crate) async fn list(&self, folder: String) -> Result<Vec<Listed>, StoreError> {
        let answer = self.store.list(folder);
        self.watch(StoreRequest::List, LIST_TIMEOUT, answer, |_| 0)
            .await
    }

    /// At most about `limit` objects below a folder.
    pub(crate) async fn list_some(
        &self,
        folder: String,
        limit: usize,
    ) -> Result<Vec<Listed>, StoreError> {
        let mut listed = self.list(folder).await?;
        listed.truncate(limit);
        Ok(listed)
    }

    /// For a folder with few objects, whose listing shows whether the store works.
    pub(crate) async fn list_few(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let answer = self.store.list(folder.to_owned());
        self.watch(StoreRequest::List, GET_TIMEOUT / 2, answer, |_| 0)
            .await
    }

    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), StoreError> {
        let answer = self.store.delete(names);
        self.watch(StoreRequest::Delete, CHANGE_TIMEOUT, answer, |()| 0)
            .await
    }

    async fn watch<T>(
        &self,
        request: StoreRequest,
        limit: Duration,
        answer: Answer<T>,
        bytes: impl FnOnce(&T) -> usize,
    ) -> Result<T, StoreError> {
        let result = timeout(limit, answer).await.unwrap_or_else(|_| {
            let seconds = limit.as_secs();
            Err(StoreError::Failed(format!(
                "the store has not answered within {seconds} seconds"
            )))
        });
        self.metrics.count(request, result.as_ref().ok().map(bytes));
        result
    }
}
