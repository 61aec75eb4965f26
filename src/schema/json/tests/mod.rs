//! Tests of JSON Schema. Their JSON is written with single quotes.

mod bounds;
mod compatibility;
mod generated;
mod patterns;
mod records;
mod schemas;

use super::Schema;
use crate::description::Policy;

const DRAFT_4: &str = "'$schema':'http://json-schema.org/draft-04/schema#'";
const DRAFT_2019: &str = "'$schema':'https://json-schema.org/draft/2019-09/schema'";
const DRAFT_2020: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";

/// `V4`, `V2019` and `V2020` stand for the keyword `$schema` with that draft.
fn json(text: &str) -> String {
    let text = text
        .replace("V2019", DRAFT_2019)
        .replace("V2020", DRAFT_2020);
    text.replace("V4", DRAFT_4).replace('\'', "\"")
}

fn schema(text: &str) -> Schema {
    Schema::parse(&json(text), &[]).unwrap()
}

fn encoded(schema: &Schema, record: &str) -> Result<String, String> {
    let mut out = Vec::new();
    schema.encode(&json(record), &mut out).map_err(|it| it.0)?;
    Ok(String::from_utf8(out).unwrap())
}

/// The kinds of the conflicts, separated by spaces.
fn kinds(reader: &Schema, writer: &Schema, policy: Policy) -> String {
    let conflicts = reader.conflicts(writer, policy);
    let kinds: Vec<_> = conflicts.iter().map(|it| it.kind).collect();
    kinds.join(" ")
}

/// The rows of a table whose columns are separated by ` | `.
fn rows<const N: usize>(table: &str) -> impl Iterator<Item = [&str; N]> {
    let lines = table.lines().filter(|line| !line.trim().is_empty());
    lines.map(|line| {
        let columns: Vec<_> = line.split(" | ").map(str::trim).collect();
        columns.try_into().expect(line)
    })
}
