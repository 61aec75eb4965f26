//! Reads and writes the strings of a `.proto` file. For protoc, a string is a sequence of bytes.

use crate::protobuf::tree::Value;

const ESCAPES: [(char, char); 10] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\x0b'),
    ('\\', '\\'),
    ('\'', '\''),
    ('"', '"'),
];

/// Appends a string in quotes, with the escapes that Confluent's registry uses.
pub fn quote(text: &str, out: &mut String) {
    quote_with_octal(text, |_| false, out);
}

/// Also escapes the characters that `is_octal` selects. Each of them must stand for one byte.
pub fn quote_with_octal(text: &str, is_octal: fn(char) -> bool, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match ESCAPES.iter().find(|it| it.1 == c) {
            Some((letter, _)) => out.extend(['\\', *letter]),
            None if is_octal(c) => out.push_str(&format!("\\{:03o}", u32::from(c))),
            None => out.push(c),
        }
    }
    out.push('"');
}

/// The content of adjacent strings.
#[derive(Default)]
pub struct Literal {
    bytes: Vec<u8>,
    /// Whether an escape stands for more than ASCII.
    has_high_escape: bool,
}

impl Literal {
    /// Appends the string at the start of `text`, and returns the rest.
    pub fn read<'a>(&mut self, text: &'a str) -> Option<&'a str> {
        let mut chars = text.chars();
        let end = chars.next()?;
        loop {
            match chars.next()? {
                c if c == end => return Some(chars.as_str()),
                '\\' => {
                    let start = self.bytes.len();
                    chars = self.escape(chars.as_str())?.chars();
                    self.has_high_escape |= !self.bytes[start..].is_ascii();
                }
                c => self.push(c),
            }
        }
    }

    /// Reads what follows a backslash. Stored schemas have unknown escapes, which stand for their letter.
    fn escape<'a>(&mut self, text: &'a str) -> Option<&'a str> {
        let letter = text.chars().next()?;
        let after_letter = &text[letter.len_utf8()..];
        let (digits, radix, most) = match letter {
            'x' | 'X' => (after_letter, 16, 2),
            '0'..='7' => (text, 8, 3),
            _ => {
                let known = ESCAPES.iter().find(|it| it.0 == letter);
                let simple = (known.map_or(letter, |it| it.1), after_letter);
                let (c, rest) = unicode(text).unwrap_or(simple);
                self.push(c);
                return Some(rest);
            }
        };
        let run = digits.chars().take(most).take_while(|c| c.is_digit(radix));
        let (digits, rest) = digits.split_at(run.count());
        // Like protoc, this drops the ninth bit of an octal escape.
        self.bytes
            .push(u32::from_str_radix(digits, radix).ok()? as u8);
        Some(rest)
    }

    fn push(&mut self, c: char) {
        self.bytes.extend(c.encode_utf8(&mut [0; 4]).bytes());
    }

    /// Text if the bytes are UTF-8.
    pub fn into_value(self) -> Value {
        match String::from_utf8(self.bytes) {
            Ok(text) => Value::Text(text),
            Err(error) => Value::Bytes(one_char_each(error.as_bytes())),
        }
    }

    /// The default of a `bytes` field.
    pub fn into_bytes_value(self) -> Value {
        if self.has_high_escape {
            return Value::Bytes(one_char_each(&self.bytes));
        }
        self.into_value()
    }

    pub fn into_text(self) -> String {
        String::from_utf8(self.bytes).unwrap_or_else(|error| one_char_each(error.as_bytes()))
    }
}

fn one_char_each(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// Reads `u` with four digits, `U` with eight, or a surrogate pair.
fn unicode(text: &str) -> Option<(char, &str)> {
    let (code, rest) = code_point(text)?;
    if let Some(c) = char::from_u32(code) {
        return Some((c, rest));
    }
    let (low, rest) = code_point(rest.strip_prefix('\\')?)?;
    let pair = [u16::try_from(code).ok()?, u16::try_from(low).ok()?];
    Some((char::decode_utf16(pair).next()?.ok()?, rest))
}

fn code_point(text: &str) -> Option<(u32, &str)> {
    let length = match text.chars().next()? {
        'u' => 4,
        'U' => 8,
        _ => return None,
    };
    let (digits, rest) = text[1..].split_at_checked(length)?;
    let code = u32::from_str_radix(digits, 16).ok()?;
    (!digits.starts_with('+')).then_some((code, rest))
}
