//! One broker process of the simulated cluster: the real logs, partitions and fetchers, without
//! threads, sockets and a clock.
//!
//! The cluster passes it messages and the time. It returns messages in [`Outbox`]. Decisions about
//! records, offsets and roles are those of the product; this file only connects them, as the tasks
//! of `broker/` and the handlers of `api/` do.

mod coordinator;
mod leading;
mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use self::coordinator::Coordinator;
use self::leading::WaitingProduce;
use self::streams::Served;
use super::cluster::ConnectionId;
use super::messages::{Request, Response};
use super::plan::Plan;
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::disk::Disk;
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::ids::{BrokerId, Offset, TimestampMs};
use klamm_base::metadata::{MetadataDelta, MetadataImage, RecordBatch};
use klamm_base::metrics::Metrics;
use klamm_base::time::Mono;
use klamm_controller::testing::{heartbeat, registration};
use klamm_protocol::peer::Purpose;
use klamm_protocol::replication::ToFollower;
use klamm_replica::fetcher::{FetchOptions, FetcherKey, Fetchers, Work, perform};
use klamm_replica::isr_changes::{IsrChange, IsrChanges};
use klamm_replica::manager::ReplicaManager;
use klamm_replica::partition::Partition;
use klamm_replica::sender::Senders;
use klamm_storage::{LogManager, LogManagerConfig};

pub const TOPIC: &str = "t";
pub const CLUSTER_ID: &str = "AAAAAAAAAAAAAAAAAAAAAQ";
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// The clocks of a broker.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    pub mono: Mono,
    pub wall_ms: TimestampMs,
}

/// Identifies a request at its receiver.
pub type CallId = u64;

/// What a broker sends.
#[derive(Default)]
pub struct Outbox {
    pub requests: Vec<(BrokerId, Purpose, Request)>,
    pub responses: Vec<(CallId, Response)>,
    pub streamed: Vec<(ConnectionId, Vec<ToFollower>)>,
    /// Streams that this leader ends.
    pub closed: Vec<ConnectionId>,
    /// Acknowledged records: partition, offset, value.
    pub acknowledged: Vec<(i32, Offset, u64)>,
}

/// Where a broker is on its way into the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Not registered in the metadata that it has read.
    Unknown,
    /// Registered, and fenced until it has read the metadata.
    Fenced,
    Serving,
    /// Asks for permission to stop.
    Leaving,
    /// The controller has permitted the stop.
    MayStop,
}

pub struct Broker {
    pub id: BrokerId,
    pub incarnation: Uuid,
    pub stage: Stage,
    pub replicas: ReplicaManager,
    /// The metadata that this broker has read.
    pub image: MetadataImage,
    /// The active controller, as far as this broker knows, with its term.
    pub controller: Option<BrokerId>,
    pub term: u64,
    plan: Arc<Plan>,
    previous_epoch: i64,
    epoch: i64,
    /// The epoch for which the controller has accepted the first report.
    proven_epoch: i64,
    /// The epoch of a report without a response.
    reporting: Option<i64>,
    next_report: Mono,
    /// Requests to the controller without a response.
    registering: bool,
    beating: bool,
    changing: Option<IsrChange>,
    isr_changes: IsrChanges,
    next_heartbeat: Mono,
    fetchers: Fetchers,
    /// Work that waits for its write, as large parts do on the pool for blocking work.
    writing: BTreeMap<FetcherKey, Vec<Work>>,
    pub is_pool_busy: bool,
    /// This follower has opened streams to these leaders.
    connected: BTreeSet<BrokerId>,
    senders: Senders,
    served: BTreeMap<ConnectionId, Served>,
    produces: Vec<WaitingProduce>,
    coordinator: Option<Coordinator>,
}

impl Broker {
    /// Opens the logs on the disk. `None` if the disk stops meanwhile.
    pub fn start(
        id: BrokerId,
        disk: &SimulatedDisk,
        boot: u64,
        incarnation: Uuid,
        plan: &Arc<Plan>,
        now: Moment,
    ) -> Option<Self> {
        let config = LogManagerConfig {
            log_dirs: vec![PathBuf::from("/data")],
            node_id: id,
            cluster_id: Some(CLUSTER_ID.into()),
            boot_id: format!("boot {boot}"),
            threads_per_dir: 1,
            open_files: 1000,
            settings: Arc::default(),
        };
        let topic = Arc::new(plan.topic.clone());
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let opened =
            LogManager::open_without_flushers(disk, config, &|_| topic.clone(), now.wall_ms);
        let opened = opened.ok()?;
        // Small enough to become full. Other nodes have none.
        if id % 2 == 1 {
            opened.manager.create_journals(64 << 10)?;
        }
        let previous_epoch = opened.manager.previous_epoch();
        let logs = opened.logs.into_iter().map(|opened| opened.log).collect();
        Some(Self {
            id,
            incarnation,
            stage: Stage::Unknown,
            replicas: ReplicaManager::new(id, opened.manager, logs, Metrics::new([])),
            image: MetadataImage::default(),
            controller: None,
            term: 0,
            plan: plan.clone(),
            previous_epoch,
            epoch: -1,
            proven_epoch: -1,
            reporting: None,
            next_report: Mono::ZERO,
            registering: false,
            beating: false,
            changing: None,
            isr_changes: IsrChanges::default(),
            next_heartbeat: Mono::ZERO,
            fetchers: Fetchers::default(),
            writing: BTreeMap::new(),
            is_pool_busy: false,
            connected: BTreeSet::new(),
            senders: Senders::default(),
            served: BTreeMap::new(),
            produces: Vec::new(),
            coordinator: None,
        })
    }

    pub fn partition(&self, number: i32) -> Option<Arc<Partition>> {
        self.replicas.partition(TOPIC, number)
    }

    /// Applies an entry of the metadata log. Before this broker is registered, nothing is applied to
    /// its partitions.
    pub fn apply_metadata(&mut self, offset: Offset, batch: &RecordBatch, now: Moment) {
        let mut delta = MetadataDelta::default();
        self.image
            .apply(offset, batch, &mut delta)
            .expect("committed records can be applied");
        let is_first = self.stage == Stage::Unknown;
        if is_first {
            let registered = self.image.broker(self.id);
            let Some(registered) = registered.filter(|b| b.incarnation_id == self.incarnation)
            else {
                return;
            };
            self.epoch = registered.epoch;
            self.stage = Stage::Fenced;
            delta = MetadataDelta::between(&MetadataImage::default(), &self.image);
        }
        for id in delta.topics.keys() {
            let Some(topic) = self.image.topic_by_id(*id) else {
                self.replicas.delete(&[*id], now.wall_ms);
                self.fetchers.forget(*id);
                continue;
            };
            let config = self.plan.topic.clone();
            let (replicas, is_new) = (&self.replicas, !is_first);
            let applied = replicas.apply(topic, false, config.clone(), is_new, now.wall_ms);
            self.fetchers.follow(self.id, topic, &config);
            replicas.delete_partitions(applied.stopped, now.wall_ms);
        }
        self.isr_changes.follow(&self.replicas, &delta);
        self.is_pool_busy &= !self.plan.has_races;
    }

    fn fetch_options(&self) -> FetchOptions {
        FetchOptions {
            replica_epoch: self.epoch,
            max_wait: Duration::from_millis(500),
            max_bytes: self.plan.fetch_bytes,
            partition_max_bytes: self.plan.fetch_bytes,
            max_pause: Duration::from_millis(200),
        }
    }

    /// What is due by time: registration, heartbeats and ISR changes.
    pub fn tick(&mut self, now: Moment, out: &mut Outbox) {
        if let Some(controller) = self.controller {
            let mut ask = |request| out.requests.push((controller, Purpose::Control, request));
            if self.epoch < 0 && !self.registering && self.image.cluster().is_some() {
                self.registering = true;
                let request = registration(self.id, CLUSTER_ID, self.incarnation.as_u128());
                ask(Request::Register(
                    request.with_previous_broker_epoch(self.previous_epoch),
                ));
            }
            let own = self.image.broker(self.id).filter(|b| b.epoch == self.epoch);
            let is_proven = self.proven_epoch == self.epoch;
            if let Some(own) =
                own.filter(|_| self.reporting.is_none() && self.next_report <= now.mono)
            {
                self.next_report = now.mono + HEARTBEAT_INTERVAL;
                let mut report = match is_proven {
                    true => self.replicas.report(self.epoch),
                    false => self.replicas.first_report(&self.image, own),
                };
                // The comparison of logs after a crash would hide this bug.
                report.has_crashed &= !has_bug(Bug::UncleanReplicaInSync);
                if !is_proven || !report.leaderless.is_empty() {
                    self.reporting = Some(self.epoch);
                    ask(Request::Report(report));
                }
            }
            // Without its registration, a heartbeat only finds out whether that was replaced.
            let may_beat = self.epoch >= 0 && (is_proven || own.is_none());
            if may_beat && !self.beating && self.next_heartbeat <= now.mono {
                self.beating = true;
                self.next_heartbeat = now.mono + HEARTBEAT_INTERVAL;
                let request = heartbeat(self.id, self.epoch, self.image.offset());
                ask(Request::Heartbeat(
                    request.with_want_shut_down(self.stage == Stage::Leaving),
                ));
            }
        }
    }

    /// Does everything that can be done now without another event.
    pub fn work(&mut self, now: Moment, out: &mut Outbox) {
        self.serve_streams(now, out);
        self.apply_received(now, out);
        self.finish_produces(now, out);
        self.coordinator
            .take_if(|it| it.respond(&mut out.acknowledged).is_err());
        if self.epoch >= 0 {
            self.change_isrs(now, out);
        }
    }

    /// Takes the response to the oldest request on a connection.
    pub fn answered(&mut self, from: BrokerId, response: Response, now: Moment) {
        match response {
            Response::Stream(messages) => {
                let key = self.fetcher_of(from).expect("it has opened the stream");
                let mut fetcher = self.fetchers.get(key).expect("it exists").lock();
                messages.into_iter().for_each(|it| fetcher.received(it));
            }
            Response::Register(response) => {
                self.registering = false;
                // On an error, the next tick tries again.
                if response.error_code == 0 {
                    self.epoch = response.broker_epoch;
                }
            }
            Response::Heartbeat(response) => {
                self.beating = false;
                if response.error_code == ErrorCode::StaleBrokerEpoch.code()
                    && matches!(self.stage, Stage::Unknown | Stage::Fenced)
                {
                    // The next tick registers again.
                    self.epoch = -1;
                }
                if response.error_code != 0 {
                    return;
                }
                match self.stage {
                    Stage::Fenced if !response.is_fenced => self.stage = Stage::Serving,
                    Stage::Fenced => self.next_heartbeat = now.mono,
                    Stage::Leaving if response.should_shut_down => self.stage = Stage::MayStop,
                    _ => {}
                }
            }
            Response::Report(response) => {
                let is_current = self.reporting.take() == Some(self.epoch);
                if is_current && response.error_code == 0 && self.proven_epoch != self.epoch {
                    self.proven_epoch = self.epoch;
                    self.replicas.logs.set_broker_epoch(self.epoch);
                }
            }
            Response::AlterPartition(response) => self.isrs_changed(Ok(response), now),
            Response::NotController => self.controller_failed(now),
        }
    }

    /// A connection has ended. Its requests get no response.
    pub fn disconnected(&mut self, to: BrokerId, purpose: Purpose, now: Moment) {
        if purpose == Purpose::Control {
            return self.controller_failed(now);
        }
        self.connected.remove(&to);
        if let Some(key) = self.fetcher_of(to)
            && let Some(fetcher) = self.fetchers.get(key)
        {
            fetcher.lock().disconnected(now.mono);
        }
    }

    fn controller_failed(&mut self, now: Moment) {
        (self.registering, self.beating, self.reporting) = (false, false, None);
        self.isrs_changed(Err(ErrorCode::NotController), now);
    }

    // ---- As a follower ----

    fn may_copy(&self) -> bool {
        matches!(self.stage, Stage::Serving | Stage::Leaving)
    }

    fn apply_received(&mut self, now: Moment, out: &mut Outbox) {
        let keys: Vec<FetcherKey> = self.fetchers.iter().map(|(key, _)| key).collect();
        for key in keys {
            let Some(fetcher) = self.fetchers.get(key).cloned() else {
                continue;
            };
            loop {
                self.confirm(key, now, out);
                if self.is_pool_busy && self.writing.contains_key(&key) {
                    break;
                }
                if let Some(work) = self.writing.remove(&key) {
                    let performed = perform(&self.replicas, work, now.wall_ms);
                    fetcher.lock().performed(performed, now.mono);
                    continue;
                }
                let work = fetcher.lock().take_work(now.mono);
                if work.is_empty() {
                    break;
                }
                self.writing.insert(key, work);
            }
        }
    }

    // ---- As a leader ----

    pub fn epoch(&self) -> i64 {
        self.epoch
    }

    /// Whether every request of a client has its response.
    pub fn is_idle(&self) -> bool {
        self.produces.is_empty() && self.coordinator.as_ref().is_none_or(Coordinator::is_idle)
    }
}
