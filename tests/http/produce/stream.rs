//! Requests of version 3 that stay open.

use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_protocol::record::batches::batches;

use super::super::secured;
use super::*;
use crate::support::TestNode;

fn record(value: impl ToString) -> String {
    json!({"value": string(&value.to_string())}).to_string()
}

#[test]
fn each_receipt_leaves_before_the_next_record_is_complete() {
    let node = TestNode::start(&[]);
    let mut stream = Stream::open(&Http::to(node.address()), "t");
    let second = record("}\"{");
    let (begin, end) = second.split_at(20);
    stream.send(&[&record("first"), "\r\n", begin]);
    assert_eq!(each(&stream.receive(1), "offset"), json!([0]));
    stream.send(&end.chars().map(String::from).collect::<Vec<_>>());
    assert_eq!(each(&stream.receive(1), "offset"), json!([1]));
    stream.send(&[&record("last"), ""]);
    assert_eq!(each(&stream.rest(), "offset"), json!([2]));
    assert_eq!(
        values(&stored(node.address(), "t", 0)),
        ["first", "}\"{", "last"]
    );
}

#[test]
fn chunks_that_arrive_together_share_batches_and_keep_their_order() {
    let node = TestNode::start(&[]);
    let mut stream = Stream::open(&Http::to(node.address()), "t");
    stream.send(&(0..300).map(record).collect::<Vec<_>>());
    assert_eq!(
        each(&stream.receive(300), "offset"),
        Value::from_iter(0..300)
    );
    let expected: Vec<_> = (0..300).map(|it| it.to_string()).collect();
    assert_eq!(values(&stored(node.address(), "t", 0)), expected);
    let bytes = node
        .connect()
        .try_fetch("t", 0, 0, 1 << 20)
        .unwrap()
        .records;
    let count = batches(&bytes).count();
    assert!(count < 10, "{count} batches");
}

#[test]
fn limit_applies_to_each_record_and_not_to_the_stream() {
    let node = TestNode::start(&["http.request.max.bytes=1024"]);
    let http = Http::to(node.address());
    let records = vec![json!({"value": string(&"x".repeat(900))}); 5];
    assert_eq!(
        each(&send(&http, "t", &records), "offset"),
        json!([0, 1, 2, 3, 4])
    );

    let mut stream = Stream::open(&http, "t");
    stream.send(&[
        " ".repeat(5000),
        record(1),
        record("x".repeat(1024)),
        record(2),
    ]);
    assert_eq!(each(&stream.rest(), "error_code"), json!([200, 413]));
    assert_eq!(stored(node.address(), "t", 0).len(), 6);
}

#[test]
fn large_body_is_written_in_groups() {
    let node = TestNode::start(&[]);
    let receipts = send(
        &Http::to(node.address()),
        "t",
        &vec![json!({"value": string("v")}); 2500],
    );
    assert_eq!(each(&receipts, "offset"), Value::from_iter(0..2500));
}

#[test]
fn malformed_stream_ends_after_its_valid_records() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    for (rest, words) in [
        (",{}", "without commas"),
        ("{\"key\n{}", "line break"),
        ("{\"key\":{}", "ends inside a record"),
    ] {
        let receipts = receipts(&http.post(&records_path("t"), record("v") + rest).body);
        assert_eq!(each(&receipts, "error_code"), json!([200, 400]));
        assert!(
            receipts[1]["message"].as_str().unwrap().contains(words),
            "{receipts:?}"
        );
    }
    assert_eq!(values(&stored(node.address(), "t", 0)), ["v"; 3]);
}

#[test]
fn client_that_expects_continue_gets_it_first() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address()).with("transfer-encoding", "chunked");
    let head = http
        .with("expect", "100-continue")
        .head("POST", &records_path("t"));
    let mut stream = Stream(http.connect().unwrap());
    stream.0.get_mut().write_all(head.as_bytes()).unwrap();
    assert_eq!(HttpResponse::read_head(&mut stream.0).unwrap().status, 100);
    stream.send(&["{}", ""]);
    assert_eq!(HttpResponse::read(&mut stream.0).unwrap().ok()["offset"], 0);
}

#[test]
fn stream_follows_changes_of_rights_and_ends_when_the_node_stops() {
    let node = secured::node(&[]);
    let admin = secured::user(&node, "admin");
    create_topic(&admin, "t", 1, &[]);
    let mut stream = Stream::open(&secured::user(&node, "alice"), "t");
    let mut code = || {
        stream.send(&["{}"]);
        stream.receive(1)[0]["error_code"].clone()
    };
    assert_eq!(code(), 40301);
    secured::allow(
        &node,
        "alice",
        AclOperation::Write,
        AclResourceType::Topic,
        "t",
    );
    assert_eq!(code(), 200);
    admin
        .delete(&format!("{}/topics/t", cluster_path(&admin)))
        .ok();
    // She may not create it again.
    assert_eq!(code(), 40301);
    create_topic(&admin, "t", 1, &[]);
    assert_eq!(code(), 200);
    let all = "resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY";
    admin
        .delete(&format!("{}/acls?{all}", cluster_path(&admin)))
        .ok();
    assert_eq!(code(), 40301);
    drop(node);
    assert_eq!(each(&stream.rest(), "error_code"), json!([503]));
}

#[test]
fn stream_ends_when_its_password_is_changed_or_deleted() {
    let node = secured::node(&[]);
    let admin = secured::user(&node, "admin").with("x-klamm-console", "1");
    let account = "/console/api/user?name=carol";
    create_topic(&admin, "t", 1, &[]);
    secured::allow(
        &node,
        "carol",
        AclOperation::Write,
        AclResourceType::Topic,
        "t",
    );
    admin.put(account, json!("old")).ok();
    for (password, method, body) in [("old", "PUT", r#""new""#), ("new", "DELETE", "")] {
        let mut stream = Stream::open(&admin.as_user("carol", password), "t");
        let unrelated = cluster_path(&admin) + "/broker-configs/message.max.bytes";
        admin
            .put(&unrelated, json!({"value": 5000 + method.len()}))
            .ok();
        stream.send(&["{}"]);
        assert_eq!(each(&stream.receive(1), "error_code"), json!([200]));
        admin.call(method, account, body).ok();
        stream.send(&["{}"]);
        assert_eq!(each(&stream.rest(), "error_code"), json!([401]));
    }
}

#[test]
fn records_may_follow_a_byte_order_mark() {
    let node = TestNode::start(&[]);
    let (http, path) = (Http::to(node.address()), records_path("t"));
    assert_eq!(http.post(&path, "\u{feff}{}").ok()["offset"], 0);
    let batch = format!("\u{feff}{}", json!({"entries": [{"id": "a"}]}));
    let answer = http.post(&(path + ":batch"), batch).ok();
    assert_eq!(answer["successes"][0]["offset"], 1);
}
