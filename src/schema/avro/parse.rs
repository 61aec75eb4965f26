//! From the text of a schema and its references to [`Types`].

use std::collections::{BTreeMap, HashMap, HashSet};

use super::logical::Logical;
use super::types::{
    Branch, Enum, Field, Id, Kind, Name, Named, Properties, Record, Type, Types, Union,
};
use crate::description::{Import, Invalid};
use crate::fault::excerpt;
use crate::limits;
use crate::value::Value;

const TYPE_ATTRIBUTES: &[&str] = &[
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "size",
    "items",
    "values",
];
const FIELD_ATTRIBUTES: &[&str] = &["name", "type", "doc", "default", "order", "aliases"];

type Parsed<T> = Result<T, String>;

pub fn parse(text: &str, imports: &[Import<'_>]) -> Result<Types, Invalid> {
    let mut parser = Parser::default();
    let mut imported = Vec::new();
    for Import { name, text } in imports {
        let within = |why| Invalid(format!("in the reference {}: {why}", excerpt(name)));
        imported.push(parser.document(text).map_err(within)?);
    }
    let root = parser.document(text).map_err(Invalid)?;
    Ok(Types::new(parser.types, root, imported))
}

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    names: HashMap<String, Id>,
    /// Types that were used and not defined yet. Java accepts a definition after the first use.
    undefined: BTreeMap<Id, String>,
    /// The first and a later definition of a name. They must be equal.
    repeated: Vec<(Id, Id)>,
    /// Each use of a name repeats its namespace, so the sum can far exceed the size of the text.
    name_bytes: usize,
    /// The innermost field that contains the error.
    failed_field: Option<String>,
}

impl Parser {
    fn document(&mut self, text: &str) -> Parsed<Id> {
        let json = Value::parse(text).or_else(|_| Value::parse(&without_comments(text)));
        let json = json.map_err(|why| format!("the schema is not valid JSON: {why}"))?;
        let root = self
            .any(&json, "")
            .map_err(|why| match &self.failed_field {
                Some(field) => format!("field {field}: {why}"),
                None => why,
            })?;
        if let Some(name) = self.undefined.values().next() {
            return Err(format!(
                "Undefined schema: {name}. Use one of null, boolean, int, long, float, double, bytes and string, define the type, or add a reference to it"
            ));
        }
        for (first, later) in std::mem::take(&mut self.repeated) {
            if !self.same_definition(first, later) {
                let name = self.types[first].label();
                return Err(format!(
                    "Can't redefine: {name}. It has two different definitions; define it once and use its name elsewhere"
                ));
            }
        }
        Ok(root)
    }

    fn add(&mut self, kind: Kind, properties: Properties) -> Id {
        let size = match kind {
            Kind::Fixed(size) => Some(size),
            _ => None,
        };
        let logical = Logical::of(kind.word(), size, &properties);
        self.types.push(Type {
            kind,
            named: None,
            properties,
            logical,
        });
        self.types.len() - 1
    }

    fn any(&mut self, json: &Value, space: &str) -> Parsed<Id> {
        match json {
            Value::String(word) => self.by_name(word, space),
            Value::Array(branches) => self.union(branches, space),
            Value::Object(_) => self.object(json, space),
            _ => Err(format!(
                "{} is not a type; expected a name, an object or a list of types",
                json.shown()
            )),
        }
    }

    fn object(&mut self, json: &Value, space: &str) -> Parsed<Id> {
        let kind = match text(json, "type")? {
            word @ ("record" | "error" | "enum" | "fixed") => {
                return self.define(word, json, space);
            }
            "array" => Kind::Array(self.any(required(json, "items")?, space)?),
            "map" => Kind::Map(self.any(required(json, "values")?, space)?),
            word => match Kind::primitive(word) {
                Some(kind) => kind,
                None => return self.by_name(word, space),
            },
        };
        Ok(self.add(kind, properties(json, TYPE_ATTRIBUTES)))
    }

    fn by_name(&mut self, word: &str, space: &str) -> Parsed<Id> {
        if let Some(kind) = Kind::primitive(word) {
            return Ok(self.add(kind, Vec::new()));
        }
        let name = self.full_name(word, space)?;
        let defined = |name: &str| {
            let id = self.names.get(name).copied();
            id.filter(|id| !self.undefined.contains_key(id))
        };
        let found = defined(&name.0).or_else(|| defined(word));
        Ok(found.unwrap_or_else(|| self.declare(name)))
    }

    /// The position for a name, whether or not it is defined.
    fn declare(&mut self, name: Name) -> Id {
        if let Some(&id) = self.names.get(&name.0) {
            return id;
        }
        let id = self.add(Kind::Null, Vec::new());
        self.names.insert(name.0.clone(), id);
        self.undefined.insert(id, name.0.clone());
        let (doc, aliases) = (None, Vec::new());
        self.types[id].named = Some(Box::new(Named { name, doc, aliases }));
        id
    }

    fn full_name(&mut self, word: &str, space: &str) -> Parsed<Name> {
        let (space, simple) = word.rsplit_once('.').unwrap_or((space, word));
        let dot = if space.is_empty() { "" } else { "." };
        let full = format!("{space}{dot}{simple}");
        check_length(&full)?;
        self.name_bytes += full.len();
        let limit = limits::AVRO_NAMES_BYTES;
        if self.name_bytes > limit {
            return Err(format!(
                "the full names in the schema exceed {limit} bytes together; use shorter namespaces"
            ));
        }
        Ok(Name(full))
    }

    fn define(&mut self, word: &str, json: &Value, space: &str) -> Parsed<Id> {
        let named = self.named(json, space)?;
        let first = self.declare(named.name.clone());
        let is_first = self.undefined.remove(&first).is_some();
        let mut properties = properties(json, TYPE_ATTRIBUTES);
        let kind = match word {
            "fixed" => fixed(json)?,
            "enum" => {
                properties.retain(|(key, _)| key != "default");
                enumeration(json)?
            }
            _ => self.record(json, &named.name, word == "error")?,
        };
        let later = self.add(kind, properties);
        self.types[later].named = Some(Box::new(named));
        if is_first {
            self.types.swap_remove(first);
        } else {
            self.repeated.push((first, later));
        }
        Ok(first)
    }

    fn named(&mut self, json: &Value, enclosing: &str) -> Parsed<Named> {
        let space = json.get("namespace").and_then(Value::as_str);
        let name = self.full_name(text(json, "name")?, space.unwrap_or(enclosing))?;
        if Kind::primitive(&name.0).is_some() {
            return Err(format!(
                "{} is a primitive type; choose another name",
                name.0
            ));
        }
        let mut seen = HashSet::new();
        let mut aliases = Vec::new();
        for alias in self::aliases(json)? {
            let alias = self.full_name(&alias, name.space())?;
            aliases.extend(seen.insert(alias.0.clone()).then_some(alias));
        }
        let doc = optional_text(json, "doc");
        Ok(Named { name, doc, aliases })
    }

    fn record(&mut self, json: &Value, name: &Name, is_error: bool) -> Parsed<Kind> {
        let mut fields = Vec::new();
        let mut positions = HashMap::new();
        for json in list(json, "fields")? {
            let field = text(json, "name")?;
            check_length(field)?;
            if positions.insert(field.to_owned(), fields.len()).is_some() {
                let record = &name.0;
                return Err(format!(
                    "Duplicate field {field} in record {record}; rename one"
                ));
            }
            fields.push(self.field(field, json, name.space()).inspect_err(|_| {
                let place = || format!("{}.{field}", name.simple());
                self.failed_field.get_or_insert_with(place);
            })?);
        }
        Ok(Kind::Record(Box::new(Record {
            fields,
            positions,
            is_error,
        })))
    }

    fn field(&mut self, name: &str, json: &Value, space: &str) -> Parsed<Field> {
        let id = self.any(required(json, "type")?, space)?;
        let mut default = json.get("default").cloned();
        if let (Kind::Float | Kind::Double, Some(Value::String(text))) =
            (&self.types[id].kind, &default)
        {
            default = Some(quoted_number(text)?);
        }
        Ok(Field {
            name: name.into(),
            id,
            doc: optional_text(json, "doc"),
            default,
            order: json.get("order").map_or(Ok(None), order)?,
            aliases: aliases(json)?,
            properties: properties(json, FIELD_ATTRIBUTES),
        })
    }

    fn union(&mut self, types: &[Value], space: &str) -> Parsed<Id> {
        let mut branches = Vec::new();
        let mut positions = HashMap::new();
        for json in types {
            if json.as_array().is_some() {
                return Err("Nested union: list all branches in one union".into());
            }
            let id = self.any(json, space)?;
            let label = self.types[id].label();
            if positions.insert(label.to_owned(), branches.len()).is_some() {
                return Err(format!("Duplicate in union: {label}. List each type once"));
            }
            branches.push(Branch { id, bare: false });
        }
        let union = Box::new(Union {
            branches,
            positions,
        });
        Ok(self.add(Kind::Union(union), Vec::new()))
    }

    /// Docs and aliases may differ.
    fn same_definition(&self, a: Id, b: Id) -> bool {
        let same = |a: Id, b: Id| {
            let anonymous = self.types[a].named.is_none() && self.types[b].named.is_none();
            a == b || anonymous && self.same_definition(a, b)
        };
        let same_field = |(a, b): (&Field, &Field)| {
            (&a.name, a.order) == (&b.name, b.order)
                && a.default.clone().map(sorted) == b.default.clone().map(sorted)
                && same_properties(&a.properties, &b.properties)
                && same(a.id, b.id)
        };
        let (a, b) = (&self.types[a], &self.types[b]);
        let same_kind = match (&a.kind, &b.kind) {
            (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => same(*a, *b),
            (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
            (Kind::Enum(a), Kind::Enum(b)) => a.symbols == b.symbols,
            (Kind::Record(a), Kind::Record(b)) => {
                a.fields.len() == b.fields.len() && a.fields.iter().zip(&b.fields).all(same_field)
            }
            (Kind::Union(a), Kind::Union(b)) => {
                let mut pairs = a.branches.iter().zip(&b.branches);
                a.branches.len() == b.branches.len() && pairs.all(|(a, b)| same(a.id, b.id))
            }
            (a, b) => a.word() == b.word(),
        };
        same_kind && same_properties(&a.properties, &b.properties)
    }
}

fn same_properties(a: &Properties, b: &Properties) -> bool {
    a.len() == b.len() && sorted(Value::Object(a.clone())) == sorted(Value::Object(b.clone()))
}

fn sorted(mut value: Value) -> Value {
    value.sort_keys();
    value
}

fn enumeration(json: &Value) -> Parsed<Kind> {
    let mut symbols = Vec::new();
    let mut positions = HashMap::new();
    for symbol in list(json, "symbols")? {
        let not_text = || format!("the enum symbol {} is not a string", symbol.shown());
        let symbol = symbol.as_str().ok_or_else(not_text)?;
        check_length(symbol)?;
        if positions.insert(symbol.to_owned(), symbols.len()).is_some() {
            return Err(format!(
                "Duplicate enum symbol: {symbol}. List each symbol once"
            ));
        }
        symbols.push(symbol.to_owned());
    }
    let default = optional_text(json, "default");
    if let Some(default) = default.as_ref().filter(|it| !positions.contains_key(*it)) {
        let default = excerpt(default);
        return Err(format!(
            "the enum's default {default} is not one of its symbols"
        ));
    }
    Ok(Kind::Enum(Box::new(Enum {
        symbols,
        positions,
        default,
    })))
}

fn fixed(json: &Value) -> Parsed<Kind> {
    let size = required(json, "size")?;
    let parsed = match size {
        Value::Number(digits) => digits.parse::<i32>().ok(),
        _ => None,
    };
    let bytes = parsed.and_then(|size| usize::try_from(size).ok());
    let invalid = || format!("the size {} is not a number of bytes", size.shown());
    bytes.map(Kind::Fixed).ok_or_else(invalid)
}

fn order(json: &Value) -> Parsed<Option<&'static str>> {
    match json.as_str().map(str::to_ascii_lowercase).as_deref() {
        Some("ascending") => Ok(None),
        Some("descending") => Ok(Some("descending")),
        Some("ignore") => Ok(Some("ignore")),
        _ => Err(format!(
            "the order {} is not ascending, descending or ignore",
            json.shown()
        )),
    }
}

/// The default of a float or a double may be a string, because JSON has no NaN.
fn quoted_number(text: &str) -> Parsed<Value> {
    match (text, text.trim().parse::<f64>()) {
        ("NaN" | "Infinity" | "-Infinity", _) => Ok(Value::String(text.into())),
        (_, Ok(number)) if number.is_finite() => Ok(Value::Number(format!("{number:?}"))),
        _ => Err(format!("the default \"{}\" is not a number", excerpt(text))),
    }
}

fn aliases(json: &Value) -> Parsed<Vec<String>> {
    if json.get("aliases").is_none() {
        return Ok(Vec::new());
    }
    let mut seen = HashSet::new();
    let mut aliases = Vec::new();
    for alias in list(json, "aliases")? {
        let not_text = || format!("the alias {} is not a string", alias.shown());
        let alias = alias.as_str().ok_or_else(not_text)?;
        check_length(alias)?;
        aliases.extend(seen.insert(alias).then(|| alias.to_owned()));
    }
    Ok(aliases)
}

/// Stored schemas may have any character in a name. `validate` checks the names of new ones.
fn check_length(name: &str) -> Parsed<()> {
    let limit = limits::AVRO_NAME_BYTES;
    if name.len() > limit {
        return Err(format!(
            "the name {} is longer than {limit} bytes",
            excerpt(name)
        ));
    }
    Ok(())
}

fn required<'a>(json: &'a Value, key: &str) -> Parsed<&'a Value> {
    let missing = || format!("\"{key}\" is missing in {}", json.shown());
    json.get(key).ok_or_else(missing)
}

fn text<'a>(json: &'a Value, key: &str) -> Parsed<&'a str> {
    let wrong = || format!("\"{key}\" must be a string in {}", json.shown());
    required(json, key)?.as_str().ok_or_else(wrong)
}

fn list<'a>(json: &'a Value, key: &str) -> Parsed<&'a [Value]> {
    let wrong = || format!("\"{key}\" must be a list in {}", json.shown());
    required(json, key)?.as_array().ok_or_else(wrong)
}

fn optional_text(json: &Value, key: &str) -> Option<String> {
    json.get(key).and_then(Value::as_str).map(str::to_owned)
}

fn properties(json: &Value, attributes: &[&str]) -> Properties {
    let members = json.as_object().unwrap_or_default().iter();
    let unknown = members.filter(|(key, _)| !attributes.contains(&key.as_str()));
    unknown.cloned().collect()
}

/// Java accepts comments in a schema. They become spaces, so that errors keep their line and column.
fn without_comments(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    let (mut at, mut quoted) = (0, false);
    while at < bytes.len() {
        let comment = match bytes[at..] {
            [b'/', b'/', ..] if !quoted => text[at..].find('\n').unwrap_or(text.len() - at),
            [b'/', b'*', ..] if !quoted => match text[at + 2..].find("*/") {
                Some(end) => end + 4,
                None => break,
            },
            _ => 0,
        };
        let blanked = bytes[at..at + comment].iter_mut();
        blanked
            .filter(|byte| **byte != b'\n')
            .for_each(|byte| *byte = b' ');
        quoted ^= bytes[at] == b'"';
        at += if bytes[at] == b'\\' {
            2
        } else {
            comment.max(1)
        };
    }
    String::from_utf8(bytes).expect("whole characters were replaced")
}
