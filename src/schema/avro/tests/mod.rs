//! Tests through the crate's public interface.

mod compatibility;
mod random;
mod records;
mod texts;

use crate::{Format, Import, Invalid, Mismatch, Schema, Spelling};

/// The tests write JSON with single quotes.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse_with(text: &str, imports: &[&str]) -> Result<Schema, Invalid> {
    let texts: Vec<_> = imports.iter().map(|text| json(text)).collect();
    let imports: Vec<_> = texts
        .iter()
        .map(|text| Import {
            name: "other",
            text,
        })
        .collect();
    Schema::parse(Format::Avro, &json(text), &imports)
}

fn schema(text: &str) -> Schema {
    parse_with(text, &[]).unwrap_or_else(|why| panic!("{text}: {why}"))
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

/// A record with the one field `a`.
fn holding(field_type: &str) -> String {
    record("R", &format!("{{'name':'a','type':{field_type}}}"))
}

/// Records `T0` to `T<levels>`, each with two fields of the previous one. `more` ends each field.
fn doubling(levels: usize, innermost: &str, more: &str) -> Vec<String> {
    let level = |level: usize| {
        let field = |name| format!("{{'name':'{name}','type':'T{}'{more}}}", level - 1);
        record(&format!("T{level}"), &[field("a"), field("b")].join(","))
    };
    let first = [record("T0", innermost)].into_iter();
    first.chain((1..=levels).map(level)).collect()
}

/// The last text, with the others as its references.
fn chained(texts: &[String]) -> Schema {
    let texts: Vec<_> = texts.iter().map(String::as_str).collect();
    let (last, imports) = texts.split_last().unwrap();
    parse_with(last, imports).unwrap()
}

fn encode(schema: &Schema, json: &str, spelling: Spelling) -> Result<Vec<u8>, Mismatch> {
    let mut out = Vec::new();
    schema.encode(json, spelling, None, &mut out).map(|()| out)
}

fn decode(schema: &Schema, payload: &[u8], spelling: Spelling) -> Result<String, Mismatch> {
    let mut out = Vec::new();
    schema.decode(payload, spelling, &mut out)?;
    Ok(String::from_utf8(out).unwrap())
}

#[track_caller]
fn assert_fails<T>(result: Result<T, impl ToString>, expected: &str) {
    let Err(error) = result else {
        panic!("succeeded instead of failing with: {expected}");
    };
    let error = error.to_string();
    assert!(
        error.contains(&json(expected)),
        "{error}\nlacks: {expected}"
    );
}
