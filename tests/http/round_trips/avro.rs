//! Random schemas and records of Avro.

use serde_json::{Value, json};

use super::random::{Random, Sample, TEXTS, zigzag};

const PRIMITIVES: &[&str] = &[
    "boolean", "int", "long", "float", "double", "string", "bytes",
];
const TIMES: &[(&str, &str)] = &[
    ("int", "date"),
    ("int", "time-millis"),
    ("long", "time-micros"),
    ("long", "timestamp-millis"),
    ("long", "timestamp-nanos"),
    ("long", "local-timestamp-micros"),
];
/// For fields and for the keys of maps. Some are the names of branches.
const NAMES: &[&str] = &["int", "map", "a", "string", "b", "c"];

pub fn sample(random: &mut Random) -> Sample {
    let mut types = Types { random, named: 0 };
    // Half of the schemas are small, because one field that is rejected hides all others.
    let schema = match types.random.below(4) {
        0 => types.decimal(),
        1 => types.single(1),
        _ => types.record(NAMES.len(), 3),
    };
    let payload = |_| match kind(&schema) {
        // Confluent's serializers write no length here.
        "bytes" => bytes(random, &schema),
        _ => value(random, &schema),
    };
    Sample {
        format: "AVRO",
        payloads: (0..12).map(payload).collect(),
        schema: schema.to_string(),
        message: None,
        is_all_in_json: true,
    }
}

struct Types<'a> {
    random: &'a mut Random,
    named: usize,
}

impl Types<'_> {
    fn name(&mut self) -> String {
        self.named += 1;
        format!("shop.T{}", self.named)
    }

    fn any(&mut self, depth: usize) -> Value {
        if self.random.below(2) == 0 {
            return self.single(depth);
        }
        let mut branches = self.random.several(1, |_| json!("null"));
        for _ in 0..=self.random.below(4) {
            let branch = self.single(depth);
            let is_repeated = |it: &Value| kind(it) == kind(&branch) && it["name"].is_null();
            if !branches.iter().any(is_repeated) {
                branches.push(branch);
            }
        }
        branches.into()
    }

    /// Neither null nor a union.
    fn single(&mut self, depth: usize) -> Value {
        match self.random.below(if depth == 0 { 9 } else { 12 }) {
            0..5 => json!(self.random.pick(PRIMITIVES)),
            5 => {
                let (base, logical) = self.random.pick(TIMES);
                json!({"type": base, "logicalType": logical})
            }
            6 => self.decimal(),
            7 => json!({"type": "enum", "name": self.name(), "symbols": ["NaN", "B"]}),
            8 => {
                let logical = self.random.pick(&["uuid", "other"]);
                json!({"type": "fixed", "name": self.name(), "size": 16, "logicalType": logical})
            }
            9 => json!({"type": "array", "items": self.any(depth - 1)}),
            10 => json!({"type": "map", "values": self.any(depth - 1)}),
            _ => {
                let fields = self.random.below(3);
                self.record(fields, depth - 1)
            }
        }
    }

    fn decimal(&mut self) -> Value {
        let scale = self.random.pick(&[0, 2, 9]);
        if self.random.below(3) > 0 {
            return json!({"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": scale});
        }
        json!({"type": "fixed", "name": self.name(), "size": 5, "logicalType": "decimal", "precision": 11, "scale": scale})
    }

    fn record(&mut self, fields: usize, depth: usize) -> Value {
        let field = |name| json!({"name": name, "type": self.any(depth)});
        let fields = Value::from_iter(NAMES[..fields].iter().map(field));
        json!({"type": "record", "name": self.name(), "fields": fields})
    }
}

fn kind(schema: &Value) -> &str {
    schema
        .as_str()
        .or(schema["type"].as_str())
        .unwrap_or("union")
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&zigzag(bytes.len() as i64), bytes].concat()
}

fn value(random: &mut Random, schema: &Value) -> Vec<u8> {
    match kind(schema) {
        "null" => Vec::new(),
        "boolean" => vec![random.below(2) as u8],
        "int" => zigzag((random.long() as i32).into()),
        "long" => zigzag(random.long()),
        "float" => random.float().to_le_bytes().into(),
        "double" => random.double().to_le_bytes().into(),
        "string" => sized(random.pick(TEXTS).as_bytes()),
        "bytes" => sized(&bytes(random, schema)),
        "fixed" if schema["size"] == 5 => (random.long() % 10i64.pow(11)).to_be_bytes()[3..].into(),
        "fixed" => random.binary(16),
        "enum" => zigzag(random.below(2) as i64),
        "record" => {
            let fields = schema["fields"].as_array().unwrap().iter();
            fields.flat_map(|it| value(random, &it["type"])).collect()
        }
        "union" => {
            let at = random.below(schema.as_array().unwrap().len());
            [zigzag(at as i64), value(random, &schema[at])].concat()
        }
        collection => {
            let (first, count) = (random.below(3), random.below(3));
            let mut out = zigzag(count as i64);
            for key in &NAMES[first..first + count] {
                if collection == "map" {
                    out.extend(sized(key.as_bytes()));
                    out.extend(value(random, &schema["values"]));
                } else {
                    out.extend(value(random, &schema["items"]));
                }
            }
            out.extend((count > 0).then_some(0));
            out
        }
    }
}

fn bytes(random: &mut Random, schema: &Value) -> Vec<u8> {
    if schema["logicalType"] != "decimal" {
        return random.bytes().unwrap_or_default().into();
    }
    // The bytes of the last two are digits.
    let any = random.long();
    let all = random
        .pick(&[any, any, 1250, 0x35, 0x31_322e_3530])
        .to_be_bytes();
    let mut shortest = &all[..];
    while let [0, ..0x80, ..] | [0xff, 0x80..=0xff, ..] = shortest {
        shortest = &shortest[1..];
    }
    shortest.into()
}
