//! What a refusal says, and the read-only console.

use klamm_base::metadata::access::AclOperation::{Create, Describe, Read, Write};
use klamm_base::metadata::access::AclResourceType::{Group, Topic};
use klamm_base::metrics::http::Part;
use serde_json::json;

use crate::http::client::Http;
use crate::http::secured::{self, allow, user};
use crate::http::v3::cluster_path;
use crate::support::TestNode;

#[test]
fn read_only_console_refuses_changes_and_other_clients_can_still_make_them() {
    let node = TestNode::start(&["console.read.only=true"]);
    node.connect().make_topic("t");
    let http = Http::to(node.address());
    let routes = secured::routes(&node);
    let of_console = routes.iter().filter(|it| it.part == Part::Console);
    let changes: Vec<_> = of_console.filter(|it| it.has_effect()).collect();
    assert!(changes.len() > 5);
    for route in changes {
        let path = format!("{}{}?name=t", route.prefixes[0], route.path);
        let answer = http.call(route.method.as_str(), &path.replace("{topic}", "t"), "{}");
        assert!(answer.error(403).contains("console.read.only"), "{path}");
    }
    assert_eq!(http.get("/topics").ok(), json!(["t"]));
    http.get("/console/api/topics/t").ok();

    let (page, schema) = (http.with("x-klamm-console", "1"), r#"{"schema":"\"int\""}"#);
    http.post("/subjects/s/versions", schema).ok();
    for (method, path) in [
        ("POST", "/subjects/other/versions"),
        ("PUT", "/config/s"),
        ("DELETE", "/subjects/s"),
    ] {
        let answer = page.call(method, path, schema);
        assert!(answer.error(403).contains("console.read.only"), "{path}");
    }
    page.post("/compatibility/subjects/s/versions", schema).ok();
    page.post("/subjects/s", schema).ok();
    assert_eq!(page.get("/subjects").ok(), json!(["s"]));
}

#[test]
fn refusal_names_the_missing_right() {
    let node = secured::node(&["offsets.topic.num.partitions=1"]);
    let (admin, bob) = (user(&node, "admin"), user(&node, "bob"));
    let cluster = cluster_path(&admin);
    let topics = format!("{cluster}/topics");
    admin.post(&topics, json!({"topic_name": "t"})).ok();
    allow(&node, "bob", Describe, Topic, "t");
    for (method, path, right) in [
        ("DELETE", "~/topics/t", "DELETE on topic t"),
        ("PATCH", "~/topics/t", "ALTER on topic t"),
        ("GET", "~/topics/u", "DESCRIBE on topic u"),
        ("POST", "~/topics", "CREATE on any topic"),
        ("PUT", "~/topics/t/configs/x", "ALTER_CONFIGS on topic t"),
        ("GET", "~/broker-configs", "DESCRIBE_CONFIGS on the cluster"),
        ("POST", "~/acls", "ALTER on the cluster"),
        ("GET", "~/consumer-groups/g/lags", "DESCRIBE on group g"),
        ("GET", "/topics/t", "DESCRIBE_CONFIGS on topic t"),
        ("PUT", "/config", "ALTER_CONFIGS on the cluster"),
        ("POST", "/subjects/s/versions", "WRITE on subject s"),
        ("POST", "/contexts/c/subjects/s", "READ on subject :.c:s"),
    ] {
        // The body never arrives, so the answer does not depend on it.
        let path = path.replace('~', &cluster);
        let answer = bob.call_without_body(method, &path, 1000);
        let message = answer.error(40301);
        assert!(message.contains(right), "{method} {path}: {message}");
    }

    allow(&node, "bob", Create, Topic, "own");
    let message = bob.post(&topics, json!({"topic_name": "u"})).error(40301);
    assert!(message.contains("topic u") && message.contains("permission CREATE"));
    bob.post(&topics, json!({"topic_name": "own"})).ok();

    allow(&node, "bob", Write, Topic, "missing");
    let receipt = bob.post(&format!("{topics}/missing/records"), "{}").body;
    assert!(receipt.contains("permission CREATE"), "{receipt}");

    allow(&node, "bob", Read, Group, "g");
    bob.post("/consumers/g", json!({"name": "i"})).ok();
    let offsets = json!({"offsets": [{"topic": "t", "partition": 0, "offset": 0}]});
    let commit = bob.post("/consumers/g/instances/i/offsets", offsets);
    assert!(
        commit.error(40301).contains("permission READ"),
        "{commit:?}"
    );
}
