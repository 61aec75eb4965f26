//! Nodes join a node that has data. Its topics, groups and clients keep working.

use std::collections::BTreeSet;

use crate::cluster::load::Load;
use crate::support::cluster::Cluster;

const RECORDS: usize = 2000;

/// Writes so many records that a throttle holds up their copying.
fn create_automatically(cluster: &Cluster, topic: &str) {
    let line = format!("{}\n", "x".repeat(1000));
    let words = ["produce", topic, "--allow-auto-topic-creation"];
    let output = cluster.klamm(&words, &line.repeat(RECORDS));
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn single_node_with_data_grows_to_three() {
    let mut cluster = Cluster::start(1, &[]);
    let mut client = cluster.connect(0);
    client.create_topic("old", &[]);
    for n in 0..100 {
        client.produce("old", &[format!("value {n}").as_bytes()]);
    }
    assert_eq!(client.commit("readers", "old", 42), None);
    cluster.nodes[0].stop();
    cluster.nodes[0].start_again();
    let load = Load::start(&cluster, "old", 1);
    load.wait_for(100);
    cluster.add();
    load.wait_for(100);
    cluster.add();
    cluster.wait_for_members();
    load.wait_for(100);

    for node in 0..3 {
        let committed = cluster.wait_for("the committed offset", || {
            cluster
                .coordinator(node, "readers")
                .committed("readers", "old")
                .ok()
        });
        assert_eq!(committed, 42, "through node {node}");
        let partitions = cluster.partitions("old").unwrap();
        assert_eq!(
            partitions[0].replica_nodes.len(),
            1,
            "the request has chosen one replica"
        );
    }
    cluster.create_topic(2, "new", 1, 3);
    cluster.wait_until_in_sync("new", 3);
    let values = cluster.connect(0).read_from("old", 0, 0);
    let expected = (0..100).map(|n| (n, format!("value {n}").into_bytes()));
    assert!(values.iter().take(100).cloned().eq(expected));
    load.finish_after(&cluster, 100);
}

#[test]
fn topics_without_a_chosen_factor_survive_the_loss_of_the_first_node() {
    let mut cluster = Cluster::start(1, &["reassignment.max.moves.per.node=1"]);
    cluster.runs("topic create orders -p 3 --config min.insync.replicas=2");
    cluster.runs("topic create asked -r 1");
    cluster.runs("topic create kept");
    cluster.runs("topic replicate kept -r 1");
    create_automatically(&cluster, "automatic");
    let load = Load::start(&cluster, "orders", 3);
    load.wait_for_each_partition();
    cluster.add();
    cluster.runs("topic create later");
    let status = cluster.wait_for_status("add a third node");
    assert!(
        status["next_step"]
            .as_str()
            .unwrap()
            .contains("a chosen replication factor")
    );

    // The copies are too slow to end before the controller changes.
    cluster.runs("config alter --broker-defaults --config reassignment.throttled.rate=1");
    cluster.add();
    cluster.wait_for_members();
    cluster.wait_for("a copy", || {
        cluster
            .runs("topic reassign --output json")
            .contains("partition")
            .then_some(())
    });
    load.wait_for_each_partition();
    let controller = cluster.wait_for("a controller", || {
        cluster.node_of(cluster.quorum()?.leader_id.0)
    });
    // The producer knows only the first node, and asks for the others when it reconnects to it.
    for node in BTreeSet::from([0, controller]) {
        cluster.nodes[node].kill();
        cluster.nodes[node].start_again();
        cluster.wait_for_members();
    }
    load.wait_for_each_partition();
    cluster.runs("topic add-partitions later --num 1");
    cluster.runs("config alter --broker-defaults --delete-config reassignment.throttled.rate");
    for topic in ["orders", "automatic", "later"] {
        cluster.wait_until_in_sync(topic, 3);
    }
    for topic in ["asked", "kept"] {
        cluster.wait_until_in_sync(topic, 1);
    }

    cluster.nodes[0].kill();
    load.finish_after(&cluster, 0);
    cluster.wait_for_records("automatic", RECORDS);
}

#[test]
fn rebalance_waits_for_the_growth_and_then_makes_its_plan() {
    let mut cluster = Cluster::start(1, &["reassignment.throttled.rate=1"]);
    cluster.runs("topic create asked -r 1");
    create_automatically(&cluster, "automatic");
    cluster.add();
    cluster.add();
    cluster.wait_for_members();
    cluster.wait_for("a copy on each node", || {
        let mut known = (0..3).map(|node| cluster.metadata_at(node, Some("automatic")));
        known
            .all(|it| it.is_some_and(|it| it.topics[0].partitions[0].replica_nodes.len() == 3))
            .then_some(())
    });
    cluster.runs("cluster rebalance --raise 3 --rate 100MiB");
    cluster.wait_until_in_sync("asked", 3);
    cluster.wait_until_in_sync("automatic", 3);
}
