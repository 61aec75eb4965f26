//! The rights of every route of version 3, and of producing in version 2.

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use klamm_base::metrics::http::Part;

use super::super::secured::{self, Denied, Rights};
use super::*;
use crate::support::everyday::text;

/// Creates topic `t`, and group `g` with a member and an offset. Returns the id of the member.
fn prepare(node: &TestNode) -> String {
    let mut client = node.connect();
    client.call(
        1,
        &SaslHandshakeRequest::default().with_mechanism(text("PLAIN")),
    );
    let login = SaslAuthenticateRequest::default().with_auth_bytes("\0admin\0secret".into());
    assert_eq!(client.call(1, &login).error_code, 0);
    client.make_topic("t");
    assert_eq!(client.commit("g", "t", 0), None);
    groups::join_classic(&mut client)
}

#[test]
fn every_route_checks_rights() {
    use Denied::*;
    let node = secured::node_with_tokens(&["node.id=1", "group.initial.rebalance.delay.ms=0"]);
    let consumer = format!("/consumer-groups/g/consumers/{}", prepare(&node));
    let cluster = cluster_path(&secured::user(&node, "admin"));
    let mut rights = Rights::new(&node);
    rights.check("GET", "/v3/clusters", "", Open);
    let mut check = |method, path: &str, body: Value, denied| {
        rights.check(method, &format!("{cluster}{path}"), body, denied);
    };
    for (list, key) in [
        ("/topics/t/configs", "max.message.bytes"),
        ("/brokers/1/configs", "max.connections"),
        ("/broker-configs", "max.connections"),
    ] {
        let (one, change) = (
            format!("{list}/{key}"),
            json!({"name": key, "value": "1000"}),
        );
        check("PUT", &one, json!({"value": "2000"}), Refused);
        check(
            "POST",
            &format!("{list}:alter"),
            json!({"data": [change]}),
            Refused,
        );
        for (method, path) in [("GET", list), ("GET", &one), ("DELETE", &one)] {
            check(method, path, Value::Null, Refused);
        }
    }
    for (path, denied) in [
        ("", Open),
        ("/brokers", Open),
        ("/brokers/1", Open),
        ("/brokers/1/partition-replicas", Hidden("topic=t")),
        ("/brokers/-/configs", Refused),
        ("/acls", Refused),
        ("/topics", Hidden("topic=t")),
        ("/topics/-/configs", Hidden("topic=t")),
        ("/topics/t", Refused),
        ("/topics/t/partitions", Refused),
        ("/topics/t/partitions/0", Refused),
        ("/topics/t/partitions/0/offset", Refused),
        ("/topics/t/partitions/0/replicas", Refused),
        ("/topics/t/partitions/0/replicas/1", Refused),
        ("/topics/t/partitions/-/reassignment", Refused),
        ("/topics/t/partitions/-/reassignments", Refused),
        ("/topics/-/partitions/-/reassignment", Refused),
        ("/topics/-/partitions/-/reassignments", Refused),
        ("/consumer-groups", Hidden("consumer-group=g")),
        ("/consumer-groups/g", Refused),
        ("/consumer-groups/g/consumers", Refused),
        (&consumer, Refused),
        (&format!("{consumer}/assignments"), Refused),
        (&format!("{consumer}/assignments/t/partitions/0"), Refused),
        ("/consumer-groups/g/lags", Refused),
        ("/consumer-groups/g/lags/t/partitions/0", Refused),
        ("/consumer-groups/g/lag-summary", Refused),
    ] {
        check("GET", path, Value::Null, denied);
    }
    let acl = acls::acl("TOPIC", "t", "READ");
    let changes = json!({"topic_name": "t", "configs": [{"name": "retention.ms", "value": "1"}]});
    let all = "/acls?resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY";
    for (method, path, body) in [
        ("POST", "/acls", acl.clone()),
        ("POST", "/acls:batch", json!({"data": [acl]})),
        ("DELETE", all, Value::Null),
        (
            "POST",
            "/topics/-/configs:alter",
            json!({"data": [changes]}),
        ),
        ("POST", "/topics/t/records", json!({})),
        (
            "POST",
            "/topics/t/records:batch",
            json!({"entries": [{"id": "a"}]}),
        ),
        ("POST", "/topics", json!({"topic_name": "u"})),
        ("PATCH", "/topics/u", json!({"partitions_count": 2})),
        ("DELETE", "/topics/u", Value::Null),
    ] {
        check(method, path, body, Refused);
    }
    rights.headers = vec![("content-type", "application/vnd.kafka.json.v2+json")];
    for path in ["/topics/t", "/topics/t/partitions/0"] {
        rights.check("POST", path, json!({"records": [{}]}), Refused);
    }

    // A single node has no reassignment that admin could get.
    for word in ["reassignment", "reassignments"] {
        let path = format!("{cluster}/topics/t/partitions/0/{word}");
        Http::to(node.address()).get(&path).error(401);
        secured::user(&node, "bob").get(&path).error(40301);
        secured::user(&node, "admin").get(&path).error(404);
    }
    rights.assert_complete(Part::Rest, |method, path| {
        let is_v3 = path.starts_with("/clusters") && !path.contains("{partition_id}/reassignment");
        is_v3 || (method == "POST" && path.starts_with("/topics"))
    });
}
