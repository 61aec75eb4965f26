//! Input that tries to exhaust stack, memory or time. Test threads have a stack of 2 MiB.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::encoding::encode_varint;

use super::records::KNOWN;
use super::{decoded, encoded, parsed, proto3, rejection, serialized};
use crate::Import;
use crate::limits::DEPTH;
use crate::protobuf::Schema;

/// Wraps nothing in `levels` length-delimited fields. Each starts with one of `starts`, in turn.
fn nested(starts: &[&[u8]], levels: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for start in starts.iter().cycle().take(levels) {
        let mut outer = start.to_vec();
        encode_varint(bytes.len() as u64, &mut outer);
        bytes.splice(..0, outer);
    }
    bytes
}

#[test]
fn nesting_is_accepted_up_to_the_limit() {
    for (start, open, middle, close, end) in [
        ("", "message M {", "", "}", ""),
        ("message M {", "optional group G = 1 {", "", "}", "}"),
        ("option (a) = ", "{ a: ", "1", "}", ";"),
        ("option (a) = ", "[", "1", "]", ";"),
        ("option (confluent.file_meta)", ".a", "= 1", "", ";"),
    ] {
        let text = |n| [start, &open.repeat(n), middle, &close.repeat(n), end].concat();
        let deep = parsed(&text(DEPTH - 1));
        assert_eq!(deep.conflicts(&deep), []);
        parsed(&serialized(&deep));
        assert!(rejection(&text(20_000)).contains("deeper than 100 levels"));
    }
    let descriptor = nested(&[&[0x1a]], 2_000);
    let mut file = vec![0x22];
    encode_varint(descriptor.len() as u64, &mut file);
    assert!(rejection(&BASE64_STANDARD.encode([file, descriptor].concat())).contains("neither"));
}

#[test]
fn deep_records_are_rejected() {
    let schema = parsed(KNOWN);
    let json = |n| format!("{}{{}}{}", "{\"m\":".repeat(n), "}".repeat(n));
    let deepest = encoded(&schema, None, &json(DEPTH - 1)).unwrap();
    assert_eq!(decoded(&schema, &deepest).unwrap(), json(DEPTH - 1));
    assert!(
        encoded(&schema, None, &json(DEPTH))
            .unwrap_err()
            .contains("deeper")
    );
    assert!(encoded(&schema, None, &json(20_000)).is_err());
    let messages = nested(&[&[0x3a]], 2_000);
    let inside_any = nested(&[b"\x0a\x03x/M\x12", &[0x32]], 2_000);
    let groups = vec![0x7b; 20_000];
    for body in [messages, inside_any, groups] {
        let error = decoded(&schema, &[&[0], &body[..]].concat()).unwrap_err();
        assert!(error.contains("deeper than 100 levels"), "{error}");
    }
}

#[test]
fn a_small_record_cannot_cause_much_work() {
    let fields: String = (2..3_000).map(|i| format!("oneof o{i} {{}}")).collect();
    let schema = proto3(&format!("message M {{ repeated M m = 1; {fields} }}"));
    let payload = [&[0], &[0x0a, 0].repeat(3_000)[..]].concat();
    assert!(
        decoded(&schema, &payload)
            .unwrap_err()
            .contains("too many fields")
    );
}

#[test]
fn chains_of_messages_are_compared_and_shown_within_limits() {
    let link = |i| format!("message M{i} {{ M{0} a = 1; M{0} b = 2; }}", i + 1);
    let chain: String = (0..2_000).map(link).collect();
    let schema = proto3(&format!("{chain} message M2000 {{}}"));
    assert_eq!(schema.conflicts(&schema), []);
    assert!(schema.example().len() < 100_000);
    assert_eq!(proto3("").conflicts(&schema).len(), 100);
    assert!(rejection(&format!("package {};", "a.".repeat(9_000))).contains("longer than 512"));
}

#[test]
fn imports_are_never_followed() {
    let imports = [
        Import {
            name: "a.proto",
            text: "import 'b.proto'; message A {}",
        },
        Import {
            name: "b.proto",
            text: "import public 'a.proto'; import 'b.proto';",
        },
    ];
    let schema = Schema::parse(
        "import 'b.proto'; message M { optional A a = 1; }",
        &imports,
    );
    assert_eq!(schema.unwrap().validate(), Ok(()));
}

#[test]
fn names_in_a_descriptor_cannot_add_declarations() {
    let file = b"\x22\x10\x0a\x0eA {} message B";
    assert!(rejection(&BASE64_STANDARD.encode(file)).contains("is not a valid name"));
}

#[test]
fn nested_groups_and_long_defaults_count_as_work() {
    let zeros = "0".repeat(400_000);
    let schema = parsed(&format!(
        "message M {{ repeated M m = 1; optional bool a = 2 [default = 'x{zeros}']; }}"
    ));
    let long_string = [&[0x1a, 0x80, 0x80, 0x20][..], &[0; 1 << 19]].concat();
    let groups = [vec![0x0b; 90], long_string, vec![0x0c; 90]].concat();
    for body in [groups, [0x0a, 0].repeat(400)] {
        let error = decoded(&schema, &[&[0], &body[..]].concat()).unwrap_err();
        assert!(error.contains("too many fields"), "{error}");
    }
}

#[test]
fn long_names_and_deep_indentation_are_rejected() {
    let long = format!("message M {{ oneof {} {{}} }}", "o".repeat(513));
    assert!(rejection(&long).contains("longer than 512"));
    assert!(rejection(&format!("package {}a;", "a.".repeat(32))).contains("32 parts"));
    let list = ["[1,".repeat(97), "1,".repeat(50_000), "]".repeat(97)].concat();
    let text = format!("option (a) = {list};");
    assert!(rejection(&text).contains("the formatted schema has more than"));
    assert!(Schema::parse(&text, &[]).unwrap().canonical().len() < 2 << 20);
}
