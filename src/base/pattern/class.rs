//! Sets of characters in patterns: RE2's named classes, and case folding at a known cost.

use std::sync::LazyLock;

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

/// The characters that names can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alphabet {
    /// Names of topics. Every class is small then, so larger patterns are within the limit.
    Ascii,
    Unicode,
}

impl Alphabet {
    /// Removes the characters that cannot occur.
    pub(super) fn restrict(self, class: &mut ClassUnicode) {
        if self == Self::Ascii && !class.is_ascii() {
            class.intersect(&of(&[('\0', '\x7f')]));
        }
    }
}

pub(super) fn of(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|(a, z)| ClassUnicodeRange::new(*a, *z)))
}

/// The class in `[[:name:]]`.
pub(super) fn posix(name: &str) -> Option<ClassUnicode> {
    Some(of(match name {
        "alnum" => &[('0', '9'), ('A', 'Z'), ('a', 'z')],
        "alpha" => &[('A', 'Z'), ('a', 'z')],
        "ascii" => &[('\0', '\x7f')],
        "blank" => &[('\t', '\t'), (' ', ' ')],
        "cntrl" => &[('\0', '\x1f'), ('\x7f', '\x7f')],
        "digit" => &[('0', '9')],
        "graph" => &[('!', '~')],
        "lower" => &[('a', 'z')],
        "print" => &[(' ', '~')],
        "punct" => &[('!', '/'), (':', '@'), ('[', '`'), ('{', '~')],
        "space" => &[('\t', '\r'), (' ', ' ')],
        "upper" => &[('A', 'Z')],
        "word" => &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')],
        "xdigit" => &[('0', '9'), ('A', 'F'), ('a', 'f')],
        _ => return None,
    }))
}

/// The class of `\d`, `\s` or `\w`.
pub(super) fn perl(letter: char) -> Option<ClassUnicode> {
    match letter {
        'd' => posix("digit"),
        's' => Some(of(&[('\t', '\n'), ('\x0c', '\r'), (' ', ' ')])),
        'w' => posix("word"),
        _ => None,
    }
}

/// The class in `\p{name}`: a general category or a script.
pub(super) fn unicode(name: &str) -> Option<ClassUnicode> {
    match name {
        _ if !name
            .bytes()
            .all(|it| it.is_ascii_alphabetic() || it == b'_') =>
        {
            None
        }
        "Any" => Some(of(&[('\0', char::MAX)])),
        _ if name.len() <= 2 && name != "Yi" => property(&format!("gc={name}")),
        _ => property(&format!("sc={name}")),
    }
}

fn property(query: &str) -> Option<ClassUnicode> {
    let found = regex_syntax::parse(&format!(r"\p{{{query}}}")).ok()?;
    match found.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(single) => {
            let only = str::from_utf8(&single.0).ok()?.chars().next()?;
            Some(of(&[(only, only)]))
        }
        _ => None,
    }
}

/// Adds the other cases of all letters. Returns how many characters were looked at.
pub(super) fn fold(class: &mut ClassUnicode) -> usize {
    /// The library looks at each character of a range, so it gets only those that have a case.
    static CASED: LazyLock<ClassUnicode> =
        LazyLock::new(|| property("Cased").expect("Unicode has this property"));
    let count = |class: &ClassUnicode| class.iter().map(ClassUnicodeRange::len).sum::<usize>();
    let all = count(class);
    if all <= CASED.ranges().len() {
        class.case_fold_simple();
        return all;
    }
    let mut cased = CASED.clone();
    cased.intersect(class);
    if cased == *CASED {
        return CASED.ranges().len();
    }
    let work = CASED.ranges().len() + count(&cased);
    cased.case_fold_simple();
    class.union(&cased);
    work
}

/// About how many states match one character of a class. UTF-8 needs several for most ranges.
pub(super) fn size(class: &ClassUnicode) -> usize {
    match class.is_ascii() {
        true => 1 + class.ranges().len() / 8,
        false => 8 + 4 * class.ranges().len(),
    }
}
