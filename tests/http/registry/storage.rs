//! The registry's topic: its records, and what others do to it.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{JoinGroupRequest, LeaveGroupRequest};
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::owned;
use serde_json::json;

use super::*;
use crate::cli::terminal::Terminal;
use crate::support::Client;
use crate::support::cluster::Cluster;
use crate::support::everyday::{fetch_request, text};
use crate::support::node::DEADLINE;
use crate::support::process::Launch;

const TOPIC: &str = "_schemas";
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");

/// Each record as its key, a space, and its value.
fn stored(client: &mut Client) -> Vec<String> {
    let (mut lines, mut offset) = (Vec::new(), 0);
    loop {
        let response = client.call(12, &fetch_request(TOPIC, 0, offset, 1 << 20));
        let data = &response.responses[0].partitions[0];
        assert_eq!(data.error_code, 0);
        if offset >= data.high_watermark {
            return lines;
        }
        for batch in owned::decode(data.records.as_ref().unwrap(), 1 << 20).map(Result::unwrap) {
            offset = batch.header.next_offset();
            for record in batch.records().map(Result::unwrap) {
                let parts = [record.key.unwrap(), record.value.unwrap_or("null".into())];
                lines.push(String::from_utf8(parts.join(&b' ')).unwrap());
            }
        }
    }
}

fn write(client: &mut Client, lines: &str) {
    let mut batch = BatchBuilder::new(Codec::None);
    for line in lines.trim().lines() {
        let (key, value) = line.split_once(' ').unwrap();
        let value = match value {
            "null" => None,
            "empty" => Some(&[][..]),
            value => Some(value.as_bytes()),
        };
        batch.push_plain(1_700_000_000_000, Some(key.as_bytes()), value);
    }
    client.try_produce(TOPIC, 0, -1, batch.build()).unwrap();
}

#[test]
fn records_have_the_format_of_confluents_registry() {
    let (node, http) = started();
    http.get("/subjects").ok();
    http.get("/schemas/ids/1").error(40403);
    assert!(node.node().broker().metadata.image().topic(TOPIC).is_none());
    register(&http, "s", json!({"schema": "\"int\""}));
    let contract = json!({
        "schema": "\"long\"",
        "references": [{"version": 1, "subject": ":.:s", "name": "n"}],
        "metadata": {"properties": {"k": "v"}, "tags": {"f": ["b", "a"]}},
        "ruleSet": {"domainRules": [{"type": "CEL", "name": "r"}]},
    });
    register(&http, ":.c:t", contract);
    http.put(
        "/config",
        json!({"compatibility": "FULL", "normalize": true}),
    )
    .ok();
    set_mode(&http, "/mode/s", "READWRITE");
    purge(&http, ":.c:t");
    http.delete("/subjects/s/versions/1").ok();
    http.delete("/subjects/s/versions/1?permanent=true").ok();
    let expected = r#"
{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":1,"schemaType":"AVRO","schema":"\"int\"","deleted":false}
{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"tenant":"default","context":".c"}
{"keytype":"SCHEMA","subject":":.c:t","version":1,"magic":1} {"subject":":.c:t","version":1,"id":1,"schemaType":"AVRO","references":[{"name":"n","subject":":.:s","version":1}],"metadata":{"tags":{"f":["a","b"]},"properties":{"k":"v"}},"ruleSet":{"domainRules":[{"name":"r","kind":"TRANSFORM","mode":"WRITEREAD","type":"CEL","disabled":false}]},"schema":"\"long\"","deleted":false}
{"keytype":"CONFIG","magic":0} {"normalize":true,"compatibilityLevel":"FULL"}
{"keytype":"MODE","subject":"s","magic":0} {"subject":"s","mode":"READWRITE"}
{"keytype":"DELETE_SUBJECT","subject":":.c:t","magic":0} {"subject":":.c:t","version":1}
{"keytype":"NOOP","magic":0,"highestIdOf":".c"} {"id":1}
{"keytype":"SCHEMA","subject":":.c:t","version":1,"magic":1} null
{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":1,"schemaType":"AVRO","schema":"\"int\"","deleted":true}
{"keytype":"NOOP","magic":0,"highestIdOf":"."} {"id":1}
{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} null
{"keytype":"MODE","subject":"s","magic":0} null"#;
    assert_eq!(
        stored(&mut node.connect()),
        Vec::from_iter(expected.trim().lines())
    );
}

#[test]
fn a_topic_that_another_registry_has_written_is_served() {
    let (node, http) = started();
    assert_eq!(http.get("/subjects").ok(), json!([]));
    let mut client = node.connect();
    client.create_topic(TOPIC, &[COMPACT]);
    let lines = r#"
{"keytype":"NOOP","magic":0} null
{"keytype":"SCHEMA","subject":"old","version":1,"magic":0} {"subject":"old","version":1,"id":21,"schema":"{ \"type\": \"int\" }"}
garbage garbage
{"keytype":"ASSOC","tenant":"default","magic":0} {"guid":"x"}
{"keytype":"SCHEMA","subject":"bad","version":1,"magic":1} {"subject":"bad","version":1}
{"keytype":"SCHEMA","subject":"bad","version":2,"magic":1} {"subject":"bad","version":2,"id":21,"schema":"\"bytes\""}
{"keytype":"SCHEMA","subject":"xml","version":1,"magic":1} {"subject":"xml","version":1,"id":50,"schemaType":"XSD","schema":"<a/>"}
{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL","unknown":1}
{"keytype":"SCHEMA","subject":"gone","version":1,"magic":1} {"subject":"gone","version":1,"id":40,"schema":"\"long\"","deleted":false}
{"keytype":"DELETE_SUBJECT","subject":"gone","magic":0} {"subject":"gone","version":2147483647}
{"keytype":"CLEAR_SUBJECT","subject":"gone","magic":0} {"subject":"gone"}
{"keytype":"SCHEMA","subject":"back","version":1,"magic":1} {"subject":"back","version":1,"id":22,"schemaType":"JSON","schema":"{}","deleted":false,"ts":5}
{"keytype":"DELETE_SUBJECT","subject":"back","magic":0} {"subject":"back","version":1}
{"keytype":"SCHEMA","subject":"back","version":1,"magic":1} {"subject":"back","version":1,"id":22,"schemaType":"JSON","schema":"{}","deleted":false}
{"keytype":"SCHEMA","subject":"loop","version":1,"magic":1} {"subject":"loop","version":1,"id":23,"references":[{"name":"L","subject":"loop","version":1}],"schema":"\"L\""}"#;
    write(&mut client, lines);
    assert_eq!(
        http.get("/subjects?deleted=true").ok(),
        json!(["back", "loop", "old"])
    );
    assert_eq!(
        http.get("/schemas/ids/21/schema").body,
        r#"{ "type": "int" }"#
    );
    assert_eq!(http.get("/config").ok()["compatibilityLevel"], "FULL");
    assert_eq!(
        register(&http, "old", json!({"schema": "\"int\""})),
        (21, 1)
    );
    assert_eq!(register(&http, "new", body(&["a"])), (51, 1));
    assert!(
        http.post("/subjects/loop/versions", body(&["a"]))
            .error(42201)
            .contains("version 1")
    );
}

#[test]
fn a_topic_that_karapace_has_written_is_served_as_karapace_does() {
    let (node, http) = started();
    let mut client = node.connect();
    client.create_topic(TOPIC, &[COMPACT]);
    let lines = r#"
{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":1,"schema":"{\"type\":\"object\",\"title\":\"T\"}","schemaType":"JSON"}
{"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"subject":"t","version":1,"id":1,"schema":"{\"title\":\"T\",\"type\":\"object\"}","schemaType":"JSON"}
{"keytype":"SCHEMA","subject":"u","version":1,"magic":1} {"subject":"u","version":1,"id":2,"schema":"{\"title\":\"U\",\"type\":\"object\"}","schemaType":"JSON"}
{"keytype":"CONFIG","subject":"s","magic":0} {"compatibilityLevel":"NONE"}
{"keytype":"CONFIG","subject":"s","magic":0} empty
{"keytype":"SCHEMA","subject":"gone","version":1,"magic":1} {"subject":"gone","version":1,"id":3,"schema":"\"long\"","deleted":false}
{"keytype":"CONFIG","subject":"gone","magic":0} {"compatibilityLevel":"NONE"}
{"keytype":"DELETE_SUBJECT","subject":"gone","magic":0} {"subject":"gone","version":1}
{"keytype":"SCHEMA","subject":"gone","version":1,"magic":1} empty"#;
    write(&mut client, lines);
    assert_eq!(
        http.get("/subjects?deleted=true").ok(),
        json!(["s", "t", "u"])
    );
    for subject in ["s", "gone"] {
        assert_eq!(http.get(&format!("/config/{subject}")).status, 404);
    }
    let titled = |title: &str| json!({"schemaType": "JSON", "schema": format!(r#"{{"type":"object","title":"{title}"}}"#)});
    assert_eq!(http.post("/subjects/t", titled("T")).ok()["id"], 1);
    assert_eq!(http.post("/subjects/u", titled("U")).ok()["id"], 2);
    assert_eq!(register(&http, "new", body(&["a"])), (4, 1));
}

#[test]
fn a_delete_removes_the_records_of_every_spelling_of_its_key() {
    let (node, http) = started();
    let mut client = node.connect();
    client.create_topic(TOPIC, &[COMPACT]);
    let lines = r#"
{"subject":"s","version":1,"magic":0,"keytype":"SCHEMA"} {"id":1,"schema":"\"int\""}
{"subject":"s","magic":0,"keytype":"CONFIG"} {"compatibilityLevel":"NONE"}
{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}
{"subject":"gone","version":1,"magic":1,"keytype":"SCHEMA"} {"id":2,"schema":"\"long\""}
{"keytype":"SCHEMA","subject":"gone","version":1,"magic":1} null"#;
    write(&mut client, lines);
    purge(&http, "s");
    http.delete("/config").ok();
    let stored = stored(&mut client);
    for (key, _) in lines.lines().filter_map(|line| line.split_once(' ')) {
        let last = stored.iter().rfind(|line| line.starts_with(key));
        assert_eq!(last, Some(&format!("{key} null")));
    }
}

#[test]
fn an_unsafe_topic_is_not_written_and_a_new_one_is_read_from_its_start() {
    let node = TestNode::start(&["num.partitions=2"]);
    let (http, mut client) = (Http::to(node.address()), node.connect());
    let refusal = || http.post("/subjects/s/versions", body(&["a"])).error(50001);
    client.make_topic(TOPIC);
    assert!(refusal().contains("has 2 partitions"));
    client.delete_topic(TOPIC);
    client.create_topic(TOPIC, &[("cleanup.policy", "delete")]);
    assert!(refusal().contains("--config cleanup.policy=compact"));
    client.delete_topic(TOPIC);
    register(&http, "first", body(&["a"]));
    Terminal::at(&node).ok("topic delete _schemas --force");
    client.create_topic(TOPIC, &[COMPACT, ("max.message.bytes", "500")]);
    assert_eq!(register(&http, "second", body(&["b"])), (2, 1));
    assert_eq!(http.get("/subjects").ok(), json!(["second"]));
    http.post("/subjects/s/versions", body(&[&"a".repeat(500)]))
        .error(42209);
}

#[test]
fn ids_are_not_given_again_after_compaction_and_a_restart() {
    let launch = Launch::with(&["log.cleaner.backoff.ms=20"])
        .in_memory()
        .on_own_port();
    let mut cluster = Cluster::of(launch.start());
    let (http, mut client) = (Http::to(cluster.nodes[0].address()), cluster.connect(0));
    let eager = [
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "0"),
    ];
    client.create_topic(TOPIC, &[&[COMPACT][..], &eager].concat());
    register(&http, "kept", body(&["a"]));
    register(&http, "gone", body(&["b"]));
    purge(&http, "gone");
    let mut levels = ["FULL", "NONE"].into_iter().cycle();
    cluster.wait_for("compaction", || {
        set_level(&http, "/config", levels.next().unwrap());
        let is_left = |line: &String| line.starts_with(r#"{"keytype":"SCHEMA","subject":"gone""#);
        (!stored(&mut client).iter().any(is_left)).then_some(())
    });
    let before = http.get("/schemas").ok();
    cluster.nodes[0].kill();
    cluster.nodes[0].start_again();
    assert_eq!(http.get("/schemas").ok(), before);
    assert_eq!(register(&http, "gone", body(&["b"])), (3, 1));
}

fn join_as_registry(group: &str) -> JoinGroupRequest {
    JoinGroupRequest::default()
        .with_group_id(text(group).into())
        .with_session_timeout_ms(DEADLINE.as_millis() as i32)
        .with_protocol_type(text("sr"))
        .with_protocols(vec![
            JoinGroupRequestProtocol::default().with_name(text("v0")),
        ])
}

#[test]
fn nothing_is_written_while_another_registry_runs() {
    let node = TestNode::start(&[
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
    ]);
    let (http, mut client) = (Http::to(node.address()), node.connect());
    client.create_topic(TOPIC, &[COMPACT]);
    let line =
        r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1,"schema":"\"int\""}"#;
    write(&mut client, line);
    client.commit("creates the topic of the coordinator", TOPIC, 0);
    let join = join_as_registry("schema-registry");
    let joined = client.call(0, &join);
    assert_eq!(joined.error_code, 0);

    let refusal = http.post("/subjects/t/versions", body(&["a"])).error(42205);
    assert!(refusal.contains("group schema-registry") && refusal.contains("schema.registry.topic"));
    assert_eq!(register(&http, "s", json!({"schema": "\"int\""})), (1, 1));
    assert_eq!(stored(&mut client), [line]);
    let leave = LeaveGroupRequest::default()
        .with_group_id(join.group_id)
        .with_member_id(joined.member_id);
    assert_eq!(client.call(0, &leave).error_code, 0);
    assert_eq!(register(&http, "t", body(&["a"])), (2, 1));
}

#[test]
fn with_an_authorizer_a_user_cannot_pose_as_another_registry() {
    let node = TestNode::start(&[
        "authorizer.class.name=StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
    ]);
    let (http, mut client) = (Http::to(node.address()), node.connect());
    client.make_topic("t");
    client.commit("creates the topic of the coordinator", "t", 0);
    assert_eq!(client.call(0, &join_as_registry("own")).error_code, 0);
    assert_eq!(register(&http, "s", body(&["a"])), (1, 1));
}
