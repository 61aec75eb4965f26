//! Starts and stops the controller.
//!
//! It runs on its own thread with a small runtime. There it can block on the disk without delaying
//! other tasks, and its own steps need no switch between threads.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use uuid::Uuid;

use super::driver::Driver;
use super::handle::ControllerHandle;
use super::mailbox::mailbox;
use crate::quorum::{
    MetadataChange, MetadataQuorum, QuorumError, QuorumOptions, Start, Timeouts, VoterNode,
};
use klamm_base::config::{BrokerConfig, Settings};
use klamm_base::disk::Disk;
use klamm_base::metadata::MetadataRecord;
use klamm_base::metrics::controller::ControllerMetrics;
use klamm_base::tasks::spawn_vital_thread;
use klamm_base::time::{Clock, millis};
use klamm_network::peer::Peers;

#[derive(Clone)]
pub struct ControllerOptions {
    /// The settings at startup. Dynamic values come from the metadata.
    pub settings: Arc<Settings>,
    /// The cluster id for a new cluster; must be the id in the log directories of this node.
    pub cluster_id: Uuid,
    /// Written when this node creates a new cluster, for example its first user.
    pub first_records: Vec<MetadataRecord>,
    /// Directory of the metadata log. Must not contain anything else.
    pub dir: PathBuf,
    /// A log directory of this node ignores case, so new topic names must differ in more than that.
    pub ignores_case: bool,
    /// The endpoints at which other controllers reach this one.
    pub node: VoterNode,
    pub peers: Arc<Peers>,
    /// What to do with an empty directory.
    pub start: Start,
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub max_bytes_between_snapshots: u64,
    /// `metadata.log.max.snapshot.interval.ms`
    pub max_snapshot_interval: Duration,
}

/// A running controller. Dropping this without [`stop`](RunningController::stop) also stops the
/// controller, but does not wait for it.
pub struct StartedController {
    pub handle: ControllerHandle,
    /// Every change of this node's metadata, in order and without gaps. The first one starts from
    /// an empty image.
    pub changes: mpsc::UnboundedReceiver<MetadataChange>,
    pub running: RunningController,
}

/// The controller's thread.
pub struct RunningController {
    stop: watch::Sender<()>,
    ended: oneshot::Receiver<Result<(), QuorumError>>,
}

impl RunningController {
    /// Finishes the current round, unless the other voters delay it, and closes the log.
    pub async fn stop(self) -> Result<(), QuorumError> {
        drop(self.stop);
        self.ended
            .await
            .unwrap_or_else(|_| Err(QuorumError::Stopped("its thread has panicked".into())))
    }

    /// Waits until the controller fails. The node cannot continue without a controller.
    pub async fn failed(&mut self) -> QuorumError {
        match (&mut self.ended).await {
            Ok(Err(error)) => error,
            Ok(Ok(())) => QuorumError::Stopped("it was stopped".into()),
            Err(_) => QuorumError::Stopped("its thread has panicked".into()),
        }
    }
}

/// Opens the metadata log and starts the controller. Returns when the log is open. Requests wait
/// until a controller is active.
pub async fn start(
    options: ControllerOptions,
    disk: Arc<dyn Disk>,
    clock: Clock,
) -> Result<StartedController, QuorumError> {
    let (post, mailbox) = mailbox();
    let (disconnect, disconnected) = mpsc::unbounded_channel();
    let (stop, stopped) = watch::channel(());
    let (opened, is_open) = oneshot::channel();
    let (end, ended) = oneshot::channel();
    let config = BrokerConfig::of(&options.settings);
    let id = config.node.node_id;
    let log_dirs = config.node.data_dirs().iter().map(PathBuf::from).collect();
    let disk_timeout = millis(config.replication.disk_timeout_ms);
    let timeouts = Timeouts::of(&config.cluster);
    let listener = config
        .network
        .listeners()
        .into_iter()
        .nth(config.node_listener());
    let listener = listener.map(|it| it.name).unwrap_or_default();
    let peers = options.peers.clone();
    let metrics = Arc::new(ControllerMetrics::default());
    let counted = metrics.clone();
    let run = async move {
        let quorum_options = QuorumOptions {
            node_id: id,
            peers: options.peers.clone(),
            start: options.start,
            dir: options.dir,
            log_dirs,
            disk_timeout,
            timeouts,
            listener,
            node: options.node,
            max_bytes_between_snapshots: options.max_bytes_between_snapshots,
            max_snapshot_interval: options.max_snapshot_interval,
        };
        let quorum = match MetadataQuorum::open(disk, quorum_options, clock.mono()).await {
            Ok(quorum) => quorum,
            Err(error) => return drop(opened.send(Err(error))),
        };
        let port = quorum.port();
        let (images, changes) = quorum.publish();
        if opened.send(Ok((port.clone(), images, changes))).is_ok() {
            let driver = Driver {
                quorum,
                leaders: port.leaders(),
                peers: options.peers,
                settings: options.settings,
                cluster_id: options.cluster_id,
                ignores_case: options.ignores_case,
                first_records: options.first_records,
                clock,
                mailbox,
                metrics: counted,
                disconnected,
                stop: stopped,
            };
            let _ = end.send(driver.run().await);
        }
    };
    let io = |source| QuorumError::Io {
        op: "start a thread for",
        path: "the controller".into(),
        source,
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(io)?;
    spawn_vital_thread("controller", move || runtime.block_on(run)).map_err(io)?;
    let (quorum, images, changes) = is_open
        .await
        .map_err(|_| QuorumError::Stopped("its thread has panicked".into()))??;
    Ok(StartedController {
        handle: ControllerHandle::new(id, post, disconnect, images, quorum, peers, metrics),
        changes,
        running: RunningController { stop, ended },
    })
}
