//! The keywords `pattern` and `format`, checked by validators of the `jsonschema` crate. Each
//! validator is built at its first use and sees one keyword, so its work can be accounted for.

use std::sync::OnceLock;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, PatternSyntax, Validator};
use serde_json::json;

use super::dialect::{Translation, translate};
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
    /// The size of the part that can be active at a time.
    size: usize,
    /// Otherwise the time of a match is linear.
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
    let Translation {
        text,
        backtracks,
        ignores_case,
        choices,
    } = translate(source);
    // The engines expand classes such as \p{L}, and fold their case, before any size limit applies.
    let classes = text.matches("\\p").count() + text.matches("\\P").count();
    let folded = if ignores_case {
        classes + text.matches('[').count()
    } else {
        0
    };
    let expansion = classes * (16 << 10) + folded * (64 << 10) + text.len() * 16;
    // The engine that backtracks applies the size limit to each piece between its own constructs.
    let pieces = if backtracks { 1 + source.len() / 8 } else { 1 };
    let schema = json!({"pattern": text});
    for size in SIZES {
        memory.spend(expansion + size.saturating_mul(pieces)).ok()?;
        // The meta-schemas of older drafts accept only ECMA-262.
        let options = jsonschema::draft202012::options();
        let options = if backtracks {
            let engine = PatternOptions::fancy_regex()
                .syntax(PatternSyntax::Engine)
                .backtrack_limit(BACKTRACKS);
            options.with_pattern_options(engine.size_limit(size).dfa_size_limit(4 * size))
        } else {
            let engine = PatternOptions::regex().syntax(PatternSyntax::Engine);
            options.with_pattern_options(engine.size_limit(size).dfa_size_limit(4 * size))
        };
        if let Ok(validator) = options.build(&schema) {
            // A pattern such as ^.{1,5000}$ is large, but only a small part of it is active at a time.
            let is_simple = source.starts_with('^') && choices <= 1;
            let size = if is_simple {
                size.min(source.len() << 10)
            } else {
                size
            };
            return Some(Compiled {
                validator,
                size,
                backtracks,
            });
        }
    }
    None
}
