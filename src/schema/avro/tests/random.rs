//! Properties of random schemas and records, and fuzzing. Case `n` uses the seed `n`.

use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::super::types::{Id, Kind, Types};
use super::*;
use crate::Policy;
use crate::varint::write_signed;

const LEAVES: &[&str] = &[
    "'null'",
    "'boolean'",
    "'int'",
    "'long'",
    "'float'",
    "{'type':'double','z':[1e9,{'b':0.50,'a':null}],'a':'\\u001f'}",
    "'string'",
    "'bytes'",
    "{'type':'int','logicalType':'date'}",
    "{'type':'int','logicalType':'time-millis'}",
    "{'type':'long','a':1,'logicalType':'timestamp-micros'}",
    "{'type':'long','logicalType':'local-timestamp-nanos'}",
    "{'type':'fixed','name':'x.D','size':9,'scale':3,'precision':21,'logicalType':'decimal'}",
    "{'type':'fixed','name':'U','size':16,'logicalType':'uuid','aliases':['z.V','D']}",
    "{'type':'enum','name':'E','symbols':['NaN','B']}",
    "{'type':'enum','name':'y.E','symbols':['B'],'doc':''}",
    "'A'",
];

struct Random(TestRng);

impl Random {
    fn new(seed: u32) -> Self {
        Self(TestRng::from_seed(
            RngAlgorithm::ChaCha,
            &seed.to_le_bytes().repeat(8),
        ))
    }

    fn below(&mut self, limit: usize) -> usize {
        self.0.next_u32() as usize % limit
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }

    fn text(&mut self, depth: usize) -> String {
        match if depth == 0 { 0 } else { self.below(8) } {
            0..3 => self.pick(LEAVES).into(),
            3 => format!("{{'type':'array','items':{}}}", self.text(depth - 1)),
            4 => format!("{{'type':'map','values':{}}}", self.text(depth - 1)),
            5 | 6 => {
                let branches = (0..=self.below(3)).map(|_| self.text(depth - 1));
                format!("[{}]", Vec::from_iter(branches).join(","))
            }
            _ => self.record(depth - 1),
        }
    }

    fn record(&mut self, depth: usize) -> String {
        let fields = Vec::from_iter((0..self.below(3)).map(|_| {
            let name = self.pick(&["a", "b", "int", "map", "A"]);
            let more = self.pick(&[
                "",
                "",
                ",'default':1",
                ",'default':null",
                ",'aliases':['c','a']",
            ]);
            format!("{{'name':'{name}','type':{}{more}}}", self.text(depth))
        }));
        record(self.pick(&["A", "A", "B", "x.A", "y.C"]), &fields.join(","))
    }

    /// A valid schema and its text.
    fn schema(&mut self) -> (Schema, String) {
        loop {
            let text = if self.below(2) == 0 {
                self.record(3)
            } else {
                self.text(3)
            };
            if let Ok(schema) = parse_with(&text, &[]) {
                return (schema, json(&text));
            }
        }
    }

    /// A record in the shortest encoding. `None` if it becomes too deep.
    fn payload(&mut self, schema: &Schema) -> Option<Vec<u8>> {
        let Schema::Avro(schema) = schema else {
            unreachable!()
        };
        let mut out = Vec::new();
        self.value(&schema.0, schema.0.root, 0, &mut out)
            .map(|()| out)
    }

    fn value(&mut self, types: &Types, id: Id, depth: usize, out: &mut Vec<u8>) -> Option<()> {
        let number = self.0.next_u64() as i64 >> self.below(64);
        let fraction = [number as f64 / 7.0, 1e21, f64::NAN, f64::INFINITY][self.below(4)];
        let mut choose = |count: usize| {
            let choice = self.below(count);
            write_signed(choice as i64, out);
            choice
        };
        match &types[id].kind {
            _ if depth > 12 => return None,
            Kind::Null => {}
            Kind::Boolean => out.push(number as u8 & 1),
            Kind::Int => write_signed((number as i32).into(), out),
            Kind::Long => write_signed(number, out),
            Kind::Float => out.extend((fraction as f32).to_le_bytes()),
            Kind::Double => out.extend(fraction.to_le_bytes()),
            Kind::String | Kind::Bytes => {
                let text = self.pick(&["", "5", "NaN", "B", "2024-01-01", "\"\\\0é"]);
                write_signed(text.len() as i64, out);
                out.extend(text.bytes());
            }
            Kind::Fixed(size) => out.extend(&i128::from(number).to_be_bytes()[16 - size..]),
            Kind::Enum(it) => drop(choose(it.symbols.len())),
            Kind::Union(union) => {
                let branch = &union.branches[choose(union.branches.len())];
                self.value(types, branch.id, depth + 1, out)?;
            }
            kind @ (Kind::Array(id) | Kind::Map(id)) => {
                let count = choose(3);
                for key in [self.pick(&["int", "map", "null", "k"]), "l"]
                    .iter()
                    .take(count)
                {
                    if let Kind::Map(_) = kind {
                        write_signed(key.len() as i64, out);
                        out.extend(key.bytes());
                    }
                    self.value(types, *id, depth + 1, out)?;
                }
                out.extend((count > 0).then_some(0));
            }
            Kind::Record(record) => {
                for field in &record.fields {
                    self.value(types, field.id, depth + 1, out)?;
                }
            }
        }
        Some(())
    }

    fn damage(&mut self, bytes: &mut Vec<u8>) {
        for _ in 0..=self.below(2) {
            let at = self.below(bytes.len() + 1);
            let end = bytes.len().min(at + self.below(3));
            let inserted = match self.below(3) {
                0 => vec![self.below(256) as u8],
                1 => self
                    .pick(&["", "/*", "//", "\\", "\"", ".", "-", "[", "0", "é"])
                    .into(),
                _ => bytes[self.below(at + 1)..at].to_vec(),
            };
            bytes.splice(at..end, inserted);
        }
    }

    fn damaged(&mut self, text: &str) -> String {
        let mut bytes = text.into();
        self.damage(&mut bytes);
        String::from_utf8_lossy(&bytes).into()
    }
}

fn assert_stable(schema: &Schema) {
    for print in [Schema::canonical, Schema::normalized] {
        let text = print(schema);
        let again = Schema::parse(Format::Avro, &text, &[]).expect(&text);
        assert_eq!(print(&again), text);
        assert_eq!(again.canonical(), text);
        assert_eq!(
            again.conflicts(schema, Policy::Strict),
            schema.conflicts(schema, Policy::Strict)
        );
    }
}

#[test]
fn printed_schemas_are_fixed_points() {
    for seed in 0..1000 {
        assert_stable(&Random::new(seed).schema().0);
    }
}

#[test]
fn decoded_records_encode_to_the_same_bytes() {
    let mut checked = 0;
    for seed in 0..2000 {
        let mut random = Random::new(seed);
        let (schema, text) = random.schema();
        for payload in (0..4).filter_map(|_| random.payload(&schema)) {
            for spelling in [Spelling::Avro, Spelling::Plain] {
                let json = decode(&schema, &payload, spelling).expect(&text);
                assert_eq!(
                    encode(&schema, &json, spelling).as_ref(),
                    Ok(&payload),
                    "{text} {json}"
                );
            }
            encode(&schema, &schema.example(), Spelling::Plain).expect(&text);
            checked += 1;
        }
    }
    assert!(checked > 6000);
}

#[test]
fn damaged_schemas_are_rejected_or_usable() {
    let mut usable = 0;
    for seed in 0..4000 {
        let mut random = Random::new(seed);
        let (_, text) = random.schema();
        if let Ok(schema) = Schema::parse(Format::Avro, &random.damaged(&text), &[]) {
            assert_stable(&schema);
            usable += usize::from(schema.validate().is_ok());
        }
    }
    assert!(usable > 100);
}

#[test]
fn damaged_records_are_rejected_or_become_json() {
    let mut readable = 0;
    for seed in 0..4000 {
        let mut random = Random::new(seed);
        let (schema, text) = random.schema();
        let mut payload = random.payload(&schema).unwrap_or_default();
        random.damage(&mut payload);
        let spelling = [Spelling::Avro, Spelling::Plain][random.below(2)];
        let Ok(json) = decode(&schema, &payload, spelling) else {
            continue;
        };
        serde_json::from_str::<serde_json::Value>(&json).expect(&text);
        readable += 1;
        if let Ok(payload) = encode(&schema, &random.damaged(&json), spelling) {
            decode(&schema, &payload, spelling).expect(&text);
        }
    }
    assert!(readable > 100);
}
