//! Topics, partitions and replicas.

use super::*;

#[test]
fn topic_is_created_extended_and_deleted() {
    let node = TestNode::start(&["num.partitions=2"]);
    let api = Api::of(&node);
    let validated = api.post("/topics", json!({"topic_name": "t", "validate_only": true}));
    assert_eq!(
        (validated.status, &validated.json()["partitions_count"]),
        (200, &json!(2))
    );
    api.get("/topics/t").error(40403);

    let topic = json!({"topic_name": "t", "configs": [{"name": "retention.ms", "value": 5000}]});
    let created = api.post("/topics", topic.clone());
    assert_eq!(
        (created.status, created.header("location")),
        (201, "~/topics/t")
    );
    assert_eq!(created.json(), api.get("/topics/t").ok());
    assert_eq!(
        api.get("/topics/t/configs/retention.ms").ok()["value"],
        "5000"
    );
    api.post("/topics", topic).error(40002);

    let extend = |name, count| api.call("PATCH", name, json!({"partitions_count": count}));
    assert_eq!(extend("/topics/t", 3).ok()["partitions_count"], 3);
    extend("/topics/t", 3).error(40002);
    extend("/topics/other", 3).error(40403);
    let fields = json!({
        "topic_name": "t", "is_internal": false, "replication_factor": 1, "partitions_count": 3,
        "partitions": link("/topics/t/partitions"), "configs": link("/topics/t/configs"),
        "partition_reassignments": link("/topics/t/partitions/-/reassignment"),
        "authorized_operations": [],
    });
    api.assert_shows("/topics/t", "KafkaTopic", "/topic=t", fields);
    // Creates an internal topic.
    node.connect().commit("g", "t", 0);
    assert_eq!(api.listed("/topics", "topic_name"), json!(["t"]));

    assert_eq!(api.call("DELETE", "/topics/t", "").status, 204);
    api.call("DELETE", "/topics/t", "").error(40403);
    assert_eq!(api.listed("/topics", "topic_name"), json!([]));
}

#[test]
fn invalid_topics_are_rejected() {
    let node = TestNode::start(&[]);
    let api = Api::of(&node);
    for (body, code) in [
        (json!(null), 42206),
        (json!({"topic_name": "a b"}), 42206),
        (json!({"topic_name": "t", "partitions": 3}), 400),
        (json!({"topic_name": "t", "replication_factor": 2}), 40002),
        (
            json!({"topic_name": "t", "configs": [{"name": "x", "value": "1"}]}),
            40002,
        ),
        (
            json!({"topic_name": "t", "configs": [{"name": "retention.ms"}]}),
            400,
        ),
    ] {
        api.post("/topics", body).error(code);
    }
    let form = api.http.with("content-type", "text/plain");
    form.post(&format!("{}/topics", api.path), r#"{"topic_name":"t"}"#)
        .error(415);
    assert_eq!(api.listed("/topics", "topic_name"), json!([]));
}

#[test]
fn partitions_have_replicas_and_offsets() {
    let node = TestNode::start(&["node.id=1"]);
    let api = Api::of(&node);
    let topic = json!({"topic_name": "t", "replicas_assignments": {"0": [1], "1": [1]}});
    api.post("/topics", topic).ok();
    node.connect().produce("t", &[b"a", b"b", b"c"]);
    node.connect().delete_records("t", 1).unwrap();

    let (path, name) = ("/topics/t/partitions/0", "/topic=t/partition=0");
    let below = |tail: &str| format!("{path}/{tail}");
    let fields = json!({
        "topic_name": "t", "partition_id": 0, "leader": link(&below("replicas/1")),
        "replicas": link(&below("replicas")), "reassignment": link(&below("reassignment")),
    });
    api.assert_shows(path, "KafkaPartition", name, fields);
    let fields = json!({
        "topic_name": "t", "partition_id": 0, "broker_id": 1, "is_leader": true, "is_in_sync": true,
        "broker": link("/brokers/1"),
    });
    api.assert_shows(
        &below("replicas/1"),
        "KafkaReplica",
        &format!("{name}/replica=1"),
        fields,
    );
    let fields =
        json!({"topic_name": "t", "partition_id": 0, "earliest_offset": 1, "latest_offset": 3});
    let name = format!("{name}/offset_type=earliest_and_latest");
    api.assert_shows(&below("offset"), "KafkaPartitionWithOffsets", &name, fields);

    assert_eq!(
        api.listed("/topics/t/partitions", "partition_id"),
        json!([0, 1])
    );
    assert_eq!(api.listed(&below("replicas"), "broker_id"), json!([1]));
    assert_eq!(
        api.listed("/brokers/1/partition-replicas", "partition_id"),
        json!([0, 1])
    );
    for (path, code) in [
        ("/topics/other/partitions", 40403),
        ("/topics/t/partitions/2", 404),
        ("/topics/t/partitions/2/offset", 40402),
        ("/topics/t/partitions/0/offset?offset_type=x", 400),
        ("/topics/t/partitions/0/replicas/2", 404),
        ("/topics/t/partitions/0/reassignment", 404),
    ] {
        api.get(path).error(code);
    }
}

#[test]
fn numbers_may_be_in_quotes() {
    let node = TestNode::start(&[]);
    let api = Api::of(&node);
    let topic =
        |factor| json!({"topic_name": "t", "partitions_count": "2", "replication_factor": factor});
    assert!(
        api.post("/topics", topic("65537"))
            .error(400)
            .contains("32767")
    );
    assert_eq!(api.post("/topics", topic("1")).ok()["partitions_count"], 2);
    let extended = api.call("PATCH", "/topics/t", json!({"partitions_count": "3"}));
    assert_eq!(extended.ok()["partitions_count"], 3);
}
