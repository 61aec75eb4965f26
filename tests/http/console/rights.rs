//! Every route of the console, without a login, without rights, and with all rights.

use klamm_base::ids::TopicPartition;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::metrics::http::Part;
use klamm_client::Client;
use klamm_client::group::offsets::Membership;
use klamm_network::connection::{Address, ClientOptions, Credentials};
use serde_json::json;

use super::Api;
use crate::bucket::Directory;
use crate::cli::terminal::Terminal;
use crate::http::secured::Denied::{Hidden, Open, Refused};
use crate::http::secured::{self, Rights};
use crate::support::TestNode;
use crate::support::waiting::eventually;

/// Commits offset 0 as `admin`, which creates the group.
fn commit(node: &TestNode, group: &str, topic: &str) {
    let credentials = Some(Credentials::password(
        "admin",
        "secret",
        "PLAIN".parse().ok(),
    ));
    let options = ClientOptions {
        credentials,
        ..ClientOptions::default()
    };
    let client = Client::new(
        vec![Address::new("127.0.0.1", node.address().port())],
        options,
    );
    let offsets = [(TopicPartition::new(topic, 0), 0)].into();
    let results = node.block_on(client.commit_offsets(group, &Membership::default(), &offsets));
    assert!(results.unwrap().values().all(Result::is_ok));
}

#[test]
fn every_route_checks_rights() {
    let bucket = Directory::new();
    let node = secured::node_with_tokens(&["offsets.topic.num.partitions=1", &bucket.setting()]);
    let admin = Api(secured::user(&node, "admin"));
    admin.create("salaries", 1);
    admin.produce("salaries", json!({ "value": { "text": "1" } }));
    admin
        .0
        .post("/subjects/s/versions", json!({ "schema": "\"int\"" }))
        .ok();
    commit(&node, "payroll", "salaries");
    admin.create("dlq.jobs", 1);
    let at = Terminal::at(&node);
    at.file("password", "secret");
    let login = "--user admin --password-file password --mechanism PLAIN";
    for line in [
        "topic alter dlq.jobs --config errors.deadletterqueue.group.enable=true",
        "config alter --group workers --config errors.deadletterqueue.topic.name=dlq.jobs",
    ] {
        at.ok(&format!("{line} {login}"));
    }
    admin.create("bonuses", 1);
    at.ok_with("a\n", &format!("produce bonuses {login}"));
    at.ok(&format!("topic delete bonuses {login}"));
    admin.create("jobs", 1);
    at.ok_with("a\nb\n", &format!("produce jobs {login}"));
    at.ok(&format!(
        "consume jobs --share-group workers --from-beginning -n 1 {login}"
    ));
    let job = r#"{"topic":"jobs","partition":0,"offset":1}"#;
    eventually("a restore point", || {
        let ran = at.run("backup now --user admin --password-file password --mechanism PLAIN");
        (ran.code == Some(0)).then_some(())
    });
    let restore = r#"{"source":"salaries","name":"restored"}"#;
    let bob = secured::user(&node, "bob");
    let offsets = r#"[{"topic":"salaries","partition":0,"new":1}]"#;
    let rules = r#"[{"principal":"User:x","permission":"ALLOW","operation":"READ","host":"*",
        "resource_type":"TOPIC","resource_name":"x","pattern_type":"LITERAL"}]"#;

    let mut rights = Rights::new(&node);
    rights.check("GET", "/console/api/sign-on", "", Open);
    let mut unnamed = Vec::new();
    for (method, path, body, denied) in [
        ("GET", "session", "", Open),
        ("GET", "status", "", Refused),
        ("GET", "events", "", Refused),
        ("GET", "nodes/1/replicas", "", Refused),
        ("GET", "nodes/1/connections", "", Refused),
        ("GET", "nodes/1/configs", "", Refused),
        ("GET", "throughput?topic=salaries", "", Refused),
        ("GET", "throughput", "", Hidden(",3]")),
        ("GET", "topics", "", Hidden("salaries")),
        ("POST", "topics", r#"{"name":"new"}"#, Refused),
        ("POST", "topic-sizes", r#"["salaries"]"#, Hidden("salaries")),
        ("GET", "topic-defaults", "", Hidden(r#""default":"7d""#)),
        ("GET", "topics/salaries", "", Refused),
        ("GET", "topics/new/growth?total=2", "", Refused),
        ("PUT", "topics/new/partitions", "2", Refused),
        ("GET", "topics/new/growth?total=3", "", Refused),
        ("GET", "topics/new/settings", "", Refused),
        (
            "PUT",
            "topics/new/settings",
            r#"{"retention.ms":"1d"}"#,
            Refused,
        ),
        ("POST", "topics/new/settings-preview", "{}", Refused),
        ("GET", "topics/new/deletion-preview", "", Refused),
        ("DELETE", "topics/new/messages", "", Refused),
        ("DELETE", "topics/new", "", Refused),
        ("POST", "topics/salaries/read", "", Refused),
        ("GET", "topics/salaries/messages/0/0", "", Refused),
        ("POST", "topics/salaries/messages", "", Refused),
        ("GET", "example?subject=s", "", Refused),
        ("GET", "groups", "", Hidden("payroll")),
        ("POST", "group-lags", r#"["payroll"]"#, Hidden("payroll")),
        ("GET", "group?name=payroll", "", Refused),
        (
            "POST",
            "group/preview?name=payroll",
            r#"{"to":"latest"}"#,
            Refused,
        ),
        ("PUT", "group/offsets?name=payroll", offsets, Refused),
        ("DELETE", "group?name=payroll", "", Refused),
        ("GET", "group/jobs?name=workers", "", Refused),
        ("POST", "group/skip?name=workers", job, Refused),
        ("GET", "problems?group=workers", "", Refused),
        ("GET", "problems", "", Hidden("salaries")),
        ("POST", "group/redrive-preview?name=workers", "", Refused),
        ("POST", "group/redrive?name=workers", "", Refused),
        ("GET", "backup", "", Refused),
        ("GET", "topics/salaries/undo", "", Refused),
        ("GET", "topics/salaries/restore", "", Refused),
        ("GET", "trash", "", Hidden("bonuses")),
        ("POST", "restore-preview", restore, Refused),
        ("POST", "restore", restore, Refused),
        ("PUT", "user?name=x", r#""secret""#, Refused),
        ("GET", "users", "", Refused),
        ("DELETE", "user?name=x", "", Refused),
        ("POST", "acls", rules, Refused),
        ("GET", "acls", "", Refused),
        ("DELETE", "acls", rules, Refused),
    ] {
        let path = format!("/console/api/{path}");
        if matches!(denied, Refused) {
            let refusal = bob.call(method, &path, body).body;
            if !refusal.contains(" lacks the permission ") {
                unnamed.push(format!("{method} {path}: {refusal}"));
            }
        }
        rights.check(method, &path, body, denied);
    }
    rights.headers.push(("accept", "text/html"));
    rights.check("GET", "/", "", Open);
    rights.check("GET", "/console/assets/app.js", "", Open);
    // It needs no login, and reads nothing of the cluster. `tests/console/sign-on.js` has its tests.
    rights.assert_complete(Part::Console, |method, path| {
        (method, path) != ("POST", "/sign-on")
    });
    assert!(unnamed.is_empty(), "no right is named: {unnamed:#?}");
}

#[test]
fn the_right_to_describe_shows_no_contents_and_changes_nothing() {
    let node = secured::node(&["offsets.topic.num.partitions=1"]);
    let (admin, alice) = (
        Api(secured::user(&node, "admin")),
        Api(secured::user(&node, "alice")),
    );
    admin.create("salaries", 1);
    admin.produce("salaries", json!({ "value": { "text": "1" } }));
    commit(&node, "payroll", "salaries");
    secured::allow(
        &node,
        "alice",
        AclOperation::Describe,
        AclResourceType::Topic,
        "salaries",
    );
    secured::allow(
        &node,
        "alice",
        AclOperation::Describe,
        AclResourceType::Group,
        "payroll",
    );

    let group = alice.get("group?name=payroll");
    assert_eq!(group["lag"], 1);
    alice
        .call("POST", "topics/salaries/read", json!({}))
        .error(40301);
    alice
        .call("POST", "topics/salaries/messages", json!({}))
        .error(40301);
    let preview = alice.post("group/preview?name=payroll", json!({ "to": "latest" }));
    alice
        .call("PUT", "group/offsets?name=payroll", preview)
        .error(40301);
}

#[test]
fn search_names_the_right_that_it_lacks_to_decode() {
    let node = secured::node(&[]);
    let admin = Api(secured::user(&node, "admin"));
    admin.create("t", 1);
    let schema = json!({ "schema": "\"int\"" });
    admin.0.post("/subjects/t-value/versions", schema).ok();
    let value = json!({ "schema": { "subject": "t-value", "json": "4242" } });
    admin.produce("t", json!({ "value": value }));
    secured::allow(
        &node,
        "bob",
        AclOperation::Read,
        AclResourceType::Topic,
        "t",
    );
    let bob = Api(secured::user(&node, "bob"));
    let answer = bob.call(
        "POST",
        "topics/t/read",
        json!({ "search": { "text": "4242" } }),
    );
    let last: serde_json::Value = answer.body.lines().last().unwrap().parse().unwrap();
    assert!(
        last["undecoded"].as_str().unwrap().contains("READ"),
        "{last}"
    );
}
