//! Pairs of schemas and their verdicts.

use super::{parsed, proto3, serialized};
use crate::Import;
use crate::protobuf::Schema;

fn kinds(reader: &Schema, writer: &Schema) -> String {
    let kinds: Vec<_> = reader.conflicts(writer).iter().map(|it| it.kind).collect();
    kinds.join(" ")
}

const SCALAR: &str = "FIELD_SCALAR_KIND_CHANGED";
const KIND: &str = "FIELD_KIND_CHANGED";
const NAMED: &str = "FIELD_NAMED_TYPE_CHANGED";
const LABEL: &str = "FIELD_NUMERIC_LABEL_CHANGED";
const JOINED: &str = "FIELD_MOVED_TO_EXISTING_ONEOF";

/// The old and the new body of a message, and the conflicts backward and forward.
#[rustfmt::skip]
const CHANGES: &[(&str, &str, &str, &str)] = &[
    ("int32 a = 1;", "int32 b = 1; string c = 2;", "", ""),
    ("int32 a = 1;", "string a = 2;", "", ""),
    ("int32 a = 1; bool b = 2;", "uint64 a = 1; E b = 2;", "", ""),
    ("sint32 a = 1; string b = 2;", "sint64 a = 1; bytes b = 2;", "", ""),
    ("fixed32 a = 1; fixed64 b = 2;", "sfixed32 a = 1; sfixed64 b = 2;", "", ""),
    ("int32 a = 1;", "sint32 a = 1;", SCALAR, SCALAR),
    ("float a = 1;", "double a = 1;", SCALAR, SCALAR),
    ("bytes a = 1;", "X a = 1;", KIND, KIND),
    ("X a = 1;", "Y a = 1;", NAMED, NAMED),
    ("X a = 1; optional string b = 2;", "repeated X a = 1; repeated string b = 2;", "", ""),
    ("int32 a = 1;", "repeated int32 a = 1;", "", ""),
    ("optional int32 a = 1;", "repeated int32 a = 1;", LABEL, LABEL),
    ("map<int32, X> a = 1;", "map<int64, X> b = 1;", "", ""),
    ("map<int32, X> a = 1;", "map<string, X> a = 1;", SCALAR, SCALAR),
    ("map<int32, X> a = 1;", "map<int32, Y> a = 1;", NAMED, NAMED),
    ("map<int32, X> a = 1;", "repeated X a = 1;", KIND, KIND),
    ("map<int32, X> a = 1;", "", "", ""),
    ("repeated AEntry a = 1; message AEntry { int32 key = 1; X value = 2; }", "map<int32, X> a = 1;", "", ""),
    ("repeated AEntry a = 1; message AEntry { string key = 1; X value = 2; }", "map<int32, X> a = 1;", SCALAR, SCALAR),
    ("X a = 1;", "oneof o { X a = 1; }", "", ""),
    ("X a = 1; X b = 2;", "oneof o { X a = 1; X b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF", ""),
    ("oneof o { X a = 1; } X b = 2;", "oneof o { X a = 1; X b = 2; }", JOINED, ""),
    ("oneof o { X a = 1; } oneof p { X b = 2; }", "oneof q { X a = 1; X b = 2; }", JOINED, ""),
    ("oneof o { X a = 1; X b = 2; }", "oneof p { X a = 1; }", "ONEOF_FIELD_REMOVED", ""),
    ("oneof o { X a = 1; X b = 2; }", "", "", ""),
    ("message N {}", "", "MESSAGE_REMOVED", ""),
    ("message N { bool a = 1; } message O {}", "message O {} message N { X a = 1; }", KIND, KIND),
    ("enum F { F0 = 0; F1 = 1; } enum G { G0 = 0; }", "enum F { F2 = 0; }", "", ""),
];

#[test]
fn changes_have_the_same_verdict_as_text_and_as_descriptor() {
    let schema = |body| {
        proto3(&format!(
            "message M {{ {body} }} message X {{}} message Y {{}} enum E {{ E0 = 0; }}"
        ))
    };
    for &(old, new, backward, forward) in CHANGES {
        let new_schema = schema(new);
        for old_schema in [schema(old), parsed(&serialized(&schema(old)))] {
            assert_eq!(kinds(&new_schema, &old_schema), backward, "{old} to {new}");
            assert_eq!(kinds(&old_schema, &new_schema), forward, "{new} to {old}");
        }
    }
}

#[test]
fn required_fields_and_the_package_must_stay() {
    let without = parsed("message M {}");
    let with = parsed("message M { required int32 id = 7; }");
    assert_eq!(kinds(&without, &with), "REQUIRED_FIELD_REMOVED");
    assert_eq!(kinds(&with, &without), "REQUIRED_FIELD_ADDED");
    assert_eq!(
        with.conflicts(&without)[0].explained("new", "old").0,
        "A required field at path '#/M/7' (id) in the new schema is missing in the old schema"
    );
    assert_eq!(
        kinds(&parsed("package p; message M {}"), &without),
        "PACKAGE_CHANGED"
    );
}

#[test]
fn imported_messages_are_compared() {
    let with = |kind: &str| {
        let text = &format!(
            "package lib; message Node {{ optional Node next = 1; optional {kind} v = 2; }}"
        );
        let main = "import 'lib.proto'; message M { optional lib.Node node = 4; }";
        Schema::parse(
            main,
            &[Import {
                name: "lib.proto",
                text,
            }],
        )
        .unwrap()
    };
    assert_eq!(kinds(&with("int64"), &with("int32")), "");
    let found = with("string").conflicts(&with("int32"));
    assert_eq!([found[0].kind, found[1].kind], [SCALAR, NAMED]);
    assert!(found[0].problem.contains("'#/Node/2'") && found[1].problem.contains("'#/M/4'"));
}
