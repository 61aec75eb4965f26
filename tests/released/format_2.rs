//! Data directories of commit 3c3aa91 open with everything in them. `3c3aa91/make` wrote the
//! fixtures with that commit's binary, and describes them.

use serde_json::Value;

use super::{holds, json, klamm, reads, unpack};
use crate::support::cluster::Cluster;
use crate::support::process::{BrokerProcess, Launch};

/// Asserts that the commands print all that they printed for this fixture.
fn prints_the_same(broker: &BrokerProcess, fixture: &str, login: &str) {
    let contents = json("3c3aa91/contents.json");
    for (command, then) in contents[fixture].as_object().unwrap() {
        let now = reads(broker, format!("{command} --output json {login}").trim());
        holds(&serde_json::from_str::<Value>(&now).unwrap(), then, command);
    }
}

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
    prints_the_same(&cluster.nodes[0], "cluster", "");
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
fn records_return_from_the_journal() {
    let dir = unpack("3c3aa91/journal.tar.gz");
    let broker = Launch::default().data(dir.path().join("1")).start();
    broker.wait_until_it_says("completed a log from the journal");
    prints_the_same(&broker, "journal", "");
    let read = reads(&broker, "consume events -p 5 --from-beginning -e");
    let expected = (0..).map(|n| format!("event {n}"));
    assert!(read.lines().count() > 20 && read.lines().zip(expected).all(|(a, b)| a == b));
}

#[test]
fn secured_node_keeps_its_users_rules_and_quotas() {
    let dir = unpack("3c3aa91/secure.tar.gz");
    let (data, password) = (dir.path().join("1"), dir.path().join("password"));
    let broker = Launch::default().data(&data).start();
    let login = |user: &str, secret: &str| {
        std::fs::write(&password, secret).unwrap();
        let (password, ca) = (password.display(), data.join("security/ca.pem"));
        format!(
            "--user {user} --password-file {password} --ca {}",
            ca.display()
        )
    };
    let client = std::fs::read_to_string(data.join("security/librdkafka.properties")).unwrap();
    let admin = client
        .lines()
        .find_map(|line| line.strip_prefix("sasl.password="));
    prints_the_same(&broker, "secure", &login("admin", admin.unwrap()));
    let alice = login("alice", "alice-secret");
    let read = reads(
        &broker,
        &format!("consume orders --from-beginning -e {alice}"),
    );
    assert_eq!(read, "order\n");
}
