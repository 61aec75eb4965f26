//! Topics that accept only records with a schema of their subject.

use bytes::Bytes;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::{Read, Write};
use klamm_base::metadata::access::AclResourceType::{Subject, Topic};
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use serde_json::json;

use super::client::Http;
use super::secured::{self, allow, user};
use crate::support::TestNode;
use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, produce_request};
use crate::support::node::{Client, request_frame};

const VALUES: (&str, &str) = ("confluent.value.schema.validation", "true");
const INVALID: Result<i64, ErrorCode> = Err(ErrorCode::InvalidRecord);

/// Registers a record without fields. Returns a value with this schema.
fn register(http: &Http, subject: &str, name: &str) -> Vec<u8> {
    let schema = json!({"type": "record", "name": name, "fields": []}).to_string();
    let answer = http.post(
        &format!("/subjects/{subject}/versions"),
        json!({"schema": schema}),
    );
    klamm_schema::framing::prefix(answer.ok()["id"].as_i64().unwrap() as i32).into()
}

fn send(client: &mut Client, topic: &str, value: &[u8]) -> Result<i64, ErrorCode> {
    client.try_produce(topic, 0, -1, batch(&[value]))
}

fn record(key: Option<&[u8]>, value: Option<&[u8]>, header: Option<&[u8]>) -> Bytes {
    let mut batch = BatchBuilder::new(Codec::Zstd);
    let headers = header.map(|id| (&b"__value_schema_id"[..], Some(id)));
    batch.push(1_700_000_000_000, key, value, headers.into_iter());
    batch.build()
}

#[test]
fn only_schemas_of_the_subject_are_accepted() {
    let node = TestNode::start(&[]);
    let (http, mut client) = (Http::to(node.address()), node.connect());
    client.create_topic("t", &[VALUES]);
    client.create_topic("open", &[]);
    assert_eq!(
        send(&mut client, "t", &[0, 0, 0, 0, 1]),
        INVALID,
        "an empty registry"
    );
    let (own, other) = (
        register(&http, "t-value", "A"),
        register(&http, "u-value", "B"),
    );
    assert_eq!(send(&mut client, "t", &own), Ok(0));
    assert_eq!(send(&mut client, "open", b"text"), Ok(0));

    let mixed = batch(&[
        &own,
        b"text",
        &other,
        &own,
        &own,
        &own,
        &[0, 0, 0, 0, 9],
        b"",
    ]);
    let response = client.call(9, &produce_request("t", 0, -1, mixed));
    let errors = &response.responses[0].partition_responses[0].record_errors;
    let expected = [
        (1, "no schema id"),
        (2, "not a version of subject t-value"),
        (6, "not in the registry"),
        (7, "no schema id"),
    ];
    assert_eq!(errors.len(), expected.len(), "{errors:?}");
    for (error, (index, words)) in errors.iter().zip(expected) {
        let message = error.batch_index_error_message.as_deref().unwrap();
        assert!(
            error.batch_index == index && message.contains(words),
            "{error:?}"
        );
    }
    assert_eq!(client.read_from("t", 0, 0).len(), 1);
}

#[test]
fn keys_tombstones_and_ids_in_headers() {
    let node = TestNode::start(&[]);
    let (http, mut client) = (Http::to(node.address()), node.connect());
    client.create_topic("t", &[VALUES, ("confluent.key.schema.validation", "true")]);
    let (key, value) = (
        register(&http, "t-key", "K"),
        register(&http, "t-value", "V"),
    );
    let guid = |subject: &str| {
        let found = http.get(&format!("/subjects/{subject}/versions/1")).ok();
        let guid: uuid::Uuid = found["guid"].as_str().unwrap().parse().unwrap();
        [&[1], &guid.as_bytes()[..]].concat()
    };
    for (batch, is_accepted) in [
        (record(Some(&key), Some(&value), None), true),
        (record(Some(&value), Some(&value), None), false),
        (record(Some(&key), None, None), true),
        (record(None, Some(b"bare"), Some(&guid("t-value"))), true),
        (record(None, Some(b"bare"), Some(&value)), true),
        (record(None, Some(&value), Some(&guid("t-key"))), false),
    ] {
        let result = client.try_produce("t", 0, -1, batch.clone());
        assert_eq!(result.is_ok(), is_accepted, "{result:?} for {batch:?}");
    }
}

#[test]
fn subjects_can_be_named_after_records() {
    let node = TestNode::start(&[]);
    let (http, mut client) = (Http::to(node.address()), node.connect());
    let by_record = register(&http, "shop.Order", "shop.Order");
    let by_both = register(&http, "both-shop.Refund", "shop.Refund");
    for (topic, strategy, own, other) in [
        ("record", "RecordNameStrategy", &by_record, &by_both),
        ("both", "TopicRecordNameStrategy", &by_both, &by_record),
    ] {
        let class = format!("io.confluent.kafka.serializers.subject.{strategy}");
        client.create_topic(
            topic,
            &[VALUES, ("confluent.value.subject.name.strategy", &class)],
        );
        assert_eq!(send(&mut client, topic, own), Ok(0), "{topic}");
        assert_eq!(send(&mut client, topic, other), INVALID, "{topic}");
    }
}

#[test]
fn without_a_registry_nothing_passes() {
    let node = TestNode::start(&["schema.registry.enable=false"]);
    node.connect().create_topic("t", &[VALUES]);
    assert_eq!(send(&mut node.connect(), "t", &[0, 0, 0, 0, 1]), INVALID);
}

#[test]
fn a_schema_from_another_node_counts_at_once() {
    let cluster = Cluster::start(3, &[]);
    cluster.connect(0).create_topic("t", &[VALUES]);
    cluster.wait_until_in_sync("t", 1);
    let leader = cluster.leader("t", 0);
    let http = Http::to(cluster.nodes[(leader + 1) % 3].address());
    http.put("/config", json!({"compatibility": "NONE"})).ok();
    let mut client = cluster.connect(leader);
    // The leader has not read the registry yet, and this record has no response that could wait.
    let first = register(&http, "t-value", "First");
    let unanswered = produce_request("t", 0, 0, batch(&[&first]));
    client
        .send_frame(&request_frame(1, 9, &unanswered).unwrap())
        .unwrap();
    for offset in 1..20 {
        let value = register(&http, "t-value", &format!("R{offset}"));
        assert_eq!(send(&mut client, "t", &value), Ok(offset));
    }
}

/// Such a cluster may have protected the topic of its former registry.
#[test]
fn subjects_without_acls_are_not_more_open_than_their_topic() {
    let node = secured::node(&["allow.everyone.if.no.acl.found=true"]);
    let schema = json!({"schema": "\"int\""});
    let statuses = |name| {
        let http = user(&node, name);
        [
            http.post(&format!("/subjects/{name}/versions"), &schema),
            http.get("/subjects/bob/versions/1"),
        ]
        .map(|it| it.status)
    };
    assert_eq!(statuses("bob"), [200, 200]);
    allow(&node, "alice", Read, Topic, "_schemas");
    assert_eq!(
        [statuses("alice"), statuses("bob")],
        [[403, 200], [403, 403]]
    );
    allow(&node, "alice", Write, Subject, "alice");
    assert_eq!(statuses("alice"), [200, 200]);
}
