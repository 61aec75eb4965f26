//! One run of the checker on a new cluster.

use super::analysis::{Report, analyze};
use super::nemesis::{self, Fault};
use super::workload::{Crowd, Run, TOPIC};
use crate::support::cluster::Cluster;
use crate::support::process::network::Network;

const SETTINGS: [&str; 7] = [
    "group.consumer.heartbeat.interval.ms=1000",
    "group.consumer.min.heartbeat.interval.ms=1000",
    "group.consumer.session.timeout.ms=6000",
    "group.consumer.min.session.timeout.ms=6000",
    "group.initial.rebalance.delay.ms=0",
    "log.segment.bytes=1MiB",
    "log.roll.ms=1s",
];

const CROWD: Crowd = Crowd {
    producers: 2,
    transactional: 3,
    readers: 2,
    members: 2,
};

/// Asserts that clients see no anomaly during the faults, and that all replicas are equal afterwards.
pub fn check(nodes: usize, network: Option<&Network>, faults: &[Fault], seed: u64) -> Report {
    let mut cluster = match network {
        Some(network) => Cluster::start_on(&network.hosts[..nodes], &SETTINGS),
        None => Cluster::start(nodes, &SETTINGS),
    };
    let run = Run::of(&cluster.nodes, seed);
    run.work(CROWD, |run| {
        nemesis::disturb(run, &mut cluster.nodes, network, faults)
    });
    let report = analyze(&run.recorder.history());
    assert!(
        report.anomalies.is_empty(),
        "seed {seed}: {:?}\n{report:#?}",
        report.classes()
    );
    assert!(
        report.acknowledged > nemesis::MIN_WRITES && report.read > report.acknowledged,
        "seed {seed}: too little was done: {report:?}"
    );
    cluster.wait_until_in_sync(TOPIC, nodes);
    cluster.assert_replicas_are_equal(TOPIC);
    report
}
