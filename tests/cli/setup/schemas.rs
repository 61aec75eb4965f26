//! Schemas in files.

use crate::http::client::Http;
use serde_json::json;

use super::MATCHES;
use crate::cli::terminal::Terminal;
use crate::support::TestNode;

const ADDRESS: &str =
    r#"{"type":"record","name":"Address","fields":[{"name":"city","type":"string"}]}"#;
const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"to","type":"Address"}]}"#;

#[test]
fn references_are_registered_first_and_an_incompatible_schema_changes_nothing() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.file("address.avsc", ADDRESS);
    at.file("order.avsc", ORDER);
    let schemas = "[schemas.a-order]\nfile = 'order.avsc'\nreferences = ['Address=z-address']\n[schemas.z-address]\nfile = 'address.avsc'\n";
    at.file("a.toml", schemas);
    assert!(at.ok("apply a.toml").ends_with("Made 2 changes.\n"));
    assert_eq!(at.ok("apply a.toml"), MATCHES);

    at.file("address.avsc", ADDRESS.replace("string", "int"));
    at.file("a.toml", format!("{schemas}[topics.orders]"));
    at.fails(
        1,
        "apply a.toml",
        &[
            "a.toml:5: subject z-address",
            "would reject",
            "nothing was changed",
        ],
    );
    assert_eq!(at.ok("topic list --names").replace("_schemas\n", ""), "");
}

#[test]
fn export_makes_an_empty_registry_equal() {
    let (node, empty) = (TestNode::start(&[]), TestNode::start(&[]));
    let (at, there) = (Terminal::at(&node), Terminal::at(&empty));
    at.ok_with(ADDRESS, "schema register address -");
    at.ok_with(
        ORDER,
        "schema register order - --reference Address=address@1",
    );
    // A history that the present level would not allow.
    at.ok("schema compatibility count --set NONE");
    at.ok_with("\"int\"", "schema register count -");
    at.ok_with("\"string\"", "schema register count -");
    at.ok("schema compatibility count --reset");
    at.ok("schema compatibility order --set FULL");
    at.file(
        "p.proto",
        "syntax = \"proto3\";\nmessage P { string s = 1 [json_name = \"a'''b\"]; }\n",
    );
    at.ok("schema register p p.proto");
    for schema in ["\"int\"", "\"long\""] {
        at.ok_with(schema, "schema register ' without a level' -");
    }
    let contract = json!({"schema": "\"int\"", "metadata": {"properties": {"owner": "billing"}}});
    Http::to(node.address())
        .post("/subjects/owned/versions", contract)
        .ok();

    let exported = at.ok("export");
    assert_eq!(
        ["compatibility =", "breaking =", "billing"].map(|it| exported.matches(it).count()),
        [1, 1, 1],
        "{exported}"
    );
    assert_eq!(at.ok_with(&exported, "apply -"), MATCHES);
    there.ok_with(&exported, "apply -");
    assert_eq!(there.ok("export"), exported);
    assert_eq!(there.ok_with(&exported, "apply -"), MATCHES);

    // As after an interruption.
    there.ok("schema compatibility count --set NONE");
    there.ok_with(&exported, "apply -");
    assert_eq!(there.ok("export"), exported);
}

#[test]
fn history_of_a_new_subject_is_checked_before_any_change() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    let first = "[[schemas.s.versions]]\ntext = '\"int\"'\n";
    at.file(
        "a.toml",
        format!("{first}[[schemas.s.versions]]\ntext = '\"string\"'"),
    );
    at.fails(
        1,
        "apply a.toml",
        &["a.toml:4: ", "would reject", "nothing was changed"],
    );
    at.file(
        "a.toml",
        format!("{first}[[schemas.s.versions]]\ntext = '\"long\"'"),
    );
    at.ok("apply a.toml");
    at.file("a.toml", first);
    at.fails(0, "apply a.toml", &["its latest version is 2"]);
}
