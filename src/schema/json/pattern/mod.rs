//! The regular expressions of `pattern` and `patternProperties`.
//!
//! Confluent's registry and serializers read them as Java does, and that dialect includes nearly all
//! of ECMA-262, which JSON Schema prescribes. No library for lookarounds limits its work, and automata
//! over bytes need megabytes for `\p{L}{1,255}`. So `syntax` compiles a pattern into a program over
//! characters, and `machine` runs it and counts the steps.

mod class;
mod machine;
mod syntax;

use std::sync::OnceLock;

use crate::fault::excerpt;
use crate::limits::PATTERN_SIZE;
use crate::work::{Exhausted, Work};
use machine::Program;

/// The distinct patterns of a schema. They are compiled at the first use.
#[derive(Default)]
pub struct Patterns {
    pub sources: Vec<String>,
    compiled: OnceLock<Vec<Result<Program, &'static str>>>,
}

impl Patterns {
    /// Names the first pattern that is malformed or too large.
    pub fn check(&self) -> Result<(), String> {
        for (source, program) in self.sources.iter().zip(self.compiled()) {
            if let Err(problem) = program {
                return Err(format!("the pattern '{}' {problem}", excerpt(source)));
            }
        }
        Ok(())
    }

    /// An unusable pattern counts as too much work: neither answer would be safe.
    pub fn matches(&self, index: usize, text: &str, work: &mut Work) -> Result<bool, Exhausted> {
        let program = self.compiled()[index].as_ref().map_err(|_| Exhausted)?;
        program.is_found_in(text, work)
    }

    fn compiled(&self) -> &[Result<Program, &'static str>] {
        self.compiled.get_or_init(|| {
            let mut size = Work::new(PATTERN_SIZE);
            let sources = self.sources.iter();
            sources.map(|it| syntax::compile(it, &mut size)).collect()
        })
    }
}
