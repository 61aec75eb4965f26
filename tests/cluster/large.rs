//! What a large or busy cluster needs from its quorum. `benches/scale` measures it with 120 nodes.

use std::collections::BTreeSet;
use std::net::TcpListener;

use crate::support::cluster::Cluster;
use crate::support::process::Launch;

#[test]
fn nodes_join_at_once_and_leave_each_other_alone_without_a_controller() {
    let launch = Launch::default().in_memory().on_own_port();
    let mut cluster = Cluster::of(launch.clone().start());
    let joining = launch.joining(cluster.nodes[0].address());
    let others = (0..11).map(|_| joining.clone().begin());
    cluster.nodes.extend(others);
    for node in &mut cluster.nodes[1..] {
        node.wait_until_it_serves();
    }
    cluster.wait_for_members();
    let quorum = cluster.wait_for("the quorum", || cluster.quorum());
    let voters = quorum.current_voters.iter().map(|it| it.replica_id.0);
    let voters: BTreeSet<i32> = voters.collect();
    let other = (1..=12).rfind(|id| !voters.contains(id)).unwrap();
    let lost = voters.into_iter().chain([other]);
    let lost = lost.map(|id| cluster.wait_for("a node", || cluster.node_of(id)));
    let lost: Vec<usize> = lost.collect();
    for node in &lost {
        cluster.nodes[*node].kill();
    }
    let listeners = [lost[2], lost[3]].map(|node| {
        let bind = || TcpListener::bind(cluster.nodes[node].address()).ok();
        let listener = cluster.wait_for("a free port", bind);
        listener.set_nonblocking(true).unwrap();
        listener
    });
    let mut calls = [0, 0];
    cluster.wait_for("calls at the address of a voter", || {
        for (listener, count) in listeners.iter().zip(&mut calls) {
            *count += std::iter::from_fn(|| listener.accept().ok()).count();
        }
        (calls[0] >= 80).then_some(())
    });
    assert!(calls[1] < calls[0] / 3, "{calls:?}");
}

#[test]
fn patient_quorum_keeps_a_paused_controller_and_replaces_a_killed_one() {
    let patient = "controller.quorum.fetch.timeout.ms=600000";
    let mut cluster = Cluster::start(3, &[patient, "broker.session.timeout.ms=5000"]);
    let epoch = |cluster: &Cluster| {
        cluster
            .wait_for("a leader", || cluster.quorum())
            .leader_epoch
    };
    let before = epoch(&cluster);
    cluster.nodes[0].pause();
    // After half of the session, which is longer than the default timeout of the quorum.
    cluster.nodes[1].wait_until_it_says("cannot send heartbeats");
    cluster.nodes[0].resume();
    cluster.create_topic(1, "before", 1, 1);
    assert_eq!(epoch(&cluster), before);
    cluster.nodes.remove(0).kill();
    assert!(epoch(&cluster) > before);
    cluster.create_topic(0, "after", 1, 2);
}
