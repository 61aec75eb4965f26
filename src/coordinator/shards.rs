//! The shards of one coordinator on this broker: one for each partition of its topic that the
//! broker leads.
//!
//! Invariant: at most one shard per partition runs here, for the highest known leader epoch.

use std::collections::{BTreeMap, HashMap};
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use parking_lot::RwLock;
use tokio_util::sync::CancellationToken;

use super::growth::Growth;
use super::log::CoordinatorLog;
use super::mailbox::{Mailbox, client_error};
use super::runtime::{self, Place};
use super::shard::Shard;
use klamm_base::ErrorCode;
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::events::Events;
use klamm_base::ids::LeaderEpoch;
use klamm_base::tasks::{Restarter, join_all};

/// A response that may have to wait.
pub type Later<T> = Pin<Box<dyn Future<Output = T> + Send>>;

pub(crate) fn now<T: Send + 'static>(answer: T) -> Later<T> {
    Box::pin(ready(answer))
}

struct Led<S: Shard> {
    leader_epoch: LeaderEpoch,
    mailbox: Mailbox<S>,
    stop: CancellationToken,
}

/// A shard that was just started.
pub struct Started<S: Shard> {
    pub partition: i32,
    pub leader_epoch: LeaderEpoch,
    pub mailbox: Mailbox<S>,
    /// Cancelled to stop the shard.
    pub stop: CancellationToken,
}

pub struct Shards<S: Shard> {
    led: RwLock<HashMap<i32, Led<S>>>,
    partitions: AtomicI32,
    clock: ClusterClock,
    events: Arc<Events>,
    restarter: Restarter,
    pub(crate) growth: Arc<Growth>,
}

impl<S: Shard> Shards<S> {
    /// `partitions`: the number of partitions that the topic would be created with.
    pub fn new(partitions: i32, clock: ClusterClock) -> Self {
        Self {
            led: RwLock::default(),
            partitions: AtomicI32::new(partitions),
            clock,
            events: Arc::default(),
            restarter: Restarter::default(),
            growth: Arc::default(),
        }
    }

    /// Records the events of committed decisions.
    pub fn reporting_to(mut self, events: Arc<Events>) -> Self {
        self.events = events;
        self
    }

    pub fn report_panics_to(&mut self, restarter: Restarter) {
        self.restarter = restarter;
    }

    /// The partition that stores a key: `abs(javaHash(key)) % partitions`. Some tools compute it,
    /// too.
    pub fn partition_for(&self, key: &str) -> i32 {
        let hash = key.encode_utf16().fold(0i32, |hash, unit| {
            hash.wrapping_mul(31).wrapping_add(i32::from(unit))
        });
        hash.checked_abs().unwrap_or(0) % self.partitions.load(Ordering::Relaxed)
    }

    /// Sets the number of partitions of the topic. Until it exists, this is the number it would be
    /// created with.
    pub fn set_partitions(&self, partitions: i32) {
        assert!(partitions > 0, "a topic has partitions");
        self.partitions.store(partitions, Ordering::Relaxed);
    }

    /// Called when this broker becomes the leader of a partition: starts its shard. `None` if a
    /// shard of this or a later epoch is running.
    pub fn on_elected<L: CoordinatorLog>(
        &self,
        partition: i32,
        leader_epoch: LeaderEpoch,
        log: Arc<L>,
        write_timeout: Duration,
        new_shard: impl Fn() -> S + Send + 'static,
    ) -> Option<Started<S>> {
        let mut led = self.led.write();
        if led
            .get(&partition)
            .is_some_and(|led| led.leader_epoch >= leader_epoch)
        {
            return None;
        }
        if let Some(former) = led.remove(&partition) {
            former.stop.cancel();
        }
        let place = Place {
            log,
            leader_epoch,
            clock: self.clock.clone(),
            write_timeout,
            events: self.events.clone(),
            growth: self.growth.clone(),
        };
        let stop = CancellationToken::new();
        let mailbox = runtime::start(place, new_shard, stop.clone(), &self.restarter);
        led.insert(
            partition,
            Led {
                leader_epoch,
                mailbox: mailbox.clone(),
                stop: stop.clone(),
            },
        );
        Some(Started {
            partition,
            leader_epoch,
            mailbox,
            stop,
        })
    }

    /// Called when this broker stops leading a partition, as of `leader_epoch` (`None`: the replica
    /// was removed).
    pub fn on_resigned(&self, partition: i32, leader_epoch: Option<LeaderEpoch>) {
        let mut led = self.led.write();
        if led
            .get(&partition)
            .is_some_and(|led| leader_epoch.is_none_or(|epoch| led.leader_epoch < epoch))
        {
            led.remove(&partition).inspect(|led| led.stop.cancel());
        }
    }

    /// The mailbox of the running shard of a partition.
    pub fn mailbox(&self, partition: i32) -> Option<Mailbox<S>> {
        self.led
            .read()
            .get(&partition)
            .map(|led| led.mailbox.clone())
    }

    /// The same, unless the shard was elected after `leader_epoch`.
    pub(crate) fn mailbox_in(
        &self,
        partition: i32,
        leader_epoch: LeaderEpoch,
    ) -> Option<Mailbox<S>> {
        let led = self.led.read();
        let led = led
            .get(&partition)
            .filter(|led| led.leader_epoch <= leader_epoch)?;
        Some(led.mailbox.clone())
    }

    /// The partitions that have a running shard.
    pub fn led(&self) -> Vec<i32> {
        self.led.read().keys().copied().collect()
    }

    pub fn mailboxes(&self) -> Vec<Mailbox<S>> {
        self.led
            .read()
            .values()
            .map(|led| led.mailbox.clone())
            .collect()
    }

    /// Sends a notice to all shards.
    pub fn notify_all(&self, notice: &S::Request)
    where
        S::Request: Clone,
    {
        self.mailboxes()
            .iter()
            .for_each(|mailbox| mailbox.notify(notice.clone()));
    }

    /// Submits a request to the shard of a partition. If it cannot be decided, `failed` builds the
    /// response from the error that clients expect.
    pub(crate) fn ask<T>(
        &self,
        partition: i32,
        request: S::Request,
        failed: impl FnOnce(ErrorCode) -> T + Send + 'static,
    ) -> Later<T>
    where
        T: From<S::Response> + Send + 'static,
    {
        let Some(mailbox) = self.mailbox(partition) else {
            return now(failed(ErrorCode::NotCoordinator));
        };
        let answer = mailbox.submit(request);
        Box::pin(async move {
            answer
                .await
                .map_or_else(|error| failed(client_error(error)), T::from)
        })
    }

    /// Submits one request to each shard that stores some of the keys, and joins the results.
    /// `failed` builds the result for one key.
    pub(crate) fn ask_each<T>(
        &self,
        keys: Vec<StrBytes>,
        request: impl Fn(Vec<StrBytes>) -> S::Request,
        failed: fn(&StrBytes, ErrorCode) -> T,
    ) -> Later<Vec<T>>
    where
        T: Send + 'static,
        Vec<T>: From<S::Response>,
    {
        let mut by_partition: BTreeMap<i32, Vec<StrBytes>> = BTreeMap::new();
        for key in keys {
            let partition = self.partition_for(&key);
            by_partition.entry(partition).or_default().push(key);
        }
        let answers = join_all(by_partition.into_iter().map(|(partition, keys)| {
            self.ask::<Vec<T>>(partition, request(keys.clone()), move |error| {
                keys.iter().map(|key| failed(key, error)).collect()
            })
        }));
        Box::pin(async move { answers.await.into_iter().flatten().collect() })
    }

    /// Submits a request to all shards, and joins their lists. Fails while some are loading.
    pub(crate) fn ask_all<T>(&self, request: &S::Request) -> Later<Result<Vec<T>, ErrorCode>>
    where
        S::Request: Clone,
        T: Send + 'static,
        Vec<T>: From<S::Response>,
    {
        let answers = join_all(self.mailboxes().iter().map(|it| it.submit(request.clone())));
        Box::pin(async move {
            let mut all = Vec::new();
            for answer in answers.await {
                match answer {
                    Ok(response) => all.extend(Vec::<T>::from(response)),
                    // Their new coordinator lists them.
                    Err(ErrorCode::NotCoordinator) => {}
                    Err(error) => return Err(client_error(error)),
                }
            }
            Ok(all)
        })
    }

    /// Stops all shards. Waiting requests get NOT_COORDINATOR.
    pub fn shutdown(&self) {
        for (_, led) in self.led.write().drain() {
            led.stop.cancel();
        }
    }
}

impl<S: Shard> Drop for Shards<S> {
    fn drop(&mut self) {
        self.shutdown();
    }
}
