//! Parses the syntax of RE2, which Kafka uses. The parser of the `regex` crate has another syntax,
//! and no limit for the work on classes.
//!
//! Only whether a name matches is of interest, so groups capture nothing and greed has no effect.

use std::collections::HashSet;

use regex_syntax::hir::{
    Capture, Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Look, Repetition,
};

use super::class::{self, Alphabet};

/// Maximum size of a pattern with its repetitions written out. A byte of plain text counts 1, so
/// every list of names that fits into a request is allowed.
pub const SIZE_MAX: usize = 1 << 16;
/// Maximum number of ranges and characters that building the classes of a pattern looks at.
const CLASS_WORK_MAX: usize = 1 << 16;
/// RE2's maximum for the numbers in `{n,m}`.
const REPEAT_MAX: u32 = 1000;
/// Compiling is recursive, and a level takes up to 30 KiB of the stack in a debug build.
const DEPTH_MAX: usize = 32;

/// Why a pattern is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    #[error("{problem} before byte {at}")]
    Syntax { problem: &'static str, at: usize },
    #[error(
        "it is larger than {SIZE_MAX} characters when its repetitions and classes are written out"
    )]
    TooLarge,
    #[error("it has more than {DEPTH_MAX} levels of parentheses")]
    TooDeep,
}

/// An expression and its size.
type Part = (Hir, usize);

pub(super) fn parse(text: &str, alphabet: Alphabet) -> Result<Part, Invalid> {
    let mut parser = Parser {
        len: text.len(),
        rest: text,
        alphabet,
        flags: Flags::default(),
        names: HashSet::new(),
        class_work: 0,
    };
    let whole = parser.alternatives(0)?;
    match parser.eat(")") {
        true => parser.fail("unexpected )"),
        false => Ok(whole),
    }
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    has_lines: bool,
    dot_matches_newline: bool,
}

struct Parser<'a> {
    len: usize,
    rest: &'a str,
    alphabet: Alphabet,
    flags: Flags,
    /// The names of groups.
    names: HashSet<&'a str>,
    class_work: usize,
}

impl<'a> Parser<'a> {
    /// Parses up to a closing parenthesis or the end.
    fn alternatives(&mut self, depth: usize) -> Result<Part, Invalid> {
        let (mut branches, mut size) = (Vec::new(), 0);
        loop {
            let (branch, more) = self.sequence(depth)?;
            size = within_limit(size + more + 1)?;
            branches.push(branch);
            if !self.eat("|") {
                return Ok((Hir::alternation(branches), size));
            }
        }
    }

    fn sequence(&mut self, depth: usize) -> Result<Part, Invalid> {
        let mut parts: Vec<Part> = Vec::new();
        let mut was_repetition = false;
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            let Some((min, max)) = self.repetition()? else {
                was_repetition = false;
                self.atom(depth, &mut parts)?;
                continue;
            };
            let Some((repeated, size)) = parts.pop() else {
                return self.fail("nothing to repeat");
            };
            // Flags between two repetitions would allow any depth without parentheses.
            if was_repetition || matches!(repeated.kind(), HirKind::Repetition(_)) {
                return self.fail("a repetition of a repetition needs parentheses");
            }
            was_repetition = true;
            let repetition = Repetition {
                min,
                max,
                greedy: true,
                sub: Box::new(repeated),
            };
            let optional = max.map_or(1, |max| max - min);
            let size = size * max.unwrap_or(min).max(1) as usize + optional as usize;
            parts.push((Hir::repetition(repetition), within_limit(size)?));
        }
        let size = parts.iter().map(|(_, size)| size).sum();
        let parts = parts.into_iter().map(|(part, _)| part);
        Ok((Hir::concat(parts.collect()), size))
    }

    /// Parses an operator such as `*` or `{2,5}` into its bounds.
    fn repetition(&mut self) -> Result<Option<(u32, Option<u32>)>, Invalid> {
        let before = self.rest;
        let bounds = match self.next() {
            Some('*') => Some((0, None)),
            Some('+') => Some((1, None)),
            Some('?') => Some((0, Some(1))),
            Some('{') => self.bounds(),
            _ => None,
        };
        let Some((min, max)) = bounds else {
            self.rest = before;
            return Ok(None);
        };
        if !(min..=REPEAT_MAX).contains(&max.unwrap_or(min)) {
            return self.fail("the counts of a repetition must ascend and be at most 1000");
        }
        self.eat("?");
        Ok(bounds)
    }

    /// `None` if the brace is plain text.
    fn bounds(&mut self) -> Option<(u32, Option<u32>)> {
        let min = self.number()?;
        let max = match self.eat(",") {
            false => Some(min),
            true if self.rest.starts_with('}') => None,
            true => Some(self.number()?),
        };
        self.eat("}").then_some((min, max))
    }

    fn number(&mut self) -> Option<u32> {
        match self.take_while(|c| c.is_ascii_digit()) {
            "0" => Some(0),
            digits if digits.is_empty() || digits.starts_with('0') => None,
            digits => Some(digits.parse().unwrap_or(u32::MAX)),
        }
    }

    /// Adds one part, none for flags, or one for each quoted character.
    fn atom(&mut self, depth: usize, parts: &mut Vec<Part>) -> Result<(), Invalid> {
        let flags = self.flags;
        if self.eat("(") {
            parts.extend(self.group(depth + 1)?);
        } else if self.eat(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            for c in quoted.chars() {
                parts.push(self.literal(c.into())?);
            }
        } else if let Some(look) = self.look() {
            parts.push((Hir::look(look), 1));
        } else if self.eat(".") {
            let any = match flags.dot_matches_newline {
                true => class::of(&[('\0', char::MAX)]),
                false => class::of(&[('\0', '\t'), ('\x0b', char::MAX)]),
            };
            parts.push(self.part(any));
        } else if self.eat("[") {
            let class = self.bracket()?;
            parts.push(self.part(class));
        } else if let Some(class) = self.escaped_class()? {
            parts.push(self.part(class));
        } else {
            let code = self.character()?;
            parts.push(self.literal(code)?);
        }
        Ok(())
    }

    fn look(&mut self) -> Option<Look> {
        let (start, end) = match self.flags.has_lines {
            true => (Look::StartLF, Look::EndLF),
            false => (Look::Start, Look::End),
        };
        let (look, length) = match self.rest.as_bytes() {
            [b'^', ..] => (start, 1),
            [b'$', ..] => (end, 1),
            [b'\\', b'A', ..] => (Look::Start, 2),
            [b'\\', b'z', ..] => (Look::End, 2),
            [b'\\', b'b', ..] => (Look::WordAscii, 2),
            [b'\\', b'B', ..] => (Look::WordAsciiNegate, 2),
            _ => return None,
        };
        self.rest = &self.rest[length..];
        Some(look)
    }

    /// Parses what follows an opening parenthesis. `None` if it only sets flags.
    fn group(&mut self, depth: usize) -> Result<Option<Part>, Invalid> {
        if depth > DEPTH_MAX {
            return Err(Invalid::TooDeep);
        }
        let outer = self.flags;
        if self.eat("?P<") || self.eat("?<") {
            let name = self.take_while(|c| c.is_ascii_alphanumeric() || c == '_');
            if name.is_empty() || !self.eat(">") || !self.names.insert(name) {
                return self.fail("a look-behind, or an invalid or repeated name of a group");
            }
        } else if self.eat("?") {
            self.set_flags()?;
            if self.eat(")") {
                return Ok(None);
            }
            if !self.eat(":") {
                return self.fail("a look-ahead, or a flag other than i, m, s and U");
            }
        }
        let (inner, size) = self.alternatives(depth)?;
        self.flags = outer;
        match self.eat(")") {
            true => Ok(Some((opaque(inner), size))),
            false => self.fail("missing )"),
        }
    }

    fn set_flags(&mut self) -> Result<(), Invalid> {
        let is_flag = |c| matches!(c, 'i' | 'm' | 's' | 'U');
        let set = self.take_while(is_flag);
        let cleared = self.eat("-").then(|| self.take_while(is_flag));
        if cleared == Some("") {
            return self.fail("missing flag after -");
        }
        for (letter, flag) in [
            ('i', &mut self.flags.ignores_case),
            ('m', &mut self.flags.has_lines),
            ('s', &mut self.flags.dot_matches_newline),
        ] {
            *flag = (*flag || set.contains(letter)) && !cleared.unwrap_or("").contains(letter);
        }
        Ok(())
    }

    /// Parses what follows an opening bracket.
    fn bracket(&mut self) -> Result<ClassUnicode, Invalid> {
        let is_negated = self.eat("^");
        let (mut written, mut named) = (Vec::new(), Vec::new());
        let mut is_first = true;
        while std::mem::take(&mut is_first) || !self.eat("]") {
            if let Some(class) = self.posix_class()? {
                named.extend(class.iter().copied());
            } else if let Some(class) = self.escaped_class()? {
                named.extend(class.iter().copied());
            } else {
                let first = self.character()?;
                let is_range = !self.rest.starts_with("-]") && self.eat("-");
                let last = if is_range { self.character()? } else { first };
                if last < first {
                    return self.fail("a range in the wrong order");
                }
                written.extend(range(first, last));
            }
        }
        let mut class = self.with_cases(ClassUnicode::new(written), false)?;
        class.union(&ClassUnicode::new(named));
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    /// Parses a class such as `[:alpha:]`.
    fn posix_class(&mut self) -> Result<Option<ClassUnicode>, Invalid> {
        let before = self.rest;
        if !self.eat("[:") {
            return Ok(None);
        }
        let is_negated = self.eat("^");
        let name = self.take_while(|c| c.is_ascii_alphabetic());
        if !self.eat(":]") {
            self.rest = before;
            return Ok(None);
        }
        self.named(class::posix(name), is_negated)
    }

    /// Parses a class such as `\d` or `\p{Greek}`.
    fn escaped_class(&mut self) -> Result<Option<ClassUnicode>, Invalid> {
        let [b'\\', letter, ..] = *self.rest.as_bytes() else {
            return Ok(None);
        };
        let mut is_negated = letter.is_ascii_uppercase();
        let letter = char::from(letter.to_ascii_lowercase());
        if !matches!(letter, 'd' | 's' | 'w' | 'p') {
            return Ok(None);
        }
        self.rest = &self.rest[2..];
        let class = if letter != 'p' {
            class::perl(letter)
        } else if self.eat("{") {
            is_negated ^= self.eat("^");
            let name = self.take_while(|c| c != '}');
            class::unicode(name).filter(|_| self.eat("}"))
        } else {
            self.next().and_then(|c| class::unicode(&c.to_string()))
        };
        self.named(class, is_negated)
    }

    fn named(
        &mut self,
        class: Option<ClassUnicode>,
        is_negated: bool,
    ) -> Result<Option<ClassUnicode>, Invalid> {
        match class {
            Some(class) => self.with_cases(class, is_negated).map(Some),
            None => self.fail("an unknown class"),
        }
    }

    /// Applies the flag `i`, and then the negation: `(?i)[^a]` does not match `A`.
    fn with_cases(
        &mut self,
        mut class: ClassUnicode,
        is_negated: bool,
    ) -> Result<ClassUnicode, Invalid> {
        self.class_work += match self.flags.ignores_case {
            true => class::fold(&mut class).max(class.ranges().len()),
            false => class.ranges().len(),
        };
        if self.class_work > CLASS_WORK_MAX {
            return Err(Invalid::TooLarge);
        }
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    fn literal(&mut self, code: u32) -> Result<Part, Invalid> {
        match char::from_u32(code) {
            Some(c) if !self.flags.ignores_case => {
                Ok((Hir::literal(c.to_string().into_bytes()), c.len_utf8()))
            }
            _ => {
                let class = self.with_cases(ClassUnicode::new(range(code, code)), false)?;
                Ok(self.part(class))
            }
        }
    }

    fn part(&self, mut class: ClassUnicode) -> Part {
        self.alphabet.restrict(&mut class);
        let size = class::size(&class);
        (opaque(Hir::class(Class::Unicode(class))), size)
    }

    /// Parses one character, which may be escaped, into its code point.
    fn character(&mut self) -> Result<u32, Invalid> {
        match self.next() {
            None => self.fail("missing ]"),
            Some('\\') => match self.escape() {
                Some(code) => Ok(code),
                None => self.fail("an invalid escape sequence"),
            },
            Some(c) => Ok(c.into()),
        }
    }

    fn escape(&mut self) -> Option<u32> {
        let octal = self.rest.bytes().take(3);
        let octal = octal.take_while(|it| (b'0'..=b'7').contains(it)).count();
        // A single digit other than 0 would be a backreference.
        if octal > 1 || self.rest.starts_with('0') {
            return self.digits(octal, 8);
        }
        Some(match self.next()? {
            'x' if self.eat("{") => {
                let digits = self.take_while(|c| c.is_ascii_hexdigit());
                let code = u32::from_str_radix(digits, 16).ok()?;
                (self.eat("}") && code <= char::MAX.into()).then_some(code)?
            }
            'x' => self.digits(2, 16)?,
            'a' => 0x07,
            't' => 0x09,
            'n' => 0x0a,
            'v' => 0x0b,
            'f' => 0x0c,
            'r' => 0x0d,
            c if c.is_ascii_alphanumeric() => return None,
            c => c.into(),
        })
    }

    fn digits(&mut self, count: usize, radix: u32) -> Option<u32> {
        (0..count).try_fold(0, |sum, _| {
            Some(sum * radix + self.next()?.to_digit(radix)?)
        })
    }

    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn eat(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take_while(&mut self, wanted: impl Fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|c| !wanted(c)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    fn fail<T>(&self, problem: &'static str) -> Result<T, Invalid> {
        let at = self.len - self.rest.len();
        Err(Invalid::Syntax { problem, at })
    }
}

fn within_limit(size: usize) -> Result<usize, Invalid> {
    (size <= SIZE_MAX).then_some(size).ok_or(Invalid::TooLarge)
}

/// Hides a class or group from the library's simplifications: uniting alternative classes and
/// flattening nested groups take quadratic time.
fn opaque(expression: Hir) -> Hir {
    Hir::capture(Capture {
        index: 1,
        name: None,
        sub: Box::new(expression),
    })
}

/// The characters between two code points. Surrogates are valid in a pattern, but not in a name.
fn range(first: u32, last: u32) -> Option<ClassUnicodeRange> {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    (first <= last).then(|| ClassUnicodeRange::new(first, last))
}
