//! The incompatible differences between two objects or two arrays.
//!
//! The content model decides what a declaration may add or remove. It is open if undeclared properties
//! or items may have any value, closed if they are forbidden, and otherwise partially open.

use std::sync::LazyLock;

use super::comparison::{Comparison, Findings, Pair, Step};
use super::model::{Array, Id, Object, Rule, find_rule};
use super::shape::{Shape, View};
use super::wording::{
    ADDED, ADDED_TO_OPEN, CHANGED, ITEM_ADDED_TO_OPEN, NOT_COVERED, REMOVED_FROM_CLOSED, REQUIRED,
    REQUIRED_ADDED_TO_OPEN, TIGHTENED,
};
use crate::work::Exhausted;

static ANY_OBJECT: LazyLock<Object> = LazyLock::new(Object::default);
static ANY_ARRAY: LazyLock<Array> = LazyLock::new(Array::default);

/// What applies to an undeclared property or item.
#[derive(Clone, Copy)]
enum Content<'a> {
    Open,
    Closed,
    Covered(View<'a>),
}

/// A keyword for undeclared properties or items, and the kinds of conflict if it closes or narrows.
struct Rest(&'static str, [&'static str; 2]);

macro_rules! rest {
    ($keyword:literal, $kind:literal) => {
        Rest(
            $keyword,
            [concat!($kind, "_REMOVED"), concat!($kind, "_NARROWED")],
        )
    };
}

const ADDITIONAL_PROPERTIES: Rest = rest!("additionalProperties", "ADDITIONAL_PROPERTIES");
const UNEVALUATED_PROPERTIES: Rest = rest!("unevaluatedProperties", "UNEVALUATED_PROPERTIES");
const ADDITIONAL_ITEMS: Rest = rest!("additionalItems", "ADDITIONAL_ITEMS");
const UNEVALUATED_ITEMS: Rest = rest!("unevaluatedItems", "UNEVALUATED_ITEMS");

fn object(view: View<'_>) -> &Object {
    view.node().object().unwrap_or(&ANY_OBJECT)
}

fn array(view: View<'_>) -> &Array {
    view.node().array().unwrap_or(&ANY_ARRAY)
}

fn inside(pair: Pair<'_>, read: Id, written: Id) -> Pair<'_> {
    Pair {
        reader: pair.reader.at(read),
        writer: pair.writer.at(written),
    }
}

/// Only the literal `true` leaves the content open; `{}` counts as a schema.
fn additional(view: View<'_>, id: Option<Id>) -> Content<'_> {
    match id.map(|id| view.at(id)) {
        Some(schema) if !schema.node().is_literal => Content::Covered(schema),
        Some(schema) if !schema.node().rules.is_empty() => Content::Closed,
        _ => Content::Open,
    }
}

fn unevaluated(view: View<'_>, id: Option<Id>) -> Content<'_> {
    additional(view, id.filter(|id| !view.at(*id).node().rules.is_empty()))
}

fn content(view: View<'_>, additional_id: Option<Id>, unevaluated_id: Option<Id>) -> Content<'_> {
    match additional(view, additional_id) {
        Content::Open => unevaluated(view, unevaluated_id),
        content => content,
    }
}

fn has_default(view: View<'_>) -> bool {
    let target = find_rule!(view.node(), Rule::Reference(id) => view.at(*id));
    view.node().has_default || target.is_some_and(|it| it.node().has_default)
}

impl<'a> Comparison<'a> {
    pub fn objects(&mut self, pair: Pair<'a>, found: &mut Findings<'a>) -> Result<(), Exhausted> {
        let Pair { reader, writer } = pair;
        let (read, written) = (object(reader), object(writer));
        for (name, &id) in &read.properties {
            self.work.spend_on(name)?;
            let is_required = read.required.contains(name);
            let Some(&written_id) = written.properties.get(name) else {
                self.added_property(reader.at(id), writer, name, is_required, found)?;
                continue;
            };
            if is_required && !has_default(reader.at(id)) && !written.required.contains(name) {
                found.add(
                    Step::named("required", name),
                    "REQUIRED_ATTRIBUTE_ADDED",
                    &REQUIRED,
                );
            }
            self.require(
                inside(pair, id, written_id),
                Step::named("properties", name),
                found,
            )?;
        }
        for (name, &id) in &written.properties {
            self.work.spend_on(name)?;
            if !read.properties.contains_key(name) {
                self.removed_property(reader, writer.at(id), name, found)?;
            }
        }
        self.dependencies(pair, found)?;
        let contents = [
            additional(reader, read.additional),
            additional(writer, written.additional),
        ];
        self.rest(&ADDITIONAL_PROPERTIES, contents, self.is_lenient, found)?;
        let contents = [
            unevaluated(reader, read.unevaluated),
            unevaluated(writer, written.unevaluated),
        ];
        self.rest(&UNEVALUATED_PROPERTIES, contents, self.is_lenient, found)
    }

    fn property_content(&mut self, view: View<'a>, name: &str) -> Result<Content<'a>, Exhausted> {
        let object = object(view);
        for (pattern, id) in &object.patterns {
            if view
                .model
                .patterns
                .matches(*pattern, name, &mut self.work)?
            {
                return Ok(Content::Covered(view.at(*id)));
            }
        }
        Ok(match content(view, object.additional, object.unevaluated) {
            // Confluent's registry never regards an object with patterns as open.
            Content::Open if !object.patterns.is_empty() => Content::Closed,
            content => content,
        })
    }

    /// `reader` is the property and `writer` the object that lacks it.
    fn added_property(
        &mut self,
        reader: View<'a>,
        writer: View<'a>,
        name: &'a str,
        is_required: bool,
        found: &mut Findings<'a>,
    ) -> Result<(), Exhausted> {
        let step = || Step::named("properties", name);
        let lacks_value = is_required && !has_default(reader);
        match self.property_content(writer, name)? {
            Content::Open => {
                if matches!(reader.shape(&mut self.work)?, Shape::Anything) {
                    return Ok(());
                }
                if lacks_value {
                    found.add(
                        step(),
                        "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                        &REQUIRED_ADDED_TO_OPEN,
                    );
                } else if !self.is_lenient {
                    let kind = match is_required {
                        true => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                        false => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    };
                    found.add(step(), kind, &ADDED_TO_OPEN);
                }
                return Ok(());
            }
            Content::Covered(writer) => {
                let kind = "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
                self.covered(Pair { reader, writer }, step(), kind, found)?;
            }
            Content::Closed => {}
        }
        if lacks_value {
            found.add(
                step(),
                "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
                &REQUIRED,
            );
        }
        Ok(())
    }

    /// `writer` is the property and `reader` the object that lacks it.
    fn removed_property(
        &mut self,
        reader: View<'a>,
        writer: View<'a>,
        name: &'a str,
        found: &mut Findings<'a>,
    ) -> Result<(), Exhausted> {
        let kinds = [
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
            "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        ];
        match self.property_content(reader, name)? {
            Content::Closed if self.is_lenient => Ok(()),
            content => self.removed(
                content,
                writer,
                Step::named("properties", name),
                kinds,
                found,
            ),
        }
    }

    fn removed(
        &mut self,
        content: Content<'a>,
        writer: View<'a>,
        step: Step<'a>,
        [closed, not_covered]: [&'static str; 2],
        found: &mut Findings<'a>,
    ) -> Result<(), Exhausted> {
        match content {
            Content::Covered(reader) => {
                self.covered(Pair { reader, writer }, step, not_covered, found)?
            }
            Content::Closed if !matches!(writer.shape(&mut self.work)?, Shape::Nothing) => {
                found.add(step, closed, &REMOVED_FROM_CLOSED);
            }
            _ => {}
        }
        Ok(())
    }

    fn covered(
        &mut self,
        pair: Pair<'a>,
        step: Step<'a>,
        kind: &'static str,
        found: &mut Findings<'a>,
    ) -> Result<(), Exhausted> {
        if !self.require(pair, step.clone(), found)? {
            found.add(step, kind, &NOT_COVERED);
        }
        Ok(())
    }

    fn rest(
        &mut self,
        &Rest(keyword, [closed, narrowed]): &Rest,
        [read, written]: [Content<'a>; 2],
        may_narrow: bool,
        found: &mut Findings<'a>,
    ) -> Result<(), Exhausted> {
        let step = Step::keyword(keyword);
        match (read, written) {
            (Content::Open, _) | (_, Content::Closed) => {}
            (Content::Covered(reader), Content::Covered(writer)) => {
                self.require(Pair { reader, writer }, step, found)?;
            }
            _ if may_narrow => {}
            (Content::Closed, _) => found.add(step, closed, &ADDED),
            (Content::Covered(_), Content::Open) => found.add(step, narrowed, &TIGHTENED),
        }
        Ok(())
    }

    fn dependencies(&mut self, pair: Pair<'a>, found: &mut Findings<'a>) -> Result<(), Exhausted> {
        let (read, written) = (object(pair.reader), object(pair.writer));
        for (name, needed) in &read.dependent_names {
            self.work.spend_on(name)?;
            let (kind, wording) = match written.dependent_names.get(name) {
                None if needed.is_empty() => continue,
                None => ("DEPENDENCY_ARRAY_ADDED", &ADDED),
                Some(present) if self.is_subset(needed, present)? => continue,
                Some(present) if self.is_subset(present, needed)? => {
                    ("DEPENDENCY_ARRAY_EXTENDED", &TIGHTENED)
                }
                Some(_) => ("DEPENDENCY_ARRAY_CHANGED", &CHANGED),
            };
            found.add(Step::named("dependencies", name), kind, wording);
        }
        for (name, &id) in &read.dependent_schemas {
            self.work.spend_on(name)?;
            let step = Step::named("dependencies", name);
            if let Some(&written_id) = written.dependent_schemas.get(name) {
                self.require(inside(pair, id, written_id), step, found)?;
            } else {
                found.add(step, "DEPENDENCY_SCHEMA_ADDED", &ADDED);
            }
        }
        Ok(())
    }

    pub fn arrays(&mut self, pair: Pair<'a>, found: &mut Findings<'a>) -> Result<(), Exhausted> {
        let Pair { reader, writer } = pair;
        let (read, written) = (array(reader), array(writer));
        match (read.every, written.every) {
            (Some(id), Some(written_id)) => {
                self.require(inside(pair, id, written_id), Step::keyword("items"), found)?;
            }
            (Some(_), None) => found.add(Step::keyword("items"), "SCHEMA_ADDED", &ADDED),
            (None, _) => {}
        }
        self.positions(pair, found)?;
        if read.unique && !written.unique {
            found.add(Step::keyword("uniqueItems"), "UNIQUE_ITEMS_ADDED", &ADDED);
        }
        let contents = [
            additional(reader, read.additional),
            additional(writer, written.additional),
        ];
        self.rest(&ADDITIONAL_ITEMS, contents, false, found)?;
        let contents = [
            unevaluated(reader, read.unevaluated),
            unevaluated(writer, written.unevaluated),
        ];
        self.rest(&UNEVALUATED_ITEMS, contents, false, found)
    }

    /// Compares the items that have a schema of their own.
    fn positions(&mut self, pair: Pair<'a>, found: &mut Findings<'a>) -> Result<(), Exhausted> {
        let first = |view| array(view).first.as_deref().unwrap_or_default();
        let rest = |view| content(view, array(view).additional, array(view).unevaluated);
        let (read, written) = (first(pair.reader), first(pair.writer));
        for index in 0..read.len().max(written.len()) {
            self.work.spend(1)?;
            let step = Step::indexed("items", index);
            let reader = read.get(index).map(|id| pair.reader.at(*id));
            let writer = written.get(index).map(|id| pair.writer.at(*id));
            match (reader, writer, rest(pair.writer)) {
                (Some(reader), Some(writer), _) => {
                    self.require(Pair { reader, writer }, step, found)?;
                }
                (None, Some(writer), _) => {
                    let kinds = [
                        "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                        "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    ];
                    self.removed(rest(pair.reader), writer, step, kinds, found)?;
                }
                (Some(reader), None, Content::Covered(writer)) => {
                    let kind = "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
                    self.covered(Pair { reader, writer }, step, kind, found)?;
                }
                (Some(reader), None, Content::Open)
                    if !matches!(reader.shape(&mut self.work)?, Shape::Anything) =>
                {
                    found.add(
                        step,
                        "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                        &ITEM_ADDED_TO_OPEN,
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }
}
