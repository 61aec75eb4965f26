//! Contexts, modes, the fields of a configuration, metadata and rules.

use serde_json::{Value, json};

use super::*;

fn import(fields: &[&str], id: i32, version: i32) -> Value {
    with(body(fields), json!({"id": id, "version": version}))
}

fn with_properties(fields: &[&str], properties: Value) -> Value {
    with(
        body(fields),
        json!({"metadata": {"properties": properties}}),
    )
}

#[test]
fn each_context_has_its_own_ids() {
    let (_node, http) = started();
    assert_eq!(register(&http, "s", body(&["a"])), (1, 1));
    assert_eq!(register(&http, ":.c:t", body(&["b"])), (1, 1));
    assert_eq!(
        http.post("/contexts/c/subjects/u/versions", referring("t", 1))
            .ok()["id"],
        2
    );
    for (path, fields) in [
        ("/schemas/ids/1/schema", ["a"]),
        ("/schemas/ids/1/schema?subject=s", ["a"]),
        ("/schemas/ids/1/schema?subject=:.c:", ["b"]),
        ("/schemas/ids/1/schema?subject=:.c:unknown", ["b"]),
        ("/schemas/ids/1/schema?subject=t", ["b"]),
        ("/contexts/.c/schemas/ids/1/schema", ["b"]),
        ("/contexts/c/subjects/:.:s/versions/1/schema", ["a"]),
        ("/subjects/t/versions/1/schema", ["b"]),
    ] {
        assert_eq!(http.get(path).body, record(&fields), "{path}");
    }
    http.get("/schemas/ids/2").error(40403);
    for (path, expected) in [
        ("/contexts", json!([".", ".c"])),
        ("/contexts?contextPrefix=.c", json!([".c"])),
        ("/subjects", json!([":.c:t", ":.c:u", "s"])),
        ("/subjects?subjectPrefix=", json!(["s"])),
        ("/subjects?subjectPrefix=:*:t", json!([":.c:t"])),
        ("/contexts/c/subjects", json!([":.c:t", ":.c:u"])),
        ("/contexts/:.:/subjects", json!(["s"])),
        ("/subjects/:.c:t/versions/1/referencedby", json!([2])),
    ] {
        assert_eq!(http.get(path).ok(), expected, "{path}");
    }
    let qualified = http
        .get("/subjects/:.c:u/versions/1?referenceFormat=qualified")
        .ok();
    assert_eq!(qualified["references"][0]["subject"], ":.c:t");

    http.delete("/contexts/.c").error(42211);
    purge(&http, ":.c:u");
    purge(&http, ":.c:t");
    assert_eq!(http.delete("/contexts/.c").status, 204);
    assert_eq!(http.get("/contexts").ok(), json!(["."]));
    assert_eq!(register(&http, ":.c:t", body(&["b"])), (3, 1));
}

#[test]
fn a_subject_inherits_from_its_context_and_from_the_registry() {
    let (_node, http) = started();
    let level = |level: &str| json!({"compatibilityLevel": level});
    let applied = || http.get("/config/:.c:s?defaultToGlobal=true").ok();
    assert_eq!(
        (http.get("/config").ok(), applied()),
        (level("BACKWARD"), level("BACKWARD"))
    );
    assert_eq!(http.put("/config/s", json!({})).ok(), json!({}));
    http.get("/config/s").error(40408);
    for (path, name) in [
        ("/config", "NONE"),
        ("/contexts/c/config", "FULL"),
        ("/config/:.c:s", "FORWARD"),
    ] {
        let answer = http
            .put(path, json!({"compatibility": name.to_lowercase()}))
            .ok();
        assert_eq!(
            (answer, applied()),
            (json!({"compatibility": name}), level(name))
        );
    }
    let changed = http.put(
        "/config/:.c:s",
        json!({"normalize": true, "compatibility": null}),
    );
    assert_eq!(changed.ok(), json!({"normalize": true}));
    assert_eq!(applied(), with(level("FULL"), json!({"normalize": true})));
    http.delete("/config/:.c:s").ok();
    assert_eq!(http.delete("/config/:.c:").ok(), level("FULL"));
    assert_eq!(applied(), level("NONE"));

    set_mode(&http, "/mode/:.c:", "READONLY");
    set_mode(&http, "/mode/:.c:s", "READWRITE");
    register(&http, ":.c:s", body(&["a"]));
    http.post("/subjects/:.c:t/versions", body(&["a"]))
        .error(42205);
    assert_eq!(
        http.delete("/mode/:.c:?recursive=true").ok()["mode"],
        "READONLY"
    );
    http.get("/mode/:.c:s").error(40409);
    assert_eq!(
        http.get("/mode/:.c:s?defaultToGlobal=true").ok()["mode"],
        "READWRITE"
    );
}

#[test]
fn producers_keep_working_in_read_only_mode() {
    let (_node, http) = started();
    register(
        &http,
        "s",
        with_properties(&["a"], json!({"owner": "sales"})),
    );
    set_mode(&http, "/mode", "READONLY");
    assert_eq!(register(&http, "s", body(&["a"])), (1, 1));
    http.post("/subjects/s/versions", body(&["a", "b?"]))
        .error(42205);
    http.delete("/subjects/s").error(42205);
    http.delete("/subjects/s/versions/1").error(42205);
    http.put("/config", json!({"compatibility": "NONE"}))
        .error(42205);
    assert_eq!(http.delete("/mode").ok()["mode"], "READONLY");
    assert_eq!(register(&http, "s", body(&["a", "b?"])), (2, 2));
}

#[test]
fn an_import_keeps_ids_and_never_replaces_a_schema() {
    let (_node, http) = started();
    register(&http, "s", body(&["old"]));
    http.put("/mode", json!({"mode": "IMPORT"})).error(42205);
    http.delete("/subjects/s").ok();
    set_mode(&http, "/mode", "IMPORT");
    assert_eq!(http.get("/subjects?deleted=true").ok(), json!([]));
    for _ in 0..2 {
        assert_eq!(register(&http, "s", import(&["a"], 700, 3)), (700, 3));
        assert_eq!(
            register(&http, "s", import(&["incompatible"], 5, 1)),
            (5, 1)
        );
    }
    assert_eq!(register(&http, "s", body(&["a"])), (700, 3));
    for refused in [body(&["b"]), import(&["b"], 700, 4), import(&["b"], 701, 3)] {
        http.post("/subjects/s/versions", refused).error(42205);
    }
    set_mode(&http, "/mode", "READWRITE");
    assert_eq!(register(&http, "s", body(&["a", "b?"])), (701, 4));

    set_mode(&http, "/mode/s?force=true", "IMPORT");
    register(&http, "s", import(&["last"], i32::MAX, i32::MAX));
    assert!(
        http.post("/subjects/t/versions", body(&["c"]))
            .error(42205)
            .contains("highest")
    );
}

#[test]
fn an_alias_stands_for_another_subject() {
    let (_node, http) = started();
    http.put("/config/short", json!({"alias": "long"})).ok();
    register(&http, "short", body(&["a"]));
    assert_eq!(http.get("/subjects").ok(), json!(["long"]));
    assert_eq!(
        http.get("/subjects/short/versions/1").ok()["subject"],
        "long"
    );
    assert_eq!(
        http.get("/schemas/ids/1?subject=short").ok()["subject"],
        "long"
    );
    assert_eq!(
        http.get("/schemas?aliases=true&subjectPrefix=sh").ok()[0]["aliases"],
        json!(["short"])
    );
}

#[test]
fn only_versions_of_one_compatibility_group_are_compared() {
    let (_node, http) = started();
    http.put("/config/s", json!({"compatibilityGroup": "major"}))
        .ok();
    register(&http, "s", with_properties(&["a"], json!({"major": "1"})));
    register(&http, "s", with_properties(&["b"], json!({"major": "2"})));
    http.post(
        "/subjects/s/versions",
        with_properties(&["b"], json!({"major": "1"})),
    )
    .error(409);
    http.post("/subjects/s/versions", body(&["c"])).error(409);
    assert_eq!(
        http.get("/subjects/s/metadata?key=major&value=1").ok()["version"],
        1
    );
    http.get("/subjects/s/metadata?key=major&value=3")
        .error(40403);
}

#[test]
fn reserved_fields_are_checked_on_request() {
    let (_node, http) = started();
    let reserving =
        |fields, names: &str| with_properties(fields, json!({"confluent:reserved": names}));
    register(&http, "unchecked", reserving(&["a"], "a"));
    http.put("/config", json!({"validateFields": true})).ok();
    register(&http, "s", reserving(&["a"], "b, c"));
    assert!(
        http.post("/subjects/s/versions", body(&["a", "c?"]))
            .error(409)
            .contains("reserved field c")
    );
    assert!(
        http.post("/subjects/s/versions", reserving(&["a"], "c"))
            .error(409)
            .contains("reserved field b")
    );
}

#[test]
fn metadata_and_rules_are_inherited_and_merged() {
    let (_node, http) = started();
    let rule = |name: &str, expr: &str| json!({"name": name, "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "CEL", "expr": expr, "disabled": false});
    let config = json!({
        "defaultMetadata": {"properties": {"a": "default", "b": "default"}},
        "overrideMetadata": {"properties": {"c": "override"}, "tags": null},
        "defaultRuleSet": {"domainRules": [rule("x", "default"), rule("y", "default")]},
    });
    http.put("/config/s", config).ok();
    let own = json!({
        "metadata": {"properties": {"b": "own", "c": "own"}},
        "ruleSet": {"domainRules": [{"name": "x", "type": "CEL", "expr": "own", "kind": null}]},
        "references": null,
    });
    assert_eq!(register(&http, "s", with(body(&["a"]), own)), (1, 1));
    for _ in 0..2 {
        assert_eq!(register(&http, "s", body(&["a", "b?"])), (2, 2));
    }
    let stored = http.post("/subjects/s", body(&["a", "b?"])).ok();
    assert_eq!(
        stored["metadata"],
        json!({"properties": {"a": "default", "b": "own", "c": "override"}})
    );
    assert_eq!(
        stored["ruleSet"],
        json!({"domainRules": [rule("y", "default"), rule("x", "own")]})
    );
    assert_eq!(http.get("/schemas?ruleType=CEL&limit=1").ok()[0]["id"], 1);
    assert_eq!(http.get("/schemas?ruleType=ENCRYPT").ok(), json!([]));

    http.delete("/config/s").ok();
    assert_eq!(register(&http, "s", json!({})), (2, 2));
    let third = http
        .post("/subjects/s/versions", json!({"metadata": {}}))
        .ok();
    assert_eq!(
        (&third["schema"], &third["version"]),
        (&stored["schema"], &json!(3))
    );
    let change = json!({"newVersion": 4, "rulesToRemove": ["y"]});
    let fourth = http.post("/subjects/s/versions/3/tags", change).ok();
    assert_eq!(
        fourth["ruleSet"],
        json!({"domainRules": [rule("x", "own")]})
    );
    assert_eq!(
        fourth["metadata"],
        json!({"properties": {"confluent:version": "4"}})
    );
}

#[test]
fn an_explicit_version_registers_the_same_text_again() {
    let (_node, http) = started();
    let as_version = |number: i32| with(body(&["a"]), json!({"version": number}));
    register(&http, "s", body(&["a"]));
    assert_eq!(register(&http, "s", as_version(-1)), (1, 1));
    assert_eq!(register(&http, "s", as_version(2)), (2, 2));
    assert_eq!(register(&http, "s", as_version(-1)), (2, 2));
    http.post("/subjects/s/versions", as_version(2))
        .error(42201);
    assert_eq!(register(&http, "s", body(&["a"])), (1, 1));
    http.delete("/subjects/s/versions/1").ok();
    assert_eq!(register(&http, "s", body(&["a"])), (2, 2));
}
