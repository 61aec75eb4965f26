//! What the registry stores and computes for a caller counts for the caller's quotas.

use std::time::{Duration, Instant};

use klamm_base::metadata::access::AclOperation::All;
use klamm_base::metadata::access::AclResourceType::Subject;

use super::*;
use crate::http::secured::{self, allow, set_quota};

#[test]
fn schemas_count_for_the_produce_quota() {
    let node = secured::node(&[]);
    allow(&node, "bob", All, Subject, "s");
    set_quota(&node, "bob", "producer_byte_rate", 100.0);
    let (bob, path) = (user(&node, "bob"), "/subjects/s/versions");
    let sockets = [0, 1, 2, 3].map(|it| begin(&bob, "POST", path, schema(it, 100_000)));
    let statuses = sockets.map(|mut it| HttpResponse::read(&mut it).unwrap().status);
    let stored = statuses.iter().position(|it| *it == 200).unwrap();
    assert_eq!(statuses.iter().filter(|it| **it == 429).count(), 3);
    let refused = bob.put("/config/s", json!({"compatibility": "NONE"}));
    assert!(refused.error(429).contains("producer_byte_rate"));
    // Producers register at every start, which stores nothing.
    assert_eq!(bob.post(path, schema(stored, 100_000)).ok()["id"], 1);
    user(&node, "admin").post(path, schema(9, 100_000)).ok();
}

#[test]
fn short_throttle_delays_a_registration() {
    let node = secured::node(&[]);
    set_quota(&node, "admin", "producer_byte_rate", 10_000.0);
    let (admin, began) = (user(&node, "admin"), Instant::now());
    // Ten seconds of the quota can be used at once.
    admin.post("/subjects/s/versions", schema(0, 120_000)).ok();
    admin.post("/subjects/s/versions", schema(1, 1)).ok();
    assert!(began.elapsed() > Duration::from_secs(2));
}

#[test]
fn work_without_kafka_requests_counts_for_the_quota_of_request_time() {
    let node = secured::node(&[]);
    set_quota(&node, "bob", "request_percentage", 0.000_001);
    let (bob, began) = (user(&node, "bob"), Instant::now());
    // Each call has a new connection.
    for _ in 0..3 {
        bob.get("/schemas/types").ok();
    }
    assert!(began.elapsed() > Duration::from_millis(1900));
}

#[test]
fn size_of_a_subject_and_of_the_registry_is_limited() {
    let node = TestNode::start(&["schema.registry.max.bytes=100000"]);
    let (http, key) = (Http::to(node.address()), "schema.registry.max.bytes");
    let register = |subject: usize, number| {
        let path = format!("/subjects/{subject}/versions");
        http.post(&path, schema(number, 20_000))
    };
    for subject in 0..4 {
        register(subject, subject).ok();
    }
    let message = register(0, 9).error(42209);
    assert!(message.contains("Subject 0") && message.contains(key));
    assert!(register(4, 9).error(42209).contains(key));
    let large = json!({"defaultMetadata": {"properties": {"k": "x".repeat(20_000)}}});
    assert!(http.put("/config/4", large).error(42209).contains(key));
    register(0, 0).ok();
    http.delete("/subjects/0").ok();
    http.delete("/subjects/0?permanent=true").ok();
    register(4, 9).ok();
}
