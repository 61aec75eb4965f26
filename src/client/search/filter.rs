//! Decides which records a search finds. Pure.

use memchr::memmem::Finder;
use serde::Deserialize;
use serde_json::Value;

use super::json::{self, Path};
use super::number::Comparison;
use super::text::{Scratch, Text, unescaped};
use crate::records::hex;

/// One condition. Each also finds what the pages show in place of the stored bytes.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Search {
    /// A part of the key, the value or a header. Case is ignored.
    Text(String),
    /// The whole key.
    Key(String),
    /// A path, and the whole value of that field, or a comparison with a number.
    Field(String, String),
    /// The name and the whole value of a header.
    Header(String, String),
}

/// Finds the records that meet all conditions.
pub struct Filter {
    conditions: Vec<Condition>,
}

enum Condition {
    Key(Whole),
    Header(Whole, Whole),
    /// Also has the bytes that the text spells, if it consists of hexadecimal digits.
    Text(Text, Option<Box<Finder<'static>>>),
    Field(Path, String, Text, Option<Comparison>),
}

/// A whole key, or the name or value of a header.
struct Whole {
    typed: String,
    unescaped: String,
    /// The bytes that it spells, if it consists of hexadecimal digits.
    spelled: Option<Vec<u8>>,
    /// Set if it is a JSON object.
    object: Option<Value>,
}

/// The names and values of the headers of a record.
pub trait Headers<'a>: Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone {}

impl<'a, H: Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone> Headers<'a> for H {}

/// A record as it is shown: with text in place of the bytes that were decoded.
pub struct Shown<'a, H> {
    pub raw_key: Option<&'a [u8]>,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// Whether `value` was decoded.
    pub has_schema: bool,
    pub headers: H,
}

impl Search {
    pub fn size(&self) -> usize {
        match self {
            Self::Text(text) | Self::Key(text) => text.len(),
            Self::Field(name, value) | Self::Header(name, value) => name.len() + value.len(),
        }
    }
}

impl Filter {
    /// `None` without a condition.
    pub fn new(searches: impl IntoIterator<Item = Search>) -> Option<Self> {
        let mut conditions: Vec<_> = searches.into_iter().map(Condition::new).collect();
        // Keys and headers are the cheapest to compare.
        conditions.sort_by_key(|it| matches!(it, Condition::Text(..) | Condition::Field(..)));
        (!conditions.is_empty()).then_some(Self { conditions })
    }

    /// Whether the key and the value must be decoded.
    pub fn looks_at(&self) -> [bool; 2] {
        let any = |is_kind: fn(&Condition) -> bool| self.conditions.iter().any(is_kind);
        [
            any(|it| matches!(it, Condition::Text(..) | Condition::Key(_))),
            any(|it| matches!(it, Condition::Text(..) | Condition::Field(..))),
        ]
    }

    /// False if no record in the body of a batch can match, unless it is decoded.
    pub fn may_be_in(&self, body: &[u8], scratch: &mut Scratch) -> bool {
        self.conditions.iter().all(|condition| match condition {
            Condition::Key(_) | Condition::Header(..) => true,
            Condition::Text(_, Some(spelled)) if spelled.find(body).is_some() => true,
            Condition::Field(.., Some(number)) => number.may_be_in(body),
            Condition::Text(text, _) | Condition::Field(_, _, text, None) => {
                text.may_be_in(body, scratch)
            }
        })
    }

    pub fn matches<'a>(&self, record: &Shown<'a, impl Headers<'a>>, scratch: &mut Scratch) -> bool {
        self.conditions.iter().all(|it| it.matches(record, scratch))
    }
}

impl Condition {
    fn new(search: Search) -> Self {
        match search {
            Search::Key(key) => Self::Key(Whole::new(key)),
            Search::Header(name, value) => Self::Header(Whole::new(name), Whole::new(value)),
            Search::Text(text) => {
                let finder = spelled(&text).map(|it| Box::new(Finder::new(&it).into_owned()));
                Self::Text(Text::new(&text), finder)
            }
            Search::Field(path, value) => {
                let text = Text::new(&value);
                let number = Comparison::parse(&value);
                Self::Field(Path::new(&path), value, text, number)
            }
        }
    }

    fn matches<'a>(&self, record: &Shown<'a, impl Headers<'a>>, scratch: &mut Scratch) -> bool {
        let mut headers = record.headers.clone();
        match self {
            Self::Key(key) => {
                let decoded = record.key.filter(|it| Some(*it) != record.raw_key);
                record
                    .raw_key
                    .is_some_and(|it| key.is(it, decoded.is_some()))
                    || decoded
                        .is_some_and(|it| json::equals(it, &key.typed) || key.has_fields_of(it))
            }
            Self::Header(name, value) => headers.any(|header| {
                name.is(header.0, false) && header.1.is_some_and(|it| value.is(it, false))
            }),
            Self::Text(text, spelled) => {
                let mut contains = |bytes: &[u8]| {
                    let has_bytes = spelled.as_ref().is_some_and(|it| it.find(bytes).is_some());
                    has_bytes && hex::as_text(bytes).is_none() || text.is_in(bytes, scratch)
                };
                record.value.is_some_and(&mut contains)
                    || record.key.is_some_and(&mut contains)
                    || headers.any(|it| contains(it.0) || it.1.is_some_and(&mut contains))
            }
            Self::Field(path, typed, text, number) => record.value.is_some_and(|value| {
                let number = number.as_ref();
                let matches = |json: &[u8]| {
                    json::equals(json, typed)
                        || number.is_some_and(|it| it.accepts(json, record.has_schema))
                };
                number.map_or_else(|| text.may_be_in(value, scratch), |it| it.may_be_in(value))
                    && path.any(value, &mut |it| json::has(it, &matches))
                    && json::is_valid(value)
            }),
        }
    }
}

impl Whole {
    fn new(typed: String) -> Self {
        Self {
            unescaped: unescaped(&typed),
            spelled: spelled(&typed),
            object: serde_json::from_str(&typed).ok().filter(Value::is_object),
            typed,
        }
    }

    /// A user need not know the order of the fields in a schema.
    fn has_fields_of(&self, json: &[u8]) -> bool {
        self.object.is_some() && serde_json::from_slice(json).ok() == self.object
    }

    /// Digits without `0x` stand for bytes only if these are shown as digits.
    fn is(&self, bytes: &[u8], is_decoded: bool) -> bool {
        if self.spelled.as_deref() == Some(bytes) {
            return self.typed.starts_with("0x") || !is_decoded && hex::as_text(bytes).is_none();
        }
        bytes == self.typed.as_bytes()
            || bytes == self.unescaped.as_bytes()
            || json::differ_only_in_layout(bytes, self.unescaped.as_bytes())
    }
}

fn spelled(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.strip_prefix("0x").unwrap_or(text))
        .ok()
        .filter(|it| !it.is_empty())
}
