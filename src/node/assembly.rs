//! Puts the parts of a broker together.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::base::cluster_clock::ClusterClock;
use crate::base::logging::Logging;
use crate::base::time::Clock;
use crate::broker::Broker;
use crate::broker::access::Access;
use crate::broker::agreement::Agreement;
use crate::broker::current_config::Effective;
use crate::broker::endpoints::Endpoints;
use crate::broker::groups::group_config;
use crate::broker::markers::remote::remote_markers;
use crate::broker::share::Shares;
use crate::broker::transactions::remote::remote_coordinators;
use crate::broker::transactions::transaction_config;
use crate::config::protection::Protection;
use crate::config::{BrokerConfig, Settings};
use crate::controller::ControllerHandle;
use crate::coordinator::group::coordinator::GroupCoordinator;
use crate::coordinator::transaction::coordinator::TransactionCoordinator;
use crate::metrics::Metrics;
use crate::peer::Peers;
use crate::quota::Quotas;
use crate::replica::fetch_session::FetchSessionCache;
use crate::replica::manager::ReplicaManager;
use crate::storage::cleaner::LogCleaner;

#[allow(clippy::too_many_arguments)]
pub(super) fn assemble(
    config: &BrokerConfig,
    settings: Settings,
    clock: Clock,
    metrics: Arc<Metrics>,
    logging: Option<Arc<Logging>>,
    peers: Arc<Peers>,
    controller: ControllerHandle,
    replicas: ReplicaManager,
) -> Arc<Broker> {
    let id = config.node.node_id;
    let session_slots = config.network.max_incremental_fetch_session_cache_slots;
    let cluster_clock = ClusterClock::new(clock.clone());
    let protection = Protection::of(&settings);
    Arc::new(Broker {
        id,
        metrics,
        logging,
        effective: Arc::new(Effective::new(id, settings)),
        endpoints: Endpoints::new(
            id,
            &config.network.advertised_listeners(),
            config.node_listener(),
        ),
        metadata: Default::default(),
        peers,
        authentication: Default::default(),
        access: Access::new(&config.authorizer),
        quotas: Quotas::new(&config.quota),
        controller,
        replicas,
        replication: Default::default(),
        repair: Default::default(),
        agreement: Agreement::new(cluster_clock.clone(), protection),
        cleaner: LogCleaner::new(clock.clone(), config.cleaner.clone()),
        fetch_sessions: Mutex::new(FetchSessionCache::new(session_slots.max(0) as usize)),
        follower_sessions: Default::default(),
        isr_changes: Default::default(),
        producer_ids: Default::default(),
        groups: GroupCoordinator::new(group_config(config), cluster_clock.clone()),
        remote_coordinators: remote_coordinators(),
        remote_markers: remote_markers(),
        shares: Shares::new(config, cluster_clock.clone()),
        client_metrics: Mutex::default(),
        transactions: TransactionCoordinator::new(transaction_config(config, 0), cluster_clock),
        following: Mutex::default(),
        joined: Default::default(),
        failovers: Default::default(),
        session_until: Default::default(),
        leaving: Default::default(),
        clock,
    })
}
