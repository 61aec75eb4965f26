//! ACLs.

use super::super::secured;
use super::*;

pub fn acl(kind: &str, name: &str, operation: &str) -> Value {
    json!({
        "resource_type": kind, "resource_name": name, "pattern_type": "PREFIXED",
        "principal": "User:alice", "host": "*", "operation": operation, "permission": "ALLOW",
    })
}

fn names(answer: HttpResponse) -> Value {
    let all = answer.ok();
    let all = all["data"].as_array().unwrap().iter();
    all.map(|it| it["resource_name"].clone()).collect()
}

#[test]
fn acls_are_created_found_and_deleted() {
    let node = secured::node(&[]);
    let [api, alice] = ["admin", "alice"].map(|it| Api::new(secured::user(&node, it)));
    api.post("/topics", json!({"topic_name": "orders"})).ok();
    alice.get("/topics/orders").error(40301);

    let created = api.post("/acls", acl("TOPIC", "ord", "READ"));
    let url = "~/acls?resource_type=TOPIC&resource_name=ord&pattern_type=PREFIXED&principal=User%3Aalice&host=*&operation=READ&permission=ALLOW";
    assert_eq!((created.status, created.header("location")), (201, url));
    let mut expected = acl("TOPIC", "ord", "READ");
    expected["kind"] = "KafkaAcl".into();
    expected["metadata"] = json!({"self": url});
    expected["cluster_id"] = "C".into();
    let list = json!({"kind": "KafkaAclList", "metadata": {"self": url, "next": null}, "data": [expected]});
    assert_eq!(api.get(&url[1..]).ok(), list);
    let topic = alice
        .get("/topics/orders?include_authorized_operations=true")
        .ok();
    assert_eq!(topic["authorized_operations"], json!(["READ", "DESCRIBE"]));

    let more = [acl("SUBJECT", "s", "WRITE"), acl("GROUP", "a b&c", "READ")];
    assert_eq!(api.post("/acls:batch", json!({"data": more})).status, 204);
    for (query, found) in [
        ("", json!(["ord", "a b&c"])),
        ("?resource_type=subject", json!(["s"])),
        ("?resource_name=a+b%26c", json!(["a b&c"])),
        ("?resource_name=orders&pattern_type=MATCH", json!(["ord"])),
        ("?principal=User:bob", json!([])),
    ] {
        assert_eq!(names(api.get(&format!("/acls{query}"))), found, "{query}");
    }
    let delete = |kind| {
        let filter = format!("resource_type={kind}&pattern_type=ANY&operation=ANY&permission=ANY");
        names(api.call("DELETE", &format!("/acls?{filter}"), ""))
    };
    assert_eq!(delete("ANY"), json!(["ord", "a b&c"]));
    assert_eq!(delete("SUBJECT"), json!(["s"]));
    alice.get("/topics/orders").error(40301);
}

#[test]
fn vague_acls_and_filters_change_nothing() {
    let node = secured::node(&[]);
    let api = Api::new(secured::user(&node, "admin"));
    api.post("/acls", acl("TOPIC", "a", "READ")).ok();
    api.call("DELETE", "/acls", "").error(400);
    api.call("DELETE", "/acls?resource_type=TOPIC", "")
        .error(400);
    assert!(api.get("/acls?operation=FLY").error(400).contains("READ"));
    let batch = [acl("TOPIC", "b", "READ"), acl("TOPIC", "c", "ANY")];
    api.post("/acls:batch", json!({"data": batch})).error(400);
    api.post("/acls", acl("TOPIC", "", "READ")).error(40002);
    assert_eq!(names(api.get("/acls")), json!(["a"]));
}
