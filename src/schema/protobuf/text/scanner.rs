//! Reads the words, numbers and strings of a `.proto` file, and skips its comments.

use super::strings::Literal;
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
            self.rest = self
                .rest
                .trim_start_matches([' ', '\t', '\n', '\r', '\x0b', '\x0c']);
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

    /// For a keyword that a dot or a sign can follow without a space, as in `repeated.shop.Order`.
    pub fn eat_keyword(&mut self, keyword: &str) -> bool {
        let found = self.peek_word().split(['.', '-']).next() == Some(keyword);
        if found {
            self.advance(keyword.len());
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

    /// A name with dots. Spaces and comments may surround each dot.
    pub fn dotted(&mut self, what: &str) -> Parsed<String> {
        let at = self.at();
        let mut name = self.take(self.peek_word(), what)?;
        while name.ends_with('.') || self.rest.starts_with('.') {
            name += &self.take(self.peek_word(), "the rest of the name")?;
            check_length(&name).map_err(|problem| Flaw { at, problem })?;
        }
        Ok(name)
    }

    /// A number, a boolean or a constant. Spaces and comments may follow its sign.
    pub fn constant(&mut self, what: &str) -> Parsed<String> {
        let mut word = self.take(self.peek_word(), what)?;
        if word == "-" {
            word += &self.take(self.peek_word(), what)?;
        }
        Ok(word)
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
        if let Err(problem) = check_length(word) {
            return self.fail(problem);
        }
        self.advance(word.len());
        Ok(word.into())
    }

    /// A leading zero means octal. Stored schemas can have `09`, which is read as decimal.
    pub fn number(&mut self) -> Parsed<i32> {
        const WHAT: &str = "an integer of 32 bits";
        let start = self.rest;
        let word = self.constant(WHAT)?;
        let number = integer(&word).or_else(|| word.parse().ok());
        let Some(number) = number.and_then(|it| it.try_into().ok()) else {
            self.rest = start;
            return self.expected(WHAT);
        };
        Ok(number)
    }

    pub fn at_string(&self) -> bool {
        self.rest.starts_with(['"', '\''])
    }

    pub fn string(&mut self) -> Parsed<String> {
        self.literal().map(Literal::into_text)
    }

    /// Adjacent strings are joined.
    pub fn literal(&mut self) -> Parsed<Literal> {
        if !self.at_string() {
            return self.expected("a string in quotes");
        }
        let mut literal = Literal::default();
        while self.at_string() {
            let Some(after) = literal.read(self.rest) else {
                return self.fail("the string has no end, or an invalid escape".into());
            };
            self.advance(self.rest.len() - after.len());
        }
        Ok(literal)
    }
}

fn check_length(word: &str) -> Result<(), String> {
    if word.strip_prefix('.').unwrap_or(word).len() > PROTOBUF_NAME_BYTES {
        return Err(format!(
            "'{word:.60}...' is longer than {PROTOBUF_NAME_BYTES} bytes"
        ));
    }
    Ok(())
}
