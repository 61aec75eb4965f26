//! Properties of random schemas and records, and damaged input.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::{Value, json};

use super::records::{KNOWN, KNOWN_RECORDS};
use super::texts::{LEGACY, SHOP};
use super::{compiled, decoded, encoded, parsed, serialized};
use crate::protobuf::Schema;
use crate::protobuf::tree::Scalar;

/// A type, and random bits for a value of it.
fn typed(choice: usize, bits: u64) -> (&'static str, Value) {
    let name = Scalar::ALL
        .get(choice)
        .map_or(["E", "Inner"][choice % 2], |it| it.1);
    let value = match name {
        "double" | "float" => json!(f64::from(bits as i16) / 8.0),
        "int64" | "sint64" | "sfixed64" => json!((bits as i64).to_string()),
        "uint64" | "fixed64" => json!(bits),
        "uint32" | "fixed32" => json!(bits as u32),
        "bool" => json!(bits % 2 == 1),
        "string" => json!("é\"\n".repeat(bits as usize % 50)),
        "bytes" => json!(BASE64_STANDARD.encode(&bits.to_le_bytes()[..bits as usize % 8])),
        "E" => json!(["ZERO", "BELOW"][bits as usize % 2]),
        "Inner" => json!({"n": bits as i32}),
        _ => json!(bits as i32),
    };
    (name, value)
}

/// A schema and a record of it.
fn sample() -> impl Strategy<Value = (String, String)> {
    let field = (0..17usize, 0..6u8, prop_oneof![Just(0), any::<u64>()]);
    (any::<bool>(), vec(field, 0..10)).prop_map(|(proto3, fields)| {
        let (syntax, plain) = if proto3 {
            ("syntax = 'proto3';", "")
        } else {
            ("", "optional")
        };
        let (mut body, mut record) = (String::new(), json!({}));
        for (i, (choice, shape, bits)) in fields.into_iter().enumerate() {
            let (kind, value) = typed(choice, bits);
            let tail = format!("f_{i} = {}", (i * 7) % 10 * 300 + 1);
            let (line, value) = match shape {
                0 => (format!("{plain} {kind} {tail};"), value),
                1 => (
                    format!("optional {kind} {tail} [deprecated = true];"),
                    value,
                ),
                2 => (
                    format!("repeated {kind} {tail};"),
                    json!([value, typed(choice, !bits).1]),
                ),
                3 => (format!("map<string, {kind}> {tail};"), json!({"k": value})),
                4 => (format!("map<sint64, {kind}> {tail};"), json!({"-5": value})),
                _ => (format!("oneof o{i} {{ {kind} {tail}; }}"), value),
            };
            body += &line;
            record[format!("f_{i}")] = value;
        }
        let types =
            format!("message Inner {{ {plain} int32 n = 1; }} enum E {{ ZERO = 0; BELOW = -1; }}");
        (
            format!("{syntax} package p.q; message M {{ {body} {types} reserved 5, 7 to 9; }}"),
            record.to_string(),
        )
    })
}

type Damage = Vec<(usize, usize, u8)>;

fn damage() -> impl Strategy<Value = Damage> {
    vec((any::<usize>(), any::<usize>(), any::<u8>()), 1..4)
}

fn damaged(original: &[u8], damage: &Damage) -> Vec<u8> {
    let mut bytes = original.to_vec();
    for &(at, from, byte) in damage {
        let at = at % bytes.len();
        match byte % 4 {
            0 => bytes[at] = from as u8,
            1 => bytes[at] = original[from % original.len()],
            2 if bytes.len() > 1 => _ = bytes.remove(at),
            _ => {
                _ = bytes.splice(
                    at..at,
                    original[from % original.len()..]
                        .iter()
                        .copied()
                        .take(usize::from(byte) / 8),
                )
            }
        }
    }
    bytes
}

/// Uses a schema in every way, if it is one.
fn exercise(text: &str) {
    let Ok(schema) = Schema::parse(text, &[]) else {
        return;
    };
    let canonical = schema.canonical();
    assert_eq!(
        Schema::parse(&canonical, &[]).unwrap().canonical(),
        canonical
    );
    assert_eq!(schema.conflicts(&schema), []);
    let _ = (
        schema.validate(),
        serialized(&schema),
        schema.record_names(),
    );
    if let Ok(bytes) = encoded(&schema, None, &schema.example()) {
        decoded(&schema, &bytes).unwrap();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn printed_forms_are_fixed_points_and_agree((text, _) in sample()) {
        let schema = parsed(&text);
        let (canonical, normalized) = (schema.canonical(), schema.normalized());
        prop_assert_eq!(parsed(&canonical).canonical(), canonical);
        prop_assert_eq!(&parsed(&normalized).normalized(), &normalized);
        let from_descriptor = parsed(&serialized(&schema));
        prop_assert_eq!(from_descriptor.normalized(), normalized);
        prop_assert_eq!(from_descriptor.conflicts(&schema), []);
        prop_assert_eq!(schema.conflicts(&from_descriptor), []);
    }

    #[test]
    fn records_match_those_of_another_implementation((text, json) in sample()) {
        let schema = parsed(&text);
        let bytes = encoded(&schema, None, &json).unwrap();
        let mut served = DescriptorPool::new();
        served.decode_file_descriptor_proto(&BASE64_STANDARD.decode(serialized(&schema)).unwrap()[..]).unwrap();
        for pool in [compiled(&text), served] {
            let message = pool.get_message_by_name("p.q.M").unwrap();
            let read = |json: &str| DynamicMessage::deserialize(message.clone(), &mut serde_json::Deserializer::from_str(json)).unwrap().encode_to_vec();
            let expected = read(&json);
            prop_assert_eq!(&DynamicMessage::decode(message.clone(), &bytes[1..]).unwrap().encode_to_vec(), &expected);
            let printed = decoded(&schema, &[&[0], &expected[..]].concat()).unwrap();
            prop_assert_eq!(&printed, &decoded(&schema, &bytes).unwrap());
            prop_assert_eq!(read(&printed), expected);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, rng_seed: RngSeed::Fixed(2), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn damaged_schemas_cause_no_panic(choice in 0..3usize, damage in damage()) {
        let text = [SHOP, LEGACY, KNOWN][choice];
        exercise(&String::from_utf8_lossy(&damaged(text.as_bytes(), &damage)));
        let descriptor = BASE64_STANDARD.decode(serialized(&Schema::parse(text, &[]).unwrap())).unwrap();
        exercise(&BASE64_STANDARD.encode(damaged(&descriptor, &damage)));
    }

    #[test]
    fn damaged_records_give_json_or_an_error(choice in 0..KNOWN_RECORDS.len(), damage in damage()) {
        let (schema, json) = (Schema::parse(KNOWN, &[]).unwrap(), KNOWN_RECORDS[choice]);
        if let Ok(printed) = decoded(&schema, &damaged(&encoded(&schema, None, json).unwrap(), &damage)) {
            serde_json::from_str::<Value>(&printed).unwrap();
        }
        let _ = encoded(&schema, None, &String::from_utf8_lossy(&damaged(json.as_bytes(), &damage)));
    }
}
