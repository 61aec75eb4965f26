//! Sets of characters. The tables of Unicode come from `regex_syntax`.

use regex_syntax::hir::{self, ClassUnicode, ClassUnicodeRange, HirKind};

/// The names of Java's ASCII classes, in lower case.
const POSIX: [&str; 13] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "xdigit",
];

pub type Ranges = Vec<ClassUnicodeRange>;

pub struct Class {
    pub set: ClassUnicode,
    pub is_negated: bool,
    pub ignores_case: bool,
}

impl Class {
    /// The case is folded here, because folding a large set takes milliseconds.
    pub fn contains(&self, c: char) -> bool {
        let ranges = self.set.ranges();
        let has = |c| {
            let range = ranges.get(ranges.partition_point(|it| it.end() < c));
            range.is_some_and(|it| it.start() <= c)
        };
        let found = has(c) || self.ignores_case && cases(c).into_iter().any(has);
        found != self.is_negated
    }
}

/// The character in lower case and in upper case.
pub fn cases(c: char) -> [char; 2] {
    let (mut lower, mut upper) = (c.to_lowercase(), c.to_uppercase());
    let lower = lower.next().filter(|_| lower.next().is_none());
    let upper = upper.next().filter(|_| upper.next().is_none());
    [lower.unwrap_or(c), upper.unwrap_or(c)]
}

/// The characters between two code points. Surrogates are left out, because no string has them.
pub fn between(first: u32, last: u32) -> Ranges {
    let first = char::from_u32(first).unwrap_or('\u{E000}');
    let last = char::from_u32(last).unwrap_or('\u{D7FF}');
    Vec::from_iter((first <= last).then(|| ClassUnicodeRange::new(first, last)))
}

/// The set for `\d`, `\w`, `\s` or `\h`, or for `\p` with a name. A capital letter negates it.
pub fn named(letter: char, name: &str) -> Option<Ranges> {
    let name = name.to_ascii_lowercase();
    let source = match letter.to_ascii_lowercase() {
        'd' => "[0-9]".into(),
        'w' => "[[:word:]]".into(),
        's' => "[[:space:]]".into(),
        'h' => "[[:blank:]]".into(),
        _ if POSIX.contains(&name.as_str()) => format!("[[:{name}:]]"),
        _ => format!("\\p{{{name}}}"),
    };
    let mut set = match regex_syntax::parse(&source).ok()?.into_kind() {
        HirKind::Class(hir::Class::Unicode(set)) => set,
        HirKind::Literal(only) => {
            let only = str::from_utf8(&only.0).ok()?.chars();
            ClassUnicode::new(only.map(|c| ClassUnicodeRange::new(c, c)))
        }
        _ => return None,
    };
    if letter.is_ascii_uppercase() {
        set.negate();
    }
    Some(set.ranges().into())
}
