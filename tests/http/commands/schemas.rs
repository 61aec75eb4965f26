//! `klamm schema`.

use serde_json::json;

use super::{ORDER, start};
use crate::cli::terminal::Terminal;
use crate::http::client::Http;
use crate::support::TestNode;

#[test]
fn versions_are_registered_shown_compared_and_deleted() {
    let (_node, at) = start();
    assert_eq!(at.ok("schema list"), "No subjects.\n");
    assert_eq!(
        at.ok("schema register orders-value 1.avsc"),
        "Registered 1.avsc as version 1 of subject orders-value, with id 1.\n"
    );
    assert_eq!(
        at.json("schema register orders-value 1.avsc"),
        json!({"subject": "orders-value", "version": 1, "id": 1, "created": false})
    );
    at.ok("schema register orders-value 2.avsc");
    at.ok_with("\"string\"", "schema register 'a/b c%' -");
    assert_eq!(
        at.ok("schema list"),
        "SUBJECT       VERSION  ID  FORMAT\na/b c%              1   3  AVRO\norders-value        2   2  AVRO\n"
    );
    assert_eq!(at.json("schema list 'ord*' --all-versions")[0]["id"], 1);

    let shown = at.ok("schema show orders-value --version 1");
    assert!(shown.starts_with("{\n  \"type\": \"record\",\n"), "{shown}");
    assert_eq!(at.ok("schema show --id 1"), shown);
    assert!(
        at.ok("schema show orders-value --example")
            .contains("\"note\"")
    );
    at.fails(1, "schema show orders", &["did you mean \"orders-value\""]);
    at.fails(
        1,
        "schema show orders-value --version 7",
        &["versions are 1,2"],
    );

    let diff = at.ok("schema diff orders-value");
    assert!(
        diff.starts_with("--- orders-value@1\n+++ orders-value@2\n"),
        "{diff}"
    );
    assert!(diff.contains("\n+      \"name\": \"note\",\n"), "{diff}");
    assert_eq!(at.ok("schema diff orders-value 2.avsc --exit-code"), "");
    let backwards = at.run("schema diff orders-value 1.avsc --exit-code");
    assert_eq!(backwards.code, Some(1));
    assert!(backwards.stdout.contains("\n-      \"name\": \"note\",\n"));

    at.ok("schema delete orders-value --version latest");
    assert_eq!(at.json("schema show orders-value")["version"], 1);
    let permanently = "schema delete orders-value --permanent";
    at.fails(1, permanently, &["orders-value@1, orders-value@2", "--yes"]);
    at.ok("schema delete orders-value");
    assert_eq!(at.ok("schema list --names"), "a/b c%\n");
    assert_eq!(
        at.json("schema list orders-value --deleted")[0]["deleted"],
        true
    );
    at.ok("schema show --id 2");
    at.ok(&format!("{permanently} --yes"));
    at.fails(1, "schema show --id 2", &["not found"]);
    at.ok("schema delete 'a/b c%' --version 1 --permanent --yes");
    assert_eq!(at.ok("schema list --deleted"), "No subjects.\n");
}

#[test]
fn check_follows_the_level_and_prints_the_reasons() {
    let (_node, at) = start();
    at.file("bad.avsc", ORDER.replace("\"id\"", "\"number\""));
    at.file("broken.avsc", ORDER.replace("long", "lnog"));
    at.fails(0, "schema check s 1.avsc", &["nothing was compared"]);
    at.fails(1, "schema check s broken.avsc", &["broken.avsc", "lnog"]);
    at.ok("schema register s 1.avsc");
    assert_eq!(at.json("schema check s 2.avsc")["compatible"], true);
    at.fails(1, "schema check s bad.avsc", &["does not accept", "number"]);
    at.fails(1, "schema check s 2.avsc --version 2", &["no version 2"]);
    at.fails(1, "schema register s bad.avsc", &["incompatible", "number"]);

    let level = |arguments: &str| at.ok(&format!("schema compatibility {arguments}"));
    assert_eq!(level("s --set none"), "Subject s has the level NONE.\n");
    at.ok("schema check s bad.avsc");
    assert_eq!(
        level("--set FULL_TRANSITIVE"),
        "The default level is FULL_TRANSITIVE.\n"
    );
    assert_eq!(
        level("s --reset"),
        "Subject s has the default level, FULL_TRANSITIVE.\n"
    );
    at.fails(
        2,
        "schema compatibility '' --set none",
        &["name of a subject"],
    );
    assert_eq!(at.json("schema show s")["version"], 1);
}

#[test]
fn files_are_read_as_people_save_them() {
    let (_node, at) = start();
    let proto = "// Größe\nsyntax = \"proto3\";\nmessage A { int32 a = 1; }\n";
    let json = "{\"type\": \"object\",\n\"title\": \"Größe\"}";
    for (id, text) in [(1, ORDER), (2, proto), (3, json)] {
        let windows = text.replace('\n', "\r\n");
        let marked = format!("\u{feff}{windows}");
        for bytes in [
            text.as_bytes().to_vec(),
            text.replace('\n', "\r").into_bytes(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.into_bytes(),
        ] {
            at.file("saved", bytes);
            assert_eq!(at.json(&format!("schema register s{id} saved"))["id"], id);
        }
    }
    at.file("latin", ORDER.chars().map(|c| c as u8).collect::<Vec<_>>());
    at.fails(
        2,
        "schema register s latin",
        &["latin: line 1 is not UTF-8"],
    );
    at.fails(2, "schema register s -", &["standard input is empty"]);
    at.file("both.json", r#"{"type": "string"}"#);
    at.fails(
        1,
        "schema register s both.json",
        &["cannot tell", "--format"],
    );
    at.ok("schema register s both.json --format json");
    assert_eq!(at.json("schema show s")["format"], "JSON");
}

#[test]
fn imports_are_registered_or_explained() {
    let (_node, at) = start();
    let proto = |name: &str, import: &str, message: &str| {
        let text = format!("syntax = \"proto3\"; import \"{import}\"; message {message}");
        at.file(name, text);
    };
    proto("a.proto", "b.proto", "A { B b = 1; }");
    let register = "schema register a a.proto";
    at.fails(1, register, &["a.proto imports b.proto", "--proto-path"]);
    proto("b.proto", "a.proto", "B {}");
    at.fails(1, register, &["cycle"]);
    proto("b.proto", "google/protobuf/empty.proto", "B {}");
    at.fails(0, "schema check a a.proto", &["b.proto would become"]);
    assert_eq!(at.ok("schema list --names"), "");

    at.fails(0, register, &["Registered b.proto as version 1"]);
    let references = json!([{"name": "b.proto", "subject": "b.proto", "version": 1}]);
    assert_eq!(at.json("schema show a")["references"], references);
    at.ok("schema check a a.proto");
    assert_eq!(at.ok("schema diff a a.proto"), "");
    at.fails(1, "schema delete b.proto", &["refer to it first"]);

    let outside = at.dir().join("b.proto");
    proto("c.proto", outside.to_str().unwrap(), "C {}");
    at.fails(1, "schema register c c.proto", &["neither a file"]);
}

/// Runs `check`, `diff` and `register`, and asserts that they agree. Returns whether a version was
/// added, or `None` if the schema was refused.
#[track_caller]
fn agreed(at: &Terminal, arguments: &str) -> Option<bool> {
    let listed = || at.ok("schema list --all-versions");
    let before = listed();
    let check = at.run(&format!("schema check {arguments}"));
    let diff = at.run(&format!("schema diff {arguments} --exit-code"));
    assert_eq!(listed(), before);
    let register = at.run(&format!("schema register {arguments} --output json"));
    assert_eq!(check.code, register.code, "{}", check.stderr);
    let answer = serde_json::from_str::<serde_json::Value>(&register.stdout).ok();
    let is_created = answer.map(|it| it["created"] == true);
    assert_eq!(
        diff.stdout.is_empty(),
        is_created == Some(false),
        "{}",
        diff.stdout
    );
    assert_eq!(
        diff.code == Some(0),
        is_created == Some(false),
        "{}",
        diff.stderr
    );
    is_created
}

fn write_proto(at: &Terminal, name: &str, body: &str) {
    at.file(name, format!("syntax = 'proto3'; {body}"));
}

#[test]
fn check_and_diff_follow_changes_in_imported_files() {
    let (node, at) = start();
    let unit =
        |fields: &str| write_proto(&at, "unit.proto", &format!("message Unit {{ {fields} }}"));
    unit("string code = 1;");
    write_proto(
        &at,
        "money.proto",
        "import 'unit.proto'; message Money { Unit unit = 1; }",
    );
    write_proto(
        &at,
        "order.proto",
        "import 'money.proto'; message Order { Money total = 1; }",
    );
    for subject in ["s", ":.c:s"] {
        let arguments = format!("{subject} order.proto");
        unit("string code = 1;");
        at.ok(&format!("schema register {arguments}"));
        assert_eq!(agreed(&at, &arguments), Some(false));

        unit("string code = 1; int32 digits = 2;");
        let diff = at.ok(&format!("schema diff {arguments}"));
        for part in [
            "+// Reference: money.proto=money.proto@new",
            "+  int32 digits = 2;",
        ] {
            assert!(diff.contains(part), "{diff}");
        }
        at.ok(&format!("schema check {arguments} --version 1"));
        assert_eq!(agreed(&at, &arguments), Some(true));
    }

    unit("int32 code = 1;");
    let refusal = [
        "subject unit.proto does not accept",
        "FIELD_SCALAR_KIND_CHANGED",
    ];
    at.fails(1, "schema check s order.proto", &refusal);
    assert_eq!(agreed(&at, "s order.proto"), None);
    // The import is accepted now, but the files that use it are not.
    at.ok("schema compatibility unit.proto --set none");
    assert_eq!(agreed(&at, "s order.proto"), None);

    unit("string code = 1; int32 digits = 2; bool is_old = 3;");
    let http = Http::to(node.address());
    http.put("/mode/money.proto", json!({"mode": "READONLY"}))
        .ok();
    at.fails(
        1,
        "schema check s order.proto",
        &["money.proto", "read-only"],
    );
    assert_eq!(agreed(&at, "s order.proto"), None);
}

#[test]
fn check_and_diff_follow_the_settings_of_the_subject() {
    let (node, at) = start();
    let http = Http::to(node.address());
    write_proto(&at, "a.proto", "message A { int32 a = 1; int32 b = 2; }");
    write_proto(&at, "b.proto", "message A { int32 b = 2; int32 a = 1; }");
    write_proto(&at, "c.proto", "message A { int32 a = 1; }");
    at.ok("schema register s a.proto");
    assert_eq!(agreed(&at, "s b.proto --normalize"), Some(false));
    http.put("/config/s", json!({"normalize": true})).ok();
    http.put("/config/alias", json!({"alias": "s"})).ok();
    for subject in ["s", "alias"] {
        assert_eq!(agreed(&at, &format!("{subject} b.proto")), Some(false));
    }
    for mode in ["READONLY", "IMPORT"] {
        http.put("/mode/s?force=true", json!({ "mode": mode })).ok();
        assert_eq!(agreed(&at, "s a.proto"), Some(false));
        assert_eq!(agreed(&at, "alias c.proto"), None);
    }

    at.ok("schema register unsorted b.proto");
    http.put("/config/unsorted", json!({"normalize": true}))
        .ok();
    assert_eq!(agreed(&at, "unsorted b.proto"), Some(true));

    // An older version needs no compatibility with the latest one.
    at.file("other.avsc", "\"int\"");
    at.ok("schema compatibility old --set none");
    at.ok("schema register old 1.avsc");
    at.ok("schema register old other.avsc");
    at.ok("schema compatibility old --set full");
    at.ok("schema check old 1.avsc");
    assert_eq!(at.json("schema register old 1.avsc")["created"], false);
    at.fails(1, "schema check __GLOBAL 1.avsc", &["not valid"]);
}

#[test]
fn check_follows_the_alias_of_an_import_and_the_size_of_the_registry() {
    let node = TestNode::start(&["schema.registry.max.bytes=1MiB"]);
    let (at, http) = (Terminal::at(&node), Http::to(node.address()));
    let order = "import 'money.proto'; message Order { Money total = 1; }";
    write_proto(&at, "order.proto", order);
    http.put("/config/money.proto", json!({"alias": "shared"}))
        .ok();
    write_proto(&at, "money.proto", "message Money { int64 cents = 1; }");
    at.ok("schema check s order.proto");
    at.ok("schema register s order.proto");
    write_proto(
        &at,
        "money.proto",
        "message Money { int64 cents = 1; string unit = 2; }",
    );
    assert_eq!(agreed(&at, "s order.proto"), Some(true));

    let large = json!({"type": "record", "name": "R", "doc": "x".repeat(400_000), "fields": []});
    at.file("large.avsc", large.to_string());
    for verb in ["check", "register"] {
        let ran = at.run(&format!("schema {verb} large large.avsc"));
        assert_eq!(ran.code, Some(1), "{ran:?}");
        assert!(format!("{ran:?}").contains("schema.registry.max.bytes"));
    }
}
