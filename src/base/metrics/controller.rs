//! Metrics of the cluster and of the state of this broker.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// The broker and the cluster as this node knows them. Only the active controller exports
    /// counts of the cluster, so the values of all nodes can be added.
    area "Controller and cluster";

    /// State of the broker as in Kafka: 1 starting, 2 recovering or fenced, 3 running, 7 stopping.
    pub BROKER_STATE = gauge "kafka_server_kafkaserver_brokerstate" [];

    /// 1 on the active controller, otherwise 0. Without a majority of the voters, no node is active.
    pub ACTIVE_CONTROLLERS = gauge "kafka_controller_kafkacontroller_activecontrollercount" [];

    /// Registered brokers that are alive.
    pub ACTIVE_BROKERS = gauge "kafka_controller_kafkacontroller_activebrokercount" [];

    /// Registered brokers that are fenced: they send no heartbeats or are not ready.
    pub FENCED_BROKERS = gauge "kafka_controller_kafkacontroller_fencedbrokercount" [];

    /// Topics in the cluster.
    pub TOPICS = gauge "kafka_controller_kafkacontroller_globaltopiccount" [];

    /// Partitions in the cluster.
    pub PARTITIONS = gauge "kafka_controller_kafkacontroller_globalpartitioncount" [];

    /// Partitions without a leader, or whose leader cannot open the log.
    pub OFFLINE_PARTITIONS = gauge "kafka_controller_kafkacontroller_offlinepartitionscount" [];

    /// Partitions whose leader is not the preferred replica.
    pub PREFERRED_IMBALANCE = gauge "kafka_controller_kafkacontroller_preferredreplicaimbalancecount" [];

    /// Times that this node, as the active controller, gave a partition another leader.
    pub ELECTIONS = counter "klamm_controller_leader_elections" [];

    /// Unclean leader elections by this node: the new leader may lack records.
    pub UNCLEAN_ELECTIONS = counter "kafka_controller_controllerstats_uncleanleaderelections" [];

    /// Times that this node, as the active controller, fenced a broker. Causes: `ended` (its process
    /// has ended), `timeout` (no heartbeat in time), `request` (it stops).
    pub FENCINGS = counter "klamm_controller_fencings" ["cause"];
}

/// State of a broker with Kafka's numbers (`BrokerState`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i64)]
pub enum BrokerState {
    Starting = 1,
    Recovery = 2,
    Running = 3,
    PendingControlledShutdown = 6,
    ShuttingDown = 7,
}

/// Why a broker was fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FencingCause {
    Ended,
    Timeout,
    Request,
}

/// Counters of decisions, since the start of the process.
#[derive(Debug, Default)]
pub struct ControllerMetrics {
    elections: AtomicU64,
    unclean_elections: AtomicU64,
    fencings: [AtomicU64; 3],
}

impl ControllerMetrics {
    pub fn elected(&self, unclean: bool) {
        self.elections.fetch_add(1, Relaxed);
        self.unclean_elections
            .fetch_add(u64::from(unclean), Relaxed);
    }

    pub fn fenced(&self, cause: FencingCause) {
        self.fencings[cause as usize].fetch_add(1, Relaxed);
    }
}

/// The state of the cluster, from the active controller.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClusterGauges {
    pub active_brokers: usize,
    pub fenced_brokers: usize,
    pub topics: usize,
    pub partitions: usize,
    pub offline_partitions: usize,
    /// Partitions whose leader is not the preferred replica.
    pub not_preferred: usize,
}

impl Samples {
    pub fn broker_state(&mut self, state: BrokerState) {
        self.add(&BROKER_STATE, &[], state as i64);
    }

    /// `cluster` must be `None` unless this node is the active controller.
    pub fn controller(&mut self, cluster: Option<ClusterGauges>) {
        self.add(&ACTIVE_CONTROLLERS, &[], i64::from(cluster.is_some()));
        let cluster = cluster.unwrap_or_default();
        let gauges = [
            (&ACTIVE_BROKERS, cluster.active_brokers),
            (&FENCED_BROKERS, cluster.fenced_brokers),
            (&TOPICS, cluster.topics),
            (&PARTITIONS, cluster.partitions),
            (&OFFLINE_PARTITIONS, cluster.offline_partitions),
            (&PREFERRED_IMBALANCE, cluster.not_preferred),
        ];
        for (metric, value) in gauges {
            self.add(metric, &[], value);
        }
    }

    pub fn decisions(&mut self, counted: &ControllerMetrics) {
        self.add(&ELECTIONS, &[], counted.elections.load(Relaxed));
        let unclean = counted.unclean_elections.load(Relaxed);
        self.add(&UNCLEAN_ELECTIONS, &[], unclean);
        for (cause, count) in ["ended", "timeout", "request"]
            .iter()
            .zip(&counted.fencings)
        {
            self.add(&FENCINGS, &[(*cause).into()], count.load(Relaxed));
        }
    }
}
