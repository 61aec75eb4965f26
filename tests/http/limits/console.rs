//! The routes of the console declare their rights and limits.

use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metadata::access::AclResourceType::Topic;

use super::*;
use crate::http::secured::{allow, set_quota};

#[test]
fn read_only_console_still_reads() {
    let node = TestNode::start(&["console.read.only=true"]);
    let http = Http::to(node.address());
    create_topic(&http, "t");
    for (path, body) in [
        ("topic-sizes", r#"["t"]"#),
        ("group-lags", "[]"),
        ("topics/t/read", "{}"),
        ("group/preview?name=g", r#"{"to":"latest"}"#),
    ] {
        let answer = http.post(&format!("/console/api/{path}"), body);
        assert!(matches!(answer.status, 200 | 404), "{path}: {answer:?}");
    }
}

#[test]
fn refusal_names_the_missing_right_before_the_body_is_read() {
    let node = node_with_topic(&[]);
    for (method, path, right) in [
        ("GET", "status", "DESCRIBE on the cluster"),
        ("POST", "topics", "CREATE on any topic"),
        ("DELETE", "topics/t", "DELETE on topic t"),
        ("PUT", "topics/t/settings", "ALTER_CONFIGS on topic t"),
        ("POST", "topics/t/messages", "WRITE on topic t"),
        ("POST", "topics/t/read", "READ on topic t"),
        ("PUT", "group/offsets?name=g", "READ on group g"),
        ("POST", "acls", "ALTER on the cluster"),
    ] {
        let path = format!("/console/api/{path}");
        let answer = user(&node, "bob").call_without_body(method, &path, 1000);
        assert!(answer.error(40301).contains(right), "{path}: {answer:?}");
    }
}

#[test]
fn message_may_be_larger_than_other_bodies() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    create_topic(&http, "t");
    let body = " ".repeat(5 << 20) + r#"{"value":{"text":"1"}}"#;
    http.post("/console/api/topics/t/messages", body).ok();
}

#[test]
fn one_user_cannot_take_all_searches() {
    let node = node_with_topic(&[]);
    let (admin, bob) = (user(&node, "admin"), user(&node, "bob"));
    let records = json!({"records": [{"value": "x".repeat(900_000)}]});
    for _ in 0..3 {
        let v2 = admin.with("content-type", JSON_RECORDS);
        v2.post("/topics/t", &records).ok();
    }
    allow(&node, "bob", Read, Topic, "t");
    // The quota keeps the searches running.
    set_quota(&node, "bob", "consumer_byte_rate", 100.0);
    let (path, search) = ("/console/api/topics/t/read", r#"{"search":{"text":"y"}}"#);
    let mut running = Vec::new();
    let refused = loop {
        let mut socket = begin(&bob, "POST", path, search);
        match HttpResponse::read_head(&mut socket).unwrap().status {
            200 => running.push(socket),
            status => break status,
        }
    };
    assert_eq!(refused, 429);
    assert_eq!(admin.post(path, "{}").status, 200);
}
