//! Finds and compares values in the text of JSON. Pure.
//!
//! Nothing is parsed into values, so numbers keep their digits, and a search allocates nothing. The text may be
//! malformed; callers check it with [`is_container`] or [`is_valid`] after a match.

use std::borrow::Cow;
use std::iter::from_fn;

use memchr::memchr2;
use serde::de::IgnoredAny;

/// Deepest nesting in which a field is found.
const DEPTH: usize = 32;

/// A path such as `customer.id`, `$.items[0].sku` or `$["a.b"]`. Without an index, it leads into every element
/// of an array.
pub struct Path {
    /// Each begins with a step. A name can contain `.`, `[` and `$`, so the document decides which is meant.
    readings: Vec<String>,
}

impl Path {
    pub fn new(text: &str) -> Self {
        let mut readings = vec![format!(".{text}")];
        let below_root = text.strip_prefix('$').unwrap_or(text);
        if is_step(below_root) {
            readings.push(below_root.to_owned());
        }
        Self { readings }
    }

    /// Calls `visit` for each value at this path, until it returns true.
    pub fn any<'a>(&self, json: &'a [u8], visit: &mut dyn FnMut(&'a [u8]) -> bool) -> bool {
        // Both readings may lead to the same value, so only the first one that has a value counts.
        let mut has_value = false;
        self.readings.iter().any(|path| {
            !has_value
                && walk(json.trim_ascii(), path, DEPTH, &mut |value| {
                    has_value = true;
                    visit(value)
                })
        })
    }
}

fn is_step(rest: &str) -> bool {
    rest.is_empty() || rest.starts_with(['.', '['])
}

fn walk<'a>(
    json: &'a [u8],
    path: &str,
    depth: usize,
    visit: &mut dyn FnMut(&'a [u8]) -> bool,
) -> bool {
    if path.is_empty() {
        return visit(json);
    }
    match json.first() {
        _ if depth == 0 => false,
        Some(b'[') => {
            let (index, rest) = after_index(path).unwrap_or((None, path));
            let mut elements = parts(json);
            let enter = |element| walk(element, rest, depth - 1, visit);
            match index {
                Some(index) => elements.nth(index).is_some_and(enter),
                None => elements.any(enter),
            }
        }
        Some(b'{') => parts(json).filter_map(member).any(|(name, value)| {
            after_name(path, &name).is_some_and(|rest| walk(value, rest, depth - 1, visit))
        }),
        _ => false,
    }
}

/// The path after `[`. The notation of jq has a dot before it.
fn in_brackets(path: &str) -> Option<&str> {
    path.strip_prefix('.').unwrap_or(path).strip_prefix('[')
}

/// The index is `None` for `[*]` and `[]`.
fn after_index(path: &str) -> Option<(Option<usize>, &str)> {
    match in_brackets(path)?.split_once(']')? {
        ("" | "*", rest) => Some((None, rest)),
        (digits, rest) => Some((Some(digits.parse().ok()?), rest)),
    }
}

fn after_name<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    let dotted = || path.strip_prefix('.')?.strip_prefix(name);
    let quoted = |quote: char| {
        let rest = in_brackets(path)?.strip_prefix(quote)?.strip_prefix(name)?;
        rest.strip_prefix(quote)?.strip_prefix(']')
    };
    let rest = dotted().or_else(|| quoted('"')).or_else(|| quoted('\''));
    rest.filter(|it| is_step(it))
}

/// The elements of an array, or the members of an object.
fn parts(container: &[u8]) -> impl Iterator<Item = &[u8]> {
    let inside = container.get(1..container.len().saturating_sub(1));
    let mut rest = inside.unwrap_or_default().trim_ascii();
    from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let mut at = 0;
        let mut depth = 0isize;
        while let Some(byte) = rest.get(at) {
            match byte {
                b'"' => at = string_end(rest, at) - 1,
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                b',' if depth == 0 => break,
                _ => {}
            }
            at += 1;
        }
        let part = rest[..at].trim_ascii();
        rest = rest.get(at + 1..).unwrap_or_default();
        Some(part)
    })
}

/// The position after the string that begins at `start`.
fn string_end(json: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while let Some(distance) = json.get(at..).and_then(|it| memchr2(b'"', b'\\', it)) {
        if json[at + distance] == b'"' {
            return at + distance + 1;
        }
        at += distance + 2;
    }
    json.len()
}

fn member(text: &[u8]) -> Option<(Cow<'_, str>, &[u8])> {
    let (name, rest) = text.split_at(string_end(text, 0));
    let value = rest.trim_ascii_start().strip_prefix(b":")?;
    Some((string(name)?, value.trim_ascii_start()))
}

/// The content of a value that is a string.
pub fn string(json: &[u8]) -> Option<Cow<'_, str>> {
    let content = json.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    if content.contains(&b'\\') {
        return serde_json::from_slice(json).ok().map(Cow::Owned);
    }
    str::from_utf8(content).ok().map(Cow::Borrowed)
}

/// Whether a value is the typed one. That may be JSON in any layout, or a string without its quotes.
pub fn equals(json: &[u8], typed: &str) -> bool {
    json == typed.as_bytes()
        || string(json).is_some_and(|it| it == typed)
        || differ_only_in_layout(json, typed.as_bytes())
}

/// Whether a value matches, or any element if it is an array.
pub fn has(json: &[u8], matches: &dyn Fn(&[u8]) -> bool) -> bool {
    fn within(json: &[u8], matches: &dyn Fn(&[u8]) -> bool, depth: usize) -> bool {
        let is_array = depth > 0 && json.starts_with(b"[");
        matches(json) || is_array && parts(json).any(|it| within(it, matches, depth - 1))
    }
    within(json, matches, DEPTH)
}

pub fn differ_only_in_layout(json: &[u8], typed: &[u8]) -> bool {
    let compact = |text| bytes(text, false).filter(|it| it.1 || !it.0.is_ascii_whitespace());
    begins_container(typed) && compact(json).eq(compact(typed)) && is_valid(json)
}

/// Each byte, and whether it is inside a string. The text may begin in one.
pub fn bytes(text: &[u8], mut in_string: bool) -> impl Iterator<Item = (u8, bool)> {
    let mut is_escaped = false;
    text.iter().map(move |&byte| {
        in_string ^= byte == b'"' && !is_escaped;
        is_escaped = in_string && byte == b'\\' && !is_escaped;
        (byte, in_string)
    })
}

pub fn begins_container(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start().first(), Some(b'{' | b'['))
}

pub fn is_valid(text: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(text).is_ok()
}

/// Whether a key or value without a schema is shown as JSON.
pub fn is_container(text: &[u8]) -> bool {
    begins_container(text) && is_valid(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn has_field(json: &[u8], path: &str, typed: &str) -> bool {
        Path::new(path).any(json, &mut |value| has(value, &|it| equals(it, typed)))
    }

    #[test]
    fn each_value_is_visited_once() {
        for (json, path) in [
            (r#"{"a.b":1}"#, r#"["a.b"]"#),
            ("[1]", "[0]"),
            (r#"[{"a":1}]"#, "[*].a"),
        ] {
            let mut values = Vec::new();
            Path::new(path).any(json.as_bytes(), &mut |value| {
                values.push(value);
                false
            });
            assert_eq!(values, [b"1"], "{path}");
        }
    }

    #[test]
    fn fields_are_found_by_their_paths() {
        let json = br#" {"a" : {"b":"x\u00fc"}, "c.d":true, "s":"\\\",]}", "$oid":1, "m[0]":5,
            "\u00e4":[[1,2],[3]], "l":[{"n":9007199254740993},{"n":2}], "e":[]} "#;
        for (path, typed, is_found) in [
            ("a.b", "xü", true),
            ("$.a.b", "xü", true),
            (".a.b", r#""x\u00fc""#, true),
            ("$['a'][\"b\"]", "xü", true),
            ("a.b", "x", false),
            ("a", "xü", false),
            ("a", r#"{ "b": "x\u00fc" }"#, true),
            ("ab", "xü", false),
            ("c.d", "true", true),
            ("$['c.d']", "true", true),
            ("s", "\\\",]}", true),
            ("$oid", "1", true),
            ("$.$oid", "1", true),
            ("m[0]", "5", true),
            ("ä", "3", true),
            ("ä[0][1]", "2", true),
            ("ä[1]", "2", false),
            ("l.n", "9007199254740993", true),
            ("l.n", "9007199254740992", false),
            ("l.n", "2", true),
            ("l[*].n", "2", true),
            (".l[].n", "2", true),
            ("$.l[1].n", "2", true),
            ("l[0].n", "2", false),
            ("l[2].n", "2", false),
            ("l[1", "2", false),
            ("e", "[ ]", true),
            ("e", "", false),
        ] {
            assert_eq!(has_field(json, path, typed), is_found, "{path}={typed}");
        }
        assert!(has_field(br#"[{"a":1},{"a":2}]"#, "$[1].a", "2"));
        assert!(has_field(b"42", "$", "42"));
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert!(!has_field(deep.as_bytes(), "a", "1") && !has_field(deep.as_bytes(), "$", "1"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn malformed_text_has_no_field_that_it_does_not_spell(
            text in r#"[\[{][\[\]{}":,\\aü1 ]{0,16}"#,
            path in r#"[$.\[\]'"aü0*]{0,6}"#,
        ) {
            prop_assert!(!has_field(text.as_bytes(), &path, "2"));
        }
    }
}
