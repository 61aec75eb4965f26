//! Commands that operate a cluster of several nodes.

use serde_json::{Value, json};

use crate::cli::terminal::Terminal;
use crate::support::cluster::Cluster;

/// The node ids in a JSON field of each node.
fn nodes_with(status: &Value, field: &str, value: Value) -> Vec<i64> {
    let nodes = status["nodes"].as_array().expect("there are nodes");
    let with = nodes.iter().filter(|node| node[field] == value);
    with.map(|node| node["id"].as_i64().unwrap()).collect()
}

#[test]
fn one_replica_becomes_three_and_nodes_can_be_replaced() {
    let mut cluster = Cluster::start(3, &[]);
    let at = Terminal::of(cluster.bootstrap());
    at.ok("topic create orders -p 2 -r 1");
    at.ok_with("a\nb\nc\n", "produce orders");

    let status = at.json("cluster status");
    let step = status["next_step"].as_str().unwrap();
    assert!(step.contains("klamm topic replicate orders -r 3"), "{step}");
    let mut nodes = status["nodes"].as_array().unwrap().iter();
    let leader = &nodes.find(|it| it["stops_with_it"] != json!([])).unwrap()["id"];
    let reason = "no other replica in sync: orders-";
    let question = format!("cluster status --can-fail {leader}");
    at.fails(1, &question, &[reason]);
    let answer = at.ok(&format!("cluster status --can-stop {leader}"));
    assert!(answer.contains(reason), "{answer}");

    at.fails(
        1,
        "topic replicate orders -r 4",
        &["there are 3", "cluster token"],
    );
    let planned = at.json("topic replicate orders -r 3 --dry-run");
    assert_eq!(
        planned["partitions"][0]["replicas"]
            .as_array()
            .unwrap()
            .len(),
        3
    );
    let answer = at.ok("topic replicate orders -r 3");
    assert!(
        answer.contains("2 partitions now have 3 replicas"),
        "{answer}"
    );
    assert!(
        answer.contains("min.insync.replicas is now 2 for orders"),
        "{answer}"
    );
    at.fails(1, "topic replicate orders --cancel", &["no replicas"]);
    at.ok(&question);

    let leaving = leader.as_i64().unwrap() as i32;
    let remove = format!("cluster remove {leaving}");
    at.fails(
        1,
        &remove,
        &["have 3 replicas, but only 2 other nodes are running"],
    );
    cluster.add();
    cluster.wait_for_members();
    std::thread::scope(|scope| {
        let removing = scope.spawn(|| at.ok(&remove));
        cluster.wait_for("the replicas have moved", || {
            let partitions = cluster.partitions("orders")?;
            let is_empty = partitions
                .iter()
                .all(|p| !p.replica_nodes.contains(&leaving.into()));
            is_empty.then_some(())
        });
        let node = cluster.node_of(leaving).expect("it is still running");
        cluster.nodes[node].stop();
        let answer = removing.join().unwrap();
        assert!(
            answer.contains(&format!("Removed node {leaving}")),
            "{answer}"
        );
    });
    let status = at.json("cluster status");
    assert_eq!(nodes_with(&status, "id", json!(leaving)), [0; 0]);
    assert_eq!(
        nodes_with(&status, "state", json!("ok")).len(),
        3,
        "{status}"
    );
    let records = at.ok("consume orders --from-beginning --exit-at-end");
    assert_eq!(records.lines().count(), 3, "{records}");
}

#[test]
fn token_is_told_on_the_machine_of_the_node() {
    let cluster = Cluster::start(1, &[]);
    let at = Terminal::of(cluster.bootstrap());
    let token = at.json("cluster token");
    assert_eq!(token["address"], json!(cluster.bootstrap()));
    assert!(token["secret"].as_str().unwrap().len() >= 16, "{token}");
}

#[test]
fn token_suggests_a_port_above_those_of_all_nodes() {
    let cluster = Cluster::start(3, &[]);
    cluster.wait_for_members();
    let ports = || cluster.nodes.iter().map(|it| it.address().port());
    let at = Terminal::of(format!("127.0.0.1:{}", ports().min().unwrap()));
    let command = at.ok("cluster token");
    let free = format!("--listen 127.0.0.1:{} ", ports().max().unwrap() + 1);
    assert!(command.contains(&free), "{command}");
}
