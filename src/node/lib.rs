//! Composes a node: opens the directories, and starts the controller, the broker and its listeners
//! in the order of their dependencies. The stop is in reverse order.
//!
//! Start: bind the listeners → find out who this node is, and join a cluster if necessary → lock and
//! open the logs → start the controller → check that this is no copy of a running node → register
//! the broker, catch up with the metadata, get unfenced → serve.
//!
//! Stop: take a restore point → give all leads to other nodes → accept no new requests → finish pending responses → stop
//! the controller → apply its last decisions → close the logs and mark them clean.
//!
//! Invariant: logs are closed after everything that writes to them has stopped.

mod addresses;
mod advertised;
mod assembly;
mod audit;
mod catching_up;
mod contacts;
mod copies;
mod data_dirs;
mod error;
mod first_topics;
mod identity;
mod joining;
pub mod last_start;
mod launch;
mod listening;
mod machine;

mod observe;
pub mod other_cluster;
mod others;
mod stages;
mod standing;
mod start;
mod unread;
mod unused;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

pub use self::error::{Failure, StartError};
pub use self::launch::Launch;
pub use self::machine::Machine;
pub use self::standing::Standing;
use self::unused::Existing;
use klamm_base::config::Settings;
use klamm_base::metrics::http::Part;
use klamm_base::tasks::{OwnThread, spawn_vital};
use klamm_broker::Broker;
use klamm_broker::membership::leaving;
use klamm_client::Client;
use klamm_controller::RunningController;
use klamm_network::peer::Rejection;
use klamm_tier::Tier;

/// Directory of the metadata log, in the first data directory. Partition directories cannot have
/// this name, because they end in a number.
pub const METADATA_DIR: &str = "metadata";

/// Why a stop does not wait any longer.
const SECOND_SIGNAL: &str = "received a second signal";

/// A running node.
pub struct Node {
    broker: Arc<Broker>,
    epoch: i64,
    listening: listening::Listening,
    http: Option<SocketAddr>,
    data_dirs: Vec<PathBuf>,
    stop: CancellationToken,
    /// Ends only the service of clients.
    stop_serving: CancellationToken,
    tier: Arc<Tier>,
    audit: Option<Arc<audit::Audit>>,
    tasks: TaskTracker,
    controller: Option<RunningController>,
    upkeep: Upkeep,
    _heartbeat_thread: OwnThread,
    publisher: Option<JoinHandle<()>>,
    /// Present if this process has found the data directories empty.
    first_start: Option<Box<(Launch, Existing)>>,
}

struct Upkeep {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Node {
    /// Starts a node on this machine, with the defaults of [`Launch`].
    pub async fn start(settings: Settings) -> Result<Self, StartError> {
        Self::launch(Launch::new(Machine::real(), settings)).await
    }

    /// Starts a node. It serves clients when the future is ready.
    pub fn launch(launch: Launch) -> BoxFuture<'static, Result<Self, StartError>> {
        start::start(launch, None)
    }

    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// A new client with the rights of this node.
    pub fn client(&self) -> Client {
        self.listening.links.client()
    }

    /// Listener names with their bound addresses, one entry per address.
    pub fn listening(&self) -> &[(String, SocketAddr)] {
        &self.listening.listeners
    }

    /// The addresses that serve only the schema registry or the REST proxy.
    pub fn parts(&self) -> &[(Part, SocketAddr)] {
        &self.listening.parts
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

    /// Creates the missing ones of [`Launch::first_topics`]. Returns a sentence for each failure; the node then
    /// keeps trying.
    pub fn create_first_topics(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async {
            let problems = first_topics::create(&self.broker).await;
            if !problems.is_empty() {
                let trying = first_topics::keep_trying(self.broker.clone());
                let trying = self.stop.clone().run_until_cancelled_owned(trying);
                spawn_vital("first-topics", self.tasks.track_future(trying.map(drop)));
            }
            problems
        })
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
        start::start(launch, caller).await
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
        if let Some(audit) = &self.audit {
            audit.before_stop().await;
        }
        if self.controller.is_some() {
            // No other node will upload what clients write from now on.
            if self.broker.peers.is_alone() {
                self.close_connections();
            }
            tokio::select! {
                () = self.tier.before_stop(timeout / 3) => {}
                () = &mut impatient => why = Some(SECOND_SIGNAL),
            }
        }
        let hands_over = self.broker.config().cluster.controlled_shutdown_enable;
        if hands_over && self.controller.is_some() && why.is_none() {
            let signalled = async {
                impatient.as_mut().await;
                why = Some(SECOND_SIGNAL);
            };
            let leaving = leaving::leave(&self.broker, self.epoch, signalled);
            let _ = tokio::time::timeout_at(deadline, leaving).await;
        }
        self.close_connections();
        self.stop.cancel();
        self.tasks.close();
        if why.is_none() {
            why = tokio::select! {
                () = self.tasks.wait() => None,
                () = tokio::time::sleep_until(deadline) => Some("shutdown.timeout.ms has passed"),
                // Responses that wait for other nodes will not be complete.
                () = leaving::no_controller(&self.broker) => Some("the cluster has no active controller"),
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

    /// Share groups learn of the stop first, so that the jobs of these connections do not count as failed.
    fn close_connections(&self) {
        self.broker.shares.begin_shutdown();
        self.stop_serving.cancel();
    }
}

#[cfg(test)]
mod tests;
