//! The parts of error messages: where in a record a problem is, and excerpts of limited length.

use crate::description::Mismatch;
use crate::value::{Fractions, Value};

/// A problem in a record. The path is collected while the error travels up, so success costs nothing.
pub struct Fault {
    problem: String,
    /// The innermost step first.
    path: Vec<String>,
}

impl From<String> for Fault {
    fn from(problem: String) -> Self {
        let path = Vec::new();
        Self { problem, path }
    }
}

impl Fault {
    pub fn in_field(mut self, name: &str) -> Self {
        self.path
            .push(format!(".{}", shortened(name).escape_debug()));
        self
    }

    pub fn in_item(mut self, index: usize) -> Self {
        self.path.push(format!("[{index}]"));
        self
    }

    pub fn in_default(mut self) -> Self {
        const NOTE: &str = "the schema's default is not usable, so set the field: ";
        if !self.problem.starts_with(NOTE) {
            self.problem.insert_str(0, NOTE);
        }
        self
    }
}

impl From<Fault> for Mismatch {
    fn from(Fault { problem, mut path }: Fault) -> Self {
        path.reverse();
        let path = path.concat();
        Self(match path.strip_prefix('.') {
            Some(path) => format!("field {path}: {problem}"),
            None if path.is_empty() => problem,
            None => format!("item {path}: {problem}"),
        })
    }
}

pub fn shortened(text: &str) -> String {
    let end = text.floor_char_boundary(80);
    let more = if end < text.len() { "..." } else { "" };
    format!("{}{more}", &text[..end])
}

pub fn shown(value: &Value) -> String {
    shortened(&value.compact(Fractions::BigDecimal))
}

/// The first few names, with commas.
pub fn listed<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let mut first: Vec<_> = names.by_ref().take(12).collect();
    first.extend(names.next().map(|_| "..."));
    first.join(", ")
}

/// The name that is the fewest edits away, if it is close enough to be a typing mistake.
pub fn nearest<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let typed = shortened(typed).to_lowercase();
    let distances = names.map(|name| (distance(&typed, &shortened(name).to_lowercase()), name));
    let (edits, name) = distances.min_by_key(|(edits, _)| *edits)?;
    (edits <= 1 + typed.len() / 3).then_some(name)
}

fn distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for a in a.bytes() {
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, b) in b.bytes().enumerate() {
            let replaced = diagonal + usize::from(a != b);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
        }
    }
    row[b.len()]
}
