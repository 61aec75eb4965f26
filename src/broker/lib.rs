//! A running broker. [`server`] receives requests, [`api`] answers them, and its handlers use the parts
//! of [`Broker`]. The other folders keep these parts up to date in the background.

pub mod access;
pub mod api;
pub mod client_metrics;
pub mod cluster_view;
pub mod delivery;
pub mod membership;
pub mod replication;
pub mod server;
pub mod transactions;
pub mod upkeep;

use std::sync::Arc;

use arc_swap::Guard;
use parking_lot::Mutex;
use uuid::Uuid;

use self::access::Access;
use self::client_metrics::ClientMetrics;
use self::transactions::remote::RemoteCoordinators;
use crate::cluster_view::current_config::Effective;
use crate::cluster_view::endpoints::Endpoints;
use crate::cluster_view::failovers::Failovers;
use crate::cluster_view::metadata_cache::MetadataCache;
use crate::delivery::Shares;
use crate::membership::agreement::Agreement;
use crate::membership::joined::Joined;
use crate::replication::following::Replication;
use crate::replication::repair::Repair;
use crate::transactions::markers::remote::RemoteMarkers;
use crate::transactions::producer_ids::ProducerIds;
use klamm_base::concerns::Concerns;
use klamm_base::config::BrokerConfig;
use klamm_base::ids::BrokerId;
use klamm_base::logging::Logging;
use klamm_base::metrics::Metrics;
use klamm_base::time::{Clock, Mono};
use klamm_controller::ControllerHandle;
use klamm_coordinator::group::coordinator::GroupCoordinator;
use klamm_coordinator::transaction::coordinator::TransactionCoordinator;
use klamm_network::peer::Peers;
use klamm_network::quota::Quotas;
use klamm_network::security::sasl::Authentication;
use klamm_replica::fetch_follower::FollowerSessions;
use klamm_replica::fetch_session::FetchSessionCache;
use klamm_replica::isr_changes::IsrChanges;
use klamm_replica::manager::ReplicaManager;
use klamm_storage::cleaner::LogCleaner;

pub struct Broker {
    pub id: BrokerId,
    pub clock: Clock,
    pub metrics: Arc<Metrics>,
    /// The log levels of this process, if this broker may change them.
    pub logging: Option<Arc<Logging>>,
    pub effective: Arc<Effective>,
    pub endpoints: Endpoints,
    pub metadata: MetadataCache,
    /// The other nodes of the cluster.
    pub peers: Arc<Peers>,
    /// What logins of clients share.
    pub authentication: Authentication,
    /// What clients may do.
    pub access: Access,
    /// How much clients may use.
    pub quotas: Quotas,
    pub controller: ControllerHandle,
    pub replicas: ReplicaManager,
    pub replication: Replication,
    pub repair: Repair,
    pub agreement: Agreement,
    pub failovers: Mutex<Failovers>,
    pub cleaner: LogCleaner,
    pub fetch_sessions: Mutex<FetchSessionCache>,
    pub follower_sessions: FollowerSessions,
    pub isr_changes: IsrChanges,
    pub producer_ids: ProducerIds,
    pub groups: GroupCoordinator,
    pub shares: Shares,
    pub client_metrics: Mutex<ClientMetrics>,
    pub transactions: TransactionCoordinator,
    /// Transaction coordinators on other nodes.
    pub remote_coordinators: RemoteCoordinators,
    pub remote_markers: RemoteMarkers,
    /// Locked while metadata is applied on this broker.
    pub following: Mutex<()>,
    /// Whether this broker has applied everything that was decided before it joined. Until then,
    /// something it does not know may exist.
    pub joined: Joined,
    /// The controller does not fence this broker for its silence before this time.
    pub session_until: Mutex<Mono>,
    /// Whether this broker has begun its controlled shutdown. Locked during a heartbeat, so that none
    /// overtakes another.
    pub leaving: tokio::sync::Mutex<bool>,
}

impl Broker {
    /// The current configuration, with dynamic values.
    pub fn config(&self) -> Guard<Arc<BrokerConfig>> {
        self.effective.config()
    }

    /// The problems that this node has found.
    pub fn concerns(&self) -> &Arc<Concerns> {
        self.peers.concerns()
    }

    /// A random number, for ids that must be unique and not predictable.
    pub fn random_i32(&self) -> i32 {
        Uuid::new_v4().as_fields().0 as i32
    }
}
