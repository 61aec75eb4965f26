//! Checks a record against a schema.
//!
//! Every step is counted, because subschemas can multiply and patterns can backtrack.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::decimal::Decimal;
use super::misfit::Reason;
use super::model::{Array, Combination, Id, Limit, Model, Node, Object, ROOT, Rule, Type};
use super::text;
use crate::description::Mismatch;
use crate::limits;
use crate::value::Value;
use crate::work::{Exhausted, Work};

/// Most subschemas in progress at once. A level of a record usually takes two to four.
const DEPTH: usize = 5 * limits::DEPTH;

pub fn check(model: &Model, record: &Value, work: Work) -> Result<(), Mismatch> {
    let mut checker = Checker {
        model,
        work,
        depth: 0,
        open_unions: 0,
        known: HashMap::new(),
    };
    match checker.node(ROOT, record, &mut []) {
        Ok(()) => Ok(()),
        Err(Stop::Misfit(value, reason)) => {
            let pointer = text::pointer(record, value).expect("the value is part of the record");
            let problem = reason.explained(model, value);
            Err(Mismatch(match pointer.is_empty() {
                true => format!("the record {problem}"),
                false => format!("the value at '{pointer}' {problem}"),
            }))
        }
        Err(Stop::Exhausted) => Err(Mismatch(
            "checking the record reached the complexity limit; simplify the patterns and the nested allOf, anyOf, oneOf and $ref of the schema, or send a smaller record".into(),
        )),
    }
}

#[derive(Clone, Copy)]
enum Stop<'a> {
    Misfit(&'a Value, Reason<'a>),
    Exhausted,
}

type Checked<'a> = Result<(), Stop<'a>>;

impl From<Exhausted> for Stop<'_> {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}

struct Checker<'a> {
    model: &'a Model,
    work: Work,
    depth: usize,
    open_unions: usize,
    /// The results of references inside unions. Without them, a recursive union takes exponential time.
    known: HashMap<(Id, *const Value), Checked<'a>>,
}

/// In the methods below, `seen` marks the members or items that have been evaluated. It is empty
/// unless an `unevaluatedProperties` or `unevaluatedItems` needs it.
impl<'a> Checker<'a> {
    fn node(&mut self, id: Id, value: &'a Value, seen: &mut [bool]) -> Checked<'a> {
        let node = &self.model.nodes[id];
        self.work.spend(1 + node.rules.len())?;
        if self.depth == DEPTH {
            return Err(Stop::Exhausted);
        }
        let unevaluated = match value {
            Value::Object(_) => node.object().and_then(|it| it.unevaluated),
            Value::Array(_) => node.array().and_then(|it| it.unevaluated),
            _ => None,
        };
        self.depth += 1;
        let checked = match unevaluated.is_none() && seen.is_empty() {
            true => self.rules(node, value, seen),
            false => self.tracked(node, unevaluated, value, seen),
        };
        self.depth -= 1;
        checked
    }

    /// Marks in `seen` only if the value fits.
    fn tracked(
        &mut self,
        node: &'a Node,
        rest: Option<Id>,
        value: &'a Value,
        seen: &mut [bool],
    ) -> Checked<'a> {
        self.work.spend(count(value))?;
        let mut own = vec![false; count(value)];
        self.rules(node, value, &mut own)?;
        for (index, evaluated) in own.into_iter().enumerate() {
            match (rest, value) {
                _ if evaluated => {}
                (Some(id), Value::Array(items)) => self.node(id, &items[index], &mut [])?,
                (Some(id), Value::Object(members)) => self.node(id, &members[index].1, &mut [])?,
                _ => continue,
            }
            mark(seen, index);
        }
        Ok(())
    }

    fn rules(&mut self, node: &'a Node, value: &'a Value, seen: &mut [bool]) -> Checked<'a> {
        for rule in &node.rules {
            match (rule, value) {
                (Rule::Object(object), Value::Object(members)) => {
                    self.presence(object, value, members, seen)?;
                    self.members(object, value, members, seen)
                }
                (Rule::Array(array), Value::Array(items)) => {
                    self.items(node, array, value, items, seen)
                }
                (Rule::Reference(id), _) => self.reference(*id, value, seen),
                (Rule::Combined(Combination::All, ids), _) => self.all(ids, value, seen),
                (Rule::Combined(kind, ids), _) => self.union(rule, *kind, ids, value, seen),
                (Rule::Conditional(id, branches), _) => {
                    self.conditional(*id, branches, value, seen)
                }
                (Rule::Not(id), _) => self.negation(rule, *id, value),
                _ => self.assertion(rule, value),
            }?;
        }
        Ok(())
    }

    fn fits(&mut self, id: Id, value: &'a Value, seen: &mut [bool]) -> Result<bool, Exhausted> {
        match self.node(id, value, seen) {
            Err(Stop::Exhausted) => Err(Exhausted),
            checked => Ok(checked.is_ok()),
        }
    }

    fn assertion(&mut self, rule: &'a Rule, value: &'a Value) -> Checked<'a> {
        if let Value::String(text) | Value::Number(text) = value {
            self.work.spend_on(text)?;
        }
        let holds = match (rule, value) {
            (Rule::Never | Rule::Unresolved(_), _) => false,
            (Rule::Types(types), _) => types.iter().any(|it| has_type(value, *it)),
            (Rule::Enum(keys), _) => keys.contains(&self.key(value)?),
            (Rule::Const(key), _) => *key == self.key(value)?,
            (Rule::Limit(limit, bound), _)
                if !limit.is_of_contains() && has_type(value, limit.of) =>
            {
                match value {
                    Value::Number(text) => is_within(limit, &Decimal::parse(text), bound),
                    Value::String(text) => is_count_within(limit, text.chars().count(), bound),
                    _ => is_count_within(limit, count(value), bound),
                }
            }
            (Rule::Excluded(bound), Value::Number(text)) => Decimal::parse(text) != *bound,
            (Rule::MultipleOf(divisor), Value::Number(text)) => {
                self.work.spend(text.len())?;
                Decimal::parse(text).is_multiple_of(divisor)
            }
            (Rule::Pattern(index), Value::String(text)) => {
                self.model.patterns.matches(*index, text, &mut self.work)?
            }
            (Rule::Format(format), Value::String(text)) => {
                self.work.spend(text.len())?;
                (format.accepts)(text)
            }
            _ => true,
        };
        ensure(holds, value, Reason::Rule(rule))
    }

    fn key(&mut self, value: &Value) -> Result<String, Exhausted> {
        let key = text::key(value);
        self.work.spend(1 + key.len() / 2)?;
        Ok(key)
    }

    fn reference(&mut self, id: Id, value: &'a Value, seen: &mut [bool]) -> Checked<'a> {
        if self.open_unions == 0 || count(value) == 0 || !seen.is_empty() {
            return self.node(id, value, seen);
        }
        if let Some(checked) = self.known.get(&(id, value)) {
            return *checked;
        }
        // This also bounds the memory of the map.
        self.work.spend(64)?;
        let checked = self.node(id, value, seen);
        self.known.insert((id, value), checked);
        checked
    }

    fn all(&mut self, ids: &[Id], value: &'a Value, seen: &mut [bool]) -> Checked<'a> {
        for id in ids {
            self.node(*id, value, seen)?;
        }
        Ok(())
    }

    fn union(
        &mut self,
        rule: &'a Rule,
        kind: Combination,
        ids: &[Id],
        value: &'a Value,
        seen: &mut [bool],
    ) -> Checked<'a> {
        let (mut fitting, mut candidates, mut last) = (0, 0, Ok(()));
        self.open_unions += 1;
        for id in ids {
            match self.node(*id, value, seen) {
                Ok(()) => fitting += 1,
                Err(Stop::Exhausted) => return Err(Stop::Exhausted),
                Err(Stop::Misfit(at, Reason::Rule(Rule::Types(_)))) if std::ptr::eq(at, value) => {}
                misfit => (candidates, last) = (candidates + 1, misfit),
            }
            if fitting > 0 && kind == Combination::Any && seen.is_empty() {
                break;
            }
        }
        self.open_unions -= 1;
        match fitting {
            // Only one branch has the type of the value, so its misfit is the useful one.
            0 if candidates == 1 => last,
            0 => Err(Stop::Misfit(value, Reason::Rule(rule))),
            _ => {
                let reason = Reason::Other("matches more than one branch of oneOf");
                ensure(fitting == 1 || kind == Combination::Any, value, reason)
            }
        }
    }

    fn negation(&mut self, rule: &'a Rule, id: Id, value: &'a Value) -> Checked<'a> {
        ensure(!self.fits(id, value, &mut [])?, value, Reason::Rule(rule))
    }

    fn conditional(
        &mut self,
        id: Id,
        branches: &[Option<Id>; 2],
        value: &'a Value,
        seen: &mut [bool],
    ) -> Checked<'a> {
        let branch = branches[usize::from(!self.fits(id, value, seen)?)];
        self.all(branch.as_slice(), value, seen)
    }

    /// Checks the keywords that depend on which properties are present.
    fn presence(
        &mut self,
        object: &'a Object,
        value: &'a Value,
        members: &'a [(String, Value)],
        seen: &mut [bool],
    ) -> Checked<'a> {
        for (name, _) in members {
            self.work.spend_on(name)?;
            if let Some(required) = object.dependent_names.get(name) {
                self.required(required, value, members)?;
            }
            if let Some(id) = object.dependent_schemas.get(name) {
                self.node(*id, value, seen)?;
            }
        }
        self.required(&object.required, value, members)
    }

    fn required(
        &mut self,
        names: &'a BTreeSet<String>,
        value: &'a Value,
        members: &[(String, Value)],
    ) -> Checked<'a> {
        let mut present = 0;
        for (name, _) in members {
            self.work.spend_on(name)?;
            present += usize::from(names.contains(name));
        }
        if present == names.len() {
            return Ok(());
        }
        let present: HashSet<&str> = members.iter().map(|(name, _)| &**name).collect();
        let missing = names.iter().find(|name| !present.contains(name.as_str()));
        let missing = missing.expect("fewer names are present than required");
        self.work.spend_on(missing)?;
        Err(Stop::Misfit(value, Reason::Missing(missing)))
    }

    fn members(
        &mut self,
        object: &Object,
        value: &'a Value,
        members: &'a [(String, Value)],
        seen: &mut [bool],
    ) -> Checked<'a> {
        for (index, (name, member)) in members.iter().enumerate() {
            if let Some(id) = object.names {
                ensure(self.name_fits(id, name)?, value, Reason::BadName(name))?;
            }
            let declared = object.properties.get(name).copied();
            let mut covered = declared.is_some();
            for (pattern, id) in &object.patterns {
                if self
                    .model
                    .patterns
                    .matches(*pattern, name, &mut self.work)?
                {
                    covered = true;
                    self.node(*id, member, &mut [])?;
                }
            }
            if let Some(id) = declared.or(object.additional.filter(|_| !covered)) {
                self.node(id, member, &mut [])?;
            }
            if covered || object.additional.is_some() {
                mark(seen, index);
            }
        }
        Ok(())
    }

    /// The name is no value of the record, so it needs a checker with a shorter lifetime.
    fn name_fits(&mut self, id: Id, name: &str) -> Result<bool, Exhausted> {
        let name = Value::String(name.into());
        let mut checker = Checker {
            work: std::mem::replace(&mut self.work, Work::new(0)),
            known: HashMap::new(),
            ..*self
        };
        let fits = checker.fits(id, &name, &mut []);
        self.work = checker.work;
        fits
    }

    fn items(
        &mut self,
        node: &'a Node,
        array: &Array,
        value: &'a Value,
        items: &'a [Value],
        seen: &mut [bool],
    ) -> Checked<'a> {
        self.work.spend(items.len())?;
        let mut contained = 0;
        for (index, item) in items.iter().enumerate() {
            let schema = match &array.first {
                Some(first) => first.get(index).copied().or(array.additional),
                None => array.every,
            };
            if let Some(id) = schema {
                self.node(id, item, &mut [])?;
                mark(seen, index);
            }
            if let Some(id) = array.contains
                && self.fits(id, item, &mut [])?
            {
                contained += 1;
                if array.contains_evaluates {
                    mark(seen, index);
                }
            }
        }
        if array.contains.is_some() {
            check_contained(node, value, contained)?;
        }
        if array.unique {
            self.unique(items)
        } else {
            Ok(())
        }
    }

    fn unique(&mut self, items: &'a [Value]) -> Checked<'a> {
        let mut keys = HashSet::new();
        for item in items {
            let reason = Reason::Other("repeats an earlier item, which uniqueItems forbids");
            ensure(keys.insert(self.key(item)?), item, reason)?;
        }
        Ok(())
    }
}

fn check_contained<'a>(node: &'a Node, value: &'a Value, contained: usize) -> Checked<'a> {
    for rule in &node.rules {
        if let Rule::Limit(limit, bound) = rule
            && limit.is_of_contains()
        {
            ensure(
                is_count_within(limit, contained, bound),
                value,
                Reason::Rule(rule),
            )?;
        }
    }
    let holds = contained > 0 || node.limit("minContains").is_some();
    ensure(
        holds,
        value,
        Reason::Other("has no item that matches contains"),
    )
}

fn ensure<'a>(holds: bool, value: &'a Value, reason: Reason<'a>) -> Checked<'a> {
    if holds {
        Ok(())
    } else {
        Err(Stop::Misfit(value, reason))
    }
}

fn mark(seen: &mut [bool], index: usize) {
    if let Some(evaluated) = seen.get_mut(index) {
        *evaluated = true;
    }
}

/// The number of members or items.
fn count(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.len(),
        Value::Object(members) => members.len(),
        _ => 0,
    }
}

fn is_within(limit: &Limit, number: &Decimal, bound: &Decimal) -> bool {
    !(limit.exceeds(number, bound) || limit.is_exclusive() && number == bound)
}

fn is_count_within(limit: &Limit, count: usize, bound: &Decimal) -> bool {
    is_within(limit, &Decimal::parse(&count.to_string()), bound)
}

fn has_type(value: &Value, wanted: Type) -> bool {
    match (value, wanted) {
        (Value::Number(text), Type::Integer) => {
            !text.contains(['.', 'e', 'E']) || Decimal::parse(text).is_integer()
        }
        _ => Type::of(value) == wanted,
    }
}
