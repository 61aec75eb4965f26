//! Canonical, normalized and serialized texts, and the errors of the parser.

use super::{parsed, proto3, rejection, serialized};
use crate::Import;
use crate::protobuf::Schema;

pub const SHOP: &str = r#"// Orders.
syntax = 'proto3'; import "google/protobuf/timestamp.proto"; package shop; import "confluent/meta.proto";
option java_package = "org.shop"; option go_package = "a\tb" 'c';
enum State { option allow_alias = true; NEW = 0; PAID = 0x2 [deprecated = true]; OPEN = 0; }
service Till { rpc Pay (stream Order) returns (Order.Line) { option deprecated = true; } }
message Order { /* The lines. */
  message Line { reserved 9, 2 to 4; reserved "old"; sint32 count = 1; }
  oneof payer { string person = 6; string firm = 5; }
  map<string,Line> lines = 3;
  optional google.protobuf.Timestamp at = 2 [json_name = "when", deprecated = true];
  State state = 1 [(confluent.field_meta).tags = "A", (confluent.field_meta).doc = "it's"];
}"#;

pub const LEGACY: &str = r#"syntax = "proto2";
message Log { extensions 200 to max, 100;
  repeated group Entry = 2 { required bytes data = 1 [default = "a\001"]; }
  optional double rate = 1 [default = 1.50, (unit) = { b: [0x10] a { c: X } }]; }
extend Log { optional int32 late = 201; } extend Log { optional int32 early = 100; }"#;

#[test]
fn canonical_text_drops_comments_and_keeps_the_order() {
    let expected = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_package = "org.shop";
option go_package = "a\tbc";

message Order {
  map<string, Line> lines = 3;
  optional google.protobuf.Timestamp at = 2 [
    deprecated = true,
    json_name = "when"
  ];
  State state = 1 [
    (confluent.field_meta).tags = "A",
    (confluent.field_meta).doc = "it\'s"
  ];

  oneof payer {
    string person = 6;
    string firm = 5;
  }

  message Line {
    reserved 9, 2 to 4;
    reserved "old";
~~
    sint32 count = 1;
  }
}
enum State {
  option allow_alias = true;
  NEW = 0;
  PAID = 2 [deprecated = true];
  OPEN = 0;
}

service Till {
  rpc Pay (stream Order) returns (Order.Line) {
    option deprecated = true;
  };
}
"#;
    assert_eq!(parsed(SHOP).canonical(), expected.replace('~', " "));
}

#[test]
fn normalized_text_sorts_qualifies_and_merges() {
    let normalized = parsed(SHOP).normalized();
    for part in [
        "import \"confluent/meta.proto\";\nimport \"google/",
        "option go_package = \"a\\tbc\";\noption java_package",
        "{\n  .shop.State state = 1 [(confluent.field_meta) = {\n    doc: \"it\\'s\",\n    tags: \"A\"\n  }];\n",
        "  ];\n  map<string, .shop.Order.Line> lines = 3;\n",
        "firm = 5;\n    string person = 6;",
        "reserved 2 to 4;\n    reserved 9;\n    reserved \"old\";",
        "NEW = 0;\n  OPEN = 0;\n  PAID",
        "(stream .shop.Order) returns (.shop.Order.Line)",
    ] {
        assert!(normalized.contains(part), "{part} in\n{normalized}");
    }
    assert_eq!(parsed(&serialized(&parsed(SHOP))).normalized(), normalized);
}

#[test]
fn groups_extensions_and_unknown_options_are_printed() {
    let expected = "
message Log {
  optional double rate = 1 [
    default = 1.5,
    (unit) = {
      a: {
        c: X
      },
      b: 16
    }
  ];

  repeated group Entry = 2 {
    required bytes data = 1 [default = \"a\u{1}\"];
  }

  extensions 100;
  extensions 200 to max;
}

extend .Log {
  optional int32 early = 100;
  optional int32 late = 201;
}
";
    let schema = parsed(LEGACY);
    assert_eq!(schema.normalized(), expected);
    let plain = schema.formatted("ignore_extensions").unwrap();
    assert!(plain.contains("rate = 1 [default = 1.50];") && !plain.contains("exten"));
    assert_eq!(schema.formatted("resolved"), None);
}

#[test]
fn a_descriptor_is_printed_with_its_map_entries() {
    let schema = proto3("import 'absent.proto'; message A { map<int32, A> by_id = 1; }");
    let expected = r#"syntax = "proto3";

message A {
  repeated .A.ByIdEntry by_id = 1;

  message ByIdEntry {
    option map_entry = true;
~~
    int32 key = 1;
    .A value = 2;
  }
}
"#;
    assert_eq!(
        parsed(&serialized(&schema)).canonical(),
        expected.replace('~', " ")
    );
}

#[test]
fn errors_give_line_and_column() {
    for (text, error) in [
        (
            "message A {\n  optional int32 a = x;\n}",
            "line 2, column 22: expected an integer",
        ),
        (
            "message A {",
            "line 1, column 12: expected '}', found the end",
        ),
        (
            "/* é */ massage A {}",
            "line 1, column 9: expected a declaration",
        ),
        (
            "option a = \"b;",
            "line 1, column 12: the string has no end",
        ),
        (
            "edition = \"2023\";",
            "line 1, column 1: editions are not supported",
        ),
        (
            "syntax = \"proto4\";",
            "line 1, column 10: the syntax must be",
        ),
        ("nonsense", "the schema is neither the text"),
    ] {
        let found = rejection(text);
        assert!(found.starts_with(error), "{found}");
    }
}

#[test]
fn stored_schemas_may_have_mistakes_that_new_ones_may_not() {
    for (body, error) in [
        ("optional B b = 1;", "column 13: Could not resolve type: B"),
        ("int32 a = 1;", "has no label"),
        ("optional int32 a = 0;", "has the number 0"),
        (
            "optional int32 a = 1; optional int32 b = 1;",
            "repeats the number 1",
        ),
        (
            "optional int32 a = 1; optional int32 a = 2;",
            "two fields are named 'a'",
        ),
        ("map<double, int32> a = 1;", "cannot be the key"),
        ("message B {} enum B {}", "'B' is defined twice"),
    ] {
        let text = format!("message A {{ {body} }}");
        let found = Schema::parse(&text, &[]).unwrap().validate().unwrap_err().0;
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn types_come_from_references_and_built_in_files() {
    let base = serialized(&proto3("package base; message Id {}"));
    let imports = [Import {
        name: "base.proto",
        text: &base,
    }];
    let text = "syntax = 'proto3'; import 'base.proto'; import 'google/type/money.proto';
        message A { base.Id id = 1; google.type.Money m = 2; confluent.type.Decimal d = 3; message B {} }";
    let schema = Schema::parse(text, &imports).unwrap();
    assert_eq!(schema.validate(), Ok(()));
    assert_eq!(schema.record_names(), ["A", "A.B"]);
    let again = Schema::parse(&serialized(&schema), &imports).unwrap();
    assert_eq!(again.normalized(), schema.normalized());
    assert!(rejection(text).contains("Could not resolve type: base.Id"));

    let forwarding = Schema::parse("import public 'base.proto';", &imports).unwrap();
    assert_eq!(forwarding.record_names(), ["base.Id"]);
    assert_eq!(
        proto3("package p; enum E { X = 0; }").record_names(),
        ["p.E"]
    );
}
