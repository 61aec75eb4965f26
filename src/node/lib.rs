//! Composes a node: opens the directories, and starts the controller, the broker and its listeners
//! in the order of their dependencies. The stop is in reverse order.
//!
//! Start: bind the listeners → find out who this node is, and join a cluster if necessary → lock and
//! open the logs → start the controller → check that this is no copy of a running node → register
//! the broker, catch up with the metadata, get unfenced → serve.
//!
//! Stop: give all leads to other nodes → accept no new requests → finish pending responses → stop
//! the controller → apply its last decisions → close the logs and mark them clean.
//!
//! Invariant: logs are closed after everything that writes to them has stopped.

mod addresses;
mod assembly;
mod copies;
mod data_dirs;
mod error;
mod identity;
mod joining;
pub mod last_start;
mod launch;
mod listening;
mod machine;
mod memory;
mod observe;
mod others;
mod stages;
mod standing;
mod unused;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};
use uuid::Uuid;

use self::addresses::OwnListeners;
pub use self::error::{Failure, StartError};
pub use self::launch::Launch;
use self::listening::{bind, serve};
pub use self::machine::Machine;
use self::memory::request_memory;
pub use self::standing::Standing;
use self::unused::Existing;
use klamm_base::config::{BrokerConfig, Settings};
use klamm_base::logging::Logging;
use klamm_base::metadata::{MetadataRecord, uuid64};
use klamm_base::metrics::Metrics;
use klamm_broker::Broker;
use klamm_broker::api::table::APIS;
use klamm_broker::membership::agreement;
use klamm_broker::membership::lifecycle::{self, Registration};
use klamm_broker::replication::{following, isr, repair, reports};
use klamm_broker::server::connections::Connections;
use klamm_broker::server::limits::RequestMemory;
use klamm_controller::quorum::VoterNode;
use klamm_controller::{ControllerOptions, RunningController};
use klamm_http::HttpListener;
use klamm_network::connection::Address;
use klamm_network::peer::recall::Begun;
use klamm_network::peer::{Directory, Peers, Rejection};
use klamm_replica::manager::ReplicaManager;

/// Directory of the metadata log, in the first data directory. Partition directories cannot have
/// this name, because they end in a number.
pub const METADATA_DIR: &str = "metadata";
/// Write a metadata snapshot after this many bytes of log, or after this time (Kafka's defaults).
const SNAPSHOT_BYTES: u64 = 20 << 20;
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(3600);

/// Longest time for the connections of other nodes to end when a start fails.
const ABORTING: Duration = Duration::from_secs(1);

/// Why a stop does not wait any longer.
const SECOND_SIGNAL: &str = "received a second signal";

/// A running node.
pub struct Node {
    broker: Arc<Broker>,
    epoch: i64,
    listening: Vec<(String, SocketAddr)>,
    http: Option<SocketAddr>,
    data_dirs: Vec<PathBuf>,
    stop: CancellationToken,
    tasks: TaskTracker,
    controller: Option<RunningController>,
    upkeep: Upkeep,
    publisher: Option<JoinHandle<()>>,
    /// Present if this process has found the data directories empty.
    first_start: Option<Box<(Launch, Existing)>>,
}

struct Upkeep {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Node {
    /// Starts a node. It serves clients when this function returns.
    pub async fn start(settings: Settings) -> Result<Self, StartError> {
        Self::start_logged(settings, None).await
    }

    /// Starts a node with access to the logging of this process, so that clients can change its
    /// levels.
    pub async fn start_logged(
        settings: Settings,
        logging: Option<Arc<Logging>>,
    ) -> Result<Self, StartError> {
        Self::start_with(settings, logging, Vec::new()).await
    }

    /// The same, with records for a cluster that this node creates, for example its first user.
    pub async fn start_with(
        settings: Settings,
        logging: Option<Arc<Logging>>,
        first_records: Vec<MetadataRecord>,
    ) -> Result<Self, StartError> {
        Self::start_on(Machine::real(), settings, logging, first_records).await
    }

    /// The same, on any machine.
    pub async fn start_on(
        machine: Machine,
        settings: Settings,
        logging: Option<Arc<Logging>>,
        first_records: Vec<MetadataRecord>,
    ) -> Result<Self, StartError> {
        let launch = Launch {
            logging,
            first_records,
            ..Launch::new(machine, settings)
        };
        Self::launch(launch).await
    }

    /// The same, with all options.
    pub async fn launch(launch: Launch) -> Result<Self, StartError> {
        Self::launch_for(launch, None).await
    }

    /// `caller` is a member of the cluster that this node must join if it is empty.
    async fn launch_for(launch: Launch, caller: Option<Address>) -> Result<Self, StartError> {
        let Launch {
            machine,
            settings,
            logging,
            first_records,
            has_chosen_secret,
            give_up,
        } = launch.clone();
        let config = BrokerConfig::of(&settings);
        stages::warn_about(&settings);
        let (disk, clock) = (machine.disk.clone(), machine.clock.clone());
        let data_dirs: Vec<PathBuf> = config.node.data_dirs().iter().map(PathBuf::from).collect();
        let is_new = data_dirs::check(&*disk, &data_dirs)?;
        let settings = last_start::check(&*disk, settings)?;
        let first_start = is_new.then(|| Box::new((launch, Existing::list(&*disk, &data_dirs))));

        let metrics = Metrics::new(APIS.iter().map(|api| api.name));
        let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
        // On an error below, the listener must stop.
        let stop_on_error = stop.clone().drop_guard();
        let observed: observe::Place = Arc::new(OnceLock::new());
        let http = match config.node.http_address() {
            None => None,
            Some((host, port)) => {
                let listener = HttpListener::bind(host.as_deref(), port)
                    .map_err(|error| StartError::bind(error::HTTP, error))?;
                let bound = listener.local_addr().ok();
                let log = logging.as_ref().map(|logging| logging.counts().clone());
                let app = observe::app(
                    &observed,
                    metrics.clone(),
                    log,
                    clock.clone(),
                    config.node.http_metrics_per_partition,
                );
                tasks.spawn(listener.serve(app, stop.clone()));
                bound
            }
        };
        let sockets = bind(&config)?;
        let metadata_dir = data_dirs[0].join(METADATA_DIR);
        if is_new {
            // This comes first: the directory distinguishes an interrupted first start from a node
            // that lost its metadata. If this fails, opening the logs reports the reason.
            let _ = disk.create_durable_dir(&metadata_dir);
        }
        let finding = identity::find(settings, &disk, &metadata_dir, sockets, caller);
        let found = give_up.run_until_cancelled(finding).await;
        let (identity, sockets) = found.ok_or(StartError::Stopped)??;
        let settings = identity.settings;
        let config = BrokerConfig::of(&settings);
        let id = config.node.node_id;

        let (logs, found) = stages::open_logs(
            &machine,
            &config,
            &settings,
            &data_dirs,
            identity.cluster_id,
        )?;
        let peers = Peers::new(id, identity.secret);
        peers.hold();
        peers.belong_to(logs.cluster_id());
        for (member, address) in identity.members {
            peers.suggest(member, address);
        }
        let controller_options = ControllerOptions {
            settings: Arc::new(settings.clone()),
            cluster_id: uuid64::parse(logs.cluster_id()).unwrap_or_else(Uuid::new_v4),
            first_records,
            dir: metadata_dir.clone(),
            node: VoterNode::default(),
            peers: peers.clone(),
            start: identity.start,
            max_bytes_between_snapshots: SNAPSHOT_BYTES,
            max_snapshot_interval: SNAPSHOT_INTERVAL,
        };
        let (previous_epoch, last_epoch) = (logs.previous_epoch(), logs.last_epoch());
        let log_dirs = logs.directories().map(|directory| directory.id()).collect();
        let replicas = ReplicaManager::new(id, logs, found, metrics.clone());

        let opened = async {
            let bound = sockets.listen()?;
            let own = OwnListeners::of(&config, &bound)?;
            peers.own().set(own.for_nodes(None), own.adapts());
            if let Some(tls) = bound[config.node_listener()].tls() {
                peers.use_tls(tls.clone());
            }
            let started =
                klamm_controller::start(controller_options, disk.clone(), clock.clone()).await?;
            Ok::<_, StartError>((bound, own, started))
        };
        let (mut bound, own, started) = match opened.await {
            Ok(opened) => opened,
            Err(error) => {
                // Nothing was written to the logs, so they keep their clean state.
                replicas.close(previous_epoch);
                return Err(error);
            }
        };
        joining::done(&*disk, &metadata_dir);
        let broker = assembly::assemble(
            &config,
            settings,
            clock,
            metrics,
            logging,
            peers,
            started.handle,
            replicas,
        );
        tasks.spawn(others::expire_concerns(broker.clone(), stop.clone()));
        // Nodes may need the dynamic values of TLS to reach each other.
        broker.effective.follow(&broker.controller.image());
        let learned = addresses::learn(&broker, &own).await;
        // After a power failure, a member may know no address, or have no log at all.
        let quorum = broker.controller.quorum();
        let is_member = !broker.peers.is_alone() || quorum.member_keys() != [quorum.key()];
        let previous = addresses::previous(&broker, &own).filter(|_| is_member);
        let places = others::places(&broker, &config, previous.clone());
        let memory = RequestMemory::new(request_memory(config.network.queued_max_request_bytes));
        let connections = Arc::new(Connections::default());
        let mut serve = || {
            serve(
                std::mem::take(&mut bound),
                &broker,
                &config,
                &memory,
                &connections,
                &tasks,
                &stop,
            )
        };
        // Clients of a single node wait until it has started. Those of a cluster are better served
        // by another node.
        let early = (is_member && learned.is_ok()).then(&mut serve);
        let registration = Registration {
            incarnation_id: broker.peers.process_id(),
            listeners: own.registered(broker.peers.own().changes().borrow().ip),
            rack: config.node.broker_rack.clone(),
            log_dirs,
            previous_epoch,
        };
        let publisher =
            stages::follow_metadata(&broker, registration.incarnation_id, started.changes)?;
        let joining = async {
            learned?;
            let left = previous.filter(|left| Some(left) != broker.peers.own().get().as_ref());
            if let Some(left) = &left {
                copies::check(&broker.peers, left).await?;
            }
            broker.peers.release(Directory {
                id: quorum.key().dir,
                epoch_before_move: left.and(last_epoch),
                generation: quorum.generation(),
            });
            let places = is_member.then_some(&places[..]);
            stages::join(&broker, &config, &registration, places).await
        };
        let mut controller = started.running;
        let (joined, is_running) = tokio::select! {
            joined = joining => (joined, true),
            () = give_up.cancelled() => (Err(StartError::Stopped), true),
            error = controller.failed() => (Err(StartError::Controller(error)), false),
        };
        let epoch = match joined {
            Ok(epoch) => epoch,
            Err(error) => {
                stop.cancel();
                tasks.close();
                let _ = tokio::time::timeout(ABORTING, tasks.wait()).await;
                let epoch = stages::epoch_after_failed_start(&broker, previous_epoch);
                let threads = [Some(publisher), None];
                let controller = is_running.then_some(controller);
                stages::close(broker, controller, threads, epoch).await;
                return Err(error);
            }
        };
        stages::keep_security(&broker, &*disk, &data_dirs[0]);
        // No cluster can expect a member at a port that the system has chosen.
        let has_fixed_port = config.network.listeners()[config.node_listener()].port != 0;
        if has_fixed_port && quorum.member_keys().len() == 1 {
            broker.peers.recall().listen(Begun {
                is_new,
                needs_proof: has_chosen_secret,
            });
        }

        tasks.spawn(lifecycle::keep_alive(broker.clone(), epoch, stop.clone()));
        tasks.spawn(isr::run(broker.clone(), epoch, stop.clone()));
        tasks.spawn(following::run(broker.clone(), epoch, stop.clone()));
        tasks.spawn(addresses::keep_registered(
            broker.clone(),
            own,
            registration,
            stop.clone(),
        ));
        tasks.spawn(reports::run(broker.clone(), epoch, stop.clone()));
        tasks.spawn(repair::run(broker.clone(), stop.clone()));
        tasks.spawn(agreement::run(broker.clone(), stop.clone()));
        tasks.spawn(standing::report(broker.clone(), stop.clone()));
        tasks.spawn(others::return_to(broker.clone(), places, stop.clone()));
        let upkeep = stages::start_upkeep(&broker)?;
        broker.wait_for_published_protection().await;
        let listening = early.unwrap_or_else(serve);
        let _ = observed.set(observe::Observed {
            broker: broker.clone(),
            memory,
            connections,
            stop: stop.clone(),
        });
        stop_on_error.disarm();
        Ok(Self {
            broker,
            epoch,
            listening,
            http,
            data_dirs,
            stop,
            tasks,
            controller: Some(controller),
            upkeep,
            publisher: Some(publisher),
            first_start,
        })
    }

    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Listener names with their bound addresses, one entry per address.
    pub fn listening(&self) -> &[(String, SocketAddr)] {
        &self.listening
    }

    /// Addresses of the HTTP listener, if there is one.
    pub fn http(&self) -> Option<SocketAddr> {
        self.http
    }

    pub fn data_dirs(&self) -> &[PathBuf] {
        &self.data_dirs
    }

    /// How many nodes of the cluster may fail; `None` for a node that is alone.
    pub async fn standing(&self) -> Option<Standing> {
        if self.broker.peers.is_alone() {
            return None;
        }
        Standing::settled(&self.broker).await
    }

    /// Waits until the node cannot continue.
    pub async fn failed(&mut self) -> Failure {
        let Some(controller) = &mut self.controller else {
            return std::future::pending().await;
        };
        // A running node outlasts a rejection as a copy: the rejecting node may be a copy itself.
        let is_removal = |rejection: &Rejection| matches!(rejection, Rejection::Removed(_));
        let peers = &self.broker.peers;
        let error = tokio::select! {
            error = controller.failed() => error,
            rejection = peers.rejected(is_removal) => return Failure::Removed(rejection),
            () = peers.recall().recalled() => return Failure::Recalled,
        };
        self.controller = None;
        Failure::Controller(error)
    }

    /// After [`Failure::Recalled`]: gives up the cluster that this node has created, and starts again
    /// as a member of the cluster that has called.
    pub async fn rejoin(mut self) -> Result<Self, StartError> {
        let first_start = self.first_start.take();
        let (launch, existing) = *first_start.expect("only a new node is recalled");
        let (broker, dirs) = (self.broker.clone(), self.data_dirs.clone());
        self.stop().await;
        let caller = broker.peers.recall().caller();
        // A topic that was created during the call keeps this node in its own cluster.
        if let Some(caller) = caller.as_ref().filter(|_| !broker.has_topics()) {
            let name = format!("unused.{}", broker.clock.wall_ms());
            existing.set_aside(&*launch.machine.disk, &dirs, &name)?;
            info!(%caller, "joining the cluster that expects this node; the unused new cluster is in {name} in the data directory, and can be deleted");
        }
        drop(broker);
        Self::launch_for(launch, caller).await
    }

    /// Stops cleanly, within `shutdown.timeout.ms`.
    pub async fn stop(self) {
        self.stop_or_cut_off(std::future::pending()).await;
    }

    /// Stops cleanly, but no longer waits for busy connections once `impatient` is ready.
    pub async fn stop_or_cut_off(mut self, impatient: impl Future<Output = ()>) {
        let timeout =
            Duration::from_millis(self.broker.config().node.shutdown_timeout_ms.max(0) as u64);
        let deadline = tokio::time::Instant::now() + timeout;
        let mut impatient = std::pin::pin!(impatient);
        let mut why = None;
        if self.broker.config().cluster.controlled_shutdown_enable && self.controller.is_some() {
            tokio::select! {
                () = lifecycle::leave(&self.broker, self.epoch) => {}
                () = tokio::time::sleep_until(deadline) => {}
                () = &mut impatient => why = Some(SECOND_SIGNAL),
            }
        }
        self.broker.shares.begin_shutdown();
        self.stop.cancel();
        self.tasks.close();
        if why.is_none() {
            why = tokio::select! {
                () = self.tasks.wait() => None,
                () = tokio::time::sleep_until(deadline) => Some("shutdown.timeout.ms has passed"),
                // Responses that wait for other nodes will not be complete.
                () = lifecycle::no_controller(&self.broker) => Some("the cluster has no active controller"),
                () = &mut impatient => Some(SECOND_SIGNAL),
            };
        }
        if let Some(why) = why {
            warn!(left = self.tasks.len(), "closing busy connections: {why}");
        }
        drop(self.upkeep.stop);
        let threads = [self.publisher.take(), self.upkeep.thread.take()];
        stages::close(self.broker, self.controller, threads, self.epoch).await;
    }
}

#[cfg(test)]
mod tests;
