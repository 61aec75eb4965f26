//! Several nodes that serve one registry.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Instant;

use serde_json::json;

use super::*;
use crate::support::cluster::Cluster;
use crate::support::node::DEADLINE;

const TOPIC: &str = "_schemas";

fn clients(cluster: &Cluster) -> Vec<Http> {
    cluster
        .nodes
        .iter()
        .map(|it| Http::to(it.address()))
        .collect()
}

/// Tries the nodes in turn, as a serializer does. Returns the id.
fn register_anywhere(nodes: &[Http], first: usize, subject: &str, body: &Value) -> i64 {
    let deadline = Instant::now() + DEADLINE;
    let mut attempts = nodes.iter().cycle().skip(first).map(|http| {
        assert!(Instant::now() < deadline, "no node registers {subject}");
        http.try_call("POST", &versions(subject), body).ok()
    });
    let answer = attempts.find_map(|it| it.filter(|it| it.status < 500));
    answer.unwrap().ok()["id"].as_i64().unwrap()
}

#[test]
fn no_id_is_lost_or_given_twice_when_the_leader_is_killed() {
    const EACH: usize = 10;
    let mut cluster = Cluster::start(3, &[]);
    let nodes = clients(&cluster);
    for (at, field) in ["a", "b", "c"].into_iter().enumerate() {
        let other = &nodes[(at + 1) % 3];
        other.get(&versions(field)).error(40401);
        let (id, _) = register(&nodes[at], field, body(&[field]));
        assert_eq!(
            other
                .get(&format!("/subjects/{field}/versions/latest"))
                .ok()["id"],
            id
        );
    }
    cluster.wait_until_in_sync(TOPIC, 3);
    let leader = cluster.leader(TOPIC, 0);

    let acknowledged = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        // Two writers race for each schema, at different nodes.
        for writer in 0..6 {
            let (nodes, acknowledged) = (&nodes, &acknowledged);
            scope.spawn(move || {
                for name in (0..EACH).map(|n| format!("f{}_{n}", writer / 2)) {
                    let id = register_anywhere(nodes, writer, &name, &body(&[&name]));
                    acknowledged.lock().unwrap().push((id, name));
                }
            });
        }
        while acknowledged.lock().unwrap().len() < EACH {
            nodes[leader].get("/subjects").ok();
        }
        cluster.nodes[leader].kill();
    });
    cluster.nodes[leader].start_again();

    let acknowledged = acknowledged.into_inner().unwrap();
    let by_id: BTreeMap<_, _> = acknowledged.iter().cloned().collect();
    assert!(
        by_id.keys().copied().eq(4..4 + 3 * EACH as i64),
        "{by_id:?}"
    );
    for http in &nodes {
        for (id, name) in &acknowledged {
            assert_eq!(
                http.get(&format!("/schemas/ids/{id}/schema")).body,
                record(&[name])
            );
        }
        assert_eq!(
            http.get("/schemas").ok().as_array().unwrap().len(),
            3 + 3 * EACH
        );
    }
}

#[test]
fn known_schemas_stay_readable_without_a_leader() {
    let mut cluster = Cluster::start(3, &["offsets.topic.replication.factor=1"]);
    let nodes = clients(&cluster);
    register(&nodes[0], "s", body(&["a"]));
    let leader = cluster.leader(TOPIC, 0);
    let http = &nodes[(leader + 1) % 3];
    http.get("/subjects/s/versions/1").ok();
    cluster.nodes[leader].kill();

    assert_eq!(http.get("/schemas/ids/1?subject=s").ok()["version"], 1);
    assert_eq!(register(http, "s", body(&["a"])), (1, 1));
    assert_eq!(http.get("/subjects/s/versions/latest").ok()["id"], 1);
    assert_eq!(http.get("/subjects").ok(), json!(["s"]));
    assert!(http.get("/schemas/ids/2").error(50004).contains(TOPIC));
    cluster.nodes[leader].start_again();
    assert_eq!(
        register_anywhere(std::slice::from_ref(http), 0, "t", &body(&["b"])),
        2
    );
}

#[test]
fn the_topic_gets_replicas_when_a_single_node_becomes_a_cluster() {
    let mut cluster = Cluster::start(1, &[]);
    register(&clients(&cluster)[0], "s", body(&["a"]));
    cluster.add();
    cluster.add();
    cluster.wait_for_members();
    cluster.wait_until_in_sync(TOPIC, 3);
    cluster.nodes[0].kill();
    let others = &clients(&cluster)[1..];
    assert_eq!(register_anywhere(others, 0, "t", &body(&["b"])), 2);
    assert_eq!(others[1].get("/schemas/ids/1/schema").body, record(&["a"]));
}
