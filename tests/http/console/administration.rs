//! Topics, settings, groups, users and ACLs.

use std::time::{SystemTime, UNIX_EPOCH};

use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use serde_json::{Value, json};

use super::{Api, column};
use crate::http::client::Http;
use crate::http::secured;
use crate::support::TestNode;

const MINUTE: i64 = 60_000;

/// Writes one batch for each age in minutes. Returns the time from which they are counted.
fn write_aged(node: &TestNode, ages: &[i64]) -> i64 {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as i64;
    let mut client = node.connect();
    client.create_topic("t", &[]);
    for age in ages {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push_plain(now - age * MINUTE, None, Some(b"v"));
        client.try_produce("t", 0, 1, batch.build()).unwrap();
    }
    now
}

fn setting(rows: &Value, name: &str) -> Value {
    let row = rows
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["name"] == name)
        .unwrap();
    assert_ne!(row["meaning"], "");
    json!([row["value"], row["default"]])
}

#[test]
fn topics_are_created_changed_and_deleted() {
    let node = TestNode::start(&["log.retention.hours=48", "num.partitions=2"]);
    let api = Api::of(node.address());
    let defaults = api.get("topic-defaults");
    assert_eq!(defaults["partitions"], "2");
    assert_eq!(
        setting(&defaults["settings"], "retention.ms"),
        json!([null, "2d"])
    );

    api.post(
        "topics",
        json!({ "name": "t", "settings": { "retention.ms": "3h" } }),
    );
    assert!(
        api.call("POST", "topics", json!({ "name": "t" }))
            .error(40002)
            .contains("exists")
    );
    assert_eq!(
        setting(&api.get("topics/t/settings"), "retention.ms"),
        json!(["3h", "2d"])
    );
    let alter = |body| api.call("PUT", "topics/t/settings", body);
    alter(json!({ "retention.ms": null, "retention.bytes": "1GiB" })).ok();
    assert!(
        alter(json!({ "retention.ms": "3 apples" }))
            .error(400)
            .contains("retention.ms")
    );
    let settings = api.get("topics/t/settings");
    assert_eq!(setting(&settings, "retention.ms"), json!([null, "2d"]));
    assert_eq!(setting(&settings, "retention.bytes"), json!(["1GiB", "-1"]));

    api.call("PUT", "topics/t/partitions", json!(3)).ok();
    api.produce("t", json!({ "partition": 2 }));
    assert_eq!(
        column(&api.get("topics/t")["partitions"], "end"),
        json!([0, 0, 1])
    );
    assert_eq!(
        column(&api.post("topic-sizes", json!(["t", "none"])), "records"),
        json!([1])
    );
    api.call("DELETE", "topics/t", json!(0)).ok();
    assert_eq!(api.get("topics"), json!([]));
    api.call("DELETE", "topics/_schemas", json!(0)).error(400);
}

#[test]
fn throughput_counts_records_by_their_timestamps() {
    let node = TestNode::start(&[]);
    write_aged(&node, &[200, 101, 101, 3]);
    let api = Api::of(node.address());
    let mut expected = vec![0; 60];
    (expected[9], expected[58]) = (2, 1);
    for topic in ["", "&topic=t"] {
        assert_eq!(
            api.get(&format!("throughput?span={}{topic}", 120 * MINUTE))["counts"],
            json!(expected)
        );
    }
    api.call("GET", "throughput?span=-5", json!(0)).error(400);
}

#[test]
fn groups_show_their_lag_and_are_reset_after_a_preview() {
    let node = TestNode::start(&["offsets.topic.num.partitions=1"]);
    let now = write_aged(&node, &[40, 30, 20, 10]);
    let (api, mut client) = (Api::of(node.address()), node.connect());
    assert_eq!(client.commit("../g", "t", 1), None);
    assert_eq!(column(&api.get("groups"), "name"), json!(["../g"]));
    let group = api.get("group?name=..%2Fg");
    assert_eq!(group["lag"], 3);
    assert_eq!(
        group["oldest_unread"]["ms"].as_i64().unwrap() / (10 * MINUTE),
        3
    );
    assert_eq!(
        column(&api.post("group-lags", json!(["../g", "none"])), "lag"),
        json!([3])
    );

    let preview = |to: Value| api.post("group/preview?name=..%2Fg", json!({ "to": to }));
    for (to, new) in [
        (json!("earliest"), 0),
        (json!("latest"), 4),
        (json!({ "shift": 2 }), 3),
        (json!({ "offset": 99 }), 4),
        (json!({ "time": now - 25 * MINUTE }), 2),
    ] {
        assert_eq!(column(&preview(to), "new"), json!([new]));
    }
    assert_eq!(client.committed("../g", "t"), Ok(1));
    api.call(
        "PUT",
        "group/offsets?name=..%2Fg",
        preview(json!({ "shift": 2 })),
    )
    .ok();
    assert_eq!(client.committed("../g", "t"), Ok(3));
    let moved = api.get("group?name=..%2Fg");
    assert_eq!(moved["lag"], 1);
    assert_eq!(
        moved["oldest_unread"]["ms"].as_i64().unwrap() / (10 * MINUTE),
        1
    );
    api.call("DELETE", "group?name=..%2Fg", json!(0)).ok();
    api.call("GET", "group?name=..%2Fg", json!(0)).error(404);
}

#[test]
fn a_new_user_logs_in_and_gets_the_rights_of_its_rules() {
    let node = secured::node(&[]);
    let admin = Api(secured::user(&node, "admin"));
    admin.create("orders", 1);
    admin.create("salaries", 1);
    admin
        .call("PUT", "user?name=carol&new=true", json!("pässword"))
        .ok();
    admin
        .call("PUT", "user?name=carol&new=true", json!("other"))
        .error(409);
    let carol = Api(Http::to(node.address()).as_user("carol", "pässword"));
    assert_eq!(carol.get("session")["principal"], "User:carol");

    let rule = |kind: &str| {
        json!({
            "principal": "User:carol", "permission": "ALLOW", "operation": "READ", "host": "*",
            "resource_type": kind, "resource_name": "ord", "pattern_type": "PREFIXED",
        })
    };
    admin.post("acls", json!([rule("TOPIC"), rule("SUBJECT")]));
    assert_eq!(column(&carol.get("topics"), "name"), json!(["orders"]));
    assert_eq!(
        carol.get("topics/orders")["rights"],
        json!(["READ", "DESCRIBE"])
    );
    assert_eq!(
        column(
            &carol.post("topic-sizes", json!(["orders", "salaries"])),
            "records"
        ),
        json!([0])
    );
    assert!(carol.read("orders", json!({})).messages.is_empty());

    admin.call("DELETE", "acls", json!([rule("TOPIC")])).ok();
    assert_eq!(admin.get("acls"), json!([rule("SUBJECT")]));
    assert_eq!(carol.get("topics"), json!([]));
    admin
        .call("POST", "acls", json!([rule("TABLE")]))
        .error(400);
    admin.call("DELETE", "user?name=carol", json!(0)).ok();
    carol.call("GET", "session", json!(0)).error(401);
}
