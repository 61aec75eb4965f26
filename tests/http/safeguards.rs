//! The commands, the REST proxy and the console share their safeguards.

use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_protocol::schema_ids::{HighestId, KeepSchemaIdsRequest};
use serde_json::{Value, json};

use super::client::Http;
use super::secured;
use super::v3::cluster_path;
use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::cluster::Cluster;
use crate::support::everyday::topic_name;

fn register(http: &Http, subject: &str, field: &str) -> i64 {
    let schema = json!({"type": "record", "name": "R", "fields": [{"name": field, "type": "int"}]});
    let body = json!({"schema": schema.to_string()});
    let answer = http.post(&format!("/subjects/{subject}/versions"), body);
    answer.ok()["id"].as_i64().unwrap()
}

#[test]
fn schemas_are_not_deleted_by_accident() {
    for topic in ["_schemas", "types"] {
        let node = TestNode::start(&[&format!("schema.registry.topic={topic}")]);
        let (at, http) = (Terminal::at(&node), Http::to(node.address()));
        register(&http, "s", "a");
        at.ok("topic create orders");
        for command in ["delete orders {}", "delete-records {} --all"] {
            let command = format!("topic {}", command.replace("{}", topic));
            at.fails(1, &command, &["schemas would be lost", "--force"]);
        }
        for change in [
            "--config cleanup.policy=compact,delete",
            "--delete-config cleanup.policy",
            "--partitions 2",
        ] {
            let command = format!("topic alter {topic} {change}");
            at.fails(1, &command, &["holds the content of the schema registry"]);
        }
        let in_console = format!("/console/api/topics/{topic}");
        assert!(
            http.delete(&in_console)
                .error(400)
                .contains("schemas would be lost")
        );
        let tombstone = json!({"key": {"text": "k"}});
        let refusal = http.post(&format!("{in_console}/messages"), tombstone);
        assert!(refusal.error(400).contains("is internal"));
        let policy = json!({"cleanup.policy": "delete"});
        assert_eq!(
            http.put(&format!("{in_console}/settings"), policy).status,
            400
        );
        assert_eq!(at.ok("topic delete '*' --yes"), "Deleted topic orders.\n");
        assert_eq!(http.get("/subjects").ok(), json!(["s"]));

        at.ok(&format!("topic delete {topic} --force"));
        assert_eq!(http.get("/subjects").ok(), json!([]));
    }
}

#[test]
fn other_tools_cannot_delete_the_topic_while_it_has_schemas() {
    for topic in ["_schemas", "types"] {
        let node = TestNode::start(&[&format!("schema.registry.topic={topic}")]);
        let (http, mut client) = (Http::to(node.address()), node.connect());
        client.make_topic("orders");
        register(&http, "s", "a");
        // Records still refer to a schema that is soft-deleted.
        http.delete("/subjects/s").ok();

        let all = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(topic), topic_name("orders")])
            .with_timeout_ms(10_000);
        let results = client.call(5, &all).responses;
        let of = |name: &str| {
            results
                .iter()
                .find(|it| it.name == Some(topic_name(name)))
                .unwrap()
        };
        assert_eq!(of("orders").error_code, 0);
        let refusal = of(topic).error_message.as_deref().unwrap();
        assert!(
            refusal.contains("schema registry") && refusal.contains("klamm topic delete --force"),
            "{refusal}"
        );

        let id = node
            .node()
            .broker()
            .metadata
            .image()
            .topic(topic)
            .unwrap()
            .id;
        let by_id = DeleteTopicsRequest::default()
            .with_topics(vec![DeleteTopicState::default().with_topic_id(id)])
            .with_timeout_ms(10_000);
        assert_eq!(
            client.call(6, &by_id).responses[0].error_code,
            ErrorCode::InvalidTopicException.code()
        );
        assert_eq!(
            http.delete(&format!("{}/topics/{topic}", cluster_path(&http)))
                .status,
            400
        );
        http.get("/schemas/ids/1").ok();

        http.delete("/subjects/s?permanent=true").ok();
        assert_eq!(client.delete_topic(topic), None);
    }
}

#[test]
fn node_without_the_registry_guards_its_topic_too() {
    let mut cluster = Cluster::start(1, &[]);
    let node = &mut cluster.nodes[0];
    register(&Http::to(node.address()), "s", "a");
    node.stop();
    node.start_with(&["schema.registry.enable=false"]);
    assert_eq!(
        cluster.connect(0).delete_topic("_schemas"),
        Some(ErrorCode::InvalidTopicException)
    );
}

#[test]
fn topic_for_a_restored_export_of_schemas_is_compacted() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create _schemas");
    assert!(at.ok("topic describe _schemas").contains("compact"));
}

#[test]
fn no_id_is_given_twice_after_the_topic_is_deleted() {
    let mut cluster = Cluster::start(3, &[]);
    let nodes = Vec::from_iter(cluster.nodes.iter().map(|it| Http::to(it.address())));
    assert_eq!(register(&nodes[0], "s", "a"), 1);
    assert_eq!(register(&nodes[1], "t", "b"), 2);
    assert_eq!(register(&nodes[1], ":.eu:s", "a"), 1);
    Terminal::of(cluster.nodes[0].address().to_string()).ok("topic delete _schemas --force");
    cluster.nodes.iter_mut().for_each(|it| it.kill());
    cluster.nodes.iter_mut().for_each(|it| it.begin_again());
    cluster
        .nodes
        .iter_mut()
        .for_each(|it| it.wait_until_it_serves());
    cluster.wait_for("the registry", || {
        let answer = nodes[2].try_call("GET", "/subjects", &json!(null)).ok()?;
        (answer.status == 200).then_some(())
    });
    assert_eq!(register(&nodes[2], "u", "c"), 3);
    assert_eq!(register(&nodes[2], ":.eu:u", "c"), 2);
    nodes[2].get("/schemas/ids/1").error(40403);
}

#[test]
fn ids_that_a_mirror_has_written_are_kept_without_a_request() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create _schemas --config cleanup.policy=compact");
    let key = json!({"keytype": "SCHEMA", "subject": "s", "version": 1, "magic": 1});
    let value = json!({"id": 41, "schema": "\"int\""});
    let line = json!({"key": key.to_string(), "value": value.to_string()});
    at.ok_with(&format!("{line}\n"), "produce _schemas --input json");
    let metadata = &node.node().broker().metadata;
    node.block_on(async {
        let kept = metadata.wait_until(|image| !image.schema_ids().lacks(".", 41));
        tokio::time::timeout(crate::support::node::DEADLINE, kept)
            .await
            .unwrap()
    });
    at.ok("topic delete _schemas --force");
    assert_eq!(register(&Http::to(node.address()), "t", "a"), 42);
}

/// After an unclean election, the metadata has ids that the topic lacks.
#[test]
fn running_registry_skips_the_ids_that_its_topic_has_lost() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    assert_eq!(register(&http, "s", "a"), 1);
    let broker = node.node().broker();
    let (context, id) = (".".into(), 7);
    let request = KeepSchemaIdsRequest {
        broker_id: broker.id,
        ids: vec![HighestId { context, id }],
    };
    node.block_on(async {
        broker.controller.keep_schema_ids(request).await.unwrap();
        broker.catch_up().await;
    });
    assert_eq!(register(&http, "t", "b"), 8);
}

#[test]
fn user_without_rights_on_the_cluster_gets_the_guard_of_the_schemas() {
    let node = secured::node(&["schema.registry.topic=types"]);
    let admin = secured::user(&node, "admin");
    register(&admin, "s", "a");
    secured::allow(&node, "bob", AclOperation::All, AclResourceType::Topic, "*");
    let at = Terminal::at(&node);
    at.file("password", "secret");
    let login = "--user bob --password-file password --mechanism PLAIN";
    at.ok(&format!("topic create tasks {login}"));
    at.fails(1, &format!("topic delete types {login}"), &["--force"]);
    let deleted = at.ok(&format!("topic delete 't*' --yes {login}"));
    assert_eq!(deleted, "Deleted topic tasks.\n");

    let events = admin.get("/console/api/events?topic=types").ok();
    assert_eq!(events["history"]["events"][0]["by"]["principal"], "Node:1");
}

#[test]
fn no_record_is_deleted_while_one_of_the_partitions_is_offline() {
    let mut cluster = Cluster::start(3, &["broker.session.timeout.ms=2000"]);
    cluster.create_topic(0, "t", 3, 1);
    let at = Terminal::of(cluster.nodes[0].address().to_string());
    for partition in 0..3 {
        at.ok_with("a\n", &format!("produce t -p {partition}"));
    }
    cluster.nodes[2].stop();
    let http = Http::to(cluster.nodes[0].address());
    let starts = || {
        let topic = http.get("/console/api/topics/t").ok();
        let rows = topic["partitions"].as_array().unwrap().iter();
        Vec::from_iter(rows.filter_map(|it| it["start"].as_i64()))
    };
    cluster.wait_for("an offline partition", || {
        (starts().len() == 2).then_some(())
    });
    let ran = at.run("topic delete-records t --all --timeout 3");
    assert!(ran.stderr.contains("nothing was deleted"), "{ran:?}");
    assert_eq!(starts(), [0, 0]);
}

fn rule(user: &str, permission: &str, operation: &str, kind: &str, name: &str) -> Value {
    json!({
        "principal": format!("User:{user}"), "permission": permission, "operation": operation, "host": "*",
        "resource_type": kind, "resource_name": name, "pattern_type": "LITERAL",
    })
}

#[test]
fn console_refuses_the_deny_rules_that_the_command_refuses() {
    let node = secured::node(&[]);
    let admin = secured::user(&node, "admin");
    let mut from_name = rule("bob", "DENY", "READ", "TOPIC", "t");
    from_name["host"] = json!("db.example.org");
    for (useless, reason) in [
        (
            rule("bob", "DENY", "READ", "TOPIC", "*-pii"),
            "only whole names",
        ),
        (
            rule("bob,carol", "DENY", "READ", "TOPIC", "t"),
            "for one user",
        ),
        (rule("admin", "DENY", "READ", "TOPIC", "t"), "super.users"),
        (from_name, "IP address"),
    ] {
        let refusal = admin
            .post("/console/api/acls", json!([useless]))
            .error(40910);
        assert!(refusal.contains(reason), "{refusal}");
    }
    assert_eq!(admin.get("/console/api/acls").ok(), json!([]));

    let insisted = json!([rule("bob", "DENY", "READ", "TOPIC", "*-pii")]);
    admin
        .post("/console/api/acls?yes=true", insisted.clone())
        .ok();
    assert_eq!(admin.get("/console/api/acls").ok(), insisted);
    let allowed = json!([rule("bob", "ALLOW", "READ", "TOPIC", "a,b")]);
    let answer = admin.post("/console/api/acls", allowed).ok();
    assert!(
        answer["warnings"][0]
            .as_str()
            .unwrap()
            .contains("nothing is likely to match")
    );
    // The registry checks rights on one spelling of a subject.
    let spelt = json!([rule("bob", "DENY", "READ", "SUBJECT", ":.:z")]);
    admin.post("/console/api/acls", spelt).ok();
    let stored = admin.get("/console/api/acls").ok();
    let expected = rule("bob", "DENY", "READ", "SUBJECT", "z");
    assert!(stored.as_array().unwrap().contains(&expected));
}

#[test]
fn console_asks_before_it_locks_out_the_last_administrator() {
    let node = secured::node(&[]);
    let (admin, alice) = (secured::user(&node, "admin"), secured::user(&node, "alice"));
    let on_cluster = |permission| {
        json!([rule(
            "alice",
            permission,
            "ALTER",
            "CLUSTER",
            "kafka-cluster"
        )])
    };
    admin.post("/console/api/acls", on_cluster("ALLOW")).ok();
    for (method, permission) in [("DELETE", "ALLOW"), ("POST", "DENY")] {
        let refusal = alice.call(method, "/console/api/acls", on_cluster(permission));
        assert!(refusal.error(40910).contains("no known user"));
    }
    alice
        .call("DELETE", "/console/api/acls?yes=true", on_cluster("ALLOW"))
        .ok();
    assert_eq!(admin.get("/console/api/acls").ok(), json!([]));
}

#[test]
fn console_shows_the_defaults_that_a_new_topic_gets() {
    let cluster = Cluster::start(3, &[]);
    let http = Http::to(cluster.nodes[0].address());
    let min_isr = |settings: &Value| {
        let mut all = settings.as_array().unwrap().iter();
        all.find(|it| it["name"] == "min.insync.replicas").unwrap()["default"].clone()
    };
    for (name, replicas, expected) in [("usual", None, "2"), ("single", Some(1), "1")] {
        let query = replicas.map_or(String::new(), |count| format!("?replicas={count}"));
        let shown = http
            .get(&format!("/console/api/topic-defaults{query}"))
            .ok();
        assert_eq!(shown["replicas"], "3");
        assert_eq!(min_isr(&shown["settings"]), expected);
        http.post(
            "/console/api/topics",
            json!({"name": name, "replicas": replicas}),
        )
        .ok();
        let settings = http
            .get(&format!("/console/api/topics/{name}/settings"))
            .ok();
        assert_eq!(min_isr(&settings), expected);
    }
}
