//! A running broker. [`api`] answers requests, and its handlers use the parts of [`Broker`]. The other
//! folders keep these parts up to date in the background.

pub mod access;
pub mod api;
pub mod bucket;
pub mod client_metrics;
pub mod cluster_view;
pub mod delivery;
pub mod doctor;
pub mod epoch_search;
pub mod front;
pub mod links;
pub mod member_memory;
pub mod membership;
pub mod replication;
pub mod request_memory;
pub mod response_memory;
pub mod restores;
pub mod transactions;
pub mod trash;
pub mod unread;
pub mod upkeep;

use std::sync::Arc;

use arc_swap::Guard;
use parking_lot::Mutex;
use uuid::Uuid;

use self::access::Access;
use self::client_metrics::ClientMetrics;
use self::membership::Membership;
use self::replication::Replication;
use self::response_memory::ResponseMemory;
use self::transactions::Transactions;
use crate::cluster_view::current_config::Effective;
use crate::cluster_view::endpoints::Endpoints;
use crate::cluster_view::failovers::Failovers;
use crate::cluster_view::first_topics::FirstTopic;
use crate::cluster_view::metadata_cache::MetadataCache;
use crate::delivery::Shares;
use klamm_base::audit::AuditLog;
use klamm_base::concerns::Concerns;
use klamm_base::config::BrokerConfig;
use klamm_base::events::Events;
use klamm_base::ids::BrokerId;
use klamm_base::logging::Logging;
use klamm_base::metrics::Metrics;
use klamm_base::nearby::Nearby;
use klamm_base::tasks::Restarter;
use klamm_base::time::Clock;
use klamm_controller::ControllerHandle;
use klamm_coordinator::group::coordinator::GroupCoordinator;
use klamm_network::peer::Peers;
use klamm_network::quota::Quotas;
use klamm_network::security::sasl::Authentication;
use klamm_network::security::sasl::sign_on::SignOn;
use klamm_replica::fetch_session::FetchSessionCache;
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
    /// Locked while metadata is applied on this broker.
    pub publishing: Mutex<()>,
    pub failovers: Mutex<Failovers>,
    /// The topics of `klamm serve --topic` that have not existed since the start.
    pub first_topics: Mutex<Vec<FirstTopic>>,

    /// The other nodes of the cluster.
    pub peers: Arc<Peers>,
    pub controller: ControllerHandle,
    pub membership: Membership,

    /// What logins of clients share.
    pub authentication: Authentication,
    pub sign_on: SignOn,
    /// The addresses that need no authentication.
    pub nearby: Nearby,
    /// `None` if it is off.
    pub audit: Option<Arc<AuditLog>>,
    /// What clients may do.
    pub access: Access,
    /// How much clients may use.
    pub quotas: Quotas,
    pub client_metrics: Mutex<ClientMetrics>,
    pub connections: Arc<api::connections::Connections>,

    pub replicas: ReplicaManager,
    pub replication: Replication,
    pub cleaner: LogCleaner,
    pub fetch_sessions: FetchSessionCache,
    pub request_memory: Arc<request_memory::RequestMemory>,
    pub member_memory: Arc<member_memory::MemberMemory>,
    pub response_memory: ResponseMemory,

    pub groups: GroupCoordinator,
    pub shares: Shares,
    pub transactions: Transactions,

    pub doctor: doctor::Doctor,
    pub holds: unread::Holds,
    pub front: front::Front,
    pub epoch_searches: Mutex<epoch_search::EpochSearches>,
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

    /// For tasks that begin again after a panic.
    pub fn restarter(&self) -> Restarter {
        self.peers.restarter()
    }

    /// The record of what this node has done and seen.
    pub fn events(&self) -> &Events {
        self.peers.events()
    }

    /// The epoch of this broker's registration, as far as it knows; −1 without one.
    pub fn registered_epoch(&self) -> i64 {
        self.metadata
            .image()
            .broker(self.id)
            .map_or(-1, |own| own.epoch)
    }

    /// A random number, for ids that must be unique and not predictable.
    pub fn random_i32(&self) -> i32 {
        Uuid::new_v4().as_fields().0 as i32
    }
}
