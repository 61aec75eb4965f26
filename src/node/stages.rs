//! The stages of a node's start, in the order in which `start.rs` runs them.

use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::timeout;
use tracing::{info, warn};
use uuid::Uuid;

use super::{Machine, StartError, Upkeep, last_start, others};
use klamm_base::config::def::sasl::GROUPS_CLAIM;
use klamm_base::config::protection::DOWNGRADE;
use klamm_base::config::{BrokerConfig, Overrides, Settings, TopicConfig};
use klamm_base::disk::{Disk, GuardedDisk};
use klamm_base::metadata::access::principals::GROUP;
use klamm_base::system::system;
use klamm_base::tasks::{blocking, catching, spawn_vital_thread, step_aside};
use klamm_base::visible::escaped;
use klamm_broker::membership::health;
use klamm_broker::membership::lifecycle::{self, Registration};
use klamm_broker::{Broker, cluster_view::publisher, upkeep::periodic};
use klamm_controller::RunningController;
use klamm_controller::quorum::MetadataChange;
use klamm_network::connection::Address;
use klamm_storage::{FileCache, Log, LogManager, LogManagerConfig, LogSettings};

/// Warns about an unsuitable system, and about configured values that are useless or dangerous.
pub(super) fn warn_about(settings: &Settings, is_temporary_copy: bool) {
    if let Some(warning) = system().warning() {
        warn!("{warning}");
    }
    for (key, value, why) in settings.without_effect() {
        warn!(key, value, "a configured value has no effect: {why}");
    }
    let config = BrokerConfig::of(settings);
    for (key, address) in config.widened_http_addresses() {
        let (name, security) = (&address.name, config.listener(&address.name));
        if !security.is_some_and(|it| it.protocol.has_sasl()) {
            warn!(
                "{key} exposes this node to the network: it has the security configs of listener {name}, which is meant for local clients and requires no password"
            );
        }
    }
    for entry in config.authorizer.misspelled_super_users() {
        warn!(
            entry,
            "an entry of super.users is neither a user nor a group; write User:NAME or Group:NAME, and separate them with semicolons"
        );
    }
    // A temporary copy sets it by itself, and has no later start.
    if config.cluster.security_downgrade_enable && !is_temporary_copy {
        warn!(
            "{DOWNGRADE} is set, so a missing config can leave this node unsecured; remove it after this start"
        );
    }
}

/// Keeps the protection and the cluster secret of a node that has joined, for its next start.
pub(super) fn keep_security(broker: &Broker, disk: &dyn Disk, first_dir: &Path) {
    if broker.protection().has_groups() && !last_start::had_groups(disk, first_dir) {
        log_rules_for_groups(broker);
    }
    if let Some(concern) = health::lack_of_acls(broker) {
        warn!("{} {}", concern.problem, concern.advice);
    }
    last_start::record(disk, first_dir, broker.protection());
    let secret = broker.peers.secret();
    if let Err(error) = secret.replace_outdated() {
        warn!(%error, "cannot write the new cluster secret to the data directory; keep it in the configuration");
    }
    if secret.get().is_some_and(|it| it.previous.is_some()) {
        warn!(
            "this node still accepts the previous cluster secret; remove it when all nodes have the new one"
        );
    }
}

/// Rules for groups may have been stored, or copied from Kafka, long before they had an effect.
fn log_rules_for_groups(broker: &Broker) {
    const LINES: usize = 100;
    let image = broker.metadata.image();
    let acls = image.access().acls().map(|(_, acl)| acl);
    let mut of_groups = acls.filter(|acl| acl.principal.starts_with(GROUP));
    for acl in of_groups.by_ref().take(LINES) {
        let rule = acl.to_string();
        warn!(rule = %escaped(&rule), "{GROUPS_CLAIM} is now set, so this stored ACL takes effect");
    }
    let count = of_groups.count();
    if count > 0 {
        warn!(
            count,
            "more ACLs for groups take effect; `klamm acl list` shows them"
        );
    }
}

/// Locks the data directories and opens all logs, after repairing them if necessary. New directories
/// get `cluster_id`, or the id of a new cluster.
pub(super) fn open_logs(
    machine: &Machine,
    config: &BrokerConfig,
    settings: &Settings,
    data_dirs: &[PathBuf],
    cluster_id: Option<String>,
) -> Result<(LogManager, Vec<Log>), StartError> {
    let options = LogManagerConfig {
        log_dirs: data_dirs.to_vec(),
        node_id: config.node.node_id,
        cluster_id,
        boot_id: machine.boot_id.clone(),
        threads_per_dir: config.log_upkeep.num_recovery_threads_per_data_dir.max(1) as usize,
        open_files: FileCache::capacity_of_process(),
        settings: Arc::new(LogSettings {
            producers: Default::default(),
            transaction_verification: config.transaction.partition_verification_enable.into(),
        }),
    };
    // Topic overrides arrive with the metadata, before any append.
    let topic_config = Arc::new(TopicConfig::resolve(settings, &Overrides::new()));
    let disk =
        Arc::new(GuardedDisk::new(machine.disk.clone(), data_dirs).map_err(StartError::Thread)?);
    let now = machine.clock.wall_ms();
    let opened = step_aside(|| LogManager::open(disk, options, &|_| topic_config.clone(), now))?;
    for loss in opened
        .logs
        .iter()
        .filter_map(|log| log.loss.as_ref().map(|loss| (log.log.partition(), loss)))
    {
        warn!(partition = %loss.0, loss = ?loss.1, "recovery truncated the end of a log");
    }
    Ok((
        opened.manager,
        opened.logs.into_iter().map(|opened| opened.log).collect(),
    ))
}

/// Starts the thread that applies metadata changes on this broker.
pub(super) fn follow_metadata(
    broker: &Arc<Broker>,
    incarnation_id: Uuid,
    changes: UnboundedReceiver<MetadataChange>,
) -> Result<JoinHandle<()>, StartError> {
    let broker = broker.clone();
    // The coordinators spawn their shards as tasks on the node's runtime from this thread.
    let runtime = tokio::runtime::Handle::current();
    let follow = move || {
        let _on_runtime = runtime.enter();
        publisher::run(&broker, incarnation_id, changes)
    };
    spawn_vital_thread("metadata-publisher", follow).map_err(StartError::Thread)
}

/// Registers the broker and waits until it is unfenced. Returns its epoch. A member of a cluster
/// looks for the other nodes at `places` in the meantime, and waits for them without a limit.
pub(super) async fn join(
    broker: &Arc<Broker>,
    config: &BrokerConfig,
    registration: &Registration,
    places: Option<&[Address]>,
) -> Result<i64, StartError> {
    let joining = lifecycle::join(broker, registration);
    let Some(places) = places else {
        let limit = config.replication.initial_broker_registration_timeout_ms;
        let limit = Duration::from_millis(limit.max(1) as u64);
        let joined = timeout(limit, joining).await;
        return Ok(joined.map_err(|_| StartError::JoinTimeout(limit))??);
    };
    tokio::select! {
        joined = joining => Ok(joined?),
        rejection = broker.peers.rejected(|_| true) => Err(rejection.into()),
        _ = others::find(broker, places) => unreachable!("it has no end"),
    }
}

/// The broker epoch that the logs keep. They are as complete as they were, but the controller forgets
/// the previous epoch when it unfences the broker.
pub(super) fn epoch_after_failed_start(broker: &Broker, previous: i64) -> i64 {
    let image = broker.controller.image();
    let own = image.broker(broker.id);
    let own = own.filter(|own| own.incarnation_id == broker.peers.process_id() && !own.fenced);
    own.map_or(previous, |own| own.epoch)
}

/// Stops the controller and the threads, and closes the logs. All tasks must have ended.
pub(super) async fn close(
    broker: Arc<Broker>,
    controller: Option<RunningController>,
    threads: [Option<JoinHandle<()>>; 2],
    epoch: i64,
) {
    if let Some(controller) = controller
        && let Err(error) = controller.stop().await
    {
        warn!(%error, "the controller did not stop cleanly");
    }
    let closing = catching(blocking(move || {
        // After the controller has stopped, the publisher ends when it has applied all decisions.
        for thread in threads.into_iter().flatten() {
            let _ = thread.join();
        }
        broker.groups.shutdown();
        broker.transactions.coordinator.shutdown();
        broker.shares.shutdown();
        broker.report_all_given_up();
        broker.events().close();
        if let Some(Err(error)) = broker.audit.as_ref().map(|it| it.close()) {
            warn!(%error, "cannot write the last records of the audit log");
        }
        broker.replicas.close(epoch)
    }));
    match closing.await {
        Ok(true) => info!("all logs are closed"),
        Ok(false) => warn!("some logs were not closed cleanly; the next start checks them"),
        Err(error) => warn!(%error, "closing the logs failed"),
    }
}

/// Starts the thread for retention, checkpoints and other regular work.
pub(super) fn start_upkeep(broker: &Arc<Broker>) -> Result<Upkeep, StartError> {
    let (stop, stopped) = mpsc::channel();
    let broker = broker.clone();
    // This thread spawns tasks, too, when it creates partitions that had no disk space before.
    let runtime = tokio::runtime::Handle::current();
    let run = move || {
        let _on_runtime = runtime.enter();
        periodic::run(&broker, &stopped)
    };
    let thread = spawn_vital_thread("log-upkeep", run).map_err(StartError::Thread)?;
    Ok(Upkeep {
        stop,
        thread: Some(thread),
    })
}
