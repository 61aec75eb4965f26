//! The configurations of topics, brokers and the cluster.

use super::*;

fn node_with_topics() -> (TestNode, Api) {
    let node = TestNode::start(&["node.id=1"]);
    let api = Api::of(&node);
    for name in ["a", "b"] {
        api.post("/topics", json!({"topic_name": name})).ok();
    }
    (node, api)
}

#[test]
fn keys_are_set_altered_and_reset_at_each_level() {
    let (_node, api) = node_with_topics();
    for (list, key, source) in [
        (
            "/topics/a/configs",
            "max.message.bytes",
            "DYNAMIC_TOPIC_CONFIG",
        ),
        (
            "/brokers/1/configs",
            "max.connections",
            "DYNAMIC_BROKER_CONFIG",
        ),
        // A broker lists a throttle only while it is set.
        (
            "/brokers/1/configs",
            "leader.replication.throttled.rate",
            "DYNAMIC_BROKER_CONFIG",
        ),
        (
            "/broker-configs",
            "max.connections",
            "DYNAMIC_DEFAULT_BROKER_CONFIG",
        ),
    ] {
        let path = format!("{list}/{key}");
        let shown = || {
            let config = api.get(&path).json();
            (config["source"] == source).then(|| config["value"].as_str().unwrap().to_owned())
        };
        let alter = |change: Value, validate_only: bool| {
            let body = json!({"data": [change], "validate_only": validate_only});
            api.post(&format!("{list}:alter"), body)
        };
        assert_eq!(api.call("PUT", &path, json!({"value": "1000"})).status, 204);
        assert_eq!(shown().unwrap(), "1000");
        assert!(
            api.listed(list, "name")
                .as_array()
                .unwrap()
                .contains(&key.into())
        );
        assert_eq!(
            alter(json!({"name": key, "value": 2000}), false).status,
            204
        );
        alter(json!({"name": key, "operation": "DELETE"}), true).ok();
        alter(json!({"name": key, "operation": "APPEND"}), false).error(400);
        api.call("PUT", &path, json!({"value": "many"}))
            .error(40002);
        api.call("PUT", &path, json!({})).error(400);
        assert_eq!(shown().unwrap(), "2000");
        assert_eq!(api.call("DELETE", &path, "").status, 204);
        assert_eq!(shown(), None);
        api.get(&format!("{list}/unknown")).error(404);
        api.call("DELETE", &format!("{list}/unknown"), "")
            .error(404);
    }
    api.call("PUT", "/topics/a/configs/unknown", json!({"value": "1"}))
        .error(404);
    api.get("/topics/other/configs").error(40403);
}

#[test]
fn configs_show_their_sources() {
    let (_node, api) = node_with_topics();
    let default =
        json!({"name": "log.cleanup.policy", "value": "delete", "source": "DEFAULT_CONFIG"});
    let fields = json!({
        "topic_name": "a", "name": "cleanup.policy", "value": "delete", "is_default": true,
        "is_read_only": false, "is_sensitive": false, "source": "DEFAULT_CONFIG", "synonyms": [default],
    });
    let (path, name) = (
        "/topics/a/configs/cleanup.policy",
        "/topic=a/config=cleanup.policy",
    );
    api.assert_shows(path, "KafkaTopicConfig", name, fields);

    let path = "/broker-configs/max.connections";
    api.call("PUT", path, json!({"value": "1000"})).ok();
    let config = api.get(path).ok();
    assert_eq!(
        [&config["kind"], &config["config_type"]],
        ["KafkaClusterConfig", "BROKER"]
    );
    assert_eq!(
        config["metadata"]["resource_name"],
        "crn:///kafka=C/broker-config=max.connections"
    );
}

#[test]
fn several_topics_are_listed_and_altered_in_one_call() {
    let (_node, api) = node_with_topics();
    let alter = |changes: [(&str, &str, &str); 2]| {
        let data = changes
            .map(|it| json!({"topic_name": it.0, "configs": [{"name": it.1, "value": it.2}]}));
        api.post("/topics/-/configs:alter", json!({"data": data}))
    };
    let key = "retention.ms";
    assert_eq!(alter([("a", key, "1"), ("b", key, "2")]).status, 204);
    let partial = alter([("a", key, "x"), ("b", key, "3")]);
    let failure = &partial.json()["failures"][0];
    assert_eq!(
        json!([partial.status, failure["topic_name"], failure["error_code"]]),
        json!([207, "a", 40002])
    );
    alter([("a", key, "4"), ("other", key, "4")]).error(40403);
    alter([("a", key, "4"), ("b", "unknown", "4")]).error(404);

    let all = api.get("/topics/-/configs").ok();
    let retention = all["data"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["name"] == key);
    let retention = retention.map(|it| json!([it["topic_name"], it["value"]]));
    assert_eq!(Value::from_iter(retention), json!([["a", "1"], ["b", "3"]]));
}
