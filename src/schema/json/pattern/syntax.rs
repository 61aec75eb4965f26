//! Compiles a pattern in Java's syntax. Counted repetitions are written out.

use std::collections::HashMap;

use regex_syntax::hir::ClassUnicode;

use super::class::{self, Class, Ranges};
use super::machine::{Anchor, Inner, Op, Program};
use crate::limits::DEPTH;
use crate::work::Work;

/// The size that is counted for a class, apart from its ranges.
const CLASS_SIZE: usize = 4;
/// The size that is counted for looking up a name in the tables of Unicode.
const LOOKUP_SIZE: usize = 32;
const UNCLOSED: &str = "has an unmatched bracket; close it, or escape it with a backslash";
const BAD_ESCAPE: &str = "has an unknown escape; correct it, or remove the backslash";

/// The error continues "the pattern ...".
type Parsed<T = Vec<Op>> = Result<T, &'static str>;

/// `size` is shared by all patterns of a schema.
pub fn compile(source: &str, size: &mut Work) -> Parsed<Program> {
    let mut parser = Parser {
        rest: source,
        size,
        program: Program::default(),
        mode: Mode::default(),
        groups: Vec::new(),
        names: HashMap::new(),
    };
    let mut ops = parser.alternatives()?;
    if !parser.rest.is_empty() {
        return Err(UNCLOSED);
    }
    ops.push(Op::Accept);
    parser.program.ops = ops;
    Ok(parser.program)
}

/// The state that ends with the current group.
#[derive(Clone, Copy, Default)]
struct Mode {
    ignores_case: bool,
    multiline: bool,
    dot_matches_all: bool,
    has_comments: bool,
    /// Inside a lookbehind.
    backwards: bool,
    /// Between `\Q` and `\E`.
    quoted: bool,
    depth: usize,
}

enum Item {
    /// A code point, which may be a surrogate.
    One(u32),
    Many(Ranges),
}

struct Parser<'a> {
    rest: &'a str,
    size: &'a mut Work,
    program: Program,
    mode: Mode,
    /// The first of the two slots of each group.
    groups: Vec<u32>,
    names: HashMap<&'a str, u32>,
}

impl<'a> Parser<'a> {
    fn spend(&mut self, size: usize) -> Parsed<()> {
        self.size.spend(size).map_err(
            |_| "makes the schema's patterns too large; replace large counts such as {1,500000} with maxLength",
        )
    }

    fn eat(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text).filter(|_| !self.mode.quoted);
        rest.map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn until(&mut self, end: char) -> Parsed<&'a str> {
        let (text, rest) = self.rest.split_once(end).ok_or(UNCLOSED)?;
        self.rest = rest;
        Ok(text)
    }

    /// Skips the marks of quotations, and comments.
    fn skip(&mut self) {
        loop {
            if let Some(rest) = self.rest.strip_prefix("\\E").filter(|_| self.mode.quoted) {
                (self.rest, self.mode.quoted) = (rest, false);
            } else if self.eat("\\Q") {
                self.mode.quoted = true;
            } else if self.mode.has_comments && self.eat("#") {
                self.rest = self.rest.split_once('\n').map_or("", |it| it.1);
            } else if !(self.mode.has_comments
                && [" ", "\t", "\n", "\r"].iter().any(|it| self.eat(it)))
            {
                return;
            }
        }
    }

    fn enter(&mut self) -> Parsed<()> {
        self.mode.depth += 1;
        match self.mode.depth > DEPTH {
            true => Err("has too many levels of brackets; simplify it"),
            false => Ok(()),
        }
    }

    fn slot(&mut self) -> u32 {
        self.program.slots += 1;
        self.program.slots - 1
    }

    fn alternatives(&mut self) -> Parsed {
        let (mut ops, mut jumps) = (Vec::new(), Vec::new());
        let mut branch = self.sequence()?;
        while self.eat("|") {
            self.spend(2)?;
            ops.push(Op::Choice(1, branch.len() as i32 + 2));
            ops.extend(branch);
            jumps.push(ops.len());
            ops.push(Op::Accept);
            branch = self.sequence()?;
        }
        ops.extend(branch);
        for at in jumps {
            ops[at] = Op::Jump((ops.len() - at) as i32);
        }
        Ok(ops)
    }

    fn sequence(&mut self) -> Parsed {
        let mut pieces = Vec::new();
        self.skip();
        while !self.rest.is_empty() && (self.mode.quoted || !self.rest.starts_with(['|', ')'])) {
            let mut piece = self.atom()?;
            self.skip();
            while let Some((least, most)) = self.count()? {
                piece = self.repeated(piece, least, most)?;
                self.skip();
            }
            self.spend(1)?;
            pieces.push(piece);
        }
        if self.mode.backwards {
            pieces.reverse();
        }
        Ok(pieces.concat())
    }

    /// A brace that starts no count is a character, as in JavaScript.
    fn count(&mut self) -> Parsed<Option<(usize, Option<usize>)>> {
        for (sign, count) in [("*", (0, None)), ("+", (1, None)), ("?", (0, Some(1)))] {
            if self.eat(sign) {
                return Ok(Some(count));
            }
        }
        let is_count = |it: &str| it.starts_with(|c: char| c.is_ascii_digit());
        if !self.rest.strip_prefix('{').is_some_and(is_count) || !self.eat("{") {
            return Ok(None);
        }
        let text = self.until('}')?;
        let (least, most) = text.split_once(',').unwrap_or((text, text));
        match (least.parse(), most.parse()) {
            (Ok(least), _) if most.is_empty() => Ok(Some((least, None))),
            (Ok(least), Ok(most)) if least <= most => Ok(Some((least, Some(most)))),
            _ => Err("has an invalid count; write it as {2}, {2,} or {2,5}"),
        }
    }

    fn repeated(&mut self, mut piece: Vec<Op>, least: usize, most: Option<usize>) -> Parsed {
        let is_lazy = self.eat("?");
        let choice = |end: usize| match is_lazy {
            true => Op::Choice(end as i32, 1),
            false => Op::Choice(1, end as i32),
        };
        let copies = most.unwrap_or(least.saturating_add(1));
        self.spend(copies.saturating_mul(piece.len() + 1).saturating_add(4))?;
        let mut ops = piece.repeat(least);
        if let Some(most) = most {
            for remaining in (1..=most - least).rev() {
                ops.push(choice(remaining * (piece.len() + 1)));
                ops.extend(&piece);
            }
        } else {
            if !matches!(piece[..], [Op::Class(_)]) {
                let slot = self.slot();
                piece = [&[Op::Save(slot)], &piece[..], &[Op::Advanced(slot)]].concat();
            }
            ops.push(choice(piece.len() + 2));
            ops.extend(&piece);
            ops.push(Op::Jump(-1 - piece.len() as i32));
        }
        if is_lazy || !self.eat("+") {
            return Ok(ops);
        }
        // Each possessive count adds a level to the recursion of the machine.
        self.skip();
        if self.count()?.is_some() {
            return Err("repeats a possessive count; put the first one in a group");
        }
        let backwards = self.mode.backwards;
        Ok(enclosed(Inner::Atomic { backwards }, &ops))
    }

    fn atom(&mut self) -> Parsed {
        let (start, end) = match self.mode.multiline {
            true => (Anchor::LineStart, Anchor::LineEnd),
            false => (Anchor::Start, Anchor::End),
        };
        for (sign, anchor) in [
            ("^", start),
            ("$", end),
            ("\\A", Anchor::Start),
            ("\\z", Anchor::End),
            ("\\Z", Anchor::End),
            ("\\b", Anchor::Boundary(true)),
            ("\\B", Anchor::Boundary(false)),
        ] {
            if self.eat(sign) {
                return Ok(vec![Op::Anchor(anchor)]);
            }
        }
        if self.eat("(") {
            return self.group();
        }
        if self.count()?.is_some() {
            return Err(
                "has a *, +, ? or count with nothing before it; escape it with a backslash",
            );
        }
        if let Some(slot) = self.backreference()? {
            self.program.has_backreference = true;
            return Ok(vec![Op::Backreference(slot, self.mode.ignores_case)]);
        }
        let (set, is_negated) = if self.eat("[") {
            self.bracketed()?
        } else if self.eat(".") {
            let breaks = [0x0A, 0x0D, 0x2028, 0x2029].into_iter();
            let breaks = breaks.filter(|_| !self.mode.dot_matches_all);
            (
                ClassUnicode::new(breaks.flat_map(|c| class::between(c, c))),
                true,
            )
        } else {
            (ClassUnicode::new(self.item()?.ranges()), false)
        };
        self.spend(CLASS_SIZE)?;
        self.program.classes.push(Class {
            set,
            is_negated,
            ignores_case: self.mode.ignores_case,
        });
        Ok(vec![Op::Class(self.program.classes.len() as u32 - 1)])
    }

    fn backreference(&mut self) -> Parsed<Option<u32>> {
        let slot = if self.eat("\\k<") {
            let name = self.until('>')?;
            self.names.get(name)
        } else if matches!(self.rest.as_bytes(), [b'\\', b'1'..=b'9', ..]) && self.eat("\\") {
            // A second digit belongs to the number only if that group exists.
            let two = self.rest.get(..2).and_then(|it| it.parse::<usize>().ok());
            let digits = 1 + usize::from(two.is_some_and(|it| it <= self.groups.len()));
            let number = self.number(digits, 10)?;
            self.groups.get(number as usize - 1)
        } else {
            return Ok(None);
        };
        let missing =
            "refers to a group that does not precede the reference; correct the reference";
        Ok(Some(*slot.ok_or(missing)?))
    }

    /// Starts after the opening bracket.
    fn group(&mut self) -> Parsed {
        let outer = self.mode;
        let backwards = outer.backwards;
        let kinds = [
            ("?=", Inner::Ahead(true), false),
            ("?!", Inner::Ahead(false), false),
            ("?<=", Inner::Behind(true), true),
            ("?<!", Inner::Behind(false), true),
            ("?>", Inner::Atomic { backwards }, backwards),
        ];
        let inner = kinds.into_iter().find(|it| self.eat(it.0));
        let mut slot = None;
        if let Some((_, _, backwards)) = inner {
            self.mode.backwards = backwards;
        } else if self.eat("?<") || self.eat("?P<") {
            let (name, first) = (self.until('>')?, self.capture());
            self.names.insert(name, first);
            slot = Some(first);
        } else if !self.eat("?") {
            slot = Some(self.capture());
        } else if self.flags()? == ')' {
            return Ok(Vec::new());
        }
        self.enter()?;
        let ops = self.alternatives()?;
        if !self.eat(")") {
            return Err(UNCLOSED);
        }
        self.mode = outer;
        // Each level of groups copies its operations.
        self.spend(2 + ops.len() / 8)?;
        let save = |slot: u32, is_end: bool| [Op::Save(slot + u32::from(is_end))];
        Ok(match (inner, slot) {
            (Some((_, inner, _)), _) => enclosed(inner, &ops),
            (_, Some(slot)) => [&save(slot, backwards), &ops[..], &save(slot, !backwards)].concat(),
            _ => ops,
        })
    }

    fn capture(&mut self) -> u32 {
        let [first, _] = [self.slot(), self.slot()];
        self.groups.push(first);
        first
    }

    /// Returns the character after the flags: a colon or a closing bracket.
    fn flags(&mut self) -> Parsed<char> {
        let mut on = true;
        loop {
            match self.next().ok_or(UNCLOSED)? {
                end @ (':' | ')') => return Ok(end),
                '-' => on = false,
                'i' => self.mode.ignores_case = on,
                'm' => self.mode.multiline = on,
                's' => self.mode.dot_matches_all = on,
                'x' => self.mode.has_comments = on,
                'u' => {}
                _ => {
                    return Err(
                        "has an unknown flag or kind of group; use the flags i, m, s, u and x",
                    );
                }
            }
        }
    }

    /// Starts after the opening bracket. Returns the set, and whether it is negated.
    fn bracketed(&mut self) -> Parsed<(ClassUnicode, bool)> {
        self.enter()?;
        let is_negated = self.eat("^");
        let mut set = self.members()?;
        while self.eat("&&") {
            set.intersect(&self.members()?);
            self.spend(set.ranges().len())?;
        }
        self.mode.depth -= 1;
        self.eat("]").then_some((set, is_negated)).ok_or(UNCLOSED)
    }

    /// A closing bracket at the start is a member.
    fn members(&mut self) -> Parsed<ClassUnicode> {
        let mut ranges = Vec::new();
        self.skip();
        loop {
            if self.eat("[") {
                let (mut set, is_negated) = self.bracketed()?;
                if is_negated {
                    set.negate();
                }
                self.spend(set.ranges().len())?;
                ranges.extend(set.ranges());
            } else {
                ranges.extend(self.range()?);
            }
            self.skip();
            if !self.mode.quoted && (self.rest.starts_with(']') || self.rest.starts_with("&&")) {
                return Ok(ClassUnicode::new(ranges));
            }
        }
    }

    /// In `[\w-.]` and `[a-]`, the hyphen is a member.
    fn range(&mut self) -> Parsed<Ranges> {
        match self.item()? {
            Item::One(first)
                if !matches!(self.rest.as_bytes(), [_, b']' | b'[', ..]) && self.eat("-") =>
            {
                match self.item()? {
                    Item::One(last) if first <= last => Ok(class::between(first, last)),
                    _ => Err("has an invalid range; correct it, or escape the hyphen"),
                }
            }
            item => Ok(item.ranges()),
        }
    }

    fn item(&mut self) -> Parsed<Item> {
        self.spend(1)?;
        if !self.eat("\\") {
            return Ok(Item::One(self.next().ok_or(UNCLOSED)?.into()));
        }
        let letter = self.next().ok_or(BAD_ESCAPE)?;
        let name = match letter.to_ascii_lowercase() {
            'd' | 'h' | 's' | 'w' => "",
            'p' if self.eat("{") => self.until('}')?,
            'p' => self
                .rest
                .get(..1)
                .inspect(|_| _ = self.next())
                .ok_or(BAD_ESCAPE)?,
            _ => return self.code_point(letter).map(Item::One),
        };
        self.spend(LOOKUP_SIZE)?;
        let ranges = class::named(letter, name).ok_or("has an unknown name in \\p; correct it")?;
        self.spend(ranges.len())?;
        Ok(Item::Many(ranges))
    }

    fn code_point(&mut self, letter: char) -> Parsed<u32> {
        Ok(match letter {
            'x' | 'u' if self.eat("{") => {
                let number = u32::from_str_radix(self.until('}')?, 16).ok();
                number
                    .filter(|it| *it <= char::MAX.into())
                    .ok_or(BAD_ESCAPE)?
            }
            'x' => self.number(2, 16)?,
            'u' => {
                let (high, rest) = (self.number(4, 16)?, self.rest);
                match (high, self.eat("\\u").then(|| self.number(4, 16))) {
                    (0xD800..0xDC00, Some(Ok(low @ 0xDC00..0xE000))) => {
                        0x10000 + ((high - 0xD800) << 10) + (low - 0xDC00)
                    }
                    _ => {
                        self.rest = rest;
                        high
                    }
                }
            }
            '0' => {
                let digits = self.rest.chars().take(3).take_while(|c| c.is_digit(8));
                self.number(digits.count(), 8).unwrap_or(0)
            }
            'c' => u32::from(self.next().ok_or(BAD_ESCAPE)?) % 32,
            'e' => 0x1B,
            _ if !letter.is_ascii_alphanumeric() => letter.into(),
            // The control characters 7 to 13.
            _ => 7 + "abtnvfr".find(letter).ok_or(BAD_ESCAPE)? as u32,
        })
    }

    fn number(&mut self, digits: usize, radix: u32) -> Parsed<u32> {
        let (digits, rest) = self.rest.split_at_checked(digits).ok_or(BAD_ESCAPE)?;
        self.rest = rest;
        u32::from_str_radix(digits, radix).map_err(|_| BAD_ESCAPE)
    }
}

impl Item {
    fn ranges(self) -> Ranges {
        match self {
            Self::One(c) => class::between(c, c),
            Self::Many(ranges) => ranges,
        }
    }
}

fn enclosed(inner: Inner, ops: &[Op]) -> Vec<Op> {
    [
        &[Op::Inner(inner, ops.len() as i32 + 2)],
        ops,
        &[Op::Accept],
    ]
    .concat()
}
