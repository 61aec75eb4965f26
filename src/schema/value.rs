//! A JSON value that keeps the order of keys and the digits of numbers. Pure.
//!
//! Confluent's registry identifies a schema by its text as Jackson prints it, so the printing here
//! follows Jackson byte for byte.

use std::cell::Cell;
use std::cmp::Ordering;
use std::fmt;
use std::io::Write;

use foldhash::{HashMap, HashMapExt, HashSet, HashSetExt};
use serde::de::{self, DeserializeSeed};

use crate::description::Mismatch;
use crate::fault::{excerpt, not_json};
use crate::limits;

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Null,
    Bool(bool),
    /// The number as it was written.
    Number(String),
    String(String),
    Array(Vec<Value>),
    /// No key occurs twice.
    Object(Vec<(String, Value)>),
}

/// How numbers are printed. `BigDecimal` and `Double` are the types of Java that they pass through.
#[derive(Clone, Copy)]
pub enum Numbers {
    AsWritten,
    /// For JSON Schema: `1.50` stays, `1e3` becomes `1E+3`.
    BigDecimal,
    /// For Avro: `1.50` becomes `1.5`, `1e3` becomes `1000.0`.
    Double,
}

impl Value {
    /// The error names the line and the column. A repeated key keeps its first place and its last value.
    pub fn parse(text: &str) -> Result<Self, serde_json::Error> {
        let mut parser = serde_json::Deserializer::from_str(text);
        let unscanned = &Cell::new(text);
        let (depth, values) = (0, &Cell::new(0));
        let value = Builder {
            unscanned,
            values,
            depth,
        }
        .deserialize(&mut parser)?;
        parser.end().map(|()| value)
    }

    pub fn parse_record(json: &str) -> Result<Self, Mismatch> {
        Self::parse(json).map_err(|error| match error.is_data() {
            true => Mismatch(format!("the record has {error}")),
            false => not_json(&error),
        })
    }

    /// The member of an object. The search is linear.
    pub fn get(&self, key: &str) -> Option<&Value> {
        let found = self.as_object()?.iter().find(|(name, _)| name == key);
        found.map(|(_, value)| value)
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    pub fn as_array(&self) -> Option<&[Value]> {
        match self {
            Self::Array(items) => Some(items),
            _ => None,
        }
    }

    pub fn as_object(&self) -> Option<&[(String, Value)]> {
        match self {
            Self::Object(members) => Some(members),
            _ => None,
        }
    }

    /// Sorts the keys at every level. Arrays keep their order.
    pub fn sort_keys(&mut self) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(Self::sort_keys),
            Self::Object(members) => {
                members.sort_unstable_by(|a, b| java_order(&a.0, &b.0));
                members.iter_mut().for_each(|(_, value)| value.sort_keys());
            }
            _ => {}
        }
    }

    /// The JSON without whitespace.
    pub fn compact(&self, numbers: Numbers) -> String {
        let mut out = Vec::new();
        self.write(numbers, &mut out);
        String::from_utf8(out).expect("only UTF-8 was written")
    }

    /// The start of the JSON, for a message.
    pub fn shown(&self) -> String {
        excerpt(&self.compact(Numbers::AsWritten))
    }

    /// Appends the JSON without whitespace.
    pub fn write(&self, numbers: Numbers, out: &mut Vec<u8>) {
        match self {
            Self::Null => out.extend_from_slice(b"null"),
            Self::Bool(true) => out.extend_from_slice(b"true"),
            Self::Bool(false) => out.extend_from_slice(b"false"),
            Self::Number(text) => {
                let changed = java_number(text, numbers);
                out.extend_from_slice(changed.as_ref().unwrap_or(text).as_bytes());
            }
            Self::String(text) => write_string(text, out),
            Self::Array(items) => {
                out.push(b'[');
                for (index, item) in items.iter().enumerate() {
                    out.extend((index > 0).then_some(b','));
                    item.write(numbers, out);
                }
                out.push(b']');
            }
            Self::Object(members) => {
                out.push(b'{');
                for (index, (key, value)) in members.iter().enumerate() {
                    out.extend((index > 0).then_some(b','));
                    write_string(key, out);
                    out.push(b':');
                    value.write(numbers, out);
                }
                out.push(b'}');
            }
        }
    }
}

/// Java compares strings by their UTF-16 code units.
pub fn java_order(a: &str, b: &str) -> Ordering {
    a.encode_utf16().cmp(b.encode_utf16())
}

/// Appends a JSON string with its quotes.
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    let special = |byte: &u8| matches!(byte, 0..0x20 | b'"' | b'\\');
    let mut rest = text.as_bytes();
    out.push(b'"');
    while let Some(at) = rest.iter().position(special) {
        out.extend_from_slice(&rest[..at]);
        match rest[at] {
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            byte @ (b'"' | b'\\') => out.extend_from_slice(&[b'\\', byte]),
            byte => write!(out, "\\u{byte:04X}").expect("a Vec accepts every write"),
        }
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
    out.push(b'"');
}

/// Whether `text` takes at most `room` bytes as a JSON string. An escaped byte takes up to six.
pub fn fits_escaped(text: &[u8], is_escaped: fn(u8) -> bool, room: usize) -> bool {
    let escaped = || text.iter().filter(|byte| is_escaped(**byte)).count();
    text.len() * 6 <= room || text.len() + escaped() * 5 <= room
}

/// Whether two numbers are equal digit by digit, as `1.50` and `15e-1` are. Signs are not compared.
pub fn same_digits(a: &str, b: &str) -> bool {
    let significant = |text: &str| {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole.trim_start_matches(['-', '+']), fraction].concat();
        let digits = all.trim_matches('0');
        if digits.is_empty() {
            return Some((String::new(), 0));
        }
        let zeros = all.len() - all.trim_end_matches('0').len();
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        Some((
            digits.into(),
            exponent + zeros as i64 - fraction.len() as i64,
        ))
    };
    significant(a).is_some_and(|it| Some(it) == significant(b))
}

/// `None` if the number stays as it was written.
fn java_number(text: &str, numbers: Numbers) -> Option<String> {
    match numbers {
        Numbers::AsWritten => None,
        _ if text == "-0" => Some("0".into()),
        _ if !text.contains(['.', 'e', 'E']) => None,
        Numbers::BigDecimal => java_big_decimal(text),
        Numbers::Double => text.parse().ok().and_then(java_double),
    }
}

fn java_double(number: f64) -> Option<String> {
    let plain = number == 0.0 || (1e-3..1e7).contains(&number.abs());
    if plain {
        return Some(format!("{number:?}"));
    }
    let scientific = format!("{number:E}");
    let (digits, exponent) = scientific.split_once('E')?;
    let fraction = if digits.contains('.') { "" } else { ".0" };
    Some(format!("{digits}{fraction}E{exponent}"))
}

fn java_big_decimal(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let places = mantissa.split_once('.').map_or(0, |(_, rest)| rest.len());
    let scale = places as i64 - i64::from(exponent.parse::<i32>().ok()?);
    let all = mantissa.replace(['-', '.'], "");
    let (sign, digits) = match all.trim_start_matches('0') {
        "" => ("", "0"),
        digits if text.starts_with('-') => ("-", digits),
        digits => ("", digits),
    };
    let exponent = digits.len() as i64 - 1 - scale;
    if scale < 0 || exponent < -6 {
        let (first, rest) = digits.split_at(1);
        let point = if rest.is_empty() { "" } else { "." };
        return Some(format!("{sign}{first}{point}{rest}E{exponent:+}"));
    }
    let padded = "0".repeat((-exponent).max(0) as usize) + digits;
    let (whole, fraction) = padded.split_at(padded.len() - scale as usize);
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{whole}{point}{fraction}"))
}

#[derive(Clone, Copy)]
struct Builder<'a> {
    /// The text after the last number.
    unscanned: &'a Cell<&'a str>,
    values: &'a Cell<usize>,
    depth: usize,
}

impl Builder<'_> {
    fn deeper<E: de::Error>(self) -> Result<Self, E> {
        let depth = self.depth + 1;
        if depth > limits::DEPTH {
            let limit = limits::DEPTH;
            return Err(E::custom(format!("nesting deeper than {limit} levels")));
        }
        Ok(Self { depth, ..self })
    }

    /// serde_json reports only the rounded value of a number. It reports numbers in the order of the
    /// text, so the digits are those of the next number outside a string.
    fn number(self) -> Value {
        let text = self.unscanned.get();
        let (mut quoted, mut escaped) = (false, false);
        let start = text.bytes().position(|byte| {
            quoted ^= byte == b'"' && !escaped;
            escaped = byte == b'\\' && !escaped;
            !quoted && matches!(byte, b'-' | b'0'..=b'9')
        });
        let text = &text[start.expect("serde_json has read a number")..];
        let rest =
            text.trim_start_matches(|c| matches!(c, '0'..='9' | '-' | '+' | '.' | 'e' | 'E'));
        self.unscanned.set(rest);
        Value::Number(text[..text.len() - rest.len()].into())
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        let limit = limits::JSON_VALUES;
        if self.values.replace(self.values.get() + 1) == limit {
            return Err(de::Error::custom(format!("more than {limit} values")));
        }
        parser.deserialize_any(self)
    }
}

impl<'de> de::Visitor<'de> for Builder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, _: i64) -> Result<Value, E> {
        Ok(self.number())
    }

    fn visit_u64<E>(self, _: u64) -> Result<Value, E> {
        Ok(self.number())
    }

    fn visit_f64<E>(self, _: f64) -> Result<Value, E> {
        Ok(self.number())
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::String(text.into()))
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let inner = self.deeper()?;
        let mut items = Vec::new();
        while let Some(item) = access.next_element_seed(inner)? {
            push(&mut items, item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: de::MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let inner = self.deeper()?;
        let mut members = Vec::new();
        while let Some(key) = access.next_key::<String>()? {
            push(&mut members, (key, access.next_value_seed(inner)?));
        }
        Ok(Value::Object(without_repeated_keys(members)))
    }
}

fn without_repeated_keys(members: Vec<(String, Value)>) -> Vec<(String, Value)> {
    let is_distinct = {
        let mut seen = HashSet::with_capacity(members.len());
        members.iter().all(|(key, _)| seen.insert(key.as_str()))
    };
    if is_distinct {
        return members;
    }
    let (mut distinct, mut places) = (Vec::<(String, Value)>::new(), HashMap::new());
    for (key, value) in members {
        match *places.entry(key.clone()).or_insert(distinct.len()) {
            at if at < distinct.len() => distinct[at].1 = value,
            _ => distinct.push((key, value)),
        }
    }
    distinct
}

/// `Vec::push` would reserve four places for the first item, which triples the memory of `[[[0]]]`.
fn push<T>(list: &mut Vec<T>, item: T) {
    if list.len() == list.capacity() {
        list.reserve_exact(list.len().max(1));
    }
    list.push(item);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(text: &str, numbers: Numbers) -> String {
        Value::parse(text).unwrap().compact(numbers)
    }

    #[test]
    fn numbers_print_as_in_java() {
        for (text, big_decimal, double) in [
            ("-0", "0", "0"),
            ("-0.0", "0.0", "-0.0"),
            ("1.50", "1.50", "1.5"),
            ("1e3", "1E+3", "1000.0"),
            ("1.5e1", "15", "15.0"),
            ("-12.5e6", "-1.25E+7", "-1.25E7"),
            ("0.000001", "0.000001", "1.0E-6"),
            ("0.00000012", "1.2E-7", "1.2E-7"),
            ("0.001", "0.001", "0.001"),
        ] {
            assert_eq!(printed(text, Numbers::BigDecimal), big_decimal);
            assert_eq!(printed(text, Numbers::Double), double);
        }
    }

    #[test]
    fn order_digits_and_escapes_are_kept() {
        let text = r#"{"z1":["\"2\\",3,"\u001F\né-4"],"a":[true,123456789012345678901234567890]}"#;
        assert_eq!(printed(text, Numbers::Double), text);
    }

    #[test]
    fn repeated_key_keeps_first_place_and_last_value() {
        let members = |value| (0..40).map(move |key| format!(r#""{key}":{value}"#));
        let object = |members: Vec<String>| format!("{{{}}}", members.join(","));
        let twice = object(members(1).chain(members(2).rev()).collect());
        let once = object(members(2).collect());
        assert_eq!(printed(&twice, Numbers::Double), once);
    }

    #[test]
    fn keys_are_sorted_at_every_level() {
        let mut value = Value::parse(r#"{"b":[2,{"y":1,"x":0}],"a":null}"#).unwrap();
        value.sort_keys();
        let sorted = r#"{"a":null,"b":[2,{"x":0,"y":1}]}"#;
        assert_eq!(value.compact(Numbers::Double), sorted);
    }

    #[test]
    fn record_with_too_many_values_is_rejected() {
        let json = format!("[{}[]]", "[],".repeat(limits::JSON_VALUES));
        let error = Value::parse_record(&json).unwrap_err().0;
        assert!(error.starts_with("the record has more than 1000000 values"));
    }

    #[test]
    fn deep_nesting_is_rejected_with_its_position() {
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        assert!(Value::parse(&nested(limits::DEPTH)).is_ok());
        let error = Value::parse(&nested(100_000)).unwrap_err().to_string();
        assert!(error.contains("100 levels at line 1 column"), "{error}");
    }
}
