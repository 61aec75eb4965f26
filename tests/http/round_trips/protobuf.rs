//! Random schemas and records of Protobuf.

use super::random::{Random, Sample, TEXTS, varint, zigzag};

const SCALARS: &[&str] = &[
    "int32", "int64", "uint64", "sint64", "fixed32", "sfixed64", "float", "double", "bool",
    "string", "bytes", "E",
];
const KNOWN: &[&str] = &[
    "Timestamp",
    "Duration",
    "FieldMask",
    "Value",
    "Struct",
    "Int64Value",
    "Any",
];
const FILES: &[&str] = &[
    "timestamp",
    "duration",
    "field_mask",
    "struct",
    "wrappers",
    "any",
];

const VARINT: u64 = 0;
const FIXED64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED32: u64 = 5;

#[derive(Clone, Copy, PartialEq)]
enum Label {
    /// Without presence in proto3.
    Plain,
    Optional,
    Oneof,
    Repeated,
    Map,
}

pub fn sample(random: &mut Random) -> Sample {
    use Label::*;
    let is_proto3 = random.below(4) > 0;
    let has_unknown_field = random.below(6) == 0;
    let field = |_| {
        let kinds = random.pick(&[SCALARS, SCALARS, KNOWN]);
        (
            random.pick(&[Plain, Optional, Oneof, Repeated, Map]),
            random.pick(kinds),
        )
    };
    let fields: Vec<_> = (0..10).map(field).collect();
    let mut body = String::new();
    for (number, (label, kind)) in (1..).zip(&fields) {
        let package = if KNOWN.contains(kind) {
            "google.protobuf."
        } else {
            ""
        };
        let (kind, tail) = (
            format!("{package}{kind}"),
            format!("field_{number} = {number};"),
        );
        body += &match label {
            Plain if is_proto3 => format!("{kind} {tail}"),
            Plain | Optional => format!("optional {kind} {tail}"),
            Oneof => format!("oneof choice_{number} {{ {kind} {tail} }}"),
            Repeated => format!("repeated {kind} {tail}"),
            Map => format!("map<sint64, {kind}> {tail}"),
        };
    }
    let imports = FILES
        .iter()
        .map(|it| format!("import \"google/protobuf/{it}.proto\";"));
    // Both messages have the same JSON.
    let schema = format!(
        "syntax = \"proto{}\"; package shop; {} message A {{ {body} }} message B {{ {body} }} enum E {{ ZERO = 0; BELOW = -1; }}",
        2 + u8::from(is_proto3),
        String::from_iter(imports),
    );
    let (message, indexes) = random.pick(&[("shop.A", &[0][..]), ("shop.B", &[2, 2])]);
    let payload = |_| {
        let mut out = indexes.to_vec();
        for (number, (label, kind)) in (1..).zip(&fields) {
            out.extend(occurrences(random, number, *label, kind, is_proto3));
        }
        if has_unknown_field {
            out.extend(tagged(99, (VARINT, vec![1])));
        }
        out
    };
    Sample {
        format: "PROTOBUF",
        schema,
        payloads: (0..12).map(payload).collect(),
        message: Some(message),
        // The JSON of proto2 shows the default of a field that is not set.
        is_all_in_json: is_proto3 && !has_unknown_field,
    }
}

/// A wire type, and the bytes without their length.
type Wire = (u64, Vec<u8>);

fn tagged(number: u64, (wire, bytes): Wire) -> Vec<u8> {
    let mut out = varint(number << 3 | wire);
    if wire == DELIMITED {
        out.extend(varint(bytes.len() as u64));
    }
    [out, bytes].concat()
}

/// A scalar field without presence is left out if it has its default.
fn implicit(number: u64, (wire, bytes): Wire) -> Vec<u8> {
    if bytes.is_empty() || wire != DELIMITED && bytes.iter().all(|it| *it == 0) {
        return Vec::new();
    }
    tagged(number, (wire, bytes))
}

fn occurrences(
    random: &mut Random,
    number: u64,
    label: Label,
    kind: &str,
    is_proto3: bool,
) -> Vec<u8> {
    let most = if matches!(label, Label::Repeated | Label::Map) {
        3
    } else {
        1
    };
    let values = random.several(most, |it| value(it, kind));
    let is_number = values.first().is_some_and(|it| it.0 != DELIMITED);
    if label == Label::Repeated && is_proto3 && is_number {
        let packed = values.into_iter().flat_map(|it| it.1).collect();
        return tagged(number, (DELIMITED, packed));
    }
    let occurrence = |(at, value): (i64, Wire)| match label {
        Label::Plain if is_proto3 && SCALARS.contains(&kind) => implicit(number, value),
        Label::Map => {
            let entry = [tagged(1, (VARINT, zigzag(1 - at))), tagged(2, value)];
            tagged(number, (DELIMITED, entry.concat()))
        }
        _ => tagged(number, value),
    };
    (0..).zip(values).flat_map(occurrence).collect()
}

fn value(random: &mut Random, kind: &str) -> Wire {
    let long = random.long();
    let integer = |number: i64| (VARINT, varint(number as u64));
    let text = |text: &str| (DELIMITED, text.as_bytes().to_vec());
    let time = |seconds, nanos| [implicit(1, integer(seconds)), implicit(2, integer(nanos))];
    let content = match kind {
        "int32" => return integer((long as i32).into()),
        "int64" | "uint64" => return integer(long),
        "sint64" => return (VARINT, zigzag(long)),
        "bool" => return integer(long & 1),
        // The schema has no name for 7.
        "E" => return integer(random.pick(&[0, -1, 7])),
        "fixed32" => return (FIXED32, (long as u32).to_le_bytes().into()),
        "sfixed64" => return (FIXED64, long.to_le_bytes().into()),
        "float" => return (FIXED32, random.float().to_le_bytes().into()),
        "double" => return (FIXED64, random.double().to_le_bytes().into()),
        "string" => random.pick(TEXTS).into(),
        "bytes" => random.bytes().unwrap_or_default().into(),
        "Timestamp" => time(
            long % 60_000_000_000,
            random.long().rem_euclid(1_000_000_000),
        )
        .concat(),
        "Duration" => time(long / 1_000_000_000, long % 1_000_000_000).concat(),
        "Int64Value" => implicit(1, integer(long)),
        "FieldMask" => {
            let paths = ["a.b", "user_id", "userId", "line_1", "a,b", ""];
            random
                .several(2, |it| tagged(1, text(it.pick(&paths))))
                .concat()
        }
        "Any" if long & 1 == 0 => [
            tagged(1, text("x/other.Type")),
            tagged(2, (DELIMITED, random.binary(3))),
        ]
        .concat(),
        "Any" => {
            let url = text("type.googleapis.com/google.protobuf.Duration");
            [tagged(1, url), tagged(2, (DELIMITED, time(1, 5).concat()))].concat()
        }
        "Struct" => {
            let entry = [
                tagged(1, text(random.pick(TEXTS))),
                tagged(2, value(random, "Value")),
            ];
            tagged(1, (DELIMITED, entry.concat()))
        }
        _ => match random.below(5) {
            0 => tagged(1, integer(0)),
            1 => tagged(2, (FIXED64, (long as f64).to_le_bytes().into())),
            2 => tagged(3, text(random.pick(TEXTS))),
            3 => tagged(5, value(random, "Struct")),
            _ => tagged(6, (DELIMITED, tagged(1, value(random, "Value")))),
        },
    };
    (DELIMITED, content)
}
