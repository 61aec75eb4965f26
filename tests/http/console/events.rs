//! Events name the caller of a change, and show only what their reader may describe.

use klamm_base::events::{Event, Kind};
use klamm_base::metadata::access::AclOperation::{Describe, DescribeConfigs};
use klamm_base::metadata::access::AclResourceType::{Cluster, Group, Topic};
use serde_json::json;

use super::Api;
use crate::http::secured;

#[test]
fn events_name_the_caller_and_hide_what_the_reader_may_not_describe() {
    let node = secured::node(&[]);
    let admin = Api(secured::user(&node, "admin"));
    let alice = Api(secured::user(&node, "alice"));
    admin.create("salaries", 1);
    let retention = json!({ "retention.ms": "1d" });
    admin
        .call("PUT", "topics/salaries/settings", retention)
        .ok();
    admin.call("PUT", "user?name=carol", json!("hunter2")).ok();
    let rebalance = Event::new(Kind::GroupRebalance, "");
    node.node()
        .broker()
        .events()
        .record(rebalance.group("payroll"));

    let created = &admin.get("events?topic=salaries")["history"]["events"][0];
    assert_eq!(created["kind"], "topic_created");
    let by = json!({ "principal": "User:admin", "address": "127.0.0.1" });
    assert_eq!(created["by"], by);

    let words = [
        "user carol was created",
        "salaries",
        "retention.ms=86400000",
        "payroll",
        "hunter2",
    ];
    let seen = || {
        let text = alice.get("events").to_string();
        words.map(|it| text.contains(it))
    };
    secured::allow(&node, "alice", Describe, Cluster, "kafka-cluster");
    assert_eq!(seen(), [true, false, false, false, false]);
    alice
        .call("GET", "events?topic=salaries", json!(null))
        .error(40301);
    secured::allow(&node, "alice", Describe, Topic, "*");
    assert_eq!(seen(), [true, true, false, false, false]);
    secured::allow(&node, "alice", DescribeConfigs, Topic, "*");
    secured::allow(&node, "alice", Describe, Group, "*");
    assert_eq!(seen(), [true, true, true, true, false]);
}
