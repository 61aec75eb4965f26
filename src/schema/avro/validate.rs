//! The checks for new schemas: names in ASCII, and defaults that fit their fields.

use super::types::{Field, Id, Kind, Type, Types};
use crate::description::Invalid;
use crate::limits::{self, SCHEMA_STEPS};
use crate::value::Value;

pub fn validate(types: &Types) -> Result<(), Invalid> {
    let mut defaults = Defaults { types, steps: 0 };
    for it in &types.all {
        check_names(it)?;
        if let Kind::Record(record) = &it.kind {
            for field in &record.fields {
                defaults.check(it, field)?;
            }
        }
    }
    Ok(())
}

fn check_names(it: &Type) -> Result<(), Invalid> {
    let Some(named) = &it.named else {
        return Ok(());
    };
    let mut names: Vec<&str> = named.name.0.split('.').collect();
    names.extend(named.aliases.iter().map(|alias| alias.simple()));
    match &it.kind {
        Kind::Record(record) => names.extend(record.fields.iter().map(|field| &*field.name)),
        Kind::Enum(it) => names.extend(it.symbols.iter().map(String::as_str)),
        _ => {}
    }
    let is_valid = |name: &&str| {
        name.starts_with(|c: char| !c.is_ascii_digit())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    match names.into_iter().find(|name| !is_valid(name)) {
        None => Ok(()),
        Some(name) => Err(Invalid(format!(
            "Illegal character in the name {name:?} in {}: use A-Z, a-z, 0-9 and _, and do not start with a digit",
            it.described()
        ))),
    }
}

struct Defaults<'a> {
    types: &'a Types,
    steps: usize,
}

impl Defaults<'_> {
    fn check(&mut self, record: &Type, field: &Field) -> Result<(), Invalid> {
        let Some(default) = field
            .default
            .as_ref()
            .filter(|it| !self.fits(field.id, it, 0))
        else {
            return Ok(());
        };
        let it = &self.types[field.id];
        let why = match &it.kind {
            _ if self.steps > SCHEMA_STEPS => "expands to too many values; simplify it".into(),
            Kind::Union(union) => format!("fits no branch of {}", self.types.branches(union)),
            _ if *default == Value::Null => format!(
                "is not a value of {}; for an optional field, use a union with \"null\"",
                it.described()
            ),
            _ => format!("is not a value of {}", it.described()),
        };
        let (name, record, default) = (&field.name, record.label(), default.shown());
        Err(Invalid(format!(
            "Invalid default for field {name} of {record}: {default} {why}"
        )))
    }

    /// Like Java, this accepts any string for an enum or a fixed. Schemas in use rely on that.
    fn fits(&mut self, id: Id, value: &Value, depth: usize) -> bool {
        // A default can use the defaults of nested records, so the work can grow exponentially.
        self.steps += 2;
        if self.steps > SCHEMA_STEPS || depth > limits::DEPTH {
            return false;
        }
        match (&self.types[id].kind, value) {
            (Kind::Null, Value::Null)
            | (Kind::Boolean, Value::Bool(_))
            | (Kind::Float | Kind::Double, Value::Number(_))
            | (Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed(_), Value::String(_)) => {
                true
            }
            (Kind::Float | Kind::Double, Value::String(text)) => {
                matches!(&**text, "NaN" | "Infinity" | "-Infinity")
            }
            (Kind::Int, Value::Number(digits)) => digits.parse::<i32>().is_ok(),
            (Kind::Long, Value::Number(digits)) => digits.parse::<i64>().is_ok(),
            (Kind::Array(id), Value::Array(items)) => {
                items.iter().all(|it| self.fits(*id, it, depth + 1))
            }
            (Kind::Map(id), Value::Object(members)) => {
                members.iter().all(|it| self.fits(*id, &it.1, depth + 1))
            }
            (Kind::Union(union), _) => union
                .branches
                .iter()
                .any(|it| self.fits(it.id, value, depth)),
            (Kind::Record(record), Value::Object(members)) => {
                self.steps += record.cost(members);
                let mut fields = record.fields.iter().zip(record.values(members));
                fields.all(|(field, value)| {
                    let value = value.or(field.default.as_ref());
                    value.is_some_and(|value| self.fits(field.id, value, depth + 1))
                })
            }
            _ => false,
        }
    }
}
