//! `klamm schema copy` from registries that are not klamm. The imitation follows the sources of Karapace 6.2, and
//! of Confluent's registry before 6.0.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use klamm_schema::{Format, Schema};
use serde_json::json;

use super::*;
use crate::http::client::Http;

/// As producers send them, and as Karapace stores them.
const JSON: [&str; 2] = [
    r#"{"type":"object","properties":{"name":{"type":"string"},"age":{"type":"number","minimum":1.50}}}"#,
    r#"{"properties":{"age":{"minimum":1.5,"type":"number"},"name":{"type":"string"}},"type":"object"}"#,
];
const CONNECT: [&str; 2] = [
    r#"{"type":"record","name":"Row","fields":[{"name":"at","type":{"type":"long","connect.version":1,"connect.name":"Time"}}],"connect.name":"Row"}"#,
    r#"{"connect.name":"Row","fields":[{"name":"at","type":{"connect.name":"Time","connect.version":1,"type":"long"}}],"name":"Row","type":"record"}"#,
];

/// The bodies of the paths that a registry has. It ignores a query that is not in the path here.
#[derive(Default)]
struct Imitation(BTreeMap<String, Value>);

impl Imitation {
    fn with(versions: &[(&str, i32, &str, &str)]) -> Self {
        let mut registry = Self::default();
        registry.add("/config", json!({"compatibilityLevel": "FULL"}));
        registry.add(
            "/subjects",
            json!(Vec::from_iter(versions.iter().map(|it| it.0))),
        );
        for (subject, id, format, schema) in versions {
            let version = json!({"subject": subject, "version": 1, "id": id, "schemaType": format, "schema": schema});
            registry.add(&format!("/subjects/{subject}/versions"), json!([1]));
            registry.add(&format!("/subjects/{subject}/versions/1"), version);
        }
        registry
    }

    fn add(&mut self, path: &str, body: Value) {
        self.0.insert(path.into(), body);
    }

    /// Returns its URL. `unknown` is the body for a route that it lacks.
    fn serve(self, unknown: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten().map(BufReader::new) {
                let lines = (&mut stream).lines().map_while(Result::ok);
                let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
                let target = head[0].split(' ').nth(1).unwrap();
                let path = target.split('?').next().unwrap();
                let is_route = ["/subjects/", "/config/", "/schemas/ids/"]
                    .iter()
                    .any(|it| path.starts_with(it));
                let (status, body) = match self.0.get(target).or(self.0.get(path)) {
                    Some(body) => (200, body.to_string()),
                    None if is_route => {
                        (404, r#"{"error_code":40401,"message":"Not found"}"#.into())
                    }
                    None => (404, unknown.into()),
                };
                let length = body.len();
                let answer =
                    format!("HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n\r\n{body}");
                let _ = stream.get_mut().write_all(answer.as_bytes());
            }
        });
        url
    }
}

#[test]
fn producers_find_their_schemas_after_a_copy_from_karapace() {
    let mut karapace = Imitation::with(&[
        ("people", 7, "JSON", JSON[1]),
        ("rows", 9, "AVRO", CONNECT[1]),
    ]);
    karapace.add("/subjects", json!(["people", "planned", "rows"]));
    karapace.add("/config/planned", json!({"compatibilityLevel": "NONE"}));
    let url = karapace.serve(r#"{"detail":"Not Found"}"#);
    let target = Site::start(&[]);
    assert_eq!(
        target.at.json(&format!("schema copy --from {url}"))["new_versions"],
        2
    );
    assert_eq!(
        target
            .at
            .json(&format!("schema copy --from {url} --finish"))["new_versions"],
        0
    );

    let here = Http::to(target.node.address());
    assert_eq!(
        here.get("/config/planned").ok()["compatibilityLevel"],
        "NONE"
    );
    for (subject, id, format, schema) in [
        ("people", 7, "JSON", JSON[0]),
        ("rows", 9, "AVRO", CONNECT[0]),
    ] {
        let body = json!({"schemaType": format, "schema": schema});
        for call in ["", "?normalize=true", "/versions"] {
            assert_eq!(
                here.post(&format!("/subjects/{subject}{call}"), &body).ok()["id"],
                id,
                "{subject}{call}"
            );
        }
    }
    let other = json!({"schemaType": "JSON", "schema": JSON[0].replace("1.50", "1.51")});
    here.post("/subjects/people", other).error(40403);
}

#[test]
fn old_registry_is_listed_and_copied_with_the_ids_that_it_hides() {
    let mut old = Imitation::with(&[("a", 1, "AVRO", r#""int""#), ("c", 3, "AVRO", r#""long""#)]);
    old.add("/schemas/ids/2", json!({"schema": r#""string""#}));
    old.add("/schemas/ids/4", json!({"schema": r#""bytes""#}));
    let url = old.serve(r#"{"error_code":404,"message":"HTTP 404 Not Found"}"#);
    let target = Site::start(&[]);
    let listed = target.at.json(&format!("schema list --registry {url}"));
    assert_eq!(listed.as_array().map(Vec::len), Some(2), "{listed}");
    let warnings = target.warnings(&format!("schema copy --from {url} --finish"));
    assert!(
        warnings.contains("2 schemas that it lists under no subject"),
        "{warnings}"
    );
    let here = Http::to(target.node.address());
    for (id, schema) in [(2, r#""string""#), (3, r#""long""#), (4, r#""bytes""#)] {
        assert_eq!(
            here.get(&format!("/schemas/ids/{id}")).ok()["schema"],
            schema
        );
    }
    assert_eq!(here.get("/subjects").ok(), json!(["a", "c"]));
    let new = here.post("/subjects/new/versions", json!({"schema": r#""float""#}));
    assert_eq!(new.ok()["id"], 5);
    assert!(
        target
            .at
            .ok(&format!("schema copy --from {url}"))
            .contains("Copied 0")
    );
}

#[test]
fn copy_says_when_it_has_not_tried_every_hidden_id() {
    let target = Site::start(&[]);
    // The command tries 1,000 ids: one above the listed id, and the others below it.
    for (listed_id, is_cut_short) in [(1000, false), (1001, true)] {
        let mut old = Imitation::with(&[("a", listed_id, "AVRO", r#""int""#)]);
        for id in 1..listed_id {
            old.add(
                &format!("/schemas/ids/{id}"),
                json!({"schema": r#""long""#}),
            );
        }
        let url = old.serve("");
        let warnings = target.warnings(&format!("schema copy --from {url} --dry-run"));
        assert_eq!(
            warnings.contains("such an id up to 1,"),
            is_cut_short,
            "{warnings}"
        );
    }
}

#[test]
fn version_that_the_source_has_lost_since_the_last_copy_is_named() {
    let versions = [("a", 1, "AVRO", r#""int""#), ("b", 2, "AVRO", r#""long""#)];
    let target = Site::start(&[]);
    for (versions, is_named) in [(&versions[..], false), (&versions[..1], true)] {
        let url = Imitation::with(versions).serve("");
        let warnings = target.warnings(&format!("schema copy --from {url}"));
        assert_eq!(
            warnings.contains("lacks, such as version 1 of b"),
            is_named,
            "{warnings}"
        );
    }
}

#[test]
fn protobuf_producers_find_what_karapace_has_kept_of_their_descriptors() {
    let stored = "syntax = \"proto3\"; package p; enum E { A = 0; } message M { repeated .p.M.CEntry c = 1; .p.E e = 2; \
        message CEntry { string key = 1; int32 value = 2; } }";
    let file = "syntax = \"proto3\"; package p; message M { map<string, int32> c = 1; E e = 2 [deprecated = true]; } \
        enum E { A = 0; } service S { rpc Go(M) returns (M); }";
    let sent = |text: &str| {
        let schema = Schema::parse(Format::Protobuf, text, &[]).unwrap();
        json!({"schemaType": "PROTOBUF", "schema": schema.formatted("serialized")})
    };
    let url = Imitation::with(&[("m", 7, "PROTOBUF", stored)]).serve("");
    let target = Site::start(&[]);
    target.at.ok(&format!("schema copy --from {url} --finish"));
    let here = Http::to(target.node.address());
    for path in ["/subjects/m", "/subjects/m?normalize=true"] {
        assert_eq!(here.post(path, sent(file)).ok()["id"], 7);
        for (old, new) in [
            ("int32", "int64"),
            ("e = 2", "f = 2"),
            ("A = 0;", "A = 0; B = 1;"),
        ] {
            here.post(path, sent(&file.replace(old, new))).error(40403);
        }
    }
    assert_eq!(
        here.post("/subjects/m/versions", sent(file)).ok()["version"],
        2
    );
}

#[test]
fn server_without_any_route_of_a_registry_is_no_empty_registry() {
    let url = Imitation::default().serve("<html>");
    let copy = format!("schema copy --from {url} --finish");
    Site::start(&[]).at.fails(1, &copy, &["no schema registry"]);
}
