//! A file means the same to klamm as to protoc, also after it is printed. `tests/clients/formats/` compares
//! generated files with protoc itself.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::DescriptorPool;

use super::{decoded, parsed, proto3, rejection, serialized};
use crate::Import;
use crate::protobuf::{Schema, imports};

/// The defaults of the first message, which must be the same after each way of storing the file.
#[track_caller]
fn defaults(text: &str) -> String {
    let schema = parsed(text);
    let shown = decoded(&schema, &[0]).unwrap();
    for stored in [schema.canonical(), schema.normalized(), serialized(&schema)] {
        assert_eq!(decoded(&parsed(&stored), &[0]).unwrap(), shown, "{stored}");
    }
    shown
}

#[test]
fn spaces_and_comments_may_stand_between_any_tokens() {
    let tokens = "syntax = 'proto2' ; package~a . b ; import 'x.proto' ;
        option ( . c . d ) . e . ( f . g ) = - 1 ;
        message~M { extensions~9~to~max ; repeated . a . b . M . E~e = 1 ;
          map < string , a . b . M > m = 2 [ ( h ) = { [ i . j ] : - inf , k < l : [ - 1 , 2 ] > } ] ;
          enum~E { reserved - 9~to - 5 ; X = - 0x1 ; } }
        extend . a . b . M { optional~int32~n = 9 [ default = - 5 ] ; }
        service~S { rpc~R ( stream . a . b . M ) returns ( b . M ) ; }";
    let joined = |gap: &str, needed: &str| tokens.replace(' ', gap).replace('~', needed);
    let expected = parsed(&joined("", " ")).canonical();
    for part in ["  repeated .a.b.M.E e = 1;", "-9 to -5", "(stream .a.b.M)"] {
        assert!(expected.contains(part), "{expected}");
    }
    for gap in [" ", "\n\t\x0b\x0c\r", "/* . */", "// .\n"] {
        assert_eq!(parsed(&joined(gap, gap)).canonical(), expected, "{gap:?}");
    }
    let long = format!("package {}a;", "a . ".repeat(9_000));
    assert!(rejection(&long).contains("longer than 512"));
}

#[test]
fn defaults_are_read_as_protoc_reads_them() {
    for (kind, literal, json) in [
        ("int32", "010", "8"),
        ("sint64", "-0X1f", "\"-31\""),
        ("double", "0.0004", "4.0E-4"),
        ("double", "-0", "-0.0"),
        ("double", "-.0e5", "-0.0"),
        ("double", "0x10", "16.0"),
        ("double", "1e-300", "1.0E-300"),
        ("float", "-1e39", "\"-Infinity\""),
        ("float", "-nan", "\"NaN\""),
        ("string", r#""\u00e9 \303\251 \xc3" '\xA9'"#, "\"é é é\""),
        ("string", r#""\ud83d\ude00\U0001F600\?""#, "\"😀😀?\""),
        ("string", r#""a\0001""#, r#""a\u00001""#),
        ("bytes", r#""\377\0é\u00e9""#, "\"/wDDqcOp\""),
        ("bytes", r#""\303\251""#, "\"w6k=\""),
        ("bytes", "'€'", "\"4oKs\""),
    ] {
        let text = format!("message M {{ optional {kind} a = 1 [default = {literal}]; }}");
        assert_eq!(defaults(&text), format!("{{\"a\":{json}}}"), "{literal}");
    }
}

#[test]
fn a_descriptor_has_long_numbers_with_an_exponent() {
    let normalized = parsed("message M { optional double a = 1 [default = -1e300]; }").normalized();
    let from_descriptor = parsed(&serialized(&parsed(&normalized))).canonical();
    assert!(from_descriptor.contains("= -1e300]"), "{from_descriptor}");
}

#[test]
fn numbers_with_a_leading_zero_are_octal() {
    let text = proto3("message M { reserved 011; int32 a = 010; } enum E { A = 0; B = -010; }");
    for part in ["reserved 9;", "a = 8;", "B = -8;"] {
        assert!(text.canonical().contains(part), "{part}");
    }
}

#[test]
fn normalizing_keeps_the_default_and_the_names_of_an_enum() {
    let text = "message M { optional E e = 1; }
        enum E { option allow_alias = true; NORMAL = 2; HIGH = 3; LOW = 1; AVERAGE = 2; }";
    assert_eq!(defaults(text), r#"{"e":"NORMAL"}"#);
    let sorted = "NORMAL = 2;\n  AVERAGE = 2;\n  LOW = 1;\n  HIGH = 3;";
    assert!(parsed(text).normalized().contains(sorted));
}

#[test]
fn confluents_texts_stay_readable() {
    let schema = proto3("enum E { ZERO = 0; FAILED = -1; }");
    assert!(schema.normalized().contains("ZERO = 0;\n  FAILED = -1;"));
    let stored = schema.confluent_text(true);
    assert!(stored.contains("FAILED = -1;\n  ZERO = 0;"));
    let descriptor = BASE64_STANDARD.decode(serialized(&parsed(&stored)));
    let mut pool = DescriptorPool::new();
    pool.decode_file_descriptor_proto(&descriptor.unwrap()[..])
        .unwrap();
    let loaded = pool.get_enum_by_name("E").unwrap();
    assert_eq!(loaded.enum_descriptor_proto().value[0].name(), "ZERO");

    let schema = parsed(r"message M { optional bytes a = 1 [default = '\351']; }");
    let stored = schema.confluent_text(false);
    assert!(stored.contains("\"é\""));
    let stored = Schema::parse(&stored, &[]).unwrap();
    assert_eq!(decoded(&stored, &[0]).unwrap(), r#"{"a":"6Q=="}"#);
}

#[test]
fn weak_imports_and_high_reserved_numbers_are_kept() {
    let base = [Import {
        name: "a.proto",
        text: "message A {}",
    }];
    let text =
        "import weak 'a.proto'; enum E { A = 0; reserved 1 to 600000000, 700000000 to max; }";
    let canonical = Schema::parse(text, &base).unwrap().canonical();
    assert!(canonical.contains("import \"a.proto\";"), "{canonical}");
    assert!(canonical.contains("1 to 600000000, 700000000 to max;"));
}

#[test]
fn only_new_schemas_must_avoid_reserved_fields_and_unclear_strings() {
    for (body, error) in [
        ("reserved 2; optional int32 a = 2;", "reserved number 2"),
        (
            "reserved 1 to 9, 3; oneof o { int32 a = 7; }",
            "field 'a' has the reserved number 7",
        ),
        ("reserved 'a'; optional int32 a = 1;", "reserved name"),
        (
            "enum E { A = 0; B = 2147483647; reserved 5 to max; }",
            "constant 'B' has the reserved number",
        ),
        ("enum E { A = 0; reserved 'A'; }", "reserved name"),
        ("optional bytes a = 1 [default = 'é'];", "as escapes"),
        (r"optional string a = 1 [default = '\351'];", "not UTF-8"),
    ] {
        let stored = Schema::parse(&format!("message A {{ {body} }}"), &[]).unwrap();
        let found = stored.validate().unwrap_err().0;
        assert!(found.contains(error), "{found}");
    }
    proto3(
        "message A { reserved 2 to 4, 6; reserved 'b'; int32 a = 1; int32 c = 5; int32 d = 7; }",
    );
}

#[test]
fn imports_are_listed_in_their_order_without_built_in_files() {
    let text = r#"import public 'b/' "c.proto"; import /* a */ "a.proto";
        // import "d.proto";
        option x = "import 'f.proto'";
        import "google/protobuf/timestamp.proto";"#;
    assert_eq!(imports(text), ["b/c.proto", "a.proto"]);
}
