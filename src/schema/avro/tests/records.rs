//! Records between JSON and the binary encoding.

use super::*;
use Spelling::{Avro, Plain};

fn logical(base: &str, name: &str) -> String {
    format!("{{'type':'{base}','logicalType':'{name}','precision':40,'scale':2}}")
}

#[track_caller]
fn assert_spelled(text: &str, bytes: &[u8], avro: &str, plain: &str) {
    let schema = schema(text);
    for (spelling, spelled) in [(Avro, json(avro)), (Plain, json(plain))] {
        assert_eq!(decode(&schema, bytes, spelling).as_ref(), Ok(&spelled));
        assert_eq!(
            encode(&schema, &spelled, spelling).as_deref(),
            Ok(bytes),
            "{spelled}"
        );
    }
}

#[test]
fn values_have_the_bytes_of_the_specification() {
    for (text, bytes, spelled) in [
        ("'null'", &b""[..], "null"),
        ("'boolean'", b"\x01", "true"),
        ("'int'", b"\x7f", "-64"),
        ("'int'", b"\x80\x01", "64"),
        (
            "'long'",
            b"\xfd\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            "-9223372036854775807",
        ),
        ("'float'", &0.1f32.to_le_bytes(), "0.1"),
        ("'float'", &f32::NAN.to_le_bytes(), "'NaN'"),
        ("'double'", &f64::NEG_INFINITY.to_le_bytes(), "'-Infinity'"),
        ("'double'", &(-0.0f64).to_le_bytes(), "-0.0"),
        ("'string'", b"\x06\xc3\xa9\n", "'é\\n'"),
        (
            &holding("'bytes'"),
            b"\x06a\x00\xff",
            "{'a':'a\\u0000\\u00FF'}",
        ),
        (
            "{'type':'enum','name':'E','symbols':['A','B']}",
            b"\x02",
            "'B'",
        ),
        ("{'type':'fixed','name':'F','size':2}", b"ab", "'ab'"),
        (
            "{'type':'array','items':'long'}",
            b"\x04\x06\x36\x00",
            "[3,27]",
        ),
        (
            "{'type':'map','values':'int'}",
            b"\x02\x02k\x02\x00",
            "{'k':1}",
        ),
        ("{'type':'map','values':'int'}", b"\x00", "{}"),
    ] {
        assert_spelled(text, bytes, spelled, spelled);
    }
}

#[test]
fn top_level_bytes_have_no_length_as_in_confluents_serializers() {
    assert_spelled("'bytes'", b"abc", "'abc'", "'abc'");
}

#[test]
fn blocks_with_a_size_are_read() {
    let array = schema("{'type':'array','items':'int'}");
    assert_eq!(
        decode(&array, b"\x03\x04\x02\x04\x02\x06\x00", Plain).unwrap(),
        "[1,2,3]"
    );
}

#[test]
fn plain_spelling_names_a_branch_only_if_needed() {
    let map = "['string',{'type':'map','values':'string'}]";
    let events = format!("[{},{}]", record("n.A", ""), record("n.B", ""));
    let nan = [&[2][..], &f32::NAN.to_le_bytes()].concat();
    assert_spelled("['null','int']", b"\x00", "null", "null");
    assert_spelled("['null','int']", b"\x02\x0a", "{'int':5}", "5");
    assert_spelled("['double','int']", b"\x02\x0a", "{'int':5}", "5");
    assert_spelled("['int','long']", b"\x02\x0a", "{'long':5}", "{'long':5}");
    assert_spelled("['null','float']", &nan, "{'float':'NaN'}", "'NaN'");
    assert_spelled(
        "['string','float']",
        &nan,
        "{'float':'NaN'}",
        "{'float':'NaN'}",
    );
    assert_spelled(
        map,
        b"\x02\x02\x02k\x00\x00",
        "{'map':{'k':''}}",
        "{'k':''}",
    );
    let named = "{'map':{'string':''}}";
    assert_spelled(map, b"\x02\x02\x0cstring\x00\x00", named, named);
    assert_spelled(&events, b"\x00", "{'n.A':{}}", "{'n.A':{}}");
}

#[test]
fn plain_spelling_has_texts_for_logical_types() {
    for (base, name, number, text) in [
        ("int", "date", "19782", "'2024-02-29'"),
        ("int", "date", "-719528", "'0000-01-01'"),
        ("int", "date", "2932897", "2932897"),
        ("int", "time-millis", "3723004", "'01:02:03.004'"),
        ("long", "time-micros", "-1", "-1"),
        (
            "long",
            "timestamp-millis",
            "-1",
            "'1969-12-31T23:59:59.999Z'",
        ),
        (
            "long",
            "local-timestamp-micros",
            "1700000000000001",
            "'2023-11-14T22:13:20.000001'",
        ),
        (
            "long",
            "timestamp-nanos",
            "-9223372036854775808",
            "'1677-09-21T00:12:43.145224192Z'",
        ),
        ("long", "date", "1", "1"),
    ] {
        let bytes = encode(&schema("'long'"), number, Avro).unwrap();
        assert_spelled(&logical(base, name), &bytes, number, text);
    }
    let decimal = logical("bytes", "decimal");
    assert_spelled(&decimal, b"\x00", "'\\u0000'", "'0.00'");
    assert_spelled(&decimal, b"\x00\x80", "'\\u0000\\u0080'", "'1.28'");
    let text = "abcdefghijklmnop";
    let number = "'1294459765960220504764326688109529946.72'";
    assert_spelled(&decimal, text.as_bytes(), &format!("'{text}'"), number);
    let fixed =
        "{'type':'fixed','name':'F','size':2,'logicalType':'decimal','precision':4,'scale':3}";
    assert_spelled(fixed, b"\xff\xfb", "'\\u00FF\\u00FB'", "'-0.005'");
    let uuid = "{'type':'fixed','name':'F','size':16,'logicalType':'uuid'}";
    assert_spelled(
        uuid,
        text.as_bytes(),
        &format!("'{text}'"),
        "'61626364-6566-6768-696a-6b6c6d6e6f70'",
    );
}

#[test]
fn other_inputs_are_accepted_in_the_plain_spelling() {
    for (text, typed, printed) in [
        ("['null','int']", "{'int':5}", "5"),
        ("['null','string','double']", "5", "5.0"),
        (
            "['int','long']",
            "9007199254740993",
            "{'long':9007199254740993}",
        ),
        ("'long'", "'9007199254740993'", "9007199254740993"),
        ("'int'", "5.0", "5"),
        (&logical("bytes", "decimal"), "-1.5e1", "'-15.00'"),
        (
            &logical("long", "timestamp-millis"),
            "'1970-01-01 02:00:00.5+02:00'",
            "'1970-01-01T00:00:00.500Z'",
        ),
        (&holding("['int','null'],'default':7"), "{}", "{'a':7}"),
        (
            &holding(&(logical("bytes", "decimal") + ",'default':'1'")),
            "{}",
            "{'a':'0.49'}",
        ),
    ] {
        let schema = schema(text);
        let bytes = encode(&schema, &json(typed), Plain).unwrap();
        assert_eq!(decode(&schema, &bytes, Plain).unwrap(), json(printed));
    }
}

#[test]
fn union_takes_the_branch_that_keeps_the_value() {
    let decimal = logical("bytes", "decimal");
    let date = logical("int", "date");
    let uuid = "{'type':'fixed','name':'U','size':16,'logicalType':'uuid'}";
    let with = |name, kind| record(name, &format!("{{'name':'x','type':'{kind}'}}"));
    let records = format!("{},{}", with("A", "float"), with("B", "double"));
    let hash = "'0123456789abcdef0123456789abcdef'";
    for (branches, typed, printed) in [
        ("'bytes','string'", "{'string':'café'}", "'café'"),
        ("'bytes','string'", "'café'", "'café'"),
        ("'bytes','string'", "{'bytes':'a'}", "{'bytes':'a'}"),
        ("'float','double'", "0.1", "0.1"),
        ("'float','double'", "0.123456789", "{'double':0.123456789}"),
        ("'float','double'", "1e-60", "{'double':1e-60}"),
        (
            "'int','float','double'",
            "3000000001",
            "{'double':3000000001.0}",
        ),
        ("'double','long'", "9007199254740993.0", "9007199254740993"),
        (
            &format!("'double',{decimal}"),
            "9007199254740993.25",
            "'9007199254740993.25'",
        ),
        (&format!("{date},'double'"), "5", "5.0"),
        (&format!("{decimal},'string'"), "'007'", "{'string':'007'}"),
        (
            &format!("{uuid},'string'"),
            hash,
            &format!("{{'string':{hash}}}"),
        ),
        (&records, "{'x':0.5}", "{'A':{'x':0.5}}"),
        (&records, "{'x':0.123456789}", "{'B':{'x':0.123456789}}"),
        // No branch keeps these.
        (
            "'float','double'",
            "0.10000000000000000001",
            "{'double':0.1}",
        ),
        ("'string','float'", "0.123456789", "0.12345679"),
        (&format!("'string',{date}"), "5", "{'int':'1970-01-06'}"),
        // The sender has chosen.
        ("'float','double'", "{'float':0.123456789}", "0.12345679"),
    ] {
        let schema = schema(&format!("[{branches}]"));
        let bytes = encode(&schema, &json(typed), Plain).unwrap();
        assert_eq!(decode(&schema, &bytes, Plain).unwrap(), json(printed));
    }
}

#[test]
fn decimal_that_depends_on_the_spelling_is_rejected_unless_that_is_stated() {
    for (scale, typed, is_ambiguous) in [
        (2, "12.50", true),
        (2, "-0.5", true),
        (2, "12", false),
        (2, "1.", false),
        (0, "12", true),
        (0, "a", false),
    ] {
        let decimal =
            format!("{{'type':'bytes','logicalType':'decimal','precision':20,'scale':{scale}}}");
        let schema = schema(&holding(&decimal));
        let (typed, mut out) = (json(&format!("{{'a':'{typed}'}}")), Vec::new());
        let stated = encode(&schema, &typed, Avro).unwrap();
        let assumed = schema.encode_unambiguous(&typed, None, &mut out);
        if is_ambiguous {
            assert_fails(assumed, "set the spelling option");
        } else {
            assert_eq!((assumed, out), (Ok(()), stated));
        }
    }
}

#[test]
fn json_that_does_not_fit_is_rejected_with_its_place() {
    let customer = record("C", "{'name':'email','type':'string'}");
    let customers = format!("{{'type':'array','items':['null',{customer}]}}");
    for (field_type, typed, reason) in [
        (
            &*customers,
            "[null,{'email':5}]",
            "field a[1].email: expected string, found 5",
        ),
        (
            &customers,
            "[{'emial':''}]",
            "no field 'emial'; did you mean 'email'?",
        ),
        (&customers, "[{}]", "field a[0].email: the field is missing"),
        ("'int'", "2147483648", "an integer of 32 bits"),
        ("'long'", "1.5", "an integer of 64 bits"),
        ("'float'", "1e39", "expected float"),
        ("'bytes'", "'€'", "one character from"),
        (
            "['int','string']",
            "true",
            "fits no branch of the union [int, string]",
        ),
        (
            "{'type':'fixed','name':'F','size':2}",
            "'a'",
            "exactly 2 bytes",
        ),
        (
            "{'type':'enum','name':'E','symbols':['A','B']}",
            "'C'",
            "one of A, B, found 'C'",
        ),
        (
            &logical("int", "date"),
            "'2023-02-29'",
            "a date such as '1970-01-01'",
        ),
        (
            &logical("int", "time-millis"),
            "'00:00:00.0001'",
            "a time such as",
        ),
        (
            &logical("bytes", "decimal"),
            "0.001",
            "at most 2 digits after the point",
        ),
        (
            &logical("bytes", "decimal"),
            "'1e2000000000'",
            "at most 38 digits before the point",
        ),
        ("'R','default':{}", "{}", "nested deeper than 100 levels"),
        ("['R','int'],'default':{}", "{}", "default is not usable"),
    ] {
        let typed = json(&format!("{{'a':{typed}}}"));
        assert_fails(encode(&schema(&holding(field_type)), &typed, Plain), reason);
    }
}

#[test]
fn bare_union_value_gets_the_spelling_that_avro_wants() {
    let encoded = encode(&schema(&holding("['null','int']")), &json("{'a':5}"), Avro);
    assert_fails(encoded, "write {'int':5} instead of 5");
}

#[test]
fn trying_branches_stops_at_its_limit() {
    let twin = record("B", "{'name':'a','type':['R','B']}");
    let schema = schema(&holding(&format!("['R',{twin}]")));
    let typed = "{\"a\":".repeat(99) + "1" + &"}".repeat(99);
    assert_fails(
        encode(&schema, &typed, Plain),
        "name the branches of unions",
    );
}

#[test]
fn converting_long_decimals_stops_at_its_limit() {
    let decimal = "{'type':'bytes','logicalType':'decimal','precision':1000}";
    let nines = format!("'-{}'", "9".repeat(1000));
    let array = schema(&format!("{{'type':'array','items':{decimal}}}"));
    let typed = json(&format!("[{nines}]"));
    let bytes = encode(&array, &typed, Plain).unwrap();
    assert_eq!(decode(&array, &bytes, Plain), Ok(typed));
    let many = format!("[{}0]", "1e300,".repeat(5000));
    assert_fails(encode(&array, &many, Plain), "too large");
}

#[test]
fn damaged_payloads_are_rejected() {
    let huge = b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f";
    for (field_type, payload, reason) in [
        ("'string'", &huge[..], "field a: the record ends early"),
        ("'string'", b"\x01", "the length -1 is negative"),
        ("'string'", b"\x02\xff", "not UTF-8"),
        ("'int'", huge, "out of range for an int"),
        ("'long'", &[0xff; 11], "more than 64 bits"),
        ("'int'", b"\x00\x00\x00", "2 bytes follow the end"),
        ("'boolean'", b"\x02", "0 or 1"),
        ("['null','int']", b"\x04", "selects branch 2"),
        (
            "{'type':'array','items':'null'}",
            huge,
            "too many for its size",
        ),
        ("['null','R']", &[2; 1000], "nested deeper than 100 levels"),
        ("'R'", b"", "nested deeper than 100 levels"),
    ] {
        assert_fails(
            decode(&schema(&holding(field_type)), payload, Plain),
            reason,
        );
    }
}

#[test]
fn output_of_an_empty_payload_is_limited() {
    let field = format!("{{'name':'{}','type':'null'}}", "x".repeat(1000));
    assert_fails(
        decode(&chained(&doubling(60, &field, "")), b"", Plain),
        "JSON exceeds",
    );
}

#[test]
fn example_shows_every_field_and_ends_recursion() {
    let fields = [
        "{'name':'note','type':['null','string']}",
        "{'name':'day','type':{'type':'int','logicalType':'date'}}",
        "{'name':'sums','type':{'type':'map','values':'double'}}",
        "{'name':'parent','type':['R','null']}",
        "{'name':'children','type':{'type':'array','items':'R'}}",
    ];
    assert_eq!(
        schema(&record("R", &fields.join(","))).example(),
        json("{'note':'','day':'1970-01-01','sums':{'key':0.0},'parent':null,'children':[]}")
    );
}
