//! Keeps text from clients from acting on a terminal: escape sequences, line breaks and changes of
//! the direction are shown as `\u{1b}`, `\n` and `\u{202e}`.

use std::borrow::Cow;
use std::fmt::Write;

/// Whether a character acts on a terminal or viewer, or is invisible. Joiners are not included,
/// because several scripts need them.
pub fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{2064}' | '\u{2066}'..='\u{206f}' | '\u{feff}')
}

/// A text as a part of one line.
pub fn escaped(text: &str) -> Cow<'_, str> {
    replaced(text, is_hidden, escape)
}

/// A text that keeps its lines and tabs. Names in it must already be [`escaped`].
pub fn escaped_lines(text: &str) -> Cow<'_, str> {
    replaced(text, |c| is_hidden(c) && c != '\n' && c != '\t', escape)
}

/// JSON with the same meaning. Serializers escape only the characters below the space.
pub fn json(json: &str) -> Cow<'_, str> {
    let escape = |out: &mut String, c| {
        write!(out, "\\u{:04x}", u32::from(c)).expect("a string can be written to")
    };
    replaced(json, |c| c > ' ' && is_hidden(c), escape)
}

fn escape(out: &mut String, c: char) {
    out.extend(c.escape_default());
}

fn replaced(
    text: &str,
    is_replaced: impl Fn(char) -> bool,
    write: impl Fn(&mut String, char),
) -> Cow<'_, str> {
    // Without an early exit, the compiler checks many bytes at once.
    let is_plain = text
        .bytes()
        .fold(true, |all, byte| all & (b' '..=b'~').contains(&byte));
    if is_plain || !text.contains(&is_replaced) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match is_replaced(c) {
            true => write(&mut out, c),
            false => out.push(c),
        }
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "ä\u{1b}[2J\r\n\u{9b}\u{200f}\u{202e}";

    #[test]
    fn hidden_characters_are_shown() {
        assert_eq!(escaped(NAME), r"ä\u{1b}[2J\r\n\u{9b}\u{200f}\u{202e}");
        assert_eq!(escaped_lines("a\r\n\tb"), "a\\r\n\tb");
    }

    #[test]
    fn json_keeps_its_meaning() {
        let text = serde_json::to_string_pretty(&[NAME]).unwrap();
        let shown = json(&text);
        assert!(!shown.contains(|c| c != '\n' && is_hidden(c)), "{shown}");
        assert_eq!(serde_json::from_str::<[String; 1]>(&shown).unwrap(), [NAME]);
    }
}
