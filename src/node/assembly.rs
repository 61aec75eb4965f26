//! Puts the parts of a broker together.

use std::sync::Arc;

use parking_lot::Mutex;

use super::Launch;
use klamm_base::audit::AuditLog;
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::config::protection::Protection;
use klamm_base::config::{BrokerConfig, Settings};
use klamm_base::memory::Share;
use klamm_base::metrics::Metrics;
use klamm_base::nearby::Nearby;
use klamm_broker::Broker;
use klamm_broker::access::Access;
use klamm_broker::cluster_view::current_config::Effective;
use klamm_broker::cluster_view::endpoints::Endpoints;
use klamm_broker::delivery::Shares;
use klamm_broker::member_memory::MemberMemory;
use klamm_broker::membership::Membership;
use klamm_broker::membership::agreement::Agreement;
use klamm_broker::request_memory::RequestMemory;
use klamm_broker::response_memory::ResponseMemory;
use klamm_broker::transactions::Transactions;
use klamm_controller::ControllerHandle;
use klamm_coordinator::group::config::GroupConfig;
use klamm_coordinator::group::coordinator::GroupCoordinator;
use klamm_coordinator::transaction::config::TransactionConfig;
use klamm_coordinator::transaction::coordinator::TransactionCoordinator;
use klamm_network::peer::Peers;
use klamm_network::quota::Quotas;
use klamm_replica::fetch_session::FetchSessionCache;
use klamm_replica::manager::ReplicaManager;
use klamm_storage::cleaner::LogCleaner;

pub(super) fn assemble(
    launch: &Launch,
    config: &BrokerConfig,
    settings: Settings,
    (metrics, audit): (Arc<Metrics>, Option<Arc<AuditLog>>),
    peers: Arc<Peers>,
    controller: ControllerHandle,
    replicas: ReplicaManager,
) -> Arc<Broker> {
    let (id, clock) = (config.node.node_id, launch.machine.clock.clone());
    let session_slots = config.network.max_incremental_fetch_session_cache_slots;
    let cluster_clock = ClusterClock::new(clock.clone());
    let protection = Protection::of(&settings);
    let events = peers.events().clone();
    audit
        .iter()
        .for_each(|log| events.share_resets_with(log.clone()));
    let mut broker = Broker {
        id,
        metrics,
        logging: launch.logging.clone(),
        effective: Arc::new(Effective::new(id, settings)),
        endpoints: Endpoints::new(
            id,
            &config.network.advertised_listeners(),
            config.node_listener(),
        ),
        metadata: Default::default(),
        peers,
        audit,
        sign_on: Default::default(),
        nearby: Nearby::new(&config.network.anonymous_allowed_networks),
        authentication: Default::default(),
        access: Access::new(&config.authorizer),
        quotas: Quotas::new(&config.quota),
        controller,
        replicas,
        replication: Default::default(),
        membership: Membership::new(Agreement::new(cluster_clock.clone(), protection)),
        cleaner: LogCleaner::new(clock.clone(), config.cleaner.clone()),
        member_memory: MemberMemory::of_this_node(),
        request_memory: RequestMemory::new(config.network.request_memory()),
        response_memory: ResponseMemory::new(Share::Responses.bytes()),
        fetch_sessions: FetchSessionCache::new(session_slots.max(0) as usize),
        groups: GroupCoordinator::new(GroupConfig::of(config), cluster_clock.clone(), events),
        shares: Shares::new(config, cluster_clock.clone()),
        client_metrics: Mutex::default(),
        connections: Arc::default(),
        first_topics: Mutex::new(launch.first_topics.clone()),
        transactions: Transactions::new(TransactionCoordinator::new(
            TransactionConfig::of(config, 0),
            cluster_clock,
        )),
        publishing: Mutex::default(),
        failovers: Default::default(),
        doctor: Default::default(),
        holds: Default::default(),
        front: Default::default(),
        epoch_searches: Default::default(),
        clock,
    };
    let restarter = broker.restarter();
    broker.groups.report_panics_to(restarter.clone());
    broker
        .shares
        .coordinator
        .report_panics_to(restarter.clone());
    broker.transactions.coordinator.report_panics_to(restarter);
    Arc::new(broker)
}
