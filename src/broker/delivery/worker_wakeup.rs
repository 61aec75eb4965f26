//! Gets workers to the partitions that have records for them (decision 0072).
//!
//! Some clients fetch from one node at a time, and would wait there for half a second. So each leader has one
//! task for each group, which notices records for which no fetch waits.
//!
//! ```text
//! leader with records ── FindIdleWorkers ──▶ coordinator of the group ── more readers, if the wait lasts
//!          └──────────── CallWorkers ──────▶ nodes with idle workers ─── their fetches end at once
//! ```
//!
//! Both messages are hints. If one is lost or late, a job only waits longer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use tokio::time::{sleep, timeout};

use super::fetch::AppendWatch;
use super::partition::{SharePartition, isolation_of};
use super::wakeup_handle::WakeupHandle;
use super::worker_locations::LEASE;
use crate::Broker;
use klamm_base::config::ShareGroupConfig;
use klamm_base::coordinator_topics::CONSUMER_OFFSETS;
use klamm_base::ids::{BrokerId, TopicId, TopicPartition};
use klamm_base::tasks::join_all;
use klamm_base::time::Mono;
use klamm_protocol::jobs::{CallWorkersRequest, FindIdleWorkersRequest};
use klamm_protocol::peer::{Purpose, VERSION};

/// A worker that is on its way arrives within this time, and needs no call.
const GRACE: Duration = Duration::from_millis(2);
/// While records wait, the coordinator is asked this often. Without nodes to call, nothing is done in between.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// Records that have waited for this time need more readers. No call is repeated later than this.
const OVERDUE: Duration = Duration::from_secs(1);
const REPEAT_AFTER: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_millis(200);
/// A node that has not answered is left alone for this time, so that it does not delay the calls to the others.
const AVOID_FOR: Duration = Duration::from_secs(2);

/// The partitions whose records wait for a fetch.
struct Need {
    partitions: BTreeSet<(TopicId, i32)>,
    shortest_wait: Duration,
    longest_wait: Duration,
}

impl Need {
    fn of(all: &[Arc<SharePartition>], config: &ShareGroupConfig, now: Mono) -> Option<Self> {
        let mut waits = BTreeMap::new();
        for partition in all {
            if let Some(wait) = partition.unattended_for(partition.log_end(config), now) {
                waits.insert((partition.key.topic_id, partition.key.partition), wait);
            }
        }
        Some(Self {
            shortest_wait: *waits.values().min()?,
            longest_wait: *waits.values().max()?,
            partitions: waits.into_keys().collect(),
        })
    }
}

struct Task {
    broker: Arc<Broker>,
    group: StrBytes,
    wakeup: Arc<WakeupHandle>,
    /// The nodes on which workers wait.
    idle_nodes: Vec<BrokerId>,
    /// The nodes that have not answered, each with the time until which it is left alone.
    avoided: BTreeMap<BrokerId, Mono>,
    /// The coordinator that knows of this node's idle workers, and when it must be told again.
    told: Option<(BrokerId, Mono)>,
    next_question: Mono,
    next_call: Mono,
}

/// Runs as long as this node has partitions of the group.
pub(super) async fn run(broker: Arc<Broker>, group: StrBytes, wakeup: Arc<WakeupHandle>) {
    let mut task = Task {
        broker,
        group,
        wakeup,
        idle_nodes: Vec::new(),
        avoided: BTreeMap::new(),
        told: None,
        next_question: Mono::ZERO,
        next_call: Mono::ZERO,
    };
    while let Some(partitions) = task.broker.shares.watched_partitions(&task.group) {
        task.look(&partitions).await;
        let has_nodes = !task.idle_nodes.is_empty();
        sleep(if has_nodes { GRACE } else { ASK_EVERY }).await;
    }
}

impl Task {
    /// Does what the partitions need now, and waits until that may have changed.
    async fn look(&mut self, partitions: &[Arc<SharePartition>]) {
        let (broker, signal) = (self.broker.clone(), self.wakeup.signal.clone());
        let config = (broker.effective).share_group(&broker.metadata.image(), &self.group);
        let watch = |partition| AppendWatch::new(partition, isolation_of(&config), &signal);
        let _appends = Vec::from_iter(partitions.iter().map(|it| watch(&it.log)));
        let now = broker.clock.mono();
        let need = Need::of(partitions, &config, now);
        self.ask_coordinator(need.as_ref(), now).await;
        let pause = match need {
            Some(need) => {
                if need.shortest_wait.is_zero() || now >= self.next_call {
                    self.next_call = now + need.shortest_wait.clamp(REPEAT_AFTER, OVERDUE);
                    self.call(&need, now).await;
                }
                self.next_call.since(now)
            }
            None if self.wakeup.has_idle_workers.load(Relaxed) => OVERDUE,
            None => LEASE,
        };
        let _ = timeout(pause, signal.raised()).await;
    }

    async fn ask_coordinator(&mut self, need: Option<&Need>, now: Mono) {
        let shard = self.broker.groups.partition_for(&self.group);
        let shard = TopicPartition::new(CONSUMER_OFFSETS, shard);
        let Some(coordinator) = self.broker.leader_of(&shard) else {
            return;
        };
        let is_told = |(node, until)| node == coordinator && now < until;
        let has_news =
            self.wakeup.has_idle_workers.load(Relaxed) && !self.told.is_some_and(is_told);
        if !has_news && (need.is_none() || now < self.next_question) {
            return;
        }
        self.next_question = now + ASK_EVERY;
        let request = FindIdleWorkersRequest {
            group: self.group.clone(),
            node_id: self.broker.id,
            has_idle_workers: has_news,
            needs_more_readers: need.is_some_and(|it| it.longest_wait >= OVERDUE),
        };
        let broker = &self.broker;
        self.idle_nodes = if coordinator == broker.id {
            broker
                .shares
                .worker_locations
                .lock()
                .exchange(&request, now)
        } else if self.may_ask(coordinator, now) {
            let asking = async {
                let connection = broker.peers.connection(coordinator, Purpose::Workers).await;
                connection.ok()?.send_version(&request, VERSION).await.ok()
            };
            let Ok(Some(response)) = timeout(TIMEOUT, asking).await else {
                self.avoided.insert(coordinator, now + AVOID_FOR);
                return;
            };
            response.nodes
        } else {
            return;
        };
        if has_news {
            self.wakeup.has_idle_workers.store(false, Relaxed);
            self.told = Some((coordinator, now + LEASE / 3));
        }
    }

    fn may_ask(&self, node: BrokerId, now: Mono) -> bool {
        let image = self.broker.metadata.image();
        let is_avoided = self.avoided.get(&node).is_some_and(|until| now < *until);
        let is_running = image.broker(node).is_some_and(|it| !it.fenced);
        is_running && !is_avoided
    }

    async fn call(&mut self, need: &Need, now: Mono) {
        let nodes = self.idle_nodes.iter().copied();
        let nodes = Vec::from_iter(nodes.filter(|node| self.may_ask(*node, now)));
        if nodes.is_empty() {
            return;
        }
        let (broker, group) = (&self.broker, self.group.clone());
        let members = (broker.shares.sessions.lock()).readers(&group, &need.partitions);
        if members.is_empty() {
            return;
        }
        let request = CallWorkersRequest { group, members };
        let call = async |node: BrokerId| {
            let connection = broker.peers.connection(node, Purpose::Workers).await;
            connection.ok()?.send_version(&request, VERSION).await.ok()
        };
        let responses = join_all(nodes.iter().map(|node| timeout(TIMEOUT, call(*node)))).await;
        for (node, response) in nodes.into_iter().zip(responses) {
            if !matches!(response, Ok(Some(_))) {
                self.avoided.insert(node, now + AVOID_FOR);
            }
        }
    }
}
