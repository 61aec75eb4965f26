//! The keywords `pattern` and `format`, checked by validators of the `jsonschema` crate. Each
//! validator is built at its first use and sees one keyword, so its work can be accounted for.

use std::sync::OnceLock;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, Validator};
use serde_json::json;

use super::work::{Exhausted, Work};

/// Longest pattern, in bytes.
const SOURCE_BYTES: usize = 8 << 10;
/// A pattern is compiled with the first of these sizes that suffices. The size bounds the work per byte.
const SIZES: [usize; 7] = [
    4 << 10,
    16 << 10,
    64 << 10,
    256 << 10,
    1 << 20,
    4 << 20,
    16 << 20,
];
/// Largest sum of the sizes of a schema's patterns.
const TOTAL_SIZE: usize = 64 << 20;
const BACKTRACKS: usize = 20_000;

/// The formats that are checked, each with a value for examples.
pub const FORMATS: [(&str, &str); 12] = [
    ("date-time", "2000-01-01T00:00:00Z"),
    ("date", "2000-01-01"),
    ("time", "00:00:00Z"),
    ("email", "name@example.com"),
    ("hostname", "example.com"),
    ("ipv4", "192.0.2.1"),
    ("ipv6", "2001:db8::1"),
    ("uri", "https://example.com/"),
    ("uri-reference", "/"),
    ("uri-template", "/"),
    ("json-pointer", "/"),
    ("relative-json-pointer", "0"),
];

/// `format` is an index of [`FORMATS`].
pub fn has_format(text: &str, format: usize) -> bool {
    static VALIDATORS: [OnceLock<Validator>; FORMATS.len()] = [const { OnceLock::new() }; _];
    let validator = VALIDATORS[format].get_or_init(|| {
        let options = jsonschema::draft7::options().should_validate_formats(true);
        let built = options.build(&json!({"format": FORMATS[format].0}));
        built.expect("the format is one of draft 7")
    });
    validator.is_valid(&text.into())
}

/// The distinct patterns of a schema.
#[derive(Default)]
pub struct Patterns {
    pub sources: Vec<String>,
    compiled: OnceLock<Vec<Option<Compiled>>>,
}

struct Compiled {
    validator: Validator,
    size: usize,
    /// Lookarounds and backreferences need the engine that backtracks. The other one is linear.
    backtracks: bool,
}

impl Patterns {
    /// The first pattern that is malformed or too large.
    pub fn unusable(&self) -> Option<&str> {
        let index = self.compiled().iter().position(Option::is_none)?;
        Some(&self.sources[index])
    }

    /// An unusable pattern counts as too much work: neither answer would be safe.
    pub fn matches(&self, index: usize, text: &str, work: &mut Work) -> Result<bool, Exhausted> {
        let pattern = self.compiled()[index].as_ref().ok_or(Exhausted)?;
        let bytes = text.len();
        work.spend(4 + bytes.saturating_mul(pattern.size) / (8 << 10))?;
        if !pattern.backtracks {
            return Ok(pattern.validator.is_valid(&text.into()));
        }
        // A lookaround may read the rest of the text at every position.
        work.spend(BACKTRACKS / 20 + bytes.saturating_mul(bytes) / 64)?;
        match pattern.validator.validate(&text.into()) {
            Ok(()) => Ok(true),
            Err(error) if matches!(error.kind(), ValidationErrorKind::Pattern { .. }) => Ok(false),
            Err(_) => Err(Exhausted),
        }
    }

    fn compiled(&self) -> &[Option<Compiled>] {
        self.compiled.get_or_init(|| {
            let mut memory = Work::new(TOTAL_SIZE);
            let sources = self.sources.iter();
            sources.map(|source| compile(source, &mut memory)).collect()
        })
    }
}

fn compile(source: &str, memory: &mut Work) -> Option<Compiled> {
    if source.len() > SOURCE_BYTES {
        return None;
    }
    // A class such as \p{L} is large before any size limit applies.
    let classes = source.matches("\\p").count() + source.matches("\\P").count();
    memory.spend(classes * (16 << 10)).ok()?;
    let schema = json!({"pattern": source});
    let backtracks = needs_backtracking(source);
    // That engine applies the size limit to each of the pieces between its own constructs.
    let pieces = if backtracks { 1 + source.len() / 8 } else { 1 };
    for size in SIZES {
        memory.spend(size.saturating_mul(pieces)).ok()?;
        let options = jsonschema::draft7::options();
        let options = if backtracks {
            let engine = PatternOptions::fancy_regex().backtrack_limit(BACKTRACKS);
            options.with_pattern_options(engine.size_limit(size).dfa_size_limit(4 * size))
        } else {
            let engine = PatternOptions::regex();
            options.with_pattern_options(engine.size_limit(size).dfa_size_limit(4 * size))
        };
        if let Ok(validator) = options.build(&schema) {
            return Some(Compiled {
                validator,
                size,
                backtracks,
            });
        }
    }
    None
}

fn needs_backtracking(source: &str) -> bool {
    let mut rest = source.as_bytes();
    loop {
        rest = match rest {
            [] => return false,
            [b'\\', b'1'..=b'9' | b'k', ..]
            | [b'(', b'?', b'=' | b'!' | b'>', ..]
            | [b'(', b'?', b'<', b'=' | b'!', ..] => return true,
            [b'\\', _, rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}
