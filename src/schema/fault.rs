//! The parts of error messages: where in a record a problem is, and excerpts of limited length. Pure.

use crate::description::Mismatch;
use crate::limits::{DECODED_BYTES, DEPTH};

/// A problem in a record. The path is collected while the error travels up, so success costs nothing.
pub struct Fault {
    problem: String,
    /// The innermost step first.
    path: Vec<String>,
}

pub type Outcome<T = ()> = Result<T, Fault>;

pub fn fault(problem: impl Into<String>) -> Fault {
    let (problem, path) = (problem.into(), Vec::new());
    Fault { problem, path }
}

pub fn too_deep() -> Fault {
    fault(format!("the record is nested deeper than {DEPTH} levels"))
}

pub fn too_large() -> Fault {
    fault(format!("the record's JSON exceeds {DECODED_BYTES} bytes"))
}

pub fn not_json(error: &dyn std::error::Error) -> Mismatch {
    Mismatch(format!("the record is not valid JSON: {error}"))
}

impl Fault {
    pub fn in_field(self, name: &str) -> Self {
        self.inside(&|| format!(".{}", excerpt(name).escape_debug()))
    }

    pub fn in_item(self, index: usize) -> Self {
        self.inside(&|| format!("[{index}]"))
    }

    /// A fault without a problem only rules out a branch of a union, so it needs no path.
    fn inside(mut self, step: &dyn Fn() -> String) -> Self {
        self.path.extend((!self.problem.is_empty()).then(step));
        self
    }

    pub fn in_default(mut self) -> Self {
        const NOTE: &str = "the schema's default is not usable, so set the field: ";
        if !self.problem.is_empty() && !self.problem.starts_with(NOTE) {
            self.problem.insert_str(0, NOTE);
        }
        self
    }

    /// Also names the message of Protobuf that the path starts at.
    pub fn of_message(self, message: &str) -> Mismatch {
        let path = self.path();
        Mismatch(match path.strip_prefix('.').unwrap_or(&path) {
            "" => format!("message {message}: {}", self.problem),
            path => format!("field '{path}' of {message}: {}", self.problem),
        })
    }

    fn path(&self) -> String {
        self.path.iter().rev().map(String::as_str).collect()
    }
}

impl From<Fault> for Mismatch {
    fn from(fault: Fault) -> Self {
        let (path, problem) = (fault.path(), fault.problem);
        Self(match path.strip_prefix('.') {
            Some(path) => format!("field {path}: {problem}"),
            None if path.is_empty() => problem,
            None => format!("item {path}: {problem}"),
        })
    }
}

/// The start of a user's text.
pub fn excerpt(text: &str) -> String {
    let end = text.floor_char_boundary(120);
    let more = if end < text.len() { "..." } else { "" };
    format!("{}{more}", &text[..end])
}

/// The first few names, with commas.
pub fn listed<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let mut first: Vec<_> = names.by_ref().take(12).collect();
    first.extend(names.next().map(|_| "..."));
    first.join(", ")
}

/// The name that is the fewest edits away, if it is close enough to be a typing mistake.
pub fn nearest<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let typed = excerpt(typed).to_lowercase();
    let distance = |name| strsim::levenshtein(&typed, &excerpt(name).to_lowercase());
    // A distance takes quadratic time.
    let distances = names.take(1000).map(|name| (distance(name), name));
    let (edits, name) = distances.min_by_key(|(edits, _)| *edits)?;
    (edits <= 1 + typed.len() / 3).then_some(name)
}
