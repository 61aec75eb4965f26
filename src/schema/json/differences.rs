//! The incompatible differences between two subschemas, except those inside objects and arrays.
//!
//! The verdicts are Confluent's. They follow from a list of allowed changes per keyword, not from the
//! sets of valid records. As there, `format`, `if`, `contains` and `propertyNames` are not compared.

use std::collections::BTreeSet;

use super::comparison::{Comparison, Findings, Pair, Step};
use super::model::{Combination, LIMITS, Rule, Type, find_rule};
use super::pairing::{Unpaired, unpaired};
use super::shape::{Shape, View};
use super::wording::{ADDED, BRANCHES, CHANGED, TIGHTENED, TYPE, UNRESOLVED};
use crate::work::Exhausted;

type Branches<'a, 'b> = (Combination, &'b [View<'a>]);

impl<'a> Comparison<'a> {
    pub fn examine(&mut self, pair: Pair<'a>, found: &mut Findings<'a>) -> Result<(), Exhausted> {
        let reader = pair.reader.resolved(&mut self.work)?;
        let writer = pair.writer.resolved(&mut self.work)?;
        let pair = Pair { reader, writer };
        match (reader.shape(&mut self.work)?, writer.shape(&mut self.work)?) {
            (Shape::Anything, _) | (_, Shape::Nothing) => {}
            (Shape::Conditional, Shape::Conditional) | (Shape::Cycle, Shape::Cycle) => {}
            (Shape::Unresolved(read), Shape::Unresolved(written))
                if self.same(read, written)? => {}
            (Shape::Unresolved(_), _) | (_, Shape::Unresolved(_)) => {
                found.add(Step::HERE, "UNRESOLVED_REFERENCE", &UNRESOLVED);
            }
            (Shape::Typed(read), Shape::Typed(written)) if read.family() == written.family() => {
                if (read, written) == (Type::Integer, Type::Number) {
                    found.add(Step::HERE, "TYPE_NARROWED", &TYPE);
                }
                self.typed(pair, read.family(), found)?;
            }
            (Shape::Enum(read), Shape::Enum(written)) => {
                if !self.is_subset(written, read)? {
                    let narrowed = self.is_subset(read, written)?;
                    let kind = if narrowed {
                        "ENUM_ARRAY_NARROWED"
                    } else {
                        "ENUM_ARRAY_CHANGED"
                    };
                    found.add(Step::keyword("enum"), kind, &TIGHTENED);
                }
            }
            (Shape::Const(read), Shape::Const(written)) => {
                if !self.same(read, written)? {
                    found.add(Step::keyword("const"), "ENUM_ARRAY_CHANGED", &CHANGED);
                }
            }
            // A negation swaps the roles.
            (Shape::Not(writer), Shape::Not(reader)) => {
                if !self.is_compatible(Pair { reader, writer })? {
                    found.add(Step::keyword("not"), "NOT_TYPE_EXTENDED", &TIGHTENED);
                }
            }
            (Shape::Combined(reading, read), Shape::Combined(writing, written)) => {
                self.combined((reading, &read), (writing, &written), found)?;
            }
            (read, written) => {
                // Kafka Connect once changed the type in which it writes decimals.
                let are_bytes = reader.node().is_bytes && writer.node().is_bytes;
                if !are_bytes && !self.fits_a_branch(pair, &read, &written)? {
                    found.add(Step::HERE, "TYPE_CHANGED", &TYPE);
                }
            }
        }
        Ok(())
    }

    pub fn is_subset(
        &mut self,
        part: &BTreeSet<String>,
        whole: &BTreeSet<String>,
    ) -> Result<bool, Exhausted> {
        for key in part {
            self.work.spend_on(key)?;
            if !whole.contains(key) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn same(&mut self, a: &str, b: &str) -> Result<bool, Exhausted> {
        self.work.spend_on(a)?;
        Ok(a == b)
    }

    /// A reader may add alternatives to what was written, and may drop conditions that it satisfied.
    fn fits_a_branch(
        &mut self,
        pair: Pair<'a>,
        read: &Shape<'a>,
        written: &Shape<'a>,
    ) -> Result<bool, Exhausted> {
        let candidates: Vec<_> = match (read, written) {
            (Shape::Combined(kind, branches), _)
                if *kind != Combination::All || branches.len() == 1 =>
            {
                branches
                    .iter()
                    .map(|&reader| Pair { reader, ..pair })
                    .collect()
            }
            (_, Shape::Combined(kind, branches))
                if *kind == Combination::All || branches.len() == 1 =>
            {
                branches
                    .iter()
                    .map(|&writer| Pair { writer, ..pair })
                    .collect()
            }
            _ => Vec::new(),
        };
        for candidate in candidates {
            if self.is_compatible(candidate)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn combined(
        &mut self,
        (reading, read): Branches<'a, '_>,
        (writing, written): Branches<'a, '_>,
        found: &mut Findings<'a>,
    ) -> Result<(), Exhausted> {
        let is_comparable = reading == writing
            || reading == Combination::Any
            || written.len() == 1 && (read.len() == 1 || reading == Combination::One)
            || read.len() == 1 && writing == Combination::All;
        if !is_comparable {
            found.add(Step::HERE, "COMBINED_TYPE_CHANGED", &BRANCHES);
            return Ok(());
        }
        let reads_fewer = read.len() < written.len();
        if reads_fewer && writing != Combination::All {
            found.add(Step::HERE, "SUM_TYPE_NARROWED", &TIGHTENED);
        } else if read.len() > written.len() && reading == Combination::All {
            found.add(Step::HERE, "PRODUCT_TYPE_EXTENDED", &ADDED);
        }
        // The left list is the shorter one.
        let sides = |left, right| {
            if reads_fewer {
                (left, right)
            } else {
                (right, left)
            }
        };
        let pair = |(r, w): (usize, usize)| Pair {
            reader: read[r],
            writer: written[w],
        };
        let (shorter, longer) = sides(read.len(), written.len());
        let fits = &mut |left, right| self.is_compatible(pair(sides(left, right)));
        let Some(Unpaired { left, free }) = unpaired(shorter, longer, fits)? else {
            return Ok(());
        };
        found.add(Step::HERE, "COMBINED_TYPE_SUBSCHEMAS_CHANGED", &BRANCHES);
        // The conflicts with the likely partner tell the user what to mend.
        for indexes in free.into_iter().map(|right| sides(left, right)) {
            let likely = pair(indexes);
            let shape = likely.reader.shape(&mut self.work)?;
            if shape.resembles(&likely.writer.shape(&mut self.work)?) {
                let step = match likely.writer.is_aspect() {
                    true => Step::HERE,
                    false => Step::indexed(writing.keyword(), indexes.1),
                };
                self.require(likely, step, found)?;
                break;
            }
        }
        Ok(())
    }

    fn typed(
        &mut self,
        pair: Pair<'a>,
        family: Type,
        found: &mut Findings<'a>,
    ) -> Result<(), Exhausted> {
        match family {
            Type::Object => self.objects(pair, found)?,
            Type::Array => self.arrays(pair, found)?,
            Type::String => self.patterns(pair, found)?,
            Type::Number => divisors(pair, found),
            _ => {}
        }
        for limit in LIMITS.iter().filter(|limit| limit.of == family) {
            let Some(read) = pair.reader.node().limit(limit.keyword) else {
                continue;
            };
            self.work.spend_on(read.digits())?;
            let step = Step::keyword(limit.keyword);
            match pair.writer.node().limit(limit.keyword) {
                None => found.add(step, limit.kinds[0], &ADDED),
                Some(written) if limit.exceeds(written, read) => {
                    found.add(step, limit.kinds[1], &TIGHTENED)
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    fn patterns(&mut self, pair: Pair<'a>, found: &mut Findings<'a>) -> Result<(), Exhausted> {
        let source = |view: View<'a>| find_rule!(view.node(), Rule::Pattern(index) => &view.model.patterns.sources[*index]);
        let step = Step::keyword("pattern");
        match (source(pair.reader), source(pair.writer)) {
            (Some(_), None) => found.add(step, "PATTERN_ADDED", &ADDED),
            (Some(read), Some(written)) if !self.same(read, written)? => {
                found.add(step, "PATTERN_CHANGED", &CHANGED)
            }
            _ => {}
        }
        Ok(())
    }
}

fn divisors(pair: Pair<'_>, found: &mut Findings<'_>) {
    let (kind, wording) = match (
        pair.reader.node().multiple_of(),
        pair.writer.node().multiple_of(),
    ) {
        (None, _) => return,
        (Some(_), None) => ("MULTIPLE_OF_ADDED", &ADDED),
        (Some(read), Some(written)) if written.is_multiple_of(read) => return,
        (Some(read), Some(written)) if read.is_multiple_of(written) => {
            ("MULTIPLE_OF_EXPANDED", &TIGHTENED)
        }
        _ => ("MULTIPLE_OF_CHANGED", &CHANGED),
    };
    found.add(Step::keyword("multipleOf"), kind, wording);
}
