//! Data directories of commit 3c3aa91 open with everything in them. `3c3aa91/make` wrote the
//! fixtures with that commit's binary, and describes them.

use super::{
    SHORT_WAIT, elect_unclean_as_advised, klamm, lines, login, prints_the_same, reads, start,
    unpack, wait_for_conversion, wait_for_running_replicas, wait_for_upgrade,
};
use crate::cli::terminal::Terminal;
use crate::support::cluster::Cluster;
use crate::support::process::Launch;

#[test]
fn cluster_keeps_its_groups_and_hides_aborted_records_despite_a_wrong_index() {
    let dir = unpack("3c3aa91/cluster.tar.gz");
    let node = |id: &str| Launch::default().on_own_port().data(dir.path().join(id));
    let mut cluster = Cluster::of(node("1").begin());
    let first = cluster.nodes[0].address();
    let others = ["2", "3"].map(|id| node(id).joining(first).begin());
    cluster.nodes.extend(others);
    for node in &mut cluster.nodes {
        node.wait_until_it_serves();
    }
    cluster.wait_for_members();
    cluster.wait_until_in_sync("payments", 3);
    prints_the_same(&cluster.nodes[0], "3c3aa91", "cluster", "");
    // Whichever eligible replica returned first is the leader now.
    cluster.wait_for("the preferred leader", || {
        klamm(Some(&cluster.nodes[0]), "cluster elect");
        (cluster.leader("payments", 0) == 0).then_some(())
    });
    cluster.nodes[0].stop();
    assert_eq!(cluster.leader_besides("payments", 0, Some(0)), 2);
    let consume = "consume payments --from-beginning -e --isolation-level read-committed";
    let read = reads(&cluster.nodes[2], consume);
    assert!(read == "committed\n", "{} records", read.lines().count());
}

#[test]
fn stopped_cluster_continues_without_the_node_that_stopped_last() {
    let dir = unpack("3c3aa91/cluster.tar.gz");
    let cluster = start(&dir, &[("2", SHORT_WAIT), ("3", SHORT_WAIT)]);
    wait_for_conversion(&cluster);
    wait_for_running_replicas(&cluster, "payments");
    let at = Terminal::of(cluster.bootstrap());
    at.ok_with("later\n", "produce payments --acks all");
    let read = at.ok("consume payments --from-beginning -e --isolation-level read-committed");
    assert!(
        read == "committed\nlater\n",
        "{} records",
        read.lines().count()
    );
}

fn assert_has_the_orders(cluster: &Cluster) {
    for topic in ["orders", "__consumer_offsets"] {
        wait_for_running_replicas(cluster, topic);
    }
    prints_the_same(&cluster.nodes[0], "3c3aa91", "killed", "");
    let at = Terminal::of(cluster.bootstrap());
    for partition in [0, 1] {
        at.ok_with("20\n", &format!("produce orders -p {partition} --acks all"));
        let read = at.ok(&format!(
            "consume orders -p {partition} --from-beginning -e"
        ));
        assert_eq!(read, lines(0..21, 0));
    }
}

#[test]
fn killed_cluster_elects_its_leaders_when_all_nodes_are_back() {
    let dir = unpack("3c3aa91/killed.tar.gz");
    let cluster = start(&dir, &[("1", &[]), ("2", &[]), ("3", &[])]);
    wait_for_upgrade(&cluster);
    assert_has_the_orders(&cluster);
}

/// The logs of release 0.2 cannot prove that they are complete, so the missing node may have better ones.
#[test]
fn killed_cluster_without_one_node_continues_after_an_unclean_election() {
    let dir = unpack("3c3aa91/killed.tar.gz");
    let cluster = start(&dir, &[("1", &[]), ("2", &[])]);
    wait_for_conversion(&cluster);
    elect_unclean_as_advised(&cluster);
    assert_has_the_orders(&cluster);
}

#[test]
fn records_return_from_the_journal() {
    let dir = unpack("3c3aa91/journal.tar.gz");
    let broker = Launch::default().data(dir.path().join("1")).start();
    broker.wait_until_it_says("completed a log from the journal");
    prints_the_same(&broker, "3c3aa91", "journal", "");
    let read = reads(&broker, "consume events -p 5 --from-beginning -e");
    let expected = (0..).map(|n| format!("event {n}"));
    assert!(read.lines().count() > 20 && read.lines().zip(expected).all(|(a, b)| a == b));
}

#[test]
fn secured_node_keeps_its_users_rules_and_quotas() {
    let dir = unpack("3c3aa91/secure.tar.gz");
    let broker = Launch::default().data(dir.path().join("1")).start();
    prints_the_same(&broker, "3c3aa91", "secure", &login(&dir, "admin", None));
    let alice = login(&dir, "alice", Some("alice-secret"));
    let read = reads(
        &broker,
        &format!("consume orders --from-beginning -e {alice}"),
    );
    assert_eq!(read, "order\n");
}
