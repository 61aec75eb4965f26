//! The order of a node's start, and what is undone if it fails. [`stages`] has the single steps.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use super::addresses::{self, OwnListeners};
use super::advertised::Watch;
use super::audit::Audit;
use super::identity::{self, Identity};
use super::listening::{Sockets, bind, serve};
use super::other_cluster::Seeds;
use super::unread;
use super::unused::Existing;
use super::{
    Launch, METADATA_DIR, Node, StartError, assembly, copies, data_dirs, error, joining,
    last_start, observe, others, stages, standing,
};
use klamm_base::audit::AuditLog;
use klamm_base::config::{BrokerConfig, Settings};
use klamm_base::metadata::{MetadataRecord, uuid64};
use klamm_base::metrics::Metrics;
use klamm_base::tasks::{OwnThread, spawn_vital, step_aside};
use klamm_base::time::millis;
use klamm_broker::Broker;
use klamm_broker::api::table::APIS;
use klamm_broker::membership::lifecycle::{self, Registration};
use klamm_broker::membership::{agreement, directory_reports, events};
use klamm_broker::replication::{balancing, following, isr, repair, reports};
use klamm_controller::quorum::{MetadataChange, VoterNode};
use klamm_controller::{ControllerOptions, RunningController};
use klamm_http::monitoring::HttpListener;
use klamm_network::connection::{Address, Resolver};
use klamm_network::peer::recall::Begun;
use klamm_network::peer::{Directory, Peers};
use klamm_replica::manager::ReplicaManager;
use klamm_server::listener::Listener;
use klamm_tier::Tier;

/// Write a metadata snapshot after this many bytes of log, or after this time (Kafka's defaults).
const SNAPSHOT_BYTES: u64 = 20 << 20;
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(3600);

/// Longest time for the connections of other nodes to end when a start fails.
const ABORTING: Duration = Duration::from_secs(1);

/// What all steps of a start share.
struct Start {
    launch: Launch,
    data_dirs: Vec<PathBuf>,
    /// Whether the data directories were empty.
    is_new: bool,
    resolver: Resolver,
    metrics: Arc<Metrics>,
    observed: observe::Place,
    stop: CancellationToken,
    tasks: TaskTracker,
    heartbeat_thread: OwnThread,
}

/// A broker with open logs and a running controller, which has not joined its cluster yet.
struct Assembled {
    broker: Arc<Broker>,
    audit: Option<Arc<Audit>>,
    config: BrokerConfig,
    bound: Vec<Listener>,
    own: OwnListeners,
    controller: RunningController,
    changes: UnboundedReceiver<MetadataChange>,
    log_dirs: Vec<Uuid>,
    previous_epoch: i64,
    last_epoch: Option<i64>,
}

/// Starts a node. `caller` is a member of the cluster that the node must join if it is empty.
///
/// Not an `async fn`: its body, with all tasks of a broker, would be compiled in the crate that awaits
/// it, and the commands are not optimized.
pub(super) fn start(
    launch: Launch,
    caller: Option<Address>,
) -> BoxFuture<'static, Result<Node, StartError>> {
    Box::pin(async move {
        let config = BrokerConfig::of(&launch.settings);
        stages::warn_about(&launch.settings, launch.is_temporary_copy);
        let disk = launch.machine.disk.clone();
        let data_dirs: Vec<PathBuf> = config.node.data_dirs().iter().map(PathBuf::from).collect();
        let is_new = data_dirs::check(&*disk, &data_dirs)?;
        let settings = last_start::check(&*disk, launch.settings.clone())?;
        let first_start =
            is_new.then(|| Box::new((launch.clone(), Existing::list(&*disk, &data_dirs))));
        let start = Start {
            resolver: Resolver::new(launch.machine.names.clone()),
            launch,
            data_dirs,
            is_new,
            metrics: Metrics::new(APIS.iter().map(|api| api.name)),
            observed: Arc::new(OnceLock::new()),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            heartbeat_thread: OwnThread::start("heartbeats").map_err(StartError::Thread)?,
        };
        let stop_on_error = start.stop.clone().drop_guard();
        let http = start.serve_http(&config)?;
        let (sockets, for_http) = bind(&config)?;
        let (identity, sockets) = start.identify(settings, sockets, caller).await?;
        let assembled = start.assemble(identity, sockets, for_http).await?;
        let watch = Watch::new(&assembled.broker, &assembled.config, &assembled.bound);
        let (first_look, occupied) = oneshot::channel();
        let watching = start
            .stop
            .clone()
            .run_until_cancelled_owned(watch.run(first_look));
        start.vital("advertised-address", watching.map(drop));
        let mut node = start.join(assembled).await?;
        if let Ok(Some(occupied)) = occupied.await {
            node.stop().await;
            return Err(StartError::Occupied(occupied));
        }
        (node.http, node.first_start) = (http, first_start);
        stop_on_error.disarm();
        Ok(node)
    })
}

impl Start {
    fn metadata_dir(&self) -> PathBuf {
        self.data_dirs[0].join(METADATA_DIR)
    }

    /// Answers health checks during the whole start. Returns the bound address.
    fn serve_http(&self, config: &BrokerConfig) -> Result<Option<SocketAddr>, StartError> {
        let Some((host, port)) = config.node.http_address() else {
            return Ok(None);
        };
        let listener = HttpListener::bind(host.as_deref(), port)
            .map_err(|error| StartError::bind(error::HTTP, error))?;
        let bound = listener.local_addr().ok();
        let app = observe::app(
            &self.observed,
            self.metrics.clone(),
            self.launch.logging.as_ref().map(|it| it.counts().clone()),
            self.launch.machine.clock.clone(),
            config,
            self.launch.is_preparing.clone(),
        );
        self.vital("monitoring", listener.serve(app, self.stop.clone()));
        Ok(bound)
    }

    /// Finds out who this node is. A new node may have to ask a cluster.
    async fn identify(
        &self,
        settings: Settings,
        sockets: Sockets,
        caller: Option<Address>,
    ) -> Result<(Identity, Sockets), StartError> {
        let (disk, dir) = (&self.launch.machine.disk, self.metadata_dir());
        if self.is_new {
            // This comes first: the directory distinguishes an interrupted first start from a node
            // that lost its metadata. If this fails, opening the logs reports the reason.
            let _ = disk.create_durable_dir(&dir);
        }
        let finding = identity::find(settings, disk, &dir, sockets, caller, &self.resolver);
        let found = self.launch.give_up.run_until_cancelled(finding).await;
        found.ok_or(StartError::Stopped)?
    }

    /// Opens the logs and the listeners, and starts the controller.
    async fn assemble(
        &self,
        identity: Identity,
        sockets: Sockets,
        for_http: Sockets,
    ) -> Result<Assembled, StartError> {
        let (machine, settings) = (&self.launch.machine, identity.settings);
        let config = BrokerConfig::of(&settings);
        let id = config.node.node_id;
        let (logs, found) = stages::open_logs(
            machine,
            &config,
            &settings,
            &self.data_dirs,
            identity.cluster_id,
        )?;
        let session_timeout = millis(config.replication.broker_session_timeout_ms);
        let peers =
            Peers::with_network(id, identity.secret, self.resolver.clone(), session_timeout);
        peers.hold();
        peers.use_heartbeat_thread(self.heartbeat_thread.handle());
        let (clock, disk) = (machine.clock.clone(), machine.disk.clone());
        peers.events().open(id, clock, disk, &self.data_dirs[0]);
        peers.belong_to(logs.cluster_id());
        for (member, address) in identity.members {
            peers.suggest(member, address);
        }
        let mut first_records = self.launch.first_records.clone();
        if identity.listed_nodes > 1 {
            let count = u16::try_from(identity.listed_nodes).unwrap_or(u16::MAX);
            first_records.push(MetadataRecord::AwaitedNodes { count });
        }
        let options = ControllerOptions {
            settings: Arc::new(settings.clone()),
            cluster_id: uuid64::parse(logs.cluster_id()).unwrap_or_else(Uuid::new_v4),
            first_records,
            dir: self.metadata_dir(),
            ignores_case: logs.ignores_case(),
            node: VoterNode::default(),
            peers: peers.clone(),
            start: identity.start,
            max_bytes_between_snapshots: SNAPSHOT_BYTES,
            max_snapshot_interval: SNAPSHOT_INTERVAL,
        };
        let (previous_epoch, last_epoch) = (logs.previous_epoch(), logs.last_epoch());
        let log_dirs = logs.directories().map(|directory| directory.id()).collect();
        let replicas = ReplicaManager::new(id, logs, found, self.metrics.clone());
        let opened = async {
            let mut bound = sockets.listen()?;
            let own = OwnListeners::of(&config, &bound)?;
            bound.extend(for_http.listen()?);
            peers.own().set(own.for_nodes(None), own.adapts());
            if let Some(tls) = bound[config.node_listener()].tls() {
                peers.use_tls(tls.clone());
            }
            let starting =
                klamm_controller::start(options, machine.disk.clone(), machine.clock.clone());
            Ok::<_, StartError>((bound, own, starting.await?))
        };
        let (bound, own, started) = match opened.await {
            Ok(opened) => opened,
            Err(error) => {
                // Nothing was written to the logs, so they keep their clean state.
                step_aside(|| replicas.close(previous_epoch));
                return Err(error);
            }
        };
        joining::done(&*machine.disk, &self.metadata_dir());
        let metrics = self.metrics.clone();
        let place = (machine.disk.clone(), &*self.data_dirs[0]);
        let log = AuditLog::new(
            &config.audit,
            (id, peers.process_id()),
            place,
            machine.clock.clone(),
            metrics.clone(),
        );
        let broker = assembly::assemble(
            &self.launch,
            &config,
            settings,
            (metrics, log.clone().filter(|_| config.audit.is_enabled)),
            peers,
            started.handle,
            replicas,
        );
        let audit = log.map(|log| Audit::new(broker.clone(), log));
        // Other nodes may ask to join before this one has, which is a change.
        if config.audit.is_enabled {
            self.buffer_audit_records(audit.as_ref());
        }
        self.restarting("peer-watch", &broker, others::watch);
        // Nodes may need the dynamic values of TLS to reach each other.
        broker.effective.follow(&broker.controller.image());
        Ok(Assembled {
            broker,
            audit,
            config,
            bound,
            own,
            controller: started.running,
            changes: started.changes,
            log_dirs,
            previous_epoch,
            last_epoch,
        })
    }

    /// Registers the broker, waits until it is unfenced, and serves clients.
    async fn join(self, assembled: Assembled) -> Result<Node, StartError> {
        let Assembled {
            broker,
            audit,
            config,
            mut bound,
            own,
            mut controller,
            changes,
            log_dirs,
            previous_epoch,
            last_epoch,
        } = assembled;
        let learned = addresses::learn(&broker, &own).await;
        // After a power failure, a member may know no address, or have no log at all.
        let quorum = broker.controller.quorum();
        let is_member = !broker.peers.is_alone() || quorum.member_keys() != [quorum.key()];
        let previous = addresses::previous(&broker, &own).filter(|_| is_member);
        let places = others::places(&broker, &config, previous.clone());
        klamm_base::system::system().return_large_blocks_at_once();
        let (tasks, stop) = (&self.tasks, &self.stop);
        let store = self.launch.machine.store.clone();
        let tier = Tier::start(&broker, store, self.launch.is_temporary_copy, tasks, stop);
        let stop_serving = stop.child_token();
        let seeds = Seeds::of(
            &broker,
            bound[config.node_listener()].tls().map(|it| it.client()),
        );
        let mut serve = || {
            let bound = std::mem::take(&mut bound);
            serve(bound, &broker, &config, tasks, &stop_serving)
        };
        // Clients of a single node wait until it has started. Those of a cluster are better served
        // by another node.
        let early = (is_member && learned.is_ok()).then(&mut serve);
        let registration = Registration {
            incarnation_id: broker.peers.process_id(),
            listeners: own.to_register(&broker),
            // Kubernetes sets an empty variable for a missing label.
            rack: config.node.broker_rack.clone().filter(|it| !it.is_empty()),
            log_dirs,
            previous_epoch,
        };
        let publisher = stages::follow_metadata(&broker, registration.incarnation_id, changes)?;
        let joining = async {
            learned?;
            claim_directory(&broker, previous, last_epoch).await?;
            if !self.is_new {
                self.check_seeds(&broker, seeds, &places).await?;
            }
            let places = is_member.then_some(&places[..]);
            stages::join(&broker, &config, &registration, places).await
        };
        let (joined, is_running) = tokio::select! {
            joined = joining => (joined, true),
            () = self.launch.give_up.cancelled() => (Err(StartError::Stopped), true),
            error = controller.failed() => (Err(StartError::Controller(error)), false),
        };
        let epoch = match joined {
            Ok(epoch) => epoch,
            Err(error) => {
                stop.cancel();
                tasks.close();
                let _ = tokio::time::timeout(ABORTING, tasks.wait()).await;
                let epoch = stages::epoch_after_failed_start(&broker, previous_epoch);
                let controller = is_running.then_some(controller);
                stages::close(broker, controller, [Some(publisher), None], epoch).await;
                return Err(error);
            }
        };
        // A node that was refused has not run without its log.
        if !config.audit.is_enabled {
            self.buffer_audit_records(audit.as_ref());
        }
        stages::keep_security(&broker, &*self.launch.machine.disk, &self.data_dirs[0]);
        self.listen_for_recall(&broker, &config);
        self.spawn_tasks(&broker, epoch, own, registration, places);
        let upkeep = stages::start_upkeep(&broker)?;
        broker.wait_for_published_defaults().await;
        let listening = early.unwrap_or_else(serve);
        tier.use_client(listening.links.client());
        let client = Arc::new(listening.links.client());
        self.restarting("trash", &broker, klamm_broker::trash::upkeep::run);
        self.restarting("unread-records", &broker, move |broker, stop| {
            unread::run(broker, client.clone(), stop)
        });
        if let Some(audit) = audit.clone() {
            let client = Arc::new(listening.links.client());
            self.restarting("audit-copy", &broker, move |_, stop| {
                let (audit, client) = (audit.clone(), client.clone());
                stop.run_until_cancelled_owned(async move { audit.keep_copying(client).await })
                    .map(drop)
            });
        }
        let _ = self.observed.set(observe::Observed {
            broker: broker.clone(),
            links: listening.links.clone(),
            tier: tier.clone(),
            stop: stop_serving.clone(),
        });
        Ok(Node {
            broker,
            epoch,
            listening,
            http: None,
            data_dirs: self.data_dirs,
            stop: self.stop,
            stop_serving,
            tier,
            audit,
            tasks: self.tasks,
            controller: Some(controller),
            upkeep,
            _heartbeat_thread: self.heartbeat_thread,
            publisher: Some(publisher),
            first_start: None,
        })
    }

    /// Calls the other members meanwhile, so that one that has lost its disk returns to this cluster.
    async fn check_seeds(
        &self,
        broker: &Arc<Broker>,
        seeds: Seeds,
        places: &[Address],
    ) -> Result<(), StartError> {
        let is_open = tokio::select! {
            biased;
            checked = seeds.check() => checked?,
            never = others::find(broker, places) => never,
        };
        if is_open {
            self.vital(
                "join-address",
                seeds.watch(broker.clone(), self.stop.clone()),
            );
        }
        Ok(())
    }

    fn buffer_audit_records(&self, audit: Option<&Arc<Audit>>) {
        if let Some(audit) = audit.cloned() {
            let stop = self.stop.clone();
            let buffering = stop.run_until_cancelled_owned(audit.keep_buffering());
            self.vital("audit-buffer", buffering.map(drop));
        }
    }

    /// A node that is alone may belong to a cluster that has not called yet.
    fn listen_for_recall(&self, broker: &Broker, config: &BrokerConfig) {
        // No cluster can expect a member at a port that the system has chosen.
        let has_fixed_port = config.network.listeners()[config.node_listener()].port != 0;
        if has_fixed_port && broker.controller.quorum().member_keys().len() == 1 {
            broker.peers.recall().listen(Begun {
                is_new: self.is_new,
                needs_proof: self.launch.has_chosen_secret,
            });
        }
    }

    /// The background work of a broker that has joined.
    fn spawn_tasks(
        &self,
        broker: &Arc<Broker>,
        epoch: i64,
        own: OwnListeners,
        registration: Registration,
        places: Vec<Address>,
    ) {
        let stop = || self.stop.clone();
        let thread = self.heartbeat_thread.handle();
        let heartbeats = lifecycle::keep_alive(broker.clone(), epoch, stop());
        self.vital("heartbeats", async move {
            thread.run(heartbeats).await;
        });
        self.vital(
            "log-directories",
            directory_reports::run(broker.clone(), epoch, stop()),
        );
        self.vital("isr-changes", isr::run(broker.clone(), epoch, stop()));
        self.vital("following", following::run(broker.clone(), epoch, stop()));
        self.vital(
            "replica-reports",
            reports::run(broker.clone(), epoch, stop()),
        );
        let registering = addresses::keep_registered(broker.clone(), own, registration, stop());
        self.vital("registration", registering);
        self.restarting("repair", broker, repair::run);
        self.restarting("balancing", broker, balancing::run);
        self.restarting("agreement", broker, agreement::run);
        self.restarting("event-copies", broker, events::copy);
        self.restarting("doctor", broker, klamm_broker::doctor::rounds::run);
        self.restarting(
            "idle-groups",
            broker,
            klamm_broker::unread::idle_groups::run,
        );
        self.restarting("standing", broker, standing::report);
        self.restarting("node-search", broker, move |broker, stop| {
            others::return_to(broker, places.clone(), stop)
        });
    }

    fn vital(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        spawn_vital(name, self.tasks.track_future(task));
    }

    fn restarting<F: Future<Output = ()> + Send + 'static>(
        &self,
        name: &'static str,
        broker: &Arc<Broker>,
        run: impl Fn(Arc<Broker>, CancellationToken) -> F + Send + 'static,
    ) {
        let restarts = broker.restarter().task(name);
        let broker = broker.clone();
        let stop = self.stop.clone();
        self.vital(
            name,
            restarts.keep_running(move || run(broker.clone(), stop.clone())),
        );
    }
}

/// Lets other nodes know this process, unless its data directory is a copy of a node that still runs at
/// the `previous` address.
async fn claim_directory(
    broker: &Broker,
    previous: Option<Address>,
    last_epoch: Option<i64>,
) -> Result<(), StartError> {
    let left = previous.filter(|left| Some(left) != broker.peers.own().get().as_ref());
    if let Some(left) = &left {
        copies::check(&broker.peers, left).await?;
    }
    let quorum = broker.controller.quorum();
    broker.peers.release(Directory {
        id: quorum.key().dir,
        epoch_before_move: left.and(last_epoch),
        generation: quorum.generation(),
    });
    Ok(())
}
