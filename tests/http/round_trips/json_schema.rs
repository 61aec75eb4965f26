//! Random schemas and records of JSON Schema.

use serde_json::{Value, json};

use super::random::{Random, Sample, TEXTS};

const INTEGERS: &[&str] = &[
    "0",
    "-0",
    "1.0",
    "9007199254740993",
    "123456789012345678901234567890",
];
const FRACTIONS: &[&str] = &["1.50", "1e3", "-1E-400", "0.123456789012345678901"];
/// Not in alphabetical order.
const NAMES: &[&str] = &["z", "a", "value", "é"];

pub fn sample(random: &mut Random) -> Sample {
    let schema = if random.below(4) == 0 {
        any(random, 1)
    } else {
        object(random, 2)
    };
    let payload = |_| value(random, &schema).into_bytes();
    Sample {
        format: "JSON",
        payloads: (0..12).map(payload).collect(),
        schema: schema.to_string(),
        message: None,
        is_all_in_json: true,
    }
}

fn any(random: &mut Random, depth: usize) -> Value {
    match random.below(if depth == 0 { 4 } else { 6 }) {
        4 => json!({"type": "array", "items": nullable(random, depth - 1)}),
        5 => object(random, depth - 1),
        at => {
            let name = ["integer", "number", "string", "boolean"][at];
            json!({"type": name})
        }
    }
}

fn nullable(random: &mut Random, depth: usize) -> Value {
    json!({"anyOf": [{"type": "null"}, any(random, depth), any(random, depth)]})
}

fn object(random: &mut Random, depth: usize) -> Value {
    let properties = NAMES.iter().map(|name| (*name, nullable(random, depth)));
    json!({"type": "object", "properties": Value::from_iter(properties)})
}

fn value(random: &mut Random, schema: &Value) -> String {
    match schema["type"].as_str() {
        None => {
            let branch = &schema["anyOf"][random.below(3)];
            value(random, branch)
        }
        Some("null") => "null".into(),
        Some("boolean") => random.pick(&["true", "false"]).into(),
        Some("integer") => random.pick(INTEGERS).into(),
        Some("number") => random.pick(FRACTIONS).into(),
        Some("string") => json!(random.pick(TEXTS)).to_string(),
        Some("array") => {
            let items = random.several(3, |it| value(it, &schema["items"]));
            format!("[{}]", items.join(","))
        }
        Some(_) => {
            let names = &NAMES[random.below(3)..];
            let member = |name: &&str| {
                let value = value(random, &schema["properties"][name]);
                format!("\"{name}\":{value}")
            };
            format!("{{{}}}", Vec::from_iter(names.iter().map(member)).join(","))
        }
    }
}
