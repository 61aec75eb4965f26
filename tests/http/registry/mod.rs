//! The schema registry.

mod calls;
mod cluster;
mod rights;
mod settings;
mod storage;
mod texts;

use serde_json::{Value, json};

use super::client::Http;
use crate::support::TestNode;

fn started() -> (TestNode, Http) {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    (node, http)
}

/// The canonical text of an Avro record. A field that ends with `?` has a default.
fn record(fields: &[&str]) -> String {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => format!(r#"{{"name":"{name}","type":"int","default":0}}"#),
        None => format!(r#"{{"name":"{name}","type":"int"}}"#),
    };
    let fields = fields.iter().map(field).collect::<Vec<_>>().join(",");
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

fn body(fields: &[&str]) -> Value {
    json!({"schema": record(fields)})
}

fn with(mut body: Value, more: Value) -> Value {
    let fields = body.as_object_mut().unwrap();
    fields.extend(more.as_object().unwrap().clone());
    body
}

/// A record with a field of the type `R`, which a version of `subject` defines.
fn referring(subject: &str, version: i32) -> Value {
    json!({
        "schema": r#"{"type":"record","name":"Outer","fields":[{"name":"r","type":"R"}]}"#,
        "references": [{"name": "R", "subject": subject, "version": version}],
    })
}

fn versions(subject: &str) -> String {
    format!("/subjects/{subject}/versions")
}

/// Returns the id and the version.
#[track_caller]
fn register(http: &Http, subject: &str, body: Value) -> (i64, i64) {
    let answer = http.post(&versions(subject), body).ok();
    (
        answer["id"].as_i64().unwrap(),
        answer["version"].as_i64().unwrap(),
    )
}

#[track_caller]
fn set_level(http: &Http, path: &str, level: &str) {
    http.put(path, json!({"compatibility": level})).ok();
}

#[track_caller]
fn set_mode(http: &Http, path: &str, mode: &str) {
    assert_eq!(
        http.put(path, json!({"mode": mode})).ok(),
        json!({"mode": mode})
    );
}

#[track_caller]
fn purge(http: &Http, subject: &str) {
    http.delete(&format!("/subjects/{subject}")).ok();
    http.delete(&format!("/subjects/{subject}?permanent=true"))
        .ok();
}
