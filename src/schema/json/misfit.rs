//! Why a value of a record does not fit its schema.

use super::model::{Model, Rule, Type};
use crate::fault::{excerpt, listed};
use crate::value::Value;

/// It becomes text only if it is reported: most misfits just rule out a branch.
#[derive(Clone, Copy)]
pub enum Reason<'a> {
    Rule(&'a Rule),
    Missing(&'a str),
    BadName(&'a str),
    Other(&'static str),
}

impl Reason<'_> {
    /// A sentence without its subject.
    pub fn explained(self, model: &Model, value: &Value) -> String {
        let rule = match self {
            Self::Rule(rule) => rule,
            Self::Missing(name) => {
                return format!("lacks the required property '{}'", excerpt(name));
            }
            Self::BadName(name) => {
                return format!(
                    "has the property '{}', which propertyNames forbids",
                    excerpt(name)
                );
            }
            Self::Other(problem) => return problem.into(),
        };
        match rule {
            Rule::Types(types) => {
                let names: Vec<_> = types.iter().map(|it| it.name()).collect();
                format!(
                    "must be of type {}, not {}",
                    names.join(" or "),
                    Type::of(value).name()
                )
            }
            Rule::Enum(keys) => {
                let keys = listed(keys.iter().map(String::as_str));
                format!("must be one of {}", excerpt(&keys))
            }
            Rule::Const(key) => format!("must be {}", excerpt(key)),
            Rule::Limit(limit, bound) => excerpt(&format!("violates {} {bound}", limit.keyword)),
            Rule::Excluded(bound) => excerpt(&format!("violates the exclusive limit {bound}")),
            Rule::MultipleOf(divisor) => format!("must be a multiple of {divisor}"),
            Rule::Pattern(index) => {
                format!(
                    "must match the pattern {}",
                    excerpt(&model.patterns.sources[*index])
                )
            }
            Rule::Format(format) => format!("must have the format {}", format.name),
            Rule::Combined(kind, _) => format!("matches no branch of {}", kind.keyword()),
            Rule::Not(_) => "matches a schema that 'not' forbids".into(),
            _ => "is not allowed by the schema".into(),
        }
    }
}
