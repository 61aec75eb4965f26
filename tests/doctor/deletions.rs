//! Every change that deletes records says so, and leaves an event.

use serde_json::json;

use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::http::secured;
use crate::support::TestNode;

/// 30 records of three days ago, and 70 new ones.
fn orders() -> (TestNode, Terminal) {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create orders");
    at.ok_with(&"x\n".repeat(30), "produce orders --timestamp '3d ago'");
    at.ok_with(&"x\n".repeat(70), "produce orders");
    (node, at)
}

#[test]
fn changes_say_how_many_records_they_delete_and_scripts_continue() {
    let (_node, at) = orders();
    at.ok("topic create kept -c retention.ms=-1");
    at.ok_with("x\n", "produce kept --timestamp '30d ago'");
    for (line, says) in [
        (
            "topic alter orders -c retention.ms=30",
            "means 30 milliseconds",
        ),
        (
            "topic alter orders -c retention.ms=30",
            "up to 100 records of orders",
        ),
        ("topic alter orders -c retention.ms=1d", "up to 30 records"),
        (
            "topic alter orders -c retention.bytes=0",
            "up to 100 records",
        ),
        (
            "topic alter kept --delete-config retention.ms",
            "up to 1 record of kept",
        ),
        (
            "config alter --topic orders --append cleanup.policy=compact",
            "up to 100 records",
        ),
        (
            "config alter --broker-defaults --config log.retention.ms=1d",
            "up to 30 records of orders; a segment",
        ),
    ] {
        at.fails(0, &format!("{line} --dry-run"), &[says]);
    }
    for harmless in [
        "retention.ms=5d",
        "retention.ms=-1",
        "retention.bytes=1GiB",
        "max.message.bytes=100",
    ] {
        assert_eq!(
            at.run(&format!("topic alter orders -c {harmless}")).stderr,
            ""
        );
    }
    at.fails(
        0,
        "topic delete-records orders --offset 10",
        &["about 10 records"],
    );
    at.fails(
        0,
        "topic delete orders kept",
        &["about 91 records of kept, orders"],
    );
}

#[test]
fn console_and_rest_proxy_give_the_same_count() {
    let (node, _at) = orders();
    let http = Http::to(node.address());
    let expected = "this deletes up to 30 records of orders; a segment is deleted once all its records exceed the limit, \
                    which brokers check every 5 minutes by default";
    let preview = http.post(
        "/console/api/topics/orders/settings-preview",
        json!({ "retention.ms": "1d" }),
    );
    assert_eq!(preview.ok()["warning"], expected);
    let cluster = node.node().broker().replicas.logs.cluster_id();
    let path = format!("/v3/clusters/{cluster}/topics/orders/configs/retention.ms");
    let altered = http.put(&path, json!({ "value": "86400000" }));
    assert_eq!(
        altered.header("warning"),
        format!("299 klamm \"{expected}\"")
    );
}

#[test]
fn deletions_of_records_and_schemas_leave_events_with_their_user() {
    let node = secured::node(&[]);
    let admin = secured::user(&node, "admin");
    admin
        .post("/console/api/topics", json!({ "name": "orders" }))
        .ok();
    admin
        .post(
            "/console/api/topics/orders/messages",
            json!({ "value": { "text": "1" } }),
        )
        .ok();
    admin
        .post("/subjects/s/versions", json!({ "schema": "\"int\"" }))
        .ok();
    let empty = "/console/api/topics/orders/messages";
    for path in [
        empty,
        empty,
        "/subjects/s",
        "/subjects/s?permanent=true",
        "/console/api/topics/orders",
    ] {
        admin.delete(path).ok();
    }
    let answer = admin.get("/console/api/events").ok();
    let events = answer["history"]["events"]
        .as_array()
        .unwrap()
        .iter()
        .zip(answer["subjects"].as_array().unwrap());
    let deletions = events.filter(|(it, _)| it["kind"].as_str().unwrap().ends_with("_deleted"));
    let deletions =
        deletions.map(|(it, subject)| json!([it["kind"], subject, it["by"]["principal"]]));
    assert_eq!(
        Vec::from_iter(deletions),
        [
            json!(["records_deleted", "orders-0", "User:admin"]),
            json!(["schemas_deleted", "subject s", "User:admin"]),
            json!(["schemas_deleted", "subject s", "User:admin"]),
            json!(["topic_deleted", "orders", "User:admin"]),
        ]
    );
}
