//! Whether one schema can read the records of another, by Avro's rules of schema resolution.
//!
//! Each pair of a reader's and a writer's type is examined once. A pair is compatible unless a failure
//! spreads to it from the pairs that it depends on. This is exact for recursive types, takes linear
//! time for shared ones, and does not recurse.

use std::collections::HashMap;

use super::decimal::Decimal;
use super::logical::Logical;
use super::types::{Enum, Field, Id, Kind, Record, Type, Types};
use crate::description::Conflict;
use crate::fault::listed;
use crate::limits::{CONFLICTS, SCHEMA_STEPS};

/// The steps that are counted for a dependency between two pairs, which also takes memory.
const STEPS_PER_LINK: usize = 40;
const DECIMAL_MISMATCH: &str = "DECIMAL_MISMATCH";

pub fn conflicts(reader: &Types, writer: &Types) -> Vec<Conflict> {
    compare(reader, writer, false)
}

/// The decimals whose scale or precision differs. By Avro's specification they do not match, but Confluent's
/// registry accepts them, so they are no conflicts.
pub fn changed_decimals(reader: &Types, writer: &Types) -> Vec<Conflict> {
    let mut found = compare(reader, writer, true);
    found.retain(|it| it.kind == DECIMAL_MISMATCH);
    found
}

fn compare(reader: &Types, writer: &Types, checks_decimals: bool) -> Vec<Conflict> {
    let mut graph = Graph {
        reader,
        writer,
        checks_decimals,
        pairs: Vec::new(),
        known: HashMap::new(),
        steps: 0,
    };
    graph.pair(reader.root, writer.root);
    let mut next = 0;
    while next < graph.pairs.len() {
        graph.examine(next);
        next += 1;
        if graph.steps > SCHEMA_STEPS {
            return vec![Conflict {
                kind: "SCHEMA_TOO_COMPLEX",
                problem: "The {reader} and the {writer} schema have too many combinations of types to compare".into(),
                advice: "Use smaller unions, or the compatibility level NONE for this change".into(),
            }];
        }
    }
    graph.spread_failures();
    graph.report()
}

/// Why a pair fails, apart from the pairs that it depends on.
enum Reason<'a> {
    Type,
    Name,
    Size(usize, usize),
    Decimal(Decimal, Decimal),
    Symbols(&'a Enum, &'a Enum),
    NoDefault(&'a Field),
    Ambiguous(&'a Field),
    /// The reader is a union, and none of its branches reads the writer's type.
    NoBranch,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Field(&'a str),
    Items,
    Values,
    Branch,
}

struct Pair<'a> {
    reader: &'a Type,
    writer: &'a Type,
    ids: (Id, Id),
    reasons: Vec<Reason<'a>>,
    parts: Vec<(Step<'a>, usize)>,
    dependents: Vec<usize>,
    /// The number of parts that must still fail for this pair to fail. Zero: it has failed.
    tolerance: usize,
}

struct Graph<'a> {
    reader: &'a Types,
    writer: &'a Types,
    checks_decimals: bool,
    pairs: Vec<Pair<'a>>,
    known: HashMap<(Id, Id), usize>,
    steps: usize,
}

impl<'a> Graph<'a> {
    fn pair(&mut self, reader: Id, writer: Id) -> usize {
        *self.known.entry((reader, writer)).or_insert_with(|| {
            self.pairs.push(Pair {
                reader: &self.reader[reader],
                writer: &self.writer[writer],
                ids: (reader, writer),
                reasons: Vec::new(),
                parts: Vec::new(),
                dependents: Vec::new(),
                tolerance: 1,
            });
            self.pairs.len() - 1
        })
    }

    fn link(&mut self, at: usize, step: Step<'a>, reader: Id, writer: Id) {
        self.steps += STEPS_PER_LINK;
        let part = self.pair(reader, writer);
        self.pairs[at].parts.push((step, part));
        self.pairs[part].dependents.push(at);
    }

    fn fail(&mut self, at: usize, reason: Reason<'a>) {
        self.steps += STEPS_PER_LINK;
        self.pairs[at].reasons.push(reason);
        self.pairs[at].tolerance = 0;
    }

    fn examine(&mut self, at: usize) {
        let Pair {
            reader,
            writer,
            ids,
            ..
        } = self.pairs[at];
        if reader.kind.word() == writer.kind.word() && !self.names_match(reader, writer) {
            self.fail(at, Reason::Name);
        }
        if self.checks_decimals
            && let (Some(Logical::Decimal(r)), Some(Logical::Decimal(w))) =
                (reader.logical, writer.logical)
            && (r.precision, r.scale) != (w.precision, w.scale)
        {
            self.fail(at, Reason::Decimal(r, w));
        }
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(union)) => {
                for branch in &union.branches {
                    self.link(at, Step::Branch, ids.0, branch.id);
                }
            }
            (Kind::Union(union), _) => {
                for branch in &union.branches {
                    let it = &self.reader[branch.id];
                    if self.names_match(it, writer) && reads(&it.kind, &writer.kind) {
                        self.link(at, Step::Branch, branch.id, ids.1);
                    }
                }
                let pair = &mut self.pairs[at];
                pair.tolerance = pair.parts.len();
                pair.reasons.push(Reason::NoBranch);
            }
            (Kind::Array(r), Kind::Array(w)) => self.link(at, Step::Items, *r, *w),
            (Kind::Map(r), Kind::Map(w)) => self.link(at, Step::Values, *r, *w),
            (Kind::Record(r), Kind::Record(w)) => self.examine_fields(at, r, w),
            (Kind::Fixed(r), Kind::Fixed(w)) if r != w => self.fail(at, Reason::Size(*r, *w)),
            (Kind::Enum(r), Kind::Enum(w)) if r.default.is_none() => {
                self.steps += w.symbols.iter().map(|it| cost(it)).sum::<usize>();
                if missing_symbols(r, w).next().is_some() {
                    self.fail(at, Reason::Symbols(r, w));
                }
            }
            (r, w) if !reads(r, w) => self.fail(at, Reason::Type),
            _ => {}
        }
    }

    fn examine_fields(&mut self, at: usize, reader: &'a Record, writer: &Record) {
        for field in &reader.fields {
            let aliases = field.aliases.iter().filter(|alias| **alias != field.name);
            let names = aliases.chain([&field.name]);
            self.steps += names.clone().map(|it| cost(it)).sum::<usize>();
            let mut found = names.filter_map(|name| writer.positions.get(name));
            match (found.next(), found.next()) {
                (Some(_), Some(_)) => self.fail(at, Reason::Ambiguous(field)),
                (Some(&position), None) => {
                    let step = Step::Field(&field.name);
                    self.link(at, step, field.id, writer.fields[position].id);
                }
                (None, _) if field.default.is_none() => self.fail(at, Reason::NoDefault(field)),
                (None, _) => {}
            }
        }
    }

    /// Namespaces do not count, except in aliases.
    fn names_match(&mut self, reader: &Type, writer: &Type) -> bool {
        self.steps += 1;
        let (Some(reader), Some(writer)) = (&reader.named, &writer.named) else {
            return true;
        };
        self.steps += reader.name.0.len() / 32 + (1 + reader.aliases.len()) * cost(&writer.name.0);
        reader.name.simple() == writer.name.simple()
            || reader.aliases.iter().any(|alias| alias.0 == writer.name.0)
    }

    fn spread_failures(&mut self) {
        let all = 0..self.pairs.len();
        let mut failed: Vec<_> = all.filter(|at| self.pairs[*at].tolerance == 0).collect();
        while let Some(at) = failed.pop() {
            for dependent in std::mem::take(&mut self.pairs[at].dependents) {
                let tolerance = &mut self.pairs[dependent].tolerance;
                failed.extend((*tolerance == 1).then_some(dependent));
                *tolerance = tolerance.saturating_sub(1);
            }
        }
    }

    /// Reports each failed pair once, at the shortest path that leads to it.
    fn report(&self) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        let mut reached = vec![None; self.pairs.len()];
        let mut queue = Vec::from_iter((self.pairs[0].tolerance == 0).then_some(0));
        let mut next = 0;
        while let Some(&at) = queue.get(next) {
            next += 1;
            let pair = &self.pairs[at];
            for reason in pair.reasons.iter().take(CONFLICTS - conflicts.len()) {
                conflicts.push(self.explain(pair, reason, &path(&reached, at)));
            }
            for &(step, part) in &pair.parts {
                if part != 0 && self.pairs[part].tolerance == 0 && reached[part].is_none() {
                    reached[part] = Some((step, at));
                    queue.push(part);
                }
            }
        }
        conflicts
    }

    fn explain(&self, pair: &Pair<'_>, reason: &Reason<'_>, path: &str) -> Conflict {
        let (reader, writer) = (pair.reader.described(), pair.writer.described());
        let place = match path {
            "" => "the top level".into(),
            path => format!("'{path}'"),
        };
        let dot = if path.is_empty() { "" } else { "." };
        let (kind, problem, advice) = match reason {
            Reason::Type => (
                "TYPE_MISMATCH",
                format!("The type at {place} is {reader} in the {{reader}} schema, which cannot read {writer} of the {{writer}} schema"),
                format!("Keep the type and add a field with another name and a default, or use a union of {reader} and {writer} in the {{reader}} schema"),
            ),
            Reason::Name => (
                "NAME_MISMATCH",
                format!("The name of the type at {place} has changed: {reader} in the {{reader}} schema, {writer} in the {{writer}} schema"),
                format!("Keep the name, or add \"aliases\":[\"{}\"] to {reader} in the {{reader}} schema", pair.writer.label()),
            ),
            Reason::Size(read, written) => (
                "FIXED_SIZE_MISMATCH",
                format!("The size of {reader} at {place} is {read} in the {{reader}} schema and {written} in the {{writer}} schema"),
                "Keep the size. For another size, add a field with another name and a default".into(),
            ),
            Reason::Decimal(read, written) => (
                DECIMAL_MISMATCH,
                format!("The decimal at {place} has precision {} and scale {} in the {{reader}} schema, but precision {} and scale {} in the {{writer}} schema", read.precision, read.scale, written.precision, written.scale),
                match read.scale == written.scale {
                    true => "By Avro's specification these types do not match, so some consumers reject the records".into(),
                    false => "By Avro's specification these types do not match. Consumers reject the records, or read numbers that are wrong by a power of ten. Add a field with another name instead".into(),
                },
            ),
            Reason::Symbols(read, written) => (
                "MISSING_ENUM_SYMBOLS",
                format!("The {{reader}} schema is missing enum symbols [{}] that the {{writer}} schema has in {writer} at {place}", listed(missing_symbols(read, written))),
                "Keep the same symbols, or set a \"default\" symbol on the enum in the {reader} schema; unknown symbols are then read as that one".into(),
            ),
            Reason::NoDefault(field) => (
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                format!("The field '{path}{dot}{}' in the {{reader}} schema has no default value and is missing in the {{writer}} schema", field.name),
                self.default_advice(field),
            ),
            Reason::Ambiguous(field) => (
                "NAME_MISMATCH",
                format!("The field '{path}{dot}{}' in the {{reader}} schema matches several fields of the {{writer}} schema through its aliases", field.name),
                "Remove the aliases that are names of other fields".into(),
            ),
            Reason::NoBranch => (
                "MISSING_UNION_BRANCH",
                format!("The union at {place} in the {{reader}} schema has no branch that can read {writer} of the {{writer}} schema"),
                match pair.parts.is_empty() {
                    true => format!("Keep the same branches, or add {writer} to the union in the {{reader}} schema"),
                    false => format!("The branch for {writer} exists; resolve the conflicts within it"),
                },
            ),
        };
        Conflict {
            kind,
            problem,
            advice,
        }
    }

    fn default_advice(&self, field: &Field) -> String {
        let default = match &self.reader[field.id].kind {
            Kind::Union(union) if union.positions.contains_key("null") => {
                "\"default\":null (a union with null is not enough)"
            }
            _ => "a \"default\"",
        };
        format!(
            "The field needs {default} in the {{reader}} schema. If it was renamed, list its other name in \"aliases\" there. To remove a field, first register a version in which it has a default"
        )
    }
}

/// The steps for comparing or looking up a name.
fn cost(name: &str) -> usize {
    1 + name.len() / 32
}

/// Whether the kinds are equal, or Avro promotes the writer's to the reader's.
fn reads(reader: &Kind, writer: &Kind) -> bool {
    use Kind::{Bytes, Double, Float, Int, Long, String};
    reader.word() == writer.word()
        || matches!(
            (reader, writer),
            (Long, Int)
                | (Float, Int | Long)
                | (Double, Int | Long | Float)
                | (Bytes, String)
                | (String, Bytes)
        )
}

fn missing_symbols<'a>(reader: &'a Enum, writer: &'a Enum) -> impl Iterator<Item = &'a str> {
    let symbols = writer.symbols.iter().map(String::as_str);
    symbols.filter(|symbol| !reader.positions.contains_key(*symbol))
}

/// Such as `lines[].price`. A very long path loses its start.
fn path(reached: &[Option<(Step<'_>, usize)>], mut at: usize) -> String {
    let mut path = String::new();
    while let Some((step, parent)) = reached[at] {
        if path.len() > 300 {
            return format!("..{path}");
        }
        match step {
            Step::Field(name) => path = format!(".{name}{path}"),
            Step::Items => path.insert_str(0, "[]"),
            Step::Values => path.insert_str(0, ".*"),
            Step::Branch => {}
        }
        at = parent;
    }
    path.trim_start_matches('.').into()
}
