//! Records to and from JSON.

use prost::Message;
use prost_reflect::DynamicMessage;

use super::texts::{LEGACY, SHOP};
use super::{compiled, decoded, encoded, parsed, proto3, serialized};

pub const KNOWN: &str = r#"syntax = "proto3"; import "google/protobuf/any.proto";
import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto";
import "google/protobuf/struct.proto"; import "google/protobuf/wrappers.proto";
import "google/protobuf/field_mask.proto";
message M { google.protobuf.Timestamp t = 1; google.protobuf.Duration d = 2; google.protobuf.Value v = 3;
  google.protobuf.Int64Value w = 4; google.protobuf.FieldMask f = 5; google.protobuf.Any a = 6; M m = 7; }"#;

pub const KNOWN_RECORDS: [&str; 6] = [
    r#"{"t":"2030-01-31T12:00:00.250Z","d":"-0.500s"}"#,
    r#"{"v":{"k":[null,1.5,"",false,{},[]]},"w":"0"}"#,
    r#"{"v":null,"f":"a.bC,d"}"#,
    r#"{"a":{"@type":"x/M","m":{"w":"-1"}}}"#,
    r#"{"a":{"@type":"x/google.protobuf.Duration","value":"1s"}}"#,
    r#"{"t":"0001-01-01T00:00:00Z"}"#,
];

#[test]
fn well_known_types_have_their_own_json() {
    let (schema, message) = (
        parsed(KNOWN),
        compiled(KNOWN).get_message_by_name("M").unwrap(),
    );
    for json in KNOWN_RECORDS {
        let bytes = encoded(&schema, None, json).unwrap();
        assert_eq!(decoded(&schema, &bytes).unwrap(), json);
        let reader = &mut serde_json::Deserializer::from_str(json);
        let expected = DynamicMessage::deserialize(message.clone(), reader).unwrap();
        assert_eq!(bytes[1..], expected.encode_to_vec(), "{json}");
    }
    for json in [r#"{"a":{"@type":"x/Other","value":"CAE="}}"#, r#"{"a":{}}"#] {
        assert_eq!(
            decoded(&schema, &encoded(&schema, None, json).unwrap()).unwrap(),
            json
        );
    }
}

#[test]
fn values_that_a_type_would_change_are_rejected() {
    let numbers = proto3("message M { int64 n = 1; double d = 2; float f = 3; }");
    let known = parsed(KNOWN);
    for (schema, json) in [
        (&numbers, r#"{"n":4503599627370497.5}"#),
        (&numbers, r#"{"n":1.00000000000000000001}"#),
        (&numbers, r#"{"n":1e-400}"#),
        (&numbers, r#"{"d":"1e999"}"#),
        (&numbers, r#"{"f":1e39}"#),
        (&known, r#"{"t":"2030-01-31T12:00:00.0000000001Z"}"#),
        (&known, r#"{"t":"2016-12-31T23:59:60Z"}"#),
        (&known, r#"{"d":"0.0000000001s"}"#),
        (&known, r#"{"v":{"id":9007199254740993}}"#),
    ] {
        let error = encoded(schema, None, json).expect_err(json);
        assert!(error.contains("expected"), "{error}");
    }
    let nan_value = [&[0, 0x1a, 9, 0x11][..], &f64::NAN.to_le_bytes()].concat();
    assert!(decoded(&known, &nan_value).unwrap_err().contains("NaN"));
}

#[test]
fn printed_records_encode_to_the_same_bytes() {
    let floats = proto3("message M { float f = 1; }");
    let twins = parsed(
        "message M { optional int32 a_b = 1; optional int32 aB = 2; optional int32 cD = 3; optional int32 c_d = 4; }",
    );
    // As a double, the digits of this float are nearer to its neighbour.
    let float = [&[0, 0x0d][..], &0x15ae_43fd_u32.to_le_bytes()].concat();
    for (schema, bytes, json) in [
        (&floats, &float[..], r#"{"f":7.038531E-26}"#),
        (
            &twins,
            b"\0\x08\x01\x10\x02\x18\x03\x20\x04",
            r#"{"a_b":1,"aB":2,"3":3,"cD":4}"#,
        ),
        (
            &parsed(KNOWN),
            b"\0\x2a\x04\x0a\x02aB",
            r#"{"f":{"paths":["aB"]}}"#,
        ),
        (
            &parsed(KNOWN),
            b"\0\x2a\x05\x0a\x03a_1",
            r#"{"f":{"paths":["a_1"]}}"#,
        ),
    ] {
        assert_eq!(decoded(schema, bytes).unwrap(), json);
        assert_eq!(encoded(schema, None, json).unwrap(), bytes);
    }
}

#[test]
fn indexes_name_the_message() {
    let schema = proto3(
        "package p; message A { message X {} } message B { message W {} message X { bool on = 1; } }",
    );
    for (name, indexes) in [
        (None, &[0][..]),
        (Some("p.A"), &[0]),
        (Some("B"), &[2, 2]),
        (Some("A.X"), &[4, 0, 0]),
        (Some("W"), &[4, 2, 0]),
    ] {
        assert_eq!(encoded(&schema, name, "{}").unwrap(), indexes);
    }
    assert_eq!(
        decoded(&schema, &[4, 2, 2, 8, 1]).unwrap(),
        r#"{"on":true}"#
    );
    assert_eq!(decoded(&schema, &[2, 0]).unwrap(), "{}");
    assert!(
        encoded(&schema, Some("X"), "{}")
            .unwrap_err()
            .ends_with("p.A.X, p.B.X")
    );
    assert!(
        encoded(&schema, Some("C"), "{}")
            .unwrap_err()
            .contains("no message named 'C'")
    );
    for payload in [
        &[][..],
        &[1],
        &[2],
        &[2, 4],
        &[0xfe, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0],
    ] {
        assert!(decoded(&schema, payload).unwrap_err().contains("index"));
    }
}

#[test]
fn absent_fields_are_printed_with_their_defaults() {
    let schema = proto3(
        "message M { int64 big_id = 1; optional bool o = 2; M m = 3; repeated float r = 4; oneof c { bool x = 5; } }",
    );
    assert_eq!(decoded(&schema, &[0]).unwrap(), r#"{"bigId":"0","r":[]}"#);
    let bytes = encoded(
        &schema,
        None,
        r#"{"big_id":1e3,"m":null,"r":[1,1e10,"NaN",0.1]}"#,
    )
    .unwrap();
    assert_eq!(
        decoded(&schema, &bytes).unwrap(),
        r#"{"bigId":"1000","r":[1.0,1.0E10,"NaN",0.1]}"#
    );
}

#[test]
fn groups_are_read_with_the_text_and_with_the_descriptor() {
    let schema = parsed(LEGACY);
    let bytes = encoded(&schema, None, r#"{"entry":[{"data":"_w"}]}"#).unwrap();
    assert_eq!(bytes, [0, 0x13, 0x0a, 1, 0xff, 0x14]);
    for reader in [&parsed(&serialized(&schema)), &schema] {
        assert_eq!(
            decoded(reader, &bytes).unwrap(),
            r#"{"rate":1.5,"entry":[{"data":"/w=="}]}"#
        );
    }
    let missing = "field 'entry[0].data' of Log: the required field is missing";
    assert_eq!(
        encoded(&schema, None, r#"{"entry":[{}]}"#).unwrap_err(),
        missing
    );
    assert_eq!(decoded(&schema, &[0, 0x13, 0x14]).unwrap_err(), missing);
}

#[test]
fn later_occurrences_replace_or_extend_earlier_ones() {
    let schema = proto3(
        "message M { P p = 1; oneof o { P a = 2; P b = 3; } map<int32, bool> m = 4; } message P { optional int32 x = 1; repeated int32 y = 2; }",
    );
    let mut bytes = vec![0];
    for json in [
        r#"{"p":{"x":1,"y":[1]},"a":{"x":1},"m":{"1":true}}"#,
        r#"{"p":{"x":2,"y":[2]},"b":{},"m":{"1":false}}"#,
        r#"{"a":{"y":[3]}}"#,
    ] {
        bytes.extend(&encoded(&schema, None, json).unwrap()[1..]);
    }
    let unknown_field = [0x78, 1];
    bytes.extend(unknown_field);
    assert_eq!(
        decoded(&schema, &bytes).unwrap(),
        r#"{"p":{"x":2,"y":[1,2]},"a":{"y":[3]},"m":{"1":false}}"#
    );
}

#[test]
fn mismatches_name_the_field() {
    let schema = parsed(SHOP);
    for (json, error) in [
        (
            r#"{"lines":{"k":{"count":2147483648}}}"#,
            "field 'lines.k.count' of shop.Order: expected a value of type sint32",
        ),
        (r#"{"lines":{"k":{"count":1.5}}}"#, "found 1.5"),
        (
            r#"{"state":"LOST"}"#,
            "a constant of shop.State (NEW, PAID)",
        ),
        (
            r#"{"when":"noon"}"#,
            "field 'at' of shop.Order: expected a time",
        ),
        (r#"{"firm":"a","person":"b"}"#, "'firm' is set already"),
        (
            r#"{"colour":1}"#,
            "field 'colour' of shop.Order: the schema has no such field",
        ),
        ("[]", "expected an object, found an array"),
        ("{", "not valid JSON"),
    ] {
        let found = encoded(&schema, None, json).unwrap_err();
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn the_example_has_every_field_and_is_a_valid_record() {
    let example =
        r#"{"state":"NEW","when":"1970-01-01T00:00:00Z","lines":{"key":{"count":0}},"firm":""}"#;
    assert_eq!(parsed(SHOP).example(), example);
    for schema in [SHOP, LEGACY, KNOWN].map(parsed) {
        encoded(&schema, None, &schema.example()).unwrap();
    }
}
