//! `klamm cluster events` and `status` while nodes fail.

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::process::BrokerProcess;

fn events(cluster: &Cluster, options: &str) -> Value {
    serde_json::from_str(&cluster.runs(&format!("cluster events --output json{options}"))).unwrap()
}

/// Waits until a line has all of these words.
fn wait_for_event(cluster: &Cluster, options: &str, words: &[&str]) {
    cluster.wait_for(&format!("an event with {words:?}"), || {
        let text = cluster.runs(&format!("cluster events --since 1h{options}"));
        let mut lines = text.lines();
        lines
            .any(|line| words.iter().all(|it| line.contains(it)))
            .then_some(())
    });
}

#[test]
fn events_outlive_their_controller_and_need_no_new_one() {
    let mut cluster = Cluster::start(3, &[]);
    let first = cluster.quorum().unwrap().leader_id.0;
    let controller = cluster.node_of(first).unwrap();
    let other = (controller + 1) % 3;
    let at_other = cluster.nodes[other].bootstrap();
    let brokers = cluster.runs(&format!("cluster brokers -b {at_other} --output json"));
    let brokers: Vec<Value> = serde_json::from_str(&brokers).unwrap();
    assert!(
        brokers
            .iter()
            .all(|it| it["controller"] == (it["id"] == first)),
        "{brokers:?}"
    );

    // The request is forwarded.
    cluster.create_topic(other, "orders", 6, 3);
    let created = [
        "orders: The topic was created",
        "By User:ANONYMOUS from 127.0.0.1",
    ];
    wait_for_event(&cluster, " --topic orders", &created);
    cluster.wait_for("copies on all nodes", || {
        let has_copy = |node: &BrokerProcess| {
            let file = std::fs::read_to_string(node.data().join("events.jsonl"));
            file.is_ok_and(|text| text.contains("orders"))
        };
        cluster.nodes.iter().all(has_copy).then_some(())
    });
    let kinds = events(&cluster, " --topic orders")["events"].clone();
    assert_eq!(
        kinds.as_array().unwrap().len(),
        1,
        "copies are shown once: {kinds}"
    );

    wait_for_event(
        &cluster,
        "",
        &["The voters changed from [1] to [1, 2, 3], because"],
    );
    cluster.runs(&format!("cluster drain {first}"));
    wait_for_event(
        &cluster,
        "",
        &[&format!("Node {first} was drained"), "By User:ANONYMOUS"],
    );
    cluster.runs(&format!("cluster resume {first}"));
    wait_for_event(
        &cluster,
        " --topic orders",
        &["A hand-over", "a node was resumed"],
    );
    wait_for_event(
        &cluster,
        " --topic orders",
        &["The leader changed", "the preferred replica has caught up"],
    );

    cluster.nodes[controller].kill();
    let ended = format!("because the process of node {first} has ended");
    let of_node = format!(" --node {first}");
    wait_for_event(&cluster, &of_node, &["was fenced", &ended]);
    wait_for_event(
        &cluster,
        &of_node,
        &["became the active controller", "lost contact"],
    );
    wait_for_event(&cluster, " --topic orders", &["The leader changed", &ended]);
    wait_for_event(&cluster, " --topic orders", &created);
    assert_eq!(
        events(&cluster, "")["missing_nodes"],
        Value::from(vec![first])
    );
    cluster.wait_for_status("node_down");
    assert_eq!(
        cluster.klamm(&["cluster", "status"], "").status.code(),
        Some(1)
    );

    // The last node has no majority, first while it runs and then after a restart.
    let last = (controller + 2) % 3;
    cluster.wait_for("the fencing on the last node", || {
        let file = std::fs::read_to_string(cluster.nodes[last].data().join("events.jsonl"));
        file.unwrap().contains("node_fenced").then_some(())
    });
    cluster.nodes[other].kill();
    wait_for_event(&cluster, &of_node, &["was fenced", &ended]);
    cluster.nodes[last].kill();
    cluster.nodes[last].begin_again();
    cluster.wait_for("the events of a node that waits for its cluster", || {
        let output = cluster.klamm(&["cluster", "events", "--timeout", "1"], "");
        String::from_utf8(output.stdout)
            .unwrap()
            .contains(&ended)
            .then_some(())
    });
}
