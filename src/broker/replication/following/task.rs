//! The task that copies from one leader: what it does with received records.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tracing::{info, warn};

use crate::Broker;
use crate::replication::alarm::Alarm;
use klamm_base::ids::LeaderEpoch;
use klamm_base::time::{Mono, millis};
use klamm_replica::disk_queues::DiskWork;
use klamm_replica::fetcher::{
    FetchOptions, FetcherKey, PartitionId, Performed, SharedFetcher, Work, perform,
};
use klamm_replica::partition::FetchPosition;

/// More bytes of records are written on the pool for blocking work, so that other connections do not wait
/// for them.
const INLINE_BYTES: usize = 256 << 10;
/// Least bytes of records to write at the same time as others that arrived with them.
const PART_BYTES: usize = 2 << 20;
/// A leader sends records at once, so a shorter wait would only cost CPU time.
const LEAST_WAIT: Duration = Duration::from_millis(10);

/// Records that are being written.
type Writing = BoxFuture<'static, Vec<Performed>>;

pub(super) struct Task {
    pub broker: Arc<Broker>,
    pub key: FetcherKey,
    pub fetcher: Arc<SharedFetcher>,
    pub options: FetchOptions,
    pub stop: CancellationToken,
    /// The broker stops, or no partitions are left. Later ones get another task.
    pub is_over: bool,
    stopped: Pin<Box<WaitForCancellationFutureOwned>>,
    writes: FuturesUnordered<Writing>,
    alarm: Alarm,
    /// The leader could not be reached the last time.
    is_away: bool,
}

impl Task {
    /// `epoch` is this broker's epoch.
    pub fn new(
        broker: Arc<Broker>,
        epoch: i64,
        key: FetcherKey,
        fetcher: Arc<SharedFetcher>,
        stop: CancellationToken,
    ) -> Self {
        let config = &broker.config().replication;
        let options = FetchOptions {
            replica_epoch: epoch,
            max_wait: millis(config.replica_fetch_wait_max_ms).max(LEAST_WAIT),
            max_bytes: config.replica_fetch_response_max_bytes,
            partition_max_bytes: config.replica_fetch_max_bytes,
            max_pause: millis(config.replica_fetch_backoff_ms),
        };
        Self {
            key,
            fetcher,
            options,
            is_over: false,
            stopped: Box::pin(stop.clone().cancelled_owned()),
            stop,
            writes: FuturesUnordered::new(),
            alarm: Alarm::new(broker.clock.clone()),
            is_away: false,
            broker: broker.clone(),
        }
    }

    pub async fn run(mut self) {
        while !self.is_over {
            self.stream().await;
        }
        while self.writes.next().await.is_some() {}
    }

    /// Waits for `input`, but returns `None` at the deadline, and whenever there may be something new to
    /// send or the task [is over](Self::is_over).
    pub async fn wait<T>(
        &mut self,
        deadline: Option<Mono>,
        input: impl Future<Output = T>,
    ) -> Option<T> {
        let (is_empty, next_deadline) = {
            let fetcher = self.fetcher.lock();
            (fetcher.is_empty(), fetcher.next_deadline())
        };
        let fetchers = &self.broker.replication.following.fetchers;
        if is_empty && self.writes.is_empty() && fetchers.lock().retire(self.key) {
            self.is_over = true;
            return None;
        }
        self.alarm
            .set(deadline.into_iter().chain(next_deadline).min());
        tokio::select! {
            biased;
            () = &mut self.stopped => self.is_over = true,
            Some(performed) = self.writes.next() => self.performed(performed),
            input = input => return Some(input),
            () = self.fetcher.changed.raised() => {}
            () = self.fetcher.flushes.signal.raised() => {}
            () = self.alarm.rings() => {}
        }
        None
    }

    /// Waits for `work`, unless the broker stops. Writes take their turns meanwhile, because other tasks queue
    /// behind them.
    pub async fn while_writing<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                () = self.stop.cancelled() => return None,
                Some(performed) = self.writes.next() => self.performed(performed),
                done = &mut work => return Some(done),
            }
        }
    }

    pub fn position(&self, id: &PartitionId, epoch: LeaderEpoch) -> Option<FetchPosition> {
        let topic = self.broker.replicas.topic_by_id(id.0)?;
        topic
            .partition(id.1)?
            .fetch_position(epoch, &self.fetcher.flushes)
    }

    /// How long a leader may be silent. It waits for records before it sends anything else.
    pub fn timeout(&self) -> Duration {
        let config = self.broker.config();
        self.options.max_wait + millis(config.replication.replica_socket_timeout_ms)
    }

    /// Called when the leader has sent something.
    pub fn connected(&mut self) {
        if std::mem::take(&mut self.is_away) {
            self.broker.failovers.lock().connected(self.key.leader);
            info!(leader = self.key.leader, "fetching from the leader again");
        }
    }

    pub fn disconnected(&mut self, error: &dyn Display) {
        let mut fetcher = self.fetcher.lock();
        let now = self.broker.clock.mono();
        fetcher.disconnected(now);
        if !std::mem::replace(&mut self.is_away, true) {
            self.broker
                .failovers
                .lock()
                .disconnected(self.key.leader, now);
            warn!(leader = self.key.leader, partitions = fetcher.len(), %error, "cannot fetch from the leader; retrying");
        }
    }

    /// Applies small work at once, and starts the rest.
    pub fn apply(&self, mut work: Vec<Work>) {
        self.write_aside(work.extract_if(.., |work| work.is_joining).collect());
        if work.iter().map(Work::bytes).sum::<usize>() > INLINE_BYTES {
            return self.write_aside(work);
        }
        let wall_ms = self.broker.record_time();
        self.performed(perform(&self.broker.replicas, work, wall_ms));
    }

    /// Applies work on the pool for blocking work.
    fn write_aside(&self, work: Vec<Work>) {
        let replicas = &self.broker.replicas;
        for part in split(work) {
            let disks = part.iter().filter_map(|work| {
                let (topic, number) = work.partition;
                Some(replicas.topic_by_id(topic)?.partition(number)?.disk())
            });
            let queue = replicas.disk_queues.of(DiskWork::Replicate, disks);
            let broker = self.broker.clone();
            let write = move || perform(&broker.replicas, part, broker.record_time());
            self.writes.push(queue.run(write).boxed());
        }
    }

    fn performed(&self, performed: Vec<Performed>) {
        let now = self.broker.clock.mono();
        self.fetcher.lock().performed(performed, now);
    }
}

/// Divides work into parts of about [`PART_BYTES`], so that several threads write at the same time, and
/// the leader learns of each part when it is done.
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
