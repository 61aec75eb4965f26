//! A subschema as Confluent's comparison sees it: it has exactly one shape. A subschema with several
//! aspects, such as a type and an `enum`, is an `allOf` of them, and a list of types is an `anyOf`.

use std::collections::{BTreeSet, HashSet};

use super::model::{Combination, Id, Model, Node, Rule, Type};
use crate::work::{Exhausted, Work};

/// A subschema, or one aspect of it.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub model: &'a Model,
    id: Id,
    aspect: Aspect,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Aspect {
    Whole,
    /// An index of [`Node::rules`].
    Rule(u8),
    /// A type with the keywords that restrict it.
    Typed(Type),
    /// References that lead only to each other.
    Cycle,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Identity(*const Node, Aspect);

pub enum Shape<'a> {
    Anything,
    Nothing,
    Typed(Type),
    Enum(&'a BTreeSet<String>),
    Const(&'a str),
    Combined(Combination, Vec<View<'a>>),
    Not(View<'a>),
    Conditional,
    Unresolved(&'a str),
    Cycle,
}

impl<'a> View<'a> {
    pub fn new(model: &'a Model, id: Id) -> Self {
        let aspect = Aspect::Whole;
        Self { model, id, aspect }
    }

    /// Another subschema of the same schema.
    pub fn at(self, id: Id) -> Self {
        Self::new(self.model, id)
    }

    pub fn node(self) -> &'a Node {
        &self.model.nodes[self.id]
    }

    /// An aspect has no path of its own.
    pub fn is_aspect(self) -> bool {
        self.aspect != Aspect::Whole
    }

    pub fn identity(self) -> Identity {
        Identity(self.node(), self.aspect)
    }

    /// Follows references, and narrows a subschema with a single aspect to that aspect.
    pub fn resolved(mut self, work: &mut Work) -> Result<Self, Exhausted> {
        for _ in 0..=self.model.nodes.len() {
            work.spend(1)?;
            if self.aspect == Aspect::Whole
                && let [only] = self.aspects()[..]
            {
                self = only;
            }
            match self.rule() {
                Some(Rule::Reference(id)) => self = self.at(*id),
                _ => return Ok(self),
            }
        }
        Ok(self.with(Aspect::Cycle))
    }

    pub fn shape(self, work: &mut Work) -> Result<Shape<'a>, Exhausted> {
        let view = self.resolved(work)?;
        Ok(match (view.aspect, view.rule()) {
            (Aspect::Cycle, _) => Shape::Cycle,
            (Aspect::Typed(typed), _) => Shape::Typed(typed),
            (_, None) => match view.aspects() {
                aspects if aspects.is_empty() => Shape::Anything,
                aspects => Shape::Combined(Combination::All, aspects),
            },
            (_, Some(Rule::Never)) => Shape::Nothing,
            (_, Some(Rule::Enum(keys))) => Shape::Enum(keys),
            (_, Some(Rule::Const(key))) => Shape::Const(key),
            (_, Some(Rule::Not(id))) => Shape::Not(view.at(*id)),
            (_, Some(Rule::Conditional(..))) => Shape::Conditional,
            (_, Some(Rule::Unresolved(uri))) => Shape::Unresolved(uri),
            (_, Some(Rule::Types(types))) => {
                let branches = types.iter().map(|it| view.with(Aspect::Typed(*it)));
                Shape::Combined(Combination::Any, branches.collect())
            }
            (_, Some(Rule::Combined(combination, ids))) => {
                work.spend(ids.len())?;
                let mut distinct = HashSet::new();
                let ids = ids.iter().filter(|id| distinct.insert(**id));
                Shape::Combined(*combination, ids.map(|id| view.at(*id)).collect())
            }
            (_, Some(_)) => unreachable!("the other rules are references or belong to a type"),
        })
    }

    fn with(self, aspect: Aspect) -> Self {
        Self { aspect, ..self }
    }

    fn rule(self) -> Option<&'a Rule> {
        match self.aspect {
            Aspect::Rule(index) => Some(&self.node().rules[usize::from(index)]),
            _ => None,
        }
    }

    fn aspects(self) -> Vec<Self> {
        let node = self.node();
        let mut aspects: Vec<Self> = Vec::new();
        for (index, rule) in (0..).zip(&node.rules) {
            let aspect = match (rule, rule.restricted_type()) {
                (Rule::Format(_), _) => continue,
                (Rule::Types(types), _) if types.len() == 1 => Aspect::Typed(types[0]),
                (_, Some(typed)) if node.types().iter().any(|it| it.family() == typed) => continue,
                (_, Some(typed)) => Aspect::Typed(typed),
                (_, None) => Aspect::Rule(index),
            };
            if aspects.iter().all(|it| it.aspect != aspect) {
                aspects.push(self.with(aspect));
            }
        }
        aspects
    }
}

impl Shape<'_> {
    /// Whether two shapes differ at most in their details.
    pub fn resembles(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Typed(a), Self::Typed(b)) => a.family() == b.family(),
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }
}
