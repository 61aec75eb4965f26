//! The parts of a running broker that requests use.
//!
//! Contains no decisions: handlers get the parts and call them.

pub mod access;
pub mod agreement;
pub mod background;
pub mod cleaning;
pub mod client_metrics;
pub mod current_config;
pub mod directories;
pub mod endpoints;
mod failovers;
pub mod groups;
pub mod health;
pub mod isr;
mod isolation;
mod joined;
pub mod lifecycle;
pub mod markers;
pub mod metadata_cache;
pub mod node_requests;
pub mod producer_ids;
pub mod publisher;
pub mod repair;
pub mod replication;
pub mod reports;
pub mod share;
pub mod topics;
pub mod transactions;

use std::sync::Arc;

use arc_swap::Guard;
use parking_lot::Mutex;
use uuid::Uuid;

use self::access::Access;
use self::agreement::Agreement;
use self::client_metrics::ClientMetrics;
use self::current_config::Effective;
use self::endpoints::Endpoints;
use self::failovers::Failovers;
use self::joined::Joined;
use self::markers::remote::RemoteMarkers;
use self::metadata_cache::MetadataCache;
use self::producer_ids::ProducerIds;
use self::repair::Repair;
use self::replication::Replication;
use self::share::Shares;
use self::transactions::remote::RemoteCoordinators;
use crate::base::concerns::Concerns;
use crate::base::ids::BrokerId;
use crate::base::logging::Logging;
use crate::base::time::{Clock, Mono};
use crate::config::BrokerConfig;
use crate::controller::ControllerHandle;
use crate::coordinator::group::coordinator::GroupCoordinator;
use crate::coordinator::transaction::coordinator::TransactionCoordinator;
use crate::metrics::Metrics;
use crate::peer::Peers;
use crate::quota::Quotas;
use crate::replica::fetch_follower::FollowerSessions;
use crate::replica::fetch_session::FetchSessionCache;
use crate::replica::isr_changes::IsrChanges;
use crate::replica::manager::ReplicaManager;
use crate::security::sasl::Authentication;
use crate::storage::cleaner::LogCleaner;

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
