//! The one layer that repeats requests to a store, and ends attempts that are silent.

mod repeats;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use self::repeats::{Failures, RetryPolicy, Troubles};
use super::progress::{Attempt, Done};
use super::traffic::Traffic;
use super::{Failure, Listed, Page, Progress, ResponseFuture, Store, StoreError};
use klamm_base::metrics::bucket::{StoreMetrics, StoreRequest};

/// How often a running attempt is checked for silence.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A repeat that still moves bytes after this time is no trouble any more.
const RECOVERED_AFTER: Duration = Duration::from_secs(5);

/// A store whose requests are repeated, watched and counted.
#[derive(Clone)]
pub struct Objects {
    store: Arc<dyn Store>,
    metrics: Arc<StoreMetrics>,
    traffic: Arc<Mutex<Traffic>>,
    troubles: Arc<Mutex<Troubles>>,
    policy: RetryPolicy,
}

/// A request that can take several attempts.
trait Request {
    type Output;
    const KIND: StoreRequest;

    fn attempt(&self, store: &dyn Store, progress: Progress) -> ResponseFuture<Self::Output>;

    /// Takes over the work of a failed attempt. Returns whether less is left to do.
    fn keep(&mut self, _: Done) -> bool {
        false
    }

    /// The bytes for the metrics.
    fn bytes(&self, _: &Self::Output) -> usize {
        0
    }
}

impl Objects {
    pub fn new(store: Arc<dyn Store>, metrics: Arc<StoreMetrics>) -> Self {
        Self {
            store,
            metrics,
            traffic: Arc::default(),
            troubles: Arc::default(),
            policy: RetryPolicy::USUAL,
        }
    }

    /// The cause of the request that has been repeated longest, and for how long it has failed.
    pub fn trouble(&self) -> Option<(String, Duration)> {
        self.troubles.lock().oldest(Instant::now())
    }

    pub(crate) async fn put(&self, name: String, bytes: Bytes) -> Result<(), StoreError> {
        self.repeat(&mut Put { name, bytes }, self.policy).await
    }

    pub(crate) async fn get(
        &self,
        name: String,
        range: Option<Range<u64>>,
    ) -> Result<Bytes, StoreError> {
        let mut get = Get {
            name,
            range,
            first_bytes: Vec::new(),
        };
        let rest = self.repeat(&mut get, self.policy).await?;
        if get.first_bytes.is_empty() {
            return Ok(rest);
        }
        get.first_bytes.extend_from_slice(&rest);
        Ok(get.first_bytes.into())
    }

    pub(crate) async fn list(&self, folder: String) -> Result<Vec<Listed>, StoreError> {
        self.list_some(folder, usize::MAX).await
    }

    /// Any `limit` objects below a folder, or all if it has fewer.
    pub(crate) async fn list_some(
        &self,
        folder: String,
        limit: usize,
    ) -> Result<Vec<Listed>, StoreError> {
        self.list_pages(folder, limit, self.policy).await
    }

    /// For a folder with few objects, whose listing shows whether the store works. It gives up early.
    pub(crate) async fn list_few(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        self.list_pages(folder.to_owned(), usize::MAX, RetryPolicy::SHORT)
            .await
    }

    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), StoreError> {
        self.repeat(&mut Delete { names }, self.policy).await
    }

    async fn list_pages(
        &self,
        folder: String,
        limit: usize,
        policy: RetryPolicy,
    ) -> Result<Vec<Listed>, StoreError> {
        let mut list = List {
            folder,
            token: None,
            limit,
        };
        let mut listed = Vec::new();
        while list.limit > 0 {
            let page = self.repeat(&mut list, policy).await?;
            listed.extend(page.objects.into_iter().take(list.limit));
            if page.next.is_none() {
                break;
            }
            if page.next == list.token {
                let why = "the object store repeats a page of a listing; check for a cache between klamm and the object store";
                return Err(StoreError::Failed(why.into()));
            }
            list.token = page.next;
            list.limit = limit - listed.len();
        }
        Ok(listed)
    }

    async fn repeat<R: Request>(
        &self,
        request: &mut R,
        policy: RetryPolicy,
    ) -> Result<R::Output, StoreError> {
        let mut failures: Option<Failures<'_>> = None;
        loop {
            let attempt = Attempt::begin(&self.traffic);
            let answer = request.attempt(&*self.store, attempt.progress().clone());
            let result = watch(answer, &attempt, policy.silence, failures.as_ref()).await;
            let bytes = result.as_ref().ok().map(|output| request.bytes(output));
            self.metrics.count(R::KIND, bytes);
            let why = match result {
                Ok(output) => return Ok(output),
                Err(Failure::Missing) => return Err(StoreError::Missing),
                Err(Failure::Lasting(why)) => return Err(StoreError::Failed(why)),
                Err(Failure::Passing(why)) => why,
            };
            if request.keep(attempt.progress().take_done()) {
                failures = None;
            }
            let failures = failures
                .get_or_insert_with(|| Failures::since(attempt.last_moved(), &self.troubles));
            drop(attempt);
            failures.add(why.clone());
            let pause = policy.pause(failures.count, failures.since.elapsed());
            sleep(pause.ok_or(StoreError::Failed(why))?).await;
        }
    }
}

/// Waits for the answer until its attempt is dead.
async fn watch<T>(
    mut answer: ResponseFuture<T>,
    attempt: &Attempt,
    silence: Duration,
    earlier: Option<&Failures<'_>>,
) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        if let Ok(result) = timeout(CHECK_INTERVAL.min(silence), &mut answer).await {
            return result;
        }
        if attempt.is_dead(silence) {
            // Without the time, the text is the same for all requests, so it is logged once.
            let why =
                "the object store has not answered in time; check the object store and the network";
            return Err(Failure::Passing(why.into()));
        }
        if let Some(earlier) = earlier
            && attempt.last_moved() > began + RECOVERED_AFTER
        {
            earlier.hide();
        }
    }
}

struct Put {
    name: String,
    bytes: Bytes,
}

impl Request for Put {
    type Output = ();
    const KIND: StoreRequest = StoreRequest::Put;

    fn attempt(&self, store: &dyn Store, progress: Progress) -> ResponseFuture<()> {
        store.put(self.name.clone(), self.bytes.clone(), progress)
    }

    fn bytes(&self, (): &()) -> usize {
        self.bytes.len()
    }
}

/// Objects never change, so the bytes of several attempts fit together.
struct Get {
    name: String,
    /// The bytes that are still needed.
    range: Option<Range<u64>>,
    first_bytes: Vec<u8>,
}

impl Request for Get {
    type Output = Bytes;
    const KIND: StoreRequest = StoreRequest::Get;

    fn attempt(&self, store: &dyn Store, progress: Progress) -> ResponseFuture<Bytes> {
        if self.range.as_ref().is_some_and(Range::is_empty) {
            return Box::pin(async { Ok(Bytes::new()) });
        }
        store.get(self.name.clone(), self.range.clone(), progress)
    }

    fn keep(&mut self, done: Done) -> bool {
        if done.bytes.is_empty() {
            return false;
        }
        let start = self.range.as_ref().map_or(0, |range| range.start);
        self.range = Some(start + done.bytes.len() as u64..start + done.length);
        if self.first_bytes.is_empty() {
            // It has room for the whole download.
            self.first_bytes = done.bytes;
        } else {
            self.first_bytes.extend_from_slice(&done.bytes);
        }
        true
    }

    fn bytes(&self, rest: &Bytes) -> usize {
        self.first_bytes.len() + rest.len()
    }
}

/// One page.
struct List {
    folder: String,
    token: Option<String>,
    limit: usize,
}

impl Request for List {
    type Output = Page;
    const KIND: StoreRequest = StoreRequest::List;

    fn attempt(&self, store: &dyn Store, progress: Progress) -> ResponseFuture<Page> {
        store.list(
            self.folder.clone(),
            self.token.clone(),
            self.limit,
            progress,
        )
    }
}

struct Delete {
    /// The objects that may still exist.
    names: Vec<String>,
}

impl Request for Delete {
    type Output = ();
    const KIND: StoreRequest = StoreRequest::Delete;

    fn attempt(&self, store: &dyn Store, progress: Progress) -> ResponseFuture<()> {
        store.delete(self.names.clone(), progress)
    }

    fn keep(&mut self, done: Done) -> bool {
        let before = self.names.len();
        self.names.retain(|name| !done.deleted.contains(name));
        self.names.len() < before
    }
}
