//! Who may make the calls, and whose instances they reach.

use kafka_protocol::messages::DeleteAclsRequest;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use klamm_base::metadata::access::AclOperation::{Describe, Read};
use klamm_base::metadata::access::AclResourceType::{self, Group, Topic};
use klamm_base::metrics::http::Part;

use super::*;
use crate::http::secured::{self, Denied, Rights, allow, user};

/// The Kafka client has all rights, on a listener of its own.
fn secured_node() -> (TestNode, Client) {
    let open = [
        "listeners=SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0",
        "super.users=User:admin;User:ANONYMOUS",
    ];
    let node = secured::node_with_tokens(&[&QUICK[..], &open].concat());
    let mut kafka = Client::connect(node.node().listening()[1].1);
    kafka.make_topic("t");
    produce(&mut kafka, 0, &["0", "1"]);
    (node, kafka)
}

fn revoke_all(kafka: &mut Client, kind: AclResourceType) {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(kind as i8)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let deleted = kafka.call(2, &DeleteAclsRequest::default().with_filters(vec![filter]));
    assert!(!deleted.filter_results[0].matching_acls.is_empty());
}

#[test]
fn every_route_needs_a_login_and_rights() {
    let (node, _kafka) = secured_node();
    let mut rights = Rights::new(&node);
    rights.check("GET", "/brokers", "", Denied::Open);
    rights.check("GET", "/topics", "", Denied::Hidden("\"t\""));
    rights.check("GET", "/topics/t", "", Denied::Refused);
    for path in ["", "/0", "/0/offsets", "/0/records"] {
        let path = format!("/topics/t/partitions{path}");
        rights.check("GET", &path, "", Denied::Refused);
    }
    // The audit record of an automatic commit would count for whichever route is being checked.
    let settings = json!({"name": "a", "auto.commit.enable": "false"});
    rights.check("POST", "/consumers/g", settings, Denied::Refused);
    for (method, path, body) in [
        ("POST", "/subscription", json!({"topics": ["t"]})),
        ("GET", "/subscription", Value::Null),
        ("DELETE", "/subscription", Value::Null),
        ("POST", "/assignments", partitions(&[0])),
        ("GET", "/assignments", Value::Null),
        ("POST", "/positions", offset(0)),
        ("POST", "/positions/end", partitions(&[0])),
        ("POST", "/positions/beginning", partitions(&[0])),
        ("GET", "/records", Value::Null),
        ("POST", "/offsets", offset(0)),
        ("GET", "/offsets", partitions(&[0])),
        ("DELETE", "", Value::Null),
    ] {
        let path = format!("/consumers/g/instances/a{path}");
        rights.check(method, &path, body, Denied::Refused);
    }
    rights.assert_complete(Part::Rest, |method, path| {
        let is_description = path == "/brokers" || path.starts_with("/topics");
        path.starts_with("/consumers") || method == "GET" && is_description
    });
}

#[test]
fn an_instance_belongs_to_its_creator() {
    let (node, _kafka) = secured_node();
    allow(&node, "alice", Read, Group, "g");
    allow(&node, "alice", Describe, Topic, "t");
    let own = Instance::assigned(&user(&node, "admin"), json!({"name": "a"}));
    let alice = user(&node, "alice");
    alice.get(&format!("{}/records", own.path)).error(40403);
    alice.delete(&own.path).error(40403);
    let hers = Instance::create(&alice, json!({"name": "a"}));
    hers.post("/assignments", partitions(&[0])).error(40301);
    hers.post("/subscription", json!({"topics": ["t"]}))
        .error(40301);
    hers.post("/subscription", json!({"topic_pattern": ".*"}))
        .ok();
    assert_eq!(hers.get("/assignments").ok(), partitions(&[]));
    assert_eq!(own.read(), json!([0, 1]));
}

#[test]
fn records_are_decoded_only_with_the_right_to_their_schema() {
    let (node, mut kafka) = secured_node();
    allow(&node, "alice", Read, Topic, "t");
    let schema = json!({"schema": r#""int""#});
    user(&node, "admin")
        .post("/subjects/s/versions", schema)
        .ok();
    kafka.produce("t", &[&[0, 0, 0, 0, 1, 10]]);
    let (alice, path) = (
        user(&node, "alice"),
        "/topics/t/partitions/0/records?offset=2",
    );
    let avro = alice.with("accept", &media_type("avro"));
    assert_eq!(avro.get(path).status, 403);
    assert_eq!(alice.get(path).ok()[0]["value_format"], "binary");
    allow(&node, "alice", Read, AclResourceType::Subject, "s");
    assert_eq!(values(&avro.get(path).ok()), json!([5]));
}

#[test]
fn revoked_rights_stop_an_instance() {
    let (node, mut kafka) = secured_node();
    allow(&node, "alice", Read, Group, "g");
    allow(&node, "alice", Read, Topic, "t");
    let instance = Instance::subscribed(&user(&node, "alice"), json!({}));
    assert_eq!(
        values(&instance.get("/records?max_bytes=1").ok()),
        json!([0])
    );
    revoke_all(&mut kafka, Topic);
    instance.get("/records").error(40301);
    revoke_all(&mut kafka, Group);
    instance.get("/subscription").error(40301);
    allow(&node, "alice", Read, Group, "g");
    instance.get("/subscription").error(40403);
}
