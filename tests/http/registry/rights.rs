//! The rights on subjects.

use klamm_base::metadata::access::AclOperation::{self, *};
use klamm_base::metadata::access::AclResourceType::Subject;
use klamm_base::metrics::http::Part;
use serde_json::json;

use super::*;
use crate::http::secured::Denied::{Hidden, Open, Refused};
use crate::http::secured::{self, Rights};

#[test]
fn every_route_checks_rights() {
    let node = secured::node_with_tokens(&[]);
    let admin = secured::user(&node, "admin");
    let schema = with(
        body(&["a"]),
        json!({"metadata": {"properties": {"k": "v"}}}),
    );
    let guid = admin.post("/subjects/private/versions", &schema).ok()["guid"].clone();
    let guid = format!("/schemas/guids/{}", guid.as_str().unwrap());
    register(&admin, ":.hidden:s", body(&["a"]));
    let mut rights = Rights::new(&node);
    for (path, denied) in [
        ("/schemas", Hidden("private")),
        ("/schemas/types", Open),
        ("/schemas/ids/1", Refused),
        ("/schemas/ids/1/schema", Refused),
        ("/schemas/ids/1/subjects", Refused),
        ("/schemas/ids/1/versions", Refused),
        (&guid, Refused),
        (&format!("{guid}/ids"), Hidden("context")),
        ("/subjects", Hidden("private")),
        ("/subjects/private/metadata?key=k&value=v", Refused),
        ("/subjects/private/versions", Refused),
        ("/subjects/private/versions/1", Refused),
        ("/subjects/private/versions/1/schema", Refused),
        ("/subjects/private/versions/1/referencedby", Refused),
        ("/config", Open),
        ("/config/private?defaultToGlobal=true", Refused),
        ("/mode", Open),
        ("/mode/private?defaultToGlobal=true", Refused),
        ("/contexts", Hidden("hidden")),
        ("/contexts/hidden/schemas/ids/1", Refused),
        ("/v1/metadata/id", Open),
        ("/v1/metadata/version", Open),
        ("/v1/metadata/deployment", Open),
        ("/associations/resources/id", Open),
        ("/associations/resources/-/topic", Open),
        ("/associations/subjects/private", Open),
    ] {
        rights.check("GET", path, "", denied);
    }
    rights.check("POST", "/subjects/private", &schema, Refused);
    for (path, change) in [
        ("versions", body(&["a", "c?"])),
        (
            "versions/latest/tags",
            json!({"metadata": {"properties": {"k": "w"}}}),
        ),
    ] {
        rights.check(
            "POST",
            &format!("/subjects/private/{path}"),
            change,
            Refused,
        );
    }
    for path in ["versions", "versions/1"] {
        rights.check(
            "POST",
            &format!("/compatibility/subjects/private/{path}"),
            &schema,
            Refused,
        );
    }
    for path in ["/config", "/config/private", "/mode", "/mode/private"] {
        rights.check(
            "PUT",
            path,
            json!({"compatibility": "FULL", "mode": "READWRITE"}),
            Refused,
        );
        rights.check("DELETE", path, "", Refused);
    }
    register(&admin, "private", body(&["a", "b?"]));
    register(&admin, ":.empty:s", body(&["a"]));
    for query in ["", "?permanent=true"] {
        admin
            .call("DELETE", &format!("/subjects/:.empty:s{query}"), "")
            .ok();
    }
    for path in [
        "/subjects/private/versions/1",
        "/subjects/private",
        "/contexts/empty",
    ] {
        rights.check("DELETE", path, "", Refused);
    }
    rights.assert_complete(Part::Registry, |_, _| true);
}

#[test]
fn each_right_allows_only_its_calls() {
    let node = secured::node(&[]);
    let [admin, alice] = ["admin", "alice"].map(|name| secured::user(&node, name));
    let allow =
        |operation: AclOperation, name| secured::allow(&node, "alice", operation, Subject, name);
    for subject in ["private", "read", "write"] {
        register(&admin, subject, body(&["a"]));
    }
    register(&admin, ":.c:read", body(&["b"]));
    allow(Read, "read");
    allow(Write, "write");
    assert_eq!(alice.get("/subjects").ok(), json!(["read", "write"]));
    assert_eq!(
        alice.get("/schemas/ids/1/subjects").ok(),
        json!(["read", "write"])
    );
    assert_eq!(
        alice.get("/schemas/ids/1?subject=private").ok()["subject"],
        "read"
    );
    assert!(
        !alice
            .get("/schemas/ids/1?subject=:.c:")
            .error(40301)
            .contains("read")
    );
    for subject in ["read", "write"] {
        assert_eq!(register(&alice, subject, body(&["a"])), (1, 1));
        alice.delete(&format!("/subjects/{subject}")).error(40301);
    }
    assert!(
        alice
            .post("/subjects/read/versions", body(&["a", "b?"]))
            .error(40301)
            .contains("WRITE")
    );
    alice.get("/subjects/write/versions/1").error(40301);
    alice
        .post("/subjects/write/versions", json!({}))
        .error(40301);
    assert!(
        !alice
            .post("/subjects/write/versions", body(&["b"]))
            .error(409)
            .contains("oldSchema:")
    );
    alice
        .post("/subjects/write/versions?force=true", body(&["b"]))
        .error(40301);

    allow(AlterConfigs, "write");
    set_level(&alice, "/config/write", "NONE");
    alice.get("/config/write").ok();
    alice
        .put("/config/:.__GLOBAL:", json!({"compatibility": "NONE"}))
        .error(40301);
    alice
        .post("/subjects/write/versions", referring("private", 1))
        .error(40301);
    register(&alice, "write", referring("read", 1));

    let import = |path: &str| alice.put(path, json!({"mode": "IMPORT"}));
    assert!(
        import("/mode/write?force=true")
            .error(40301)
            .contains("the cluster")
    );
    allow(AlterConfigs, ":.c:");
    admin.delete("/subjects/:.c:read").ok();
    assert!(import("/mode/:.c:").error(40301).contains("DELETE"));
    import("/mode/:.c:?force=true").ok();
}

#[test]
fn an_alias_gives_no_rights() {
    let node = secured::node(&[]);
    let [admin, alice] = ["admin", "alice"].map(|name| secured::user(&node, name));
    register(&admin, "private", body(&["a"]));
    secured::allow(&node, "alice", All, Subject, "own");
    alice.put("/config/own", json!({"alias": "private"})).ok();
    for (method, path) in [
        ("GET", "/subjects/own/versions"),
        ("GET", "/subjects/own/versions/1"),
        ("GET", "/schemas/ids/1?subject=own"),
        ("POST", "/subjects/own"),
        ("POST", "/subjects/own/versions"),
        ("POST", "/compatibility/subjects/own/versions"),
        ("DELETE", "/subjects/own"),
    ] {
        alice.call(method, path, body(&["a"])).error(40301);
    }
    assert_eq!(
        alice.get("/schemas?aliases=true&subjectPrefix=own").ok(),
        json!([])
    );
}
