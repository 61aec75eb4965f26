//! Copies the partitions that other brokers lead and this one follows.
//!
//! One task fetches from each leader, with a connection of its own, and a second one for partitions
//! whose acknowledgements wait for the disk. [`Fetcher`] decides what to request; this module sends
//! the requests and waits.
//!
//! Invariants: a partition belongs to one task at a time, and an answer that arrives after a change
//! of the leader is dropped by the partition. A task without partitions ends. No lock is held across
//! an await. Records are written from the received frame, without a copy.

use std::collections::{BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use crate::Broker;
use klamm_base::config::def::replication::ReplicationConfig;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::TopicImage;
use klamm_base::tasks::spawn_vital;
use klamm_base::time::{Clock, Mono, millis};
use klamm_network::connection::{ClientError, Started};
use klamm_replica::fetcher::{
    FetchOptions, FetcherKey, Fetchers, Hindered, PartitionId, Performed, SharedFetcher, Unflushed,
    Work, perform,
};
use klamm_replica::throttle::Throttles;

/// Answers with more bytes of records are written on the pool for blocking work, so that other
/// connections do not wait for them.
const INLINE_BYTES: usize = 256 << 10;
/// Least bytes of records to write at the same time as others of the same answer.
const PART_BYTES: usize = 2 << 20;

/// A leader answers at once when it has records, so a shorter wait would only cost CPU time.
const LEAST_WAIT: Duration = Duration::from_millis(10);

/// What this broker copies, from which leader.
#[derive(Default)]
pub struct Following {
    fetchers: Mutex<Fetchers>,
    /// A fetcher may need a task.
    changed: Notify,
    pub(super) throttles: Arc<Throttles>,
}

impl Following {
    /// Follows those of these partitions that other brokers lead, and no others of them. Call it after
    /// the partitions have their new roles.
    pub fn follow(
        &self,
        broker_id: BrokerId,
        topic: &TopicImage,
        numbers: impl Iterator<Item = i32>,
        config: &TopicConfig,
    ) {
        self.change(|fetchers| fetchers.follow_changed(broker_id, topic, numbers, config));
    }

    /// No longer follows the partitions of a deleted topic.
    pub fn forget(&self, topic: TopicId) {
        self.change(|fetchers| fetchers.forget(topic));
    }

    /// Changes the fetchers, and wakes the tasks of those that `change` returns.
    fn change(&self, change: impl FnOnce(&mut Fetchers) -> BTreeSet<FetcherKey>) {
        let mut fetchers = self.fetchers.lock();
        let changed = change(&mut fetchers);
        let changed = changed.into_iter().filter_map(|key| fetchers.get(key));
        let changed: Vec<Arc<SharedFetcher>> = changed.cloned().collect();
        drop(fetchers);
        if !changed.is_empty() {
            self.changed.notify_one();
        }
        for fetcher in changed {
            fetcher.changed.raise();
        }
    }

    /// The partitions whose last attempt failed or has not ended, with their leaders.
    pub fn hindered(&self, now: Mono) -> Vec<(BrokerId, Hindered)> {
        let fetchers = self.fetchers.lock();
        let all = fetchers.iter().flat_map(|((leader, _), fetcher)| {
            let hindered = fetcher.lock().hindered(now);
            hindered.into_iter().map(move |it| (leader, it))
        });
        all.collect()
    }

    /// Committed records that the partition furthest behind has not copied yet.
    pub fn max_lag(&self) -> i64 {
        let fetchers = self.fetchers.lock();
        let lags = fetchers.iter().map(|(_, fetcher)| fetcher.lock().max_lag());
        lags.max().unwrap_or(0)
    }
}

/// Runs until `stop`. `epoch` is this broker's epoch. No records are written after it has returned.
pub async fn run(broker: Arc<Broker>, epoch: i64, stop: CancellationToken) {
    let tasks = TaskTracker::new();
    while !stop.is_cancelled() {
        let new = broker.replication.following.fetchers.lock().without_task();
        for (key, fetcher) in new {
            let throttles = broker.replication.following.throttles.clone();
            fetcher.lock().throttle_with(throttles);
            let task = Task {
                broker: broker.clone(),
                epoch,
                key,
                fetcher,
                in_flight: VecDeque::new(),
                is_away: false,
            };
            let running = task.run(stop.clone());
            spawn_vital("replica-fetcher", tasks.track_future(running));
        }
        let changed = broker.replication.following.changed.notified();
        stop.run_until_cancelled(changed).await;
    }
    tasks.close();
    tasks.wait().await;
}

/// Records that are being written or flushed.
type Writing = BoxFuture<'static, Vec<Performed>>;

/// Fetches from one leader.
struct Task {
    broker: Arc<Broker>,
    epoch: i64,
    key: FetcherKey,
    fetcher: Arc<SharedFetcher>,
    /// The requests without an answer, oldest first, with the time when waiting is over.
    in_flight: VecDeque<(Started<FetchRequest>, Mono)>,
    /// The leader could not be reached the last time.
    is_away: bool,
}

impl Task {
    async fn run(mut self, stop: CancellationToken) {
        let mut writes = FuturesUnordered::new();
        let mut alarm = Alarm::new(self.broker.clock.clone());
        while !stop.is_cancelled() {
            while let Some(request) = self.next_request() {
                match stop.run_until_cancelled(self.send(&request)).await {
                    None => break,
                    Some(Ok(started)) => {
                        let patience = self.patience(&request);
                        let deadline = self.broker.clock.mono() + patience;
                        self.in_flight.push_back((started, deadline));
                    }
                    Some(Err(error)) => self.disconnected(&error),
                }
            }
            if self.in_flight.is_empty() && writes.is_empty() && self.is_over() {
                return;
            }
            let expires = self.in_flight.front().map(|(_, deadline)| *deadline);
            let retries = self.fetcher.lock().next_deadline();
            alarm.set(expires.into_iter().chain(retries).min());
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                answer = next_answer(&mut self.in_flight) => {
                    self.in_flight.pop_front();
                    match answer {
                        Ok(response) => writes.extend(self.answered(response, &stop)),
                        Err(error) => self.disconnected(&error),
                    }
                }
                Some(performed) = writes.next() => self.performed(performed),
                () = self.fetcher.changed.raised() => {}
                () = alarm.rings() => self.check_patience(),
            }
        }
        while writes.next().await.is_some() {}
    }

    /// Whether no partitions are left. Later ones get another task.
    fn is_over(&self) -> bool {
        let is_empty = self.fetcher.lock().is_empty();
        is_empty
            && self
                .broker
                .replication
                .following
                .fetchers
                .lock()
                .retire(self.key)
    }

    async fn send(&self, request: &FetchRequest) -> Result<Started<FetchRequest>, ClientError> {
        let (leader, purpose) = self.key;
        let connection = self.broker.peers.connection(leader, purpose).await?;
        let version = connection.version_of::<FetchRequest>()?;
        connection.start(request, version).await
    }

    fn next_request(&self) -> Option<FetchRequest> {
        let options = options(
            &self.broker.config().replication,
            self.broker.id,
            self.epoch,
        );
        let replicas = &self.broker.replicas;
        let position = |(topic, number): &PartitionId, epoch| {
            let partition = replicas.topic_by_id(*topic)?.partition(*number)?;
            partition.fetch_position(epoch)
        };
        self.fetcher
            .lock()
            .next_request(&options, self.broker.clock.mono(), position)
    }

    /// Applies an answer. Returns what takes longer.
    fn answered(&mut self, response: FetchResponse, stop: &CancellationToken) -> Vec<Writing> {
        if std::mem::take(&mut self.is_away) {
            self.broker.failovers.lock().connected(self.key.0);
            info!(leader = self.key.0, "fetching from the leader again");
        }
        let now = self.broker.clock.mono();
        let mut work = self.fetcher.lock().answered(response, now);
        let joining = work.extract_if(.., |work| work.is_joining).collect();
        let mut writes = self.apply(work, stop);
        writes.extend(
            split(joining)
                .into_iter()
                .map(|part| self.write_aside(part, stop)),
        );
        writes
    }

    fn apply(&self, work: Vec<Work>, stop: &CancellationToken) -> Vec<Writing> {
        if work.iter().map(Work::bytes).sum::<usize>() > INLINE_BYTES {
            let parts = split(work).into_iter();
            return parts.map(|part| self.write_aside(part, stop)).collect();
        }
        let wall_ms = self.broker.record_time();
        let (performed, unflushed) = perform(&self.broker.replicas, work, wall_ms);
        if unflushed.is_empty() {
            self.performed(performed);
            return Vec::new();
        }
        vec![flush(performed, unflushed, stop.clone()).boxed()]
    }

    /// Applies a part of an answer on the pool for blocking work.
    fn write_aside(&self, work: Vec<Work>, stop: &CancellationToken) -> Writing {
        let (broker, stop) = (self.broker.clone(), stop.clone());
        let write = move || perform(&broker.replicas, work, broker.record_time());
        let writing = tokio::task::spawn_blocking(write);
        let written = async move {
            match writing.await {
                Ok((performed, unflushed)) => flush(performed, unflushed, stop).await,
                Err(error) => std::panic::resume_unwind(error.into_panic()),
            }
        };
        written.boxed()
    }

    fn performed(&self, performed: Vec<Performed>) {
        let now = self.broker.clock.mono();
        self.fetcher.lock().performed(performed, now);
    }

    /// How long to wait for an answer. The leader may hold the request until there are records.
    fn patience(&self, request: &FetchRequest) -> Duration {
        let config = self.broker.config();
        millis(request.max_wait_ms) + millis(config.replication.replica_socket_timeout_ms)
    }

    /// Gives up if the oldest request has had no answer for too long.
    fn check_patience(&mut self) {
        let now = self.broker.clock.mono();
        if let Some((request, deadline)) = self.in_flight.front()
            && *deadline <= now
        {
            let config = self.broker.config();
            let connection = request.connection();
            // The answers to later requests would wait, too.
            self.broker
                .peers
                .give_up(self.key.0, self.key.1, connection);
            let error = ClientError::Timeout {
                address: connection.address().clone(),
                api: "Fetch",
                waited: millis(config.replication.replica_socket_timeout_ms),
            };
            self.disconnected(&error);
        }
    }

    fn disconnected(&mut self, error: &ClientError) {
        self.in_flight.clear();
        let mut fetcher = self.fetcher.lock();
        let now = self.broker.clock.mono();
        fetcher.disconnected(now);
        if !std::mem::replace(&mut self.is_away, true) {
            self.broker.failovers.lock().disconnected(self.key.0, now);
            warn!(leader = self.key.0, partitions = fetcher.len(), %error, "cannot fetch from the leader; retrying");
        }
    }
}

/// The answer to the oldest request. Waits forever without one.
async fn next_answer(
    in_flight: &mut VecDeque<(Started<FetchRequest>, Mono)>,
) -> Result<FetchResponse, ClientError> {
    match in_flight.front_mut() {
        Some((request, _)) => request.response().await,
        None => std::future::pending().await,
    }
}

/// A timer that costs nothing while its deadline only moves away, as with every new fetch: it may ring
/// too early.
struct Alarm {
    clock: Clock,
    at: Option<Mono>,
    sleep: Pin<Box<Sleep>>,
}

impl Alarm {
    fn new(clock: Clock) -> Self {
        Self {
            clock,
            at: None,
            sleep: Box::pin(tokio::time::sleep(Duration::ZERO)),
        }
    }

    fn set(&mut self, at: Option<Mono>) {
        if let Some(at) = at
            && self.at.is_none_or(|set| at < set)
        {
            self.at = Some(at);
            self.sleep.as_mut().reset(self.clock.instant_of(at).into());
        }
    }

    async fn rings(&mut self) {
        match self.at {
            Some(_) => self.sleep.as_mut().await,
            None => std::future::pending().await,
        }
        self.at = None;
    }
}

/// Divides work into parts of about [`PART_BYTES`], so that several disks write at the same time, and
/// the next fetch starts when the first part is done.
fn split(work: Vec<Work>) -> Vec<Vec<Work>> {
    let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
    for work in work {
        bytes += work.bytes();
        part.push(work);
        if bytes >= PART_BYTES {
            parts.push(std::mem::take(&mut part));
            bytes = 0;
        }
    }
    if !part.is_empty() {
        parts.push(part);
    }
    parts
}

fn options(config: &ReplicationConfig, replica_id: BrokerId, replica_epoch: i64) -> FetchOptions {
    FetchOptions {
        replica_id,
        replica_epoch,
        max_wait: millis(config.replica_fetch_wait_max_ms).max(LEAST_WAIT),
        min_bytes: config.replica_fetch_min_bytes,
        max_bytes: config.replica_fetch_response_max_bytes,
        partition_max_bytes: config.replica_fetch_max_bytes,
        max_pause: millis(config.replica_fetch_backoff_ms),
    }
}

/// Waits until the records are durable, if the next fetch must wait for that.
async fn flush(
    performed: Vec<Performed>,
    mut unflushed: Unflushed,
    stop: CancellationToken,
) -> Vec<Performed> {
    let flushed = std::future::poll_fn(|cx| unflushed.poll_flushed(cx));
    stop.run_until_cancelled(flushed).await;
    performed
}
