//! Decides whether a reader can read a writer, for schemas that may be recursive.
//!
//! A pair of subschemas counts as compatible until a conflict is found in it. The pairs that relied on
//! it are then examined again. Each pair changes its verdict at most once, so the search ends. The
//! methods that examine one pair are in `differences.rs` and `containers.rs`.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use super::model::{Model, ROOT};
use super::shape::{Identity, View};
use super::text::segment;
use super::wording::Wording;
use crate::description::{Conflict, Policy};
use crate::limits::{CONFLICTS, SCHEMA_STEPS};
use crate::work::{Exhausted, Work};

/// The steps for a new pair. They also bound the memory.
const PAIR_STEPS: usize = 24;
/// Deeper pairs are queued, so the stack stays small.
const DEPTH: usize = 32;

/// A longer path is reported without its start.
const PATH_BYTES: usize = 1000;

pub fn conflicts(reader: &Model, writer: &Model, policy: Policy) -> Vec<Conflict> {
    let mut comparison = Comparison {
        is_lenient: policy == Policy::Lenient,
        work: Work::new(SCHEMA_STEPS),
        indexes: HashMap::new(),
        verdicts: Vec::new(),
        queue: Vec::new(),
        stack: Vec::new(),
    };
    let (reader, writer) = (View::new(reader, ROOT), View::new(writer, ROOT));
    let mut conflicts = Vec::new();
    if comparison
        .run(Pair { reader, writer }, &mut conflicts)
        .is_err()
    {
        conflicts.push(Conflict {
            kind: "SCHEMA_TOO_COMPLEX",
            problem: "The comparison of the {reader} schema with the {writer} schema reached the complexity limit".into(),
            advice: "Use fewer branches in allOf, anyOf and oneOf, keep their order, and use simpler patterns; or use the level NONE for this change".into(),
        });
    }
    conflicts
}

#[derive(Clone, Copy)]
pub struct Pair<'a> {
    pub reader: View<'a>,
    pub writer: View<'a>,
}

/// A keyword and a name or an index below it. Either may be absent.
#[derive(Clone)]
pub struct Step<'a>(pub &'static str, pub Option<Cow<'a, str>>);

pub enum Cause<'a> {
    /// The kind of a conflict, and its sentences.
    Own(&'static str, &'static Wording),
    /// An incompatible pair of subschemas.
    Inner(Pair<'a>),
}

/// Why a pair is incompatible.
#[derive(Default)]
pub struct Findings<'a> {
    causes: Vec<(Step<'a>, Cause<'a>)>,
    own: usize,
}

impl<'a> Findings<'a> {
    pub fn add(&mut self, step: Step<'a>, kind: &'static str, wording: &'static Wording) {
        if self.own < CONFLICTS {
            self.own += 1;
            self.causes.push((step, Cause::Own(kind, wording)));
        }
    }
}

struct Verdict<'a> {
    pair: Pair<'a>,
    is_compatible: bool,
    is_queued: bool,
    /// The pairs that rely on this one being compatible.
    dependents: Vec<usize>,
}

pub struct Comparison<'a> {
    pub is_lenient: bool,
    pub work: Work,
    indexes: HashMap<[Identity; 2], usize>,
    verdicts: Vec<Verdict<'a>>,
    queue: Vec<usize>,
    /// The pairs that are being examined.
    stack: Vec<usize>,
}

impl<'a> Comparison<'a> {
    /// The answer `false` is final. After `true`, the caller is examined again if the verdict changes.
    pub fn is_compatible(&mut self, pair: Pair<'a>) -> Result<bool, Exhausted> {
        let index = self.index(pair)?;
        let verdict = &mut self.verdicts[index];
        if verdict.is_compatible {
            verdict.dependents.extend(self.stack.last());
        }
        Ok(verdict.is_compatible)
    }

    /// Like [`Self::is_compatible`], and the conflicts of `pair` become part of `found`.
    pub fn require(
        &mut self,
        pair: Pair<'a>,
        step: Step<'a>,
        found: &mut Findings<'a>,
    ) -> Result<bool, Exhausted> {
        let is_compatible = self.is_compatible(pair)?;
        if !is_compatible {
            found.causes.push((step, Cause::Inner(pair)));
        }
        Ok(is_compatible)
    }

    fn run(&mut self, root: Pair<'a>, conflicts: &mut Vec<Conflict>) -> Result<(), Exhausted> {
        let index = self.index(root)?;
        while let Some(queued) = self.queue.pop() {
            self.verdicts[queued].is_queued = false;
            self.judge(queued)?;
        }
        if !self.verdicts[index].is_compatible {
            self.report(root, conflicts)?;
            assert!(!conflicts.is_empty(), "a conflict has a cause");
        }
        Ok(())
    }

    fn index(&mut self, pair: Pair<'a>) -> Result<usize, Exhausted> {
        let reader = pair.reader.resolved(&mut self.work)?;
        let writer = pair.writer.resolved(&mut self.work)?;
        let next = self.verdicts.len();
        let entry = self.indexes.entry([reader.identity(), writer.identity()]);
        let index = *entry.or_insert(next);
        if index == next {
            self.work.spend(PAIR_STEPS)?;
            self.verdicts.push(Verdict {
                pair: Pair { reader, writer },
                is_compatible: true,
                is_queued: false,
                dependents: Vec::new(),
            });
            if self.stack.len() < DEPTH {
                self.judge(index)?;
            } else {
                self.enqueue(index);
            }
        }
        Ok(index)
    }

    fn enqueue(&mut self, index: usize) {
        if !std::mem::replace(&mut self.verdicts[index].is_queued, true) {
            self.queue.push(index);
        }
    }

    fn judge(&mut self, index: usize) -> Result<(), Exhausted> {
        if !self.verdicts[index].is_compatible {
            return Ok(());
        }
        let mut found = Findings::default();
        self.stack.push(index);
        self.examine(self.verdicts[index].pair, &mut found)?;
        self.stack.pop();
        if !found.causes.is_empty() {
            self.verdicts[index].is_compatible = false;
            for dependent in std::mem::take(&mut self.verdicts[index].dependents) {
                self.enqueue(dependent);
            }
        }
        Ok(())
    }

    /// A definition that is used in several places is reported at the first one.
    fn report(&mut self, root: Pair<'a>, conflicts: &mut Vec<Conflict>) -> Result<(), Exhausted> {
        let mut reported = HashSet::new();
        let mut pending = vec![(String::new(), Cause::Inner(root))];
        while let Some((path, cause)) = pending.pop().filter(|_| conflicts.len() < CONFLICTS) {
            match cause {
                Cause::Own(kind, Wording(problem, advice)) => conflicts.push(Conflict {
                    kind,
                    problem: format!("At path '#/{path}', {problem}"),
                    advice: (*advice).into(),
                }),
                Cause::Inner(pair) if reported.insert(self.index(pair)?) => {
                    let mut found = Findings::default();
                    self.examine(pair, &mut found)?;
                    for (step, cause) in found.causes.into_iter().rev() {
                        let path = step.appended_to(&path);
                        self.work.spend(path.len() / 4)?;
                        pending.push((path, cause));
                    }
                }
                Cause::Inner(_) => {}
            }
        }
        Ok(())
    }
}

impl<'a> Step<'a> {
    pub const HERE: Self = Self("", None);

    pub fn keyword(keyword: &'static str) -> Self {
        Self(keyword, None)
    }

    pub fn named(keyword: &'static str, name: &'a str) -> Self {
        Self(keyword, Some(name.into()))
    }

    pub fn indexed(keyword: &'static str, index: usize) -> Self {
        Self(keyword, Some(index.to_string().into()))
    }

    fn appended_to(&self, path: &str) -> String {
        let mut path = match path.len().saturating_sub(PATH_BYTES) {
            0 => path.into(),
            excess => format!("...{}", &path[path.ceil_char_boundary(excess)..]),
        };
        if !path.is_empty() && !self.0.is_empty() {
            path.push('/');
        }
        path.push_str(self.0);
        if let Some(name) = &self.1 {
            // A brace in a name could be taken for a placeholder.
            path = format!("{path}/{}", segment(name).replace('{', "%7B"));
        }
        path
    }
}
