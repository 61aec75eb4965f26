//! The text of a schema, byte for byte as Confluent's registry prints it.
//!
//! A chain of references can be far deeper than any single text, so this does not recurse.

use super::logical::Logical;
use super::types::{Field, Id, Kind, Name, Named, Properties, Type, Types};
use crate::value::{self, Numbers, Value};

#[derive(Clone, Copy, PartialEq)]
pub enum Style {
    Canonical,
    /// Properties and aliases are sorted, and defaults have one spelling.
    Normalized,
    /// The types of references are defined in place.
    Resolved,
}

enum Piece<'a> {
    Text(Vec<u8>),
    /// A type and the enclosing namespace.
    Type(Id, &'a str),
}

pub fn print(types: &Types, style: Style) -> String {
    let mut defined = vec![false; types.all.len()];
    for &id in &types.imported {
        defined[id] = style != Style::Resolved;
    }
    let mut out = Vec::new();
    let mut pending = vec![Piece::Type(types.root, "")];
    while let Some(piece) = pending.pop() {
        match piece {
            Piece::Text(text) => out.extend(text),
            Piece::Type(id, space) => match &types[id].named {
                Some(named) if defined[id] => {
                    value::write_string(relative(&named.name, space), &mut out)
                }
                _ => {
                    defined[id] = true;
                    let mut printer = Printer {
                        types,
                        normalize: style == Style::Normalized,
                        pieces: Vec::new(),
                        text: Vec::new(),
                    };
                    printer.definition(&types[id], space);
                    pending.push(Piece::Text(printer.text));
                    pending.extend(printer.pieces.into_iter().rev());
                }
            },
        }
    }
    String::from_utf8(out).expect("only UTF-8 was written")
}

fn relative<'a>(name: &'a Name, space: &str) -> &'a str {
    let simple = name.simple();
    let is_keyword = Kind::primitive(simple).is_some()
        || ["record", "enum", "array", "map", "union", "fixed"].contains(&simple);
    if name.space() == space && !is_keyword {
        simple
    } else {
        &name.0
    }
}

/// Prints one type, and leaves gaps for the types in it.
struct Printer<'a> {
    types: &'a Types,
    normalize: bool,
    pieces: Vec<Piece<'a>>,
    /// The text after the last piece.
    text: Vec<u8>,
}

impl<'a> Printer<'a> {
    fn definition(&mut self, it: &'a Type, space: &'a str) {
        let word = match &it.kind {
            Kind::Union(union) => {
                self.raw("[");
                for (index, branch) in union.branches.iter().enumerate() {
                    self.raw(if index > 0 { "," } else { "" });
                    self.gap(branch.id, space);
                }
                return self.raw("]");
            }
            Kind::Record(record) if record.is_error && !self.normalize => "error",
            kind => kind.word(),
        };
        if Kind::primitive(word).is_some() && it.properties.is_empty() {
            return value::write_string(word, &mut self.text);
        }
        self.raw("{\"type\":");
        value::write_string(word, &mut self.text);
        if let Some(named) = &it.named {
            self.heading(named, space);
        }
        self.content(it, it.named.as_ref().map_or(space, |it| it.name.space()));
        self.properties(&it.properties, it.logical);
        if let Some(Named { name, aliases, .. }) = it.named.as_deref() {
            let aliases = aliases
                .iter()
                .map(|it| (&*it.0, relative(it, name.space())));
            self.aliases(aliases.collect());
        }
        self.raw("}");
    }

    fn heading(&mut self, Named { name, doc, .. }: &Named, space: &str) {
        self.string("name", Some(name.simple()));
        self.string("namespace", Some(name.space()).filter(|own| *own != space));
        let doc = doc.as_deref();
        self.string("doc", doc.filter(|doc| !(self.normalize && doc.is_empty())));
    }

    fn content(&mut self, it: &'a Type, space: &'a str) {
        match &it.kind {
            Kind::Array(items) => {
                self.key("items");
                self.gap(*items, space);
            }
            Kind::Map(values) => {
                self.key("values");
                self.gap(*values, space);
            }
            Kind::Fixed(size) => self.member("size", &Value::Number(size.to_string())),
            Kind::Enum(it) => {
                let symbols = it.symbols.iter().cloned().map(Value::String);
                self.member("symbols", &Value::Array(symbols.collect()));
                self.string("default", it.default.as_deref());
            }
            Kind::Record(record) => {
                self.raw(",\"fields\":[");
                for (index, field) in record.fields.iter().enumerate() {
                    self.raw(if index > 0 { "," } else { "" });
                    self.field(field, space);
                }
                self.raw("]");
            }
            _ => {}
        }
    }

    fn field(&mut self, field: &Field, space: &'a str) {
        self.raw("{\"name\":");
        value::write_string(&field.name, &mut self.text);
        self.key("type");
        self.gap(field.id, space);
        self.string("doc", field.doc.as_deref());
        if let Some(mut default) = field.default.clone() {
            if self.normalize {
                default.sort_keys();
                normalize_numbers(self.types, field.id, &mut default);
            }
            self.member("default", &default);
        }
        self.string("order", field.order);
        self.aliases(field.aliases.iter().map(|it| (&**it, &**it)).collect());
        self.properties(&field.properties, None);
        self.raw("}");
    }

    /// Each alias is its full name and the name to print.
    fn aliases(&mut self, mut aliases: Vec<(&str, &str)>) {
        if self.normalize {
            aliases.sort_unstable_by(|a, b| value::java_order(a.0, b.0));
        }
        if !aliases.is_empty() {
            let names = aliases
                .iter()
                .map(|(_, name)| Value::String((*name).into()));
            self.member("aliases", &Value::Array(names.collect()));
        }
    }

    fn properties(&mut self, properties: &Properties, logical: Option<Logical>) {
        let mut all = Value::Object(properties.clone());
        let leading: &[&str] = match logical.filter(|_| self.normalize) {
            Some(Logical::Decimal(it)) if it.scale > 0 => &["logicalType", "precision", "scale"],
            Some(Logical::Decimal(_)) => &["logicalType", "precision"],
            Some(_) => &["logicalType"],
            None => &[],
        };
        if self.normalize {
            all.sort_keys();
        }
        for is_leading in [true, false] {
            for (key, value) in all.as_object().unwrap_or_default() {
                if leading.contains(&key.as_str()) == is_leading {
                    self.member(key, value);
                }
            }
        }
    }

    fn raw(&mut self, text: &str) {
        self.text.extend_from_slice(text.as_bytes());
    }

    fn gap(&mut self, id: Id, space: &'a str) {
        let before = Piece::Text(std::mem::take(&mut self.text));
        self.pieces.extend([before, Piece::Type(id, space)]);
    }

    fn key(&mut self, key: &str) {
        self.raw(",");
        value::write_string(key, &mut self.text);
        self.raw(":");
    }

    fn member(&mut self, key: &str, value: &Value) {
        self.key(key);
        value.write(Numbers::Double, &mut self.text);
    }

    fn string(&mut self, key: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.key(key);
            value::write_string(text, &mut self.text);
        }
    }
}

/// Rounds the numbers in a default to their type: `1` becomes `1.0` for a double.
///
/// Confluent also drops a default that does not fit the first branch of its union. That changes which
/// records the schema can read, so such a default is kept here.
fn normalize_numbers(types: &Types, id: Id, value: &mut Value) {
    let inner = |id, value: &mut Value| normalize_numbers(types, id, value);
    match (&types[id].kind, value) {
        (Kind::Union(union), value) if !union.branches.is_empty() => {
            inner(union.branches[0].id, value)
        }
        (Kind::Double, Value::Number(text)) => {
            *text = format!("{:?}", text.parse::<f64>().unwrap_or_default());
        }
        (Kind::Float, Value::Number(text)) => {
            if let Some(number) = text.parse::<f32>().ok().filter(|it| it.is_finite()) {
                *text = format!("{number:?}");
            }
        }
        (Kind::Array(id), Value::Array(items)) => items.iter_mut().for_each(|it| inner(*id, it)),
        (Kind::Map(id), Value::Object(members)) => {
            members.iter_mut().for_each(|it| inner(*id, &mut it.1))
        }
        (Kind::Record(record), Value::Object(members)) => {
            for (key, value) in members {
                if let Some(&position) = record.positions.get(key) {
                    inner(record.fields[position].id, value);
                }
            }
        }
        _ => {}
    }
}
