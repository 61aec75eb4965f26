//! From JSON to Avro's binary encoding.

use super::decimal;
use super::logical::Logical;
use super::types::{Enum, Id, Kind, Record, Shape, Type, Types, Union};
use crate::description::{Mismatch, Spelling};
use crate::fault::{Fault, Outcome, excerpt, fault, listed, nearest, too_deep};
use crate::limits;
use crate::value::{Value, same_digits};
use crate::varint;
use crate::work::Work;

/// The steps that are counted for a branch that did not fit.
const STEPS_PER_ATTEMPT: usize = 16;

#[derive(Clone, Copy, PartialEq)]
enum Syntax {
    Avro,
    /// Avro's own, from a sender that may have meant the plain spelling.
    Assumed,
    Plain,
    /// A default in the schema: unions are bare, and logical types have no text.
    Default,
}

/// How much a value changes in a type. A union takes the branch that changes it least.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Change {
    None,
    /// It is rounded to a double.
    Slight,
    /// It is rounded to a float, or it reads differently afterwards, as a number that becomes a date.
    Any,
}

impl crate::Schema {
    /// Like [`encode`](Self::encode) with [`Spelling::Avro`], for a sender that has stated no spelling.
    /// It rejects a record that has another value in the plain spelling.
    pub fn encode_unambiguous(
        &self,
        json: &str,
        message: Option<&str>,
        out: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        let Self::Avro(schema) = self else {
            return self.encode(json, Spelling::Avro, message, out);
        };
        let before = out.len();
        encode_in(&schema.0, json, Syntax::Assumed, out).inspect_err(|_| out.truncate(before))
    }
}

pub fn encode(
    types: &Types,
    json: &str,
    spelling: Spelling,
    out: &mut Vec<u8>,
) -> Result<(), Mismatch> {
    let syntax = match spelling {
        Spelling::Avro => Syntax::Avro,
        Spelling::Plain | Spelling::Tabular => Syntax::Plain,
    };
    encode_in(types, json, syntax, out)
}

fn encode_in(types: &Types, json: &str, syntax: Syntax, out: &mut Vec<u8>) -> Result<(), Mismatch> {
    let value = Value::parse_record(json)?;
    let mut encoder = Encoder {
        types,
        syntax,
        work: Work::for_record(json),
        out_limit: out.len() + limits::DECODED_BYTES,
        depth: 0,
        trying: false,
        allowed: Change::Any,
        denied_changes: 0,
        out,
    };
    let root = &types[types.root];
    if let Kind::Bytes = root.kind {
        // Confluent's serializers write no length if the whole schema is `bytes`.
        let bytes = encoder.bytes(root, &value)?;
        out.extend(bytes);
        return Ok(());
    }
    let encoded = encoder.value(types.root, &value);
    encoder.spend(0)?;
    Ok(encoded?)
}

struct Encoder<'a> {
    types: &'a Types,
    syntax: Syntax,
    /// Defaults multiply, and unions are tried branch by branch.
    work: Work,
    out_limit: usize,
    depth: usize,
    /// Set while one of several branches is tried. Its error is dropped, so it need not be worded.
    trying: bool,
    /// Less than [`Change::Any`] only while branches are tried.
    allowed: Change,
    denied_changes: usize,
    out: &'a mut Vec<u8>,
}

impl Encoder<'_> {
    fn spend(&mut self, steps: usize) -> Outcome {
        let is_full = self.out.len() > self.out_limit;
        let steps = if is_full { usize::MAX } else { steps };
        if self.work.spend(steps).is_err() {
            let problem = "the record is too large or too ambiguous to encode; set fields that have large defaults, and name the branches of unions";
            return Err(fault(problem));
        }
        Ok(())
    }

    fn fault(&self, problem: &dyn Fn() -> String) -> Fault {
        fault(if self.trying {
            String::new()
        } else {
            problem()
        })
    }

    fn expected(&self, what: &str, value: &Value) -> Fault {
        self.fault(&|| format!("expected {what}, found {}", value.shown()))
    }

    /// Rules out the branch that is being tried if `changes` is true, unless this change is allowed.
    fn check_change(&mut self, change: Change, changes: &dyn Fn() -> bool) -> Outcome {
        if change <= self.allowed || self.syntax == Syntax::Default || !changes() {
            return Ok(());
        }
        self.denied_changes += 1;
        Err(fault(""))
    }

    fn count(&mut self, count: usize) {
        varint::write_signed(count as i64, self.out);
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend_from_slice(bytes);
    }

    fn value(&mut self, id: Id, value: &Value) -> Outcome {
        self.spend(match value {
            Value::String(text) | Value::Number(text) => 1 + text.len() / 16,
            _ => 1,
        })?;
        let it = &self.types[id];
        match (&it.kind, value) {
            (Kind::Null, Value::Null) => {}
            (Kind::Boolean, Value::Bool(value)) => self.out.push(u8::from(*value)),
            (Kind::Int | Kind::Long, _) => {
                let number = self.integer(it, value)?;
                let becomes_time = self.logical(it).is_some() && value.as_str().is_none();
                self.check_change(Change::Any, &|| becomes_time)?;
                varint::write_signed(number, self.out);
            }
            (Kind::Float | Kind::Double, _) => self.fraction(it, value)?,
            (Kind::String, Value::String(text)) => self.sized(text.as_bytes()),
            (Kind::Bytes, _) => self.bytes(it, value).map(|bytes| self.sized(&bytes))?,
            (Kind::Fixed(size), _) => self.fixed(it, *size, value)?,
            (Kind::Enum(it), _) => self.symbol(it, value)?,
            (Kind::Array(id), Value::Array(items)) => {
                self.count(items.len());
                for (index, item) in items.iter().enumerate() {
                    self.nested(*id, item)
                        .map_err(|fault| fault.in_item(index))?;
                }
                self.out.extend((!items.is_empty()).then_some(0));
            }
            (Kind::Map(id), Value::Object(members)) => self.map(*id, members)?,
            (Kind::Record(record), Value::Object(members)) => self.record(it, record, members)?,
            (Kind::Union(union), _) => self.union(union, value)?,
            _ => return Err(self.expected(&it.described(), value)),
        }
        Ok(())
    }

    /// The JSON's depth is limited already, but a default can contain itself.
    fn nested(&mut self, id: Id, value: &Value) -> Outcome {
        if self.depth == limits::DEPTH {
            return Err(if self.trying { fault("") } else { too_deep() });
        }
        self.depth += 1;
        let encoded = self.value(id, value);
        self.depth -= 1;
        encoded
    }

    fn logical(&self, it: &Type) -> Option<Logical> {
        it.logical
            .filter(|it| self.syntax == Syntax::Plain && it.has_text())
    }

    fn integer(&self, it: &Type, value: &Value) -> Outcome<i64> {
        let is_long = matches!(it.kind, Kind::Long);
        let number = match (value, self.logical(it)) {
            (Value::Number(text), _) => match text.split_once('.') {
                Some((whole, zeros)) if zeros.bytes().all(|it| it == b'0') => whole.parse().ok(),
                _ => text.parse().ok(),
            },
            (Value::String(text), Some(Logical::Time(time))) => time.parse(text),
            // JavaScript can hold a long beyond 2^53 only as a string.
            (Value::String(text), _) if is_long && self.syntax == Syntax::Plain => {
                text.parse().ok()
            }
            _ => None,
        };
        let number = number.filter(|number| is_long || i32::try_from(*number).is_ok());
        number.ok_or_else(|| match self.logical(it) {
            Some(Logical::Time(time)) => self.expected(&time.expected(), value),
            _ if is_long => self.expected("long (an integer of 64 bits)", value),
            _ => self.expected("int (an integer of 32 bits)", value),
        })
    }

    fn fraction(&mut self, it: &Type, value: &Value) -> Outcome {
        let (text, is_special) = match value {
            Value::Number(text) => (&**text, false),
            Value::String(text) if matches!(&**text, "NaN" | "Infinity" | "-Infinity") => {
                (&**text, true)
            }
            _ => ("", false),
        };
        let misfit = || self.expected(it.kind.word(), value);
        if let Kind::Float = it.kind {
            let number = text.parse::<f32>().ok();
            let number = number.filter(|it| is_special || it.is_finite());
            let number = number.ok_or_else(misfit)?;
            self.check_change(Change::Any, &|| !is_special && is_rounded(text, number))?;
            self.out.extend(number.to_le_bytes());
        } else {
            let number = text.parse::<f64>().map_err(|_| misfit())?;
            self.check_change(Change::Slight, &|| !is_special && is_rounded(text, number))?;
            self.out.extend(number.to_le_bytes());
        }
        Ok(())
    }

    fn bytes(&mut self, it: &Type, value: &Value) -> Outcome<Vec<u8>> {
        if let (Syntax::Assumed, Some(Logical::Decimal(decimal))) = (self.syntax, it.logical)
            && decimal.has_text()
            && value.as_str().is_some_and(|text| decimal.is_numeral(text))
        {
            return Err(fault(format!(
                "{} is a number in the plain JSON encoding, but the bytes of another number in Avro's JSON encoding; set the spelling option to plain or avro",
                value.shown()
            )));
        }
        let bytes = match (self.logical(it), value) {
            (Some(Logical::Decimal(decimal)), Value::String(text) | Value::Number(text)) => {
                decimal.parse(text)
            }
            (Some(Logical::Decimal(decimal)), _) => decimal.parse(""),
            (Some(Logical::Uuid), _) => {
                let uuid = value
                    .as_str()
                    .and_then(|text| uuid::Uuid::try_parse(text).ok());
                uuid.map(|it| it.as_bytes().to_vec())
                    .ok_or_else(|| "a UUID".into())
            }
            _ => {
                let bytes = |text: &str| text.chars().map(|c| u8::try_from(c).ok()).collect();
                let what =
                    "bytes (a string with one character from \\u0000 to \\u00FF for each byte)";
                value.as_str().and_then(bytes).ok_or_else(|| what.into())
            }
        };
        let bytes = bytes.map_err(|what| self.expected(&what, value))?;
        let text = value.as_str().unwrap_or_default();
        match self.logical(it) {
            Some(Logical::Decimal(_)) => {
                // The conversion takes quadratic time, and a text as short as `1e999` has many digits.
                self.spend(bytes.len().pow(2) / 4)?;
                let has_leading_zero = matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..]);
                self.check_change(Change::Any, &|| has_leading_zero)?;
            }
            Some(Logical::Uuid) => {
                let is_respelled = text.len() != uuid::fmt::Hyphenated::LENGTH;
                self.check_change(Change::Any, &|| is_respelled)?;
            }
            _ => {}
        }
        Ok(bytes)
    }

    fn fixed(&mut self, it: &Type, size: usize, value: &Value) -> Outcome {
        let bytes = self.bytes(it, value)?;
        match (size.checked_sub(bytes.len()), self.logical(it)) {
            (Some(0), _) => {}
            (Some(padding), Some(Logical::Decimal(_))) => {
                self.spend(padding)?;
                let sign = if decimal::is_negative(&bytes) {
                    0xff
                } else {
                    0
                };
                self.out.resize(self.out.len() + padding, sign);
            }
            _ => return Err(self.expected(&format!("exactly {size} bytes"), value)),
        }
        self.out.extend(bytes);
        Ok(())
    }

    fn symbol(&mut self, it: &Enum, value: &Value) -> Outcome {
        let Some(position) = value.as_str().and_then(|text| it.positions.get(text)) else {
            let symbols = || listed(it.symbols.iter().map(String::as_str));
            return Err(
                self.fault(&|| format!("expected one of {}, found {}", symbols(), value.shown()))
            );
        };
        self.count(*position);
        Ok(())
    }

    fn map(&mut self, id: Id, members: &[(String, Value)]) -> Outcome {
        self.count(members.len());
        for (key, value) in members {
            self.spend(key.len() / 16)?;
            self.sized(key.as_bytes());
            self.nested(id, value)
                .map_err(|fault| fault.in_field(key))?;
        }
        self.out.extend((!members.is_empty()).then_some(0));
        Ok(())
    }

    fn record(&mut self, it: &Type, record: &Record, members: &[(String, Value)]) -> Outcome {
        self.spend(record.cost(members))?;
        let values = record.values(members);
        if values.iter().flatten().count() < members.len() && self.syntax != Syntax::Default {
            return Err(self.fault(&|| unknown_field(it, record, members)));
        }
        for (field, value) in record.fields.iter().zip(values) {
            let encoded = match (value, &field.default) {
                (Some(value), _) => self.nested(field.id, value),
                (None, Some(default)) => {
                    let syntax = std::mem::replace(&mut self.syntax, Syntax::Default);
                    let encoded = self.nested(field.id, default);
                    self.syntax = syntax;
                    encoded.map_err(Fault::in_default)
                }
                (None, None) => {
                    Err(self.fault(&|| "the field is missing and has no default".into()))
                }
            };
            encoded.map_err(|fault| fault.in_field(&field.name))?;
        }
        Ok(())
    }

    fn union(&mut self, union: &Union, value: &Value) -> Outcome {
        let named = match (value, value.as_object()) {
            (Value::Null, _) => union.positions.get("null").map(|at| (*at, value)),
            (_, Some([(label, inner)])) if self.syntax != Syntax::Default => {
                self.spend(label.len() / 16)?;
                union.positions.get(label).map(|at| (*at, inner))
            }
            _ => None,
        };
        match (named, self.syntax) {
            (Some((at, inner)), Syntax::Avro | Syntax::Assumed) => {
                return self.branch(union, at, inner);
            }
            (None, Syntax::Avro | Syntax::Assumed) => return Err(self.unnamed_branch(union, value)),
            (Some((at, inner)), _) if self.attempt(union, at, inner) => return Ok(()),
            _ => {}
        }
        let shape = Some(Shape::of(value));
        let types = self.types;
        self.spend(union.branches.len())?;
        let all = || 0..union.branches.len();
        let shape_at = |at: &usize| types[union.branches[*at].id].shape();
        let mut others = all().filter(|at| shape_at(at) != Some(Shape::Null));
        if let (Some(only), None, None) = (others.next(), others.next(), named) {
            return self.branch(union, only, value);
        }
        if self.fitting_branch(union, value).is_some() {
            return Ok(());
        }
        // One branch is clearly meant, and its own error says more than a list of all branches.
        let mut alike = all().filter(|at| shape_at(at) == shape);
        match (named, alike.next(), alike.next()) {
            _ if self.trying => Err(fault("")),
            (Some((at, inner)), _, _) => self.branch(union, at, inner),
            (None, Some(at), None) => self.branch(union, at, value),
            _ => Err(self.fault(&|| {
                let (value, branches) = (value.shown(), types.branches(union));
                format!("{value} fits no branch of the union {branches}; to see why, name the branch: {{\"<branch>\":<value>}}")
            })),
        }
    }

    /// Encodes the value in the branch that changes it least.
    fn fitting_branch(&mut self, union: &Union, value: &Value) -> Option<usize> {
        let (types, shape, allowed) = (self.types, Shape::of(value), self.allowed);
        let branches = union.branches.iter();
        let alike = branches.filter(|it| types[it.id].shape() == Some(shape));
        if matches!(shape, Shape::Array | Shape::Object) && alike.count() < 2 {
            return self.first_fitting_branch(union, value);
        }
        for change in [Change::None, Change::Slight, Change::Any] {
            let denied = self.denied_changes;
            self.allowed = change;
            let found = self.first_fitting_branch(union, value);
            self.allowed = allowed;
            if found.is_some() || change == allowed || self.denied_changes == denied {
                return found;
            }
        }
        None
    }

    /// Except in a default, branches of the value's own shape come first: `5` is an int in a union of
    /// double and int. A string comes before bytes.
    fn first_fitting_branch(&mut self, union: &Union, value: &Value) -> Option<usize> {
        let (types, shape) = (self.types, Some(Shape::of(value)));
        let is_default = self.syntax == Syntax::Default;
        let has_string = union.positions.contains_key("string");
        let preferred = |at: &usize| {
            let branch = &types[union.branches[*at].id];
            is_default || (branch.shape() == shape && !(has_string && branch.is_raw_bytes()))
        };
        let all = || 0..union.branches.len();
        let mut order = all()
            .filter(preferred)
            .chain(all().filter(|at| !preferred(at)));
        order.find(|at| self.work.spend(0).is_ok() && self.attempt(union, *at, value))
    }

    fn branch(&mut self, union: &Union, at: usize, value: &Value) -> Outcome {
        self.count(at);
        self.value(union.branches[at].id, value)
    }

    fn attempt(&mut self, union: &Union, at: usize, value: &Value) -> bool {
        let (start, trying) = (self.out.len(), std::mem::replace(&mut self.trying, true));
        let fits = self.branch(union, at, value).is_ok();
        self.trying = trying;
        if !fits {
            self.out.truncate(start);
            _ = self.work.spend(STEPS_PER_ATTEMPT);
        }
        fits
    }

    /// Shows the value in the spelling that Avro wants.
    fn unnamed_branch(&mut self, union: &Union, value: &Value) -> Fault {
        self.syntax = Syntax::Plain;
        let fitting = self.fitting_branch(union, value);
        let (value, branches) = (value.shown(), self.types.branches(union));
        fault(
            match fitting.map(|at| self.types[union.branches[at].id].label()) {
                Some(label) => format!(
                    "Avro's JSON encoding names the branch of a union: write {{\"{label}\":{value}}} instead of {value}"
                ),
                None => format!(
                    "expected {{\"<branch>\":<value>}} with a branch of the union {branches}, found {value}"
                ),
            },
        )
    }
}

/// Whether the decoder prints another number than `text`.
fn is_rounded(text: &str, stored: impl serde::Serialize) -> bool {
    let printed = serde_json::to_string(&stored).expect("a float is JSON");
    !same_digits(text, &printed)
}

fn unknown_field(it: &Type, record: &Record, members: &[(String, Value)]) -> String {
    let mut keys = members.iter().map(|(key, _)| key);
    let key = keys.find(|key| !record.positions.contains_key(*key));
    let key = key.expect("a member has no field");
    let names = || record.fields.iter().map(|field| field.name.as_str());
    let hint = match nearest(key, names()) {
        Some(name) => format!("did you mean \"{name}\"?"),
        None => format!("its fields are [{}]", listed(names())),
    };
    format!("{} has no field {:?}; {hint}", it.described(), excerpt(key))
}
