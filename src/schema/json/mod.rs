//! JSON Schema, drafts 4, 6, 7, 2019-09 and 2020-12. Without `$schema`, a schema is of draft 7.
//!
//! `load` turns the text into a `model`. `record` checks records against it, and `comparison`
//! compares two models. Each of them has a budget of work.

mod comparison;
mod containers;
mod decimal;
mod differences;
mod example;
mod formats;
mod load;
mod misfit;
mod model;
mod pairing;
mod pattern;
mod record;
mod references;
mod shape;
mod text;
mod wording;

pub(crate) use text::key;

#[cfg(test)]
mod tests;

use crate::description::{Conflict, Import, Invalid, Mismatch, Policy};
use crate::value::{Numbers, Value};
use crate::work::Work;
use model::{Model, Rule};

pub struct Schema {
    canonical: String,
    title: Option<String>,
    model: Model,
    /// The first malformed keyword or unresolved reference.
    flaw: Option<String>,
    has_unresolved_reference: bool,
}

impl Schema {
    pub fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, Invalid> {
        let root = document(text).map_err(|problem| Invalid(format!("the schema {problem}")))?;
        let mut documents = Vec::new();
        for Import { name, text } in imports {
            let invalid = |problem| Invalid(format!("the reference '{name}' {problem}"));
            documents.push((*name, document(text).map_err(invalid)?));
        }
        let (model, flaw) = load::load(&root, &documents).map_err(|_| {
            Invalid("reading the schema reached the complexity limit; use fewer subschemas".into())
        })?;
        let mut rules = model.nodes.iter().flat_map(|node| &node.rules);
        Ok(Self {
            canonical: root.compact(Numbers::BigDecimal),
            title: root.get("title").and_then(Value::as_str).map(String::from),
            has_unresolved_reference: rules.any(|rule| matches!(rule, Rule::Unresolved(_))),
            model,
            flaw,
        })
    }

    pub fn validate(&self) -> Result<(), Invalid> {
        match &self.flaw {
            Some(flaw) => Err(Invalid(flaw.clone())),
            None => self.model.patterns.check().map_err(Invalid),
        }
    }

    pub fn canonical(&self) -> String {
        self.canonical.clone()
    }

    pub fn normalized(&self) -> String {
        // Printing can move a number out of the range of the parser.
        let Ok(mut root) = Value::parse(&self.canonical) else {
            return self.canonical();
        };
        root.sort_keys();
        root.compact(Numbers::BigDecimal)
    }

    /// JSON Schema has no other styles.
    pub fn formatted(&self, _style: &str) -> Option<String> {
        None
    }

    pub fn record_names(&self) -> Vec<String> {
        self.title.iter().cloned().collect()
    }

    pub fn field_names(&self) -> Vec<String> {
        let root = Value::parse(&self.canonical).unwrap_or(Value::Null);
        let properties = root.get("properties").and_then(Value::as_object);
        let names = properties.unwrap_or_default().iter();
        names.map(|(name, _)| name.clone()).collect()
    }

    pub fn conflicts(&self, writer: &Self, policy: Policy) -> Vec<Conflict> {
        comparison::conflicts(&self.model, &writer.model, policy)
    }

    pub fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), Mismatch> {
        let usable = match self.has_unresolved_reference {
            true => self.validate().map_err(|invalid| invalid.0),
            false => self.model.patterns.check(),
        };
        usable.map_err(|flaw| Mismatch(format!("the schema cannot check records: {flaw}")))?;
        let record = Value::parse_record(json)?;
        record::check(&self.model, &record, Work::for_record(json))?;
        record.write(Numbers::AsWritten, out);
        Ok(())
    }

    pub fn decode(&self, payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
        text::append_in_one_line(payload, out)
    }

    pub fn example(&self) -> String {
        example::example(&self.model).compact(Numbers::BigDecimal)
    }
}

fn document(text: &str) -> Result<Value, String> {
    match Value::parse(text) {
        Ok(root @ (Value::Object(_) | Value::Bool(_))) => Ok(root),
        Ok(_) => Err("must be a JSON object, true or false".into()),
        Err(error) => Err(format!("is not valid JSON: {error}")),
    }
}
