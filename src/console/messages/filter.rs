//! Decides which records a search finds. Pure.

use std::borrow::Cow;
use std::collections::BTreeMap;

use memchr::memmem::Finder;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::hex;
use klamm_protocol::record::records::Headers;

/// Deepest nesting in which a field is found.
const DEPTH: usize = 32;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Search {
    /// A part of the key, the value or a header. The case of ASCII letters is ignored.
    Text(String),
    /// The whole key. `0x` and hexadecimal digits also stand for those bytes.
    Key(String),
    /// A path with dots, and the whole value of that field.
    Field(String, String),
    /// The name and the whole value of a header.
    Header(String, String),
}

pub struct Filter {
    search: Search,
    /// The possible bytes of a searched key.
    pub keys: Vec<Vec<u8>>,
    /// A record without a schema can only match if it contains one of these, in lower case.
    needles: Vec<Finder<'static>>,
}

/// A record as it is shown: with JSON in place of the bytes that have a schema.
pub struct Shown<'a> {
    pub raw_key: Option<&'a [u8]>,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Headers<'a>,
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
    pub fn new(search: Search) -> Self {
        let mut keys = Vec::new();
        let mut spellings = match &search {
            Search::Text(text) | Search::Field(_, text) => json_spellings(text),
            Search::Header(_, value) => vec![value.clone().into_bytes()],
            Search::Key(text) => {
                keys.push(text.clone().into_bytes());
                keys.extend(text.strip_prefix("0x").and_then(hex::decode));
                keys.clone()
            }
        };
        spellings.dedup();
        let needle = |it: Vec<u8>| Finder::new(&it.to_ascii_lowercase()).into_owned();
        let needles = spellings.into_iter().map(needle).collect();
        Self {
            search,
            keys,
            needles,
        }
    }

    /// Whether the key and the value must be decoded.
    pub fn looks_at(&self) -> [bool; 2] {
        match self.search {
            Search::Text(_) => [true, true],
            Search::Key(_) => [true, false],
            Search::Field(..) => [false, true],
            Search::Header(..) => [false, false],
        }
    }

    /// False if no record in these bytes can match, unless it has a schema.
    pub fn may_be_in(&self, bytes: &[u8], scratch: &mut Vec<u8>) -> bool {
        let lower = lower_case(bytes, scratch);
        self.needles
            .iter()
            .any(|needle| needle.find(lower).is_some())
    }

    pub fn matches(&self, record: &Shown<'_>, scratch: &mut Vec<u8>) -> bool {
        let mut contains =
            |bytes: Option<&[u8]>| bytes.is_some_and(|it| self.may_be_in(it, scratch));
        let mut headers = record.headers.iter();
        match &self.search {
            Search::Text(_) => {
                contains(record.value)
                    || contains(record.key)
                    || headers.any(|(name, value)| contains(Some(name)) || contains(value))
            }
            Search::Key(text) => {
                let decoded = record.key.filter(|key| Some(*key) != record.raw_key);
                self.keys.iter().any(|key| Some(&**key) == record.raw_key)
                    || decoded.is_some_and(|json| has_field(json, "", text))
            }
            Search::Field(path, value) => {
                contains(record.value) && has_field(record.value.unwrap_or_default(), path, value)
            }
            Search::Header(name, value) => {
                headers.any(|it| it == (name.as_bytes(), Some(value.as_bytes())))
            }
        }
    }
}

/// A text as it is, and as JSON writers escape it. Some escape all but ASCII, and some the slash.
fn json_spellings(text: &str) -> Vec<Vec<u8>> {
    let quoted = serde_json::to_string(text).expect("a string is JSON");
    let usual = &quoted[1..quoted.len() - 1];
    let unit = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ ..128) => (byte as char).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let ascii: String = usual.encode_utf16().map(unit).collect();
    let slashes = ascii.replace('/', "\\/");
    [text.to_owned(), usual.to_owned(), ascii, slashes]
        .map(String::into_bytes)
        .into()
}

/// Converts eight bytes at a time. A search does this with every byte of a topic.
fn lower_case<'a>(bytes: &[u8], scratch: &'a mut Vec<u8>) -> &'a [u8] {
    const ONES: u64 = u64::MAX / 255;
    if scratch.len() < bytes.len() {
        scratch.resize(bytes.len(), 0);
    }
    let (words, rest) = bytes.as_chunks::<8>();
    let (lower_words, lower_rest) = scratch[..bytes.len()].as_chunks_mut::<8>();
    for (lower, word) in lower_words.iter_mut().zip(words) {
        let word = u64::from_ne_bytes(*word);
        let low_bits = word & (ONES * 0x7f);
        // Each sum sets the high bit of the bytes from `A` on, or of those after `Z`.
        let (from_a, after_z) = (
            low_bits + ONES * (0x80 - 0x41),
            low_bits + ONES * (0x7f - 0x5a),
        );
        let capitals = from_a & !after_z & !word & (ONES * 0x80);
        *lower = (word | capitals >> 2).to_ne_bytes();
    }
    for (lower, byte) in lower_rest.iter_mut().zip(rest) {
        *lower = byte.to_ascii_lowercase();
    }
    &scratch[..bytes.len()]
}

fn has_field(json: &[u8], path: &str, wanted: &str) -> bool {
    serde_json::from_slice(json).is_ok_and(|json| is_at(json, path, wanted, DEPTH))
}

/// Numbers are compared as text, so that no digit is lost. In an array, any element may match.
fn is_at(json: &RawValue, path: &str, wanted: &str, depth: usize) -> bool {
    let text = json.get();
    if path.is_empty() && text == wanted {
        return true;
    }
    match text.as_bytes()[0] {
        _ if depth == 0 => false,
        b'"' => {
            path.is_empty() && serde_json::from_str::<String>(text).is_ok_and(|it| it == wanted)
        }
        b'[' => {
            let elements: Vec<&RawValue> = serde_json::from_str(text).unwrap_or_default();
            elements.iter().any(|it| is_at(it, path, wanted, depth - 1))
        }
        b'{' => {
            let fields: BTreeMap<Cow<'_, str>, &RawValue> =
                serde_json::from_str(text).unwrap_or_default();
            // A name can contain dots.
            fields.iter().any(|(name, value)| {
                let rest = path.strip_prefix(&**name);
                let rest = rest.and_then(|it| it.strip_prefix('.').or(it.is_empty().then_some("")));
                rest.is_some_and(|rest| is_at(value, rest, wanted, depth - 1))
            })
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_gets_its_lower_case_at_every_position() {
        let all: Vec<u8> = (0..=255).chain(*b"@AZ[").collect();
        for start in 0..8 {
            assert_eq!(
                lower_case(&all[start..], &mut Vec::new()),
                all[start..].to_ascii_lowercase()
            );
        }
    }

    #[test]
    fn fields_are_found_by_their_paths() {
        let json = br#"{"a":{"b":"x\u00fc"},"c.d":true,"l":[{"n":9007199254740993},{"n":2}]}"#;
        for (path, wanted, is_found) in [
            ("a.b", "xü", true),
            ("a.b", "x", false),
            ("a", "xü", false),
            ("c.d", "true", true),
            ("l.n", "9007199254740993", true),
            ("l.n", "9007199254740992", false),
            ("l.n", "2", true),
        ] {
            assert_eq!(has_field(json, path, wanted), is_found, "{path}={wanted}");
        }
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert!(!has_field(deep.as_bytes(), "a", "1"));
    }
}
