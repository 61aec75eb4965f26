//! Finds a text as the pages show it, which is not always how it is stored. Pure.
//!
//! The pages lay JSON out, show a run of white space as one space, and escape invisible characters. Every
//! comparison here takes linear time, and allocates nothing. The console's `lib/pattern.js` has the same rules as a
//! regular expression, for the command line and for highlighting.

use std::cmp::Reverse;
use std::io::Write;

use memchr::memmem::Finder;

use super::json;

/// The characters of JSON around which white space has no meaning.
const MARKS: &[u8] = b"{}[],:";
/// An outline has this byte before each mark outside of strings. UTF-8 never contains it.
const OUTSIDE: u8 = 0xff;
/// Each piece costs a pass over every batch.
const PIECES_MAX: usize = 4;

type LowerCase = for<'a> fn(&[u8], &'a mut Vec<u8>) -> &'a [u8];

pub struct Text {
    spellings: Vec<Spelling>,
    lower_case: LowerCase,
}

/// All finders are in lower case.
struct Spelling {
    /// The parts that every layout has unchanged, longest first.
    pieces: Vec<Finder<'static>>,
    literal: Finder<'static>,
    /// With one space for each run of white space, if there is any.
    spaced: Option<Finder<'static>>,
    /// As a part of JSON that begins outside or inside a string.
    outlines: Vec<Finder<'static>>,
}

#[derive(Default)]
pub struct Scratch {
    lower: Vec<u8>,
    layout: Vec<u8>,
}

impl Text {
    pub fn new(text: &str) -> Self {
        // Only a text with other letters pays for their slower conversion.
        let has_other_letters =
            text.contains(|it: char| !it.is_ascii() && (it.is_lowercase() || it.is_uppercase()));
        let lower_case: LowerCase = if has_other_letters {
            unicode_lower_case
        } else {
            lower_case
        };
        let lower = spellings(text).map(|it| lower_case(it.as_bytes(), &mut Vec::new()).to_vec());
        let first = |(at, it): &(usize, &Vec<u8>)| !lower[..*at].contains(it);
        let different = lower.iter().enumerate().filter(first);
        Self {
            spellings: different.map(|it| Spelling::new(it.1)).collect(),
            lower_case,
        }
    }

    /// False if no part of these bytes has the text.
    pub fn may_be_in(&self, bytes: &[u8], scratch: &mut Scratch) -> bool {
        let lower = (self.lower_case)(bytes, &mut scratch.lower);
        self.spellings.iter().any(|it| it.may_be_in(lower))
    }

    pub fn is_in(&self, bytes: &[u8], scratch: &mut Scratch) -> bool {
        let lower = (self.lower_case)(bytes, &mut scratch.lower);
        let mut candidates = self.spellings.iter().filter(|it| it.may_be_in(lower));
        candidates.any(|it| it.is_in(bytes, lower, &mut scratch.layout))
    }
}

impl Spelling {
    fn new(text: &[u8]) -> Self {
        let finder = |bytes: &[u8]| Finder::new(bytes).into_owned();
        let mut layout = Vec::new();
        let has_space = text.iter().any(u8::is_ascii_whitespace);
        let spaced = has_space.then(|| finder(single_spaced(text, &mut layout)));
        let mut outlines = Vec::new();
        for in_string in [false, true] {
            if outline(text, in_string, &mut layout).contains(&OUTSIDE) {
                outlines.push(finder(&layout));
            }
        }
        Self {
            pieces: pieces(text).into_iter().map(finder).collect(),
            literal: finder(text),
            spaced,
            outlines,
        }
    }

    fn may_be_in(&self, lower: &[u8]) -> bool {
        self.pieces.iter().all(|it| it.find(lower).is_some())
    }

    fn is_in(&self, bytes: &[u8], lower: &[u8], layout: &mut Vec<u8>) -> bool {
        if self.literal.find(lower).is_some() {
            return true;
        }
        if !self.outlines.is_empty() && json::begins_container(lower) {
            let outlined = outline(lower, false, layout);
            if self.outlines.iter().any(|it| it.find(outlined).is_some()) && json::is_valid(bytes) {
                return true;
            }
        }
        let spaced = self.spaced.as_ref();
        spaced.is_some_and(|it| it.find(single_spaced(lower, layout)).is_some())
    }
}

/// A text as it is, with the characters that the pages escape, and as writers of JSON escape it. Some of those
/// escape all but ASCII, some the slash, and Go's the characters of HTML.
fn spellings(text: &str) -> [String; 10] {
    let quoted = serde_json::to_string(text).expect("a string is JSON");
    let usual = &quoted[1..quoted.len() - 1];
    let ascii = escaped(usual, |it| !it.is_ascii());
    [
        text.to_owned(),
        unescaped(text),
        escaped(text, |it| !it.is_ascii()),
        text.replace('/', "\\/"),
        escaped(text, |it| !it.is_ascii()).replace('/', "\\/"),
        escaped(text, |it| "<>&".contains(it)),
        usual.to_owned(),
        escaped(usual, |it| "<>&".contains(it)),
        ascii.replace('/', "\\/"),
        ascii,
    ]
}

fn escaped(text: &str, is_escaped: fn(char) -> bool) -> String {
    let mut out = String::new();
    for character in text.chars() {
        if !is_escaped(character) {
            out.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            out += &format!("\\u{unit:04x}");
        }
    }
    out
}

/// Replaces `\u202e` and the like with the character.
pub fn unescaped(text: &str) -> String {
    let character = |part: &str| char::from_u32(u32::from_str_radix(part.get(..4)?, 16).ok()?);
    let mut parts = text.split("\\u");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        out += &match character(part) {
            Some(character) => format!("{character}{}", &part[4..]),
            None => format!("\\u{part}"),
        };
    }
    out
}

fn pieces(text: &[u8]) -> Vec<&[u8]> {
    let mut before = b' ';
    let is_gap = |byte: &u8| {
        // Times and addresses stay whole. In JSON, only a quote or white space comes before a colon.
        let is_inner_colon = *byte == b':' && before.is_ascii_alphanumeric();
        before = *byte;
        byte.is_ascii_whitespace() || MARKS.contains(byte) && !is_inner_colon
    };
    let mut pieces: Vec<_> = text.split(is_gap).filter(|it| !it.is_empty()).collect();
    pieces.sort_by_key(|it| Reverse(it.len()));
    pieces.truncate(PIECES_MAX);
    pieces
}

fn push_single_spaced(byte: u8, out: &mut Vec<u8>) {
    if !byte.is_ascii_whitespace() {
        out.push(byte);
    } else if out.last() != Some(&b' ') {
        out.push(b' ');
    }
}

fn single_spaced<'a>(text: &[u8], out: &'a mut Vec<u8>) -> &'a [u8] {
    out.clear();
    for byte in text {
        push_single_spaced(*byte, out);
    }
    out
}

/// JSON without its layout. Marks differ from the same characters in strings, so `a, b` does not find `"a,b"`.
fn outline<'a>(text: &[u8], in_string: bool, out: &'a mut Vec<u8>) -> &'a [u8] {
    out.clear();
    for (byte, in_string) in json::bytes(text, in_string) {
        if in_string {
            push_single_spaced(byte, out);
        } else if MARKS.contains(&byte) {
            out.extend([OUTSIDE, byte]);
        } else if !byte.is_ascii_whitespace() {
            out.push(byte);
        }
    }
    out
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

/// Also converts the letters that JSON has as escapes.
fn unicode_lower_case<'a>(bytes: &[u8], out: &'a mut Vec<u8>) -> &'a [u8] {
    const ESCAPE_LEN: usize = "\\u0000".len();
    let escape = |text: &str| {
        char::from_u32(u32::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok()?)
    };
    out.clear();
    for chunk in bytes.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some(character) = rest.chars().next() {
            if let Some(escaped) = escape(rest) {
                write!(out, "\\u{:04x}", u32::from(folded(escaped)))
                    .expect("a vector can be written to");
                rest = &rest[ESCAPE_LEN..];
            } else {
                out.extend(folded(character).encode_utf8(&mut [0; 4]).as_bytes());
                rest = &rest[character.len_utf8()..];
            }
        }
        out.extend(chunk.invalid());
    }
    out
}

/// Some letters have two lower cases, such as the Greek sigma.
fn folded(character: char) -> char {
    if character.is_ascii() {
        return character.to_ascii_lowercase();
    }
    let mut upper = character.to_uppercase();
    let upper = upper
        .next()
        .filter(|_| upper.len() == 0)
        .unwrap_or(character);
    upper.to_lowercase().next().unwrap_or(character)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Also checks that the search of a batch does not reject what the search of a record finds.
    fn finds(typed: &str, stored: &str) -> bool {
        let text = Text::new(typed);
        let mut scratch = Scratch::default();
        let is_found = text.is_in(stored.as_bytes(), &mut scratch);
        assert!(!is_found || text.may_be_in(stored.as_bytes(), &mut scratch));
        is_found
    }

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
    fn every_part_of_one_layout_is_found_in_the_others() {
        let layouts = [
            r#"{"a":[1,{}],"t":"x, \"y\": 12:30","n":{"b":null}}"#,
            r#"{"a": [1, {}], "t": "x, \"y\": 12:30", "n": {"b": null}}"#,
            "{\n  \"a\" : [\n 1, { } ],\r\n\t\"t\" : \"x, \\\"y\\\": 12:30\", \"n\": { \"b\": null } }",
        ];
        for shown in layouts {
            for start in 0..shown.len() {
                for end in start + 1..=shown.len() {
                    let typed = shown[start..end].trim();
                    // A part that begins after a backslash has a quote too many.
                    let is_torn = shown[..start].ends_with('\\');
                    for stored in layouts {
                        assert!(is_torn || finds(typed, stored), "{typed} in {stored}");
                    }
                }
            }
        }
    }

    #[test]
    fn only_the_layout_and_the_escapes_may_differ() {
        for (typed, stored, is_found) in [
            ("line one two", "Line  one\r\n\ttwo", true),
            ("b\\u202e", "ab\u{202e}", true),
            (r#""name": "Jörg""#, r#"{"name":"J\u00f6rg"}"#, true),
            (r#""url": "a/b""#, r#"{"url":"a\/b"}"#, true),
            ("a<b", r#"{"x":"a\u003cb"}"#, true),
            ("say \"😀\"", r#"["say \"\ud83d\ude00\""]"#, true),
            ("москва, KÖLN", "Москва, Köln", true),
            ("мир", r#"["\u041C\u0438\u0420"]"#, true),
            ("ΟΔΟΣ", "οδος", true),
            ("köln", "koln", false),
            ("new york", r#"{"city":"newyork","york":"new"}"#, false),
            ("newyork", r#"{"city":"new york"}"#, false),
            (r#""n": "a, b""#, r#"{"n":"a,b"}"#, false),
            ("1, 2", r#"{"n":"1,2"}"#, false),
            ("a, b", "[info] a,b", false),
            (r#""a": 1"#, r#"{"a":2,"b":1}"#, false),
        ] {
            assert_eq!(finds(typed, stored), is_found, "{typed} in {stored}");
        }
    }
}
