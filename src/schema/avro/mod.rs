//! Avro. Where the specification leaves a choice, this follows Confluent's registry and the Java
//! library that it uses.

mod compatibility;
mod decimal;
mod decode;
mod encode;
mod example;
mod logical;
mod parse;
mod print;
#[cfg(test)]
mod tests;
mod types;
mod validate;

use crate::description::{Conflict, Import, Invalid, Mismatch, Spelling};
use crate::limits;
use crate::value::Value;
use print::Style;
use types::{Kind, Types};

pub struct Schema(Types);

impl Schema {
    pub fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, Invalid> {
        let schema = Self(parse::parse(text, imports)?);
        check_storable(&schema.canonical())?;
        Ok(schema)
    }

    pub fn validate(&self) -> Result<(), Invalid> {
        validate::validate(&self.0)?;
        check_storable(&self.normalized())
    }

    pub fn canonical(&self) -> String {
        print::print(&self.0, Style::Canonical)
    }

    pub fn normalized(&self) -> String {
        print::print(&self.0, Style::Normalized)
    }

    pub fn formatted(&self, style: &str) -> Option<String> {
        let resolved = style.eq_ignore_ascii_case("resolved");
        resolved.then(|| print::print(&self.0, Style::Resolved))
    }

    pub fn record_names(&self) -> Vec<String> {
        let root = &self.0[self.0.root];
        match root.kind {
            Kind::Record(_) => vec![root.label().into()],
            _ => Vec::new(),
        }
    }

    pub fn field_names(&self) -> Vec<String> {
        match &self.0[self.0.root].kind {
            Kind::Record(record) => record.fields.iter().map(|it| it.name.clone()).collect(),
            _ => Vec::new(),
        }
    }

    pub fn conflicts(&self, writer: &Self) -> Vec<Conflict> {
        compatibility::conflicts(&self.0, &writer.0)
    }

    pub fn changed_decimals(&self, writer: &Self) -> Vec<Conflict> {
        compatibility::changed_decimals(&self.0, &writer.0)
    }

    pub fn encode(
        &self,
        json: &str,
        spelling: Spelling,
        out: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        encode::encode(&self.0, json, spelling, out)
    }

    pub fn decode(
        &self,
        payload: &[u8],
        spelling: Spelling,
        out: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        decode::decode(&self.0, payload, spelling, out)
    }

    pub fn example(&self) -> String {
        example::example(&self.0)
    }
}

/// A registry parses the printed text again later. That text defines each type at its first use, so it
/// can be larger and deeper than the original.
fn check_storable(printed: &str) -> Result<(), Invalid> {
    let (bytes, depth) = (limits::SCHEMA_BYTES, limits::DEPTH);
    if printed.len() > bytes || Value::parse(printed).is_err() {
        return Err(Invalid(format!(
            "with each type defined at its first use, the schema exceeds {bytes} bytes or {depth} levels of nesting; move types into references of their own"
        )));
    }
    Ok(())
}
