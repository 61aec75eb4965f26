//! Reads the words, numbers and strings of a `.proto` file, and skips its comments.

use crate::limits::{DEPTH, PROTOBUF_NAME_BYTES};
use crate::protobuf::tree::integer;

/// A mistake in a text.
pub struct Flaw {
    pub at: usize,
    pub problem: String,
}

pub type Parsed<T> = Result<T, Flaw>;

impl Flaw {
    pub fn located(&self, text: &str) -> String {
        let before = &text[..self.at];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|&c| c != '\n').count() + 1;
        format!("line {line}, column {column}: {}", self.problem)
    }
}

pub fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | '+')
}

/// Appends a string in quotes, with the escapes that Confluent's registry uses.
pub fn quote(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match ESCAPES.iter().find(|it| it.1 == c) {
            Some((letter, _)) => out.extend(['\\', *letter]),
            None => out.push(c),
        }
    }
    out.push('"');
}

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

pub struct Scanner<'a> {
    text: &'a str,
    /// Starts with a token, or is empty.
    rest: &'a str,
    depth: usize,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Self {
        let rest = text.trim_start_matches('\u{feff}');
        let depth = 0;
        let mut scanner = Self { text, rest, depth };
        scanner.advance(0);
        scanner
    }

    fn advance(&mut self, bytes: usize) {
        self.rest = &self.rest[bytes..];
        loop {
            self.rest = self.rest.trim_ascii_start();
            let block = self.rest.strip_prefix("/*");
            if self.rest.starts_with("//") {
                self.rest = self.rest.split_once('\n').map_or("", |it| it.1);
            } else if let Some((_, after)) = block.and_then(|it| it.split_once("*/")) {
                self.rest = after;
            } else {
                return;
            }
        }
    }

    pub fn at(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    pub fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    /// Empty if the next token is not a word.
    pub fn peek_word(&self) -> &'a str {
        let end = self.rest.find(|c| !is_word(c));
        &self.rest[..end.unwrap_or(self.rest.len())]
    }

    pub fn fail<T>(&self, problem: String) -> Parsed<T> {
        let at = self.at();
        Err(Flaw { at, problem })
    }

    pub fn expected<T>(&self, what: &str) -> Parsed<T> {
        let found = match (self.peek_word(), self.peek()) {
            (_, None) => "the end of the text".into(),
            _ if self.rest.starts_with("/*") => "a comment without an end".into(),
            ("", Some(c)) => format!("{c:?}"),
            (word, _) => format!("'{word:.60}'"),
        };
        self.fail(format!("expected {what}, found {found}"))
    }

    pub fn eat(&mut self, c: char) -> bool {
        let found = self.rest.starts_with(c);
        if found {
            self.advance(c.len_utf8());
        }
        found
    }

    pub fn eat_word(&mut self, word: &str) -> bool {
        let found = self.peek_word() == word;
        if found {
            self.advance(word.len());
        }
        found
    }

    pub fn require(&mut self, c: char) -> Parsed<()> {
        if self.eat(c) {
            return Ok(());
        }
        self.expected(&format!("'{c}'"))
    }

    /// Every recursion of the parser passes here. [`Self::leave`] undoes it.
    pub fn enter(&mut self) -> Parsed<()> {
        self.depth += 1;
        if self.depth > DEPTH {
            return self.fail(format!("the nesting is deeper than {DEPTH} levels"));
        }
        Ok(())
    }

    pub fn leave(&mut self) {
        self.depth -= 1;
    }

    pub fn word(&mut self, what: &str) -> Parsed<String> {
        self.take(self.peek_word(), what)
    }

    /// A word without dots.
    pub fn name(&mut self) -> Parsed<String> {
        let end = self.rest.find(|c| c == '.' || !is_word(c));
        self.take(&self.rest[..end.unwrap_or(self.rest.len())], "a name")
    }

    fn take(&mut self, word: &str, what: &str) -> Parsed<String> {
        if word.is_empty() {
            return self.expected(what);
        }
        if word.strip_prefix('.').unwrap_or(word).len() > PROTOBUF_NAME_BYTES {
            return self.fail(format!(
                "'{word:.60}...' is longer than {PROTOBUF_NAME_BYTES} bytes"
            ));
        }
        self.advance(word.len());
        Ok(word.into())
    }

    /// Unlike protoc, Confluent's registry reads a number with a leading zero as decimal.
    pub fn number(&mut self) -> Parsed<i32> {
        let word = self.peek_word();
        let other = || integer(word)?.try_into().ok();
        let Some(number) = word.parse().ok().or_else(other) else {
            return self.expected("an integer of 32 bits");
        };
        self.advance(word.len());
        Ok(number)
    }

    pub fn at_string(&self) -> bool {
        self.rest.starts_with(['"', '\''])
    }

    /// Adjacent strings are joined.
    pub fn string(&mut self) -> Parsed<String> {
        if !self.at_string() {
            return self.expected("a string in quotes");
        }
        let mut out = String::new();
        while self.at_string() {
            let Some(after) = unquote(self.rest, &mut out) else {
                return self.fail("the string has no end, or an invalid escape".into());
            };
            self.advance(self.rest.len() - after.len());
        }
        Ok(out)
    }
}

/// Appends the string at the start of `text`, and returns the rest.
fn unquote<'a>(text: &'a str, out: &mut String) -> Option<&'a str> {
    let mut chars = text.chars();
    let end = chars.next()?;
    loop {
        match chars.next()? {
            c if c == end => return Some(chars.as_str()),
            '\\' => {
                let escape = chars.as_str();
                let (digits, radix, most) = match chars.next()? {
                    'x' | 'X' => (chars.as_str(), 16, 2),
                    '0'..='7' => (escape, 8, 3),
                    c => {
                        out.push(ESCAPES.iter().find(|it| it.0 == c).map_or(c, |it| it.1));
                        continue;
                    }
                };
                let run = digits.chars().take(most).take_while(|c| c.is_digit(radix));
                let (digits, after) = digits.split_at(run.count());
                out.push(char::from_u32(u32::from_str_radix(digits, radix).ok()?)?);
                chars = after.chars();
            }
            c => out.push(c),
        }
    }
}
