//! Copies the partitions that other brokers lead and this one follows.
//!
//! `num.replica.fetchers` tasks copy from each leader, each with its own connection. As many copy the partitions
//! whose acknowledgements wait for the disk. [`Fetcher`](klamm_replica::fetcher::Fetcher) decides what to
//! tell the leader; this module sends it and waits.
//!
//! Invariants: a partition belongs to one task at a time, and records that arrive after a change
//! of the leader are dropped by the partition. A task without partitions ends. No lock is held across
//! an await. Records are written from the received frame, without a copy.

mod large_frames;
mod streaming;
mod task;

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::streaming::fetchers_per_disk;
use self::task::Task;
use crate::Broker;
use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::TopicImage;
use klamm_base::tasks::DiskMutex;
use klamm_base::tasks::spawn_vital;
use klamm_base::time::Mono;
use klamm_replica::fetcher::{FetcherKey, Fetchers, Hindered, SharedFetcher};
use klamm_replica::throttle::Throttles;

/// What this broker copies, from which leader.
#[derive(Default)]
pub struct Following {
    large_frames: large_frames::LargeFrames,
    fetchers: DiskMutex<Fetchers>,
    /// A fetcher may need a task.
    changed: Notify,
    pub(super) throttles: Arc<Throttles>,
}

impl Following {
    /// Follows those of these partitions that other brokers lead, and no others of them. Call it after
    /// the partitions have their new roles.
    pub fn follow(&self, broker: &Broker, topic: &TopicImage, numbers: impl Iterator<Item = i32>) {
        let Some(hosted) = broker.replicas.topic_by_id(topic.id) else {
            return;
        };
        let disk_of = |number| {
            hosted
                .partition(number)
                .and_then(|it| {
                    broker
                        .replicas
                        .logs
                        .directories()
                        .position(|dir| it.is_in(dir))
                })
                .unwrap_or(0)
        };
        self.change(|fetchers| {
            fetchers.follow_changed(broker.id, topic, numbers, &hosted.config(), disk_of)
        });
    }

    /// Applies `num.replica.fetchers`. Returns whether to [follow again](Self::follow_all).
    pub(crate) fn reconfigure(&self, broker: &Broker) -> bool {
        self.fetchers.lock().set_per_disk(fetchers_per_disk(broker))
    }

    /// Gives each partition to the right fetcher. The caller holds [`Broker::publishing`].
    pub(crate) fn follow_all(&self, broker: &Broker, image: &MetadataImage) {
        for topic in image.topics().iter_by_id() {
            self.follow(broker, topic, 0..topic.partitions.len() as i32);
        }
    }

    /// No longer follows the partitions of a deleted topic.
    pub fn forget(&self, topic: TopicId) {
        self.change(|fetchers| fetchers.forget(topic));
    }

    /// Tells the leader that this replica has downloaded earlier records.
    pub fn report_start(&self, topic: TopicId, partition: i32) {
        self.change(|fetchers| {
            fetchers
                .report_start((topic, partition))
                .into_iter()
                .collect()
        });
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
        let all = fetchers.iter().flat_map(|(key, fetcher)| {
            let hindered = fetcher.lock().hindered(now);
            hindered.into_iter().map(move |it| (key.leader, it))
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
            let task = Task::new(broker.clone(), epoch, key, fetcher, stop.clone());
            spawn_vital("replica-fetcher", tasks.track_future(task.run()));
        }
        let changed = broker.replication.following.changed.notified();
        stop.run_until_cancelled(changed).await;
    }
    tasks.close();
    tasks.wait().await;
}
