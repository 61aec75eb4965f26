//! An example record with every property. It is a start for a person, and may miss a pattern.

use super::decimal::Decimal;
use super::model::{Combination, Id, Model, Node, ROOT, Rule, Type, find_rule};
use crate::value::Value;
use crate::work::Work;

const STEPS: usize = 100_000;
const DEPTH: usize = 40;
/// Most items or characters that are created to satisfy a minimum.
const REPEATS: f64 = 100.0;

pub fn example(model: &Model) -> Value {
    let mut builder = Builder {
        model,
        work: Work::new(STEPS),
        open: Vec::new(),
    };
    builder.value(ROOT).unwrap_or(Value::Null)
}

struct Builder<'a> {
    model: &'a Model,
    work: Work,
    /// The subschemas in progress.
    open: Vec<Id>,
}

impl Builder<'_> {
    /// `None` if the subschema is `false`, recursive or beyond the limits. The caller then omits it.
    fn value(&mut self, id: Id) -> Option<Value> {
        self.work.spend(10).ok()?;
        let node = &self.model.nodes[id];
        if let Some(sample) = &node.sample {
            self.work.spend(sample.len()).ok()?;
            return Value::parse(sample).ok();
        }
        if self.open.len() == DEPTH || self.open.contains(&id) {
            return None;
        }
        self.open.push(id);
        let value = self.combined(node);
        self.open.pop();
        value
    }

    fn combined(&mut self, node: &Node) -> Option<Value> {
        let mut value = self.typed(node)?;
        for rule in &node.rules {
            match rule {
                Rule::Never => return None,
                Rule::Reference(id) => merge(&mut value, self.value(*id)?),
                Rule::Combined(Combination::All, ids) => {
                    for id in ids {
                        merge(&mut value, self.value(*id)?);
                    }
                }
                Rule::Combined(_, ids) => {
                    self.work.spend(ids.len()).ok()?;
                    // Null shows nothing, so it is the last choice.
                    let model = self.model;
                    let is_null = |id: &&Id| model.nodes[**id].types() == [Type::Null];
                    let others = ids.iter().filter(|id| !is_null(id));
                    let mut branches = others.chain(ids.iter().filter(is_null));
                    merge(&mut value, branches.find_map(|id| self.value(*id))?);
                }
                _ => {}
            }
        }
        Some(value)
    }

    fn typed(&mut self, node: &Node) -> Option<Value> {
        let implied = || node.rules.iter().find_map(Rule::restricted_type);
        let chosen = match node.types() {
            [] => implied(),
            types => types.iter().copied().find(|it| *it != Type::Null),
        };
        Some(match chosen.unwrap_or(Type::Null) {
            Type::Null => Value::Null,
            Type::Boolean => Value::Bool(false),
            Type::Integer => number(node, true),
            Type::Number => number(node, false),
            Type::String => {
                let formatted = find_rule!(node, Rule::Format(it) => it.sample.into());
                Value::String(formatted.unwrap_or_else(|| "x".repeat(least(node, "minLength"))))
            }
            Type::Array => Value::Array(self.items(node)),
            Type::Object => Value::Object(self.members(node)?),
        })
    }

    fn items(&mut self, node: &Node) -> Vec<Value> {
        let Some(array) = node.array() else {
            return Vec::new();
        };
        let repeated = vec![array.every.or(array.contains); least(node, "minItems").max(1)];
        match &array.first {
            Some(first) => first.iter().map_while(|id| self.value(*id)).collect(),
            None => repeated
                .into_iter()
                .map_while(|id| self.value(id?))
                .collect(),
        }
    }

    fn members(&mut self, node: &Node) -> Option<Vec<(String, Value)>> {
        let mut properties = Vec::new();
        for (name, id) in node.object().iter().flat_map(|it| &it.properties) {
            self.work.spend(1 + name.len()).ok()?;
            properties.push((*id, name));
        }
        properties.sort_unstable();
        let member = |(id, name): (Id, &String)| Some((name.clone(), self.value(id)?));
        Some(properties.into_iter().filter_map(member).collect())
    }
}

fn least(node: &Node, keyword: &str) -> usize {
    limit(node, keyword).map_or(0, |it| it.min(REPEATS) as usize)
}

/// A limit with more digits than a float has is ignored.
fn limit(node: &Node, keyword: &str) -> Option<f64> {
    node.limit(keyword)
        .filter(|it| it.digits().len() < 20)
        .map(Decimal::to_f64)
}

/// The permitted number that is nearest to zero.
fn number(node: &Node, is_integer: bool) -> Value {
    let step = node
        .multiple_of()
        .map(Decimal::to_f64)
        .filter(|it| it.is_normal());
    let step = step.unwrap_or(1.0).abs();
    let (above, below) = (
        limit(node, "exclusiveMinimum"),
        limit(node, "exclusiveMaximum"),
    );
    let (least, most) = (limit(node, "minimum"), limit(node, "maximum"));
    let lowest = [
        least.map(|it| (it / step).ceil()),
        above.map(|it| (it / step).floor() + 1.0),
    ];
    let highest = [
        most.map(|it| (it / step).floor()),
        below.map(|it| (it / step).ceil() - 1.0),
    ];
    let lowest = lowest.into_iter().flatten().fold(f64::MIN, f64::max);
    let highest = highest.into_iter().flatten().fold(f64::MAX, f64::min);
    let number = match (least.or(above), most.or(below)) {
        (Some(low), Some(high)) if lowest > highest && !is_integer => low.midpoint(high),
        _ => 0f64.max(lowest).min(highest) * step,
    };
    let number = if number.is_finite() { number } else { 0.0 };
    Value::Number(Decimal::parse(&format!("{number:e}")).to_string())
}

/// Objects are united. Otherwise the later value wins, unless it is null.
fn merge(value: &mut Value, later: Value) {
    match (value, later) {
        (_, Value::Null) => {}
        (Value::Object(members), Value::Object(more)) => {
            for (name, member) in more {
                match members.iter_mut().find(|it| it.0 == name) {
                    Some(existing) => merge(&mut existing.1, member),
                    None => members.push((name, member)),
                }
            }
        }
        (value, later) => *value = later,
    }
}
