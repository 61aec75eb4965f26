//! A loaded schema: a graph of subschemas in which references are resolved and the differences
//! between the drafts are gone.

use std::collections::{BTreeMap, BTreeSet};

use super::decimal::Decimal;
use super::formats::Format;
use super::pattern::Patterns;
use crate::value::Value;

/// An index of [`Model::nodes`].
pub type Id = usize;
pub const ROOT: Id = 0;

#[derive(Default)]
pub struct Model {
    pub nodes: Vec<Node>,
    pub patterns: Patterns,
}

#[derive(Default)]
pub struct Node {
    /// A value must satisfy all of them.
    pub rules: Box<[Rule]>,
    /// A value that the schema itself suggests, as JSON.
    pub sample: Option<Box<str>>,
    pub has_default: bool,
    /// The subschema was written as `true` or `false`.
    pub is_literal: bool,
    /// Kafka Connect has marked the value as bytes.
    pub is_bytes: bool,
}

pub enum Rule {
    Never,
    Types(Vec<Type>),
    /// Values are represented by [`super::text::key`].
    Enum(BTreeSet<String>),
    Const(String),
    Limit(&'static Limit, Decimal),
    /// The `minimum` or `maximum` of draft 4, if a flag makes it exclusive.
    Excluded(Decimal),
    MultipleOf(Decimal),
    Pattern(usize),
    Format(&'static Format),
    Object(Box<Object>),
    Array(Box<Array>),
    Reference(Id),
    Unresolved(String),
    /// Equal branches have the same id.
    Combined(Combination, Vec<Id>),
    Not(Id),
    /// `if`, and then `then` and `else`.
    Conditional(Id, [Option<Id>; 2]),
}

#[derive(Default)]
pub struct Object {
    /// The ids ascend in the order in which the properties were written.
    pub properties: BTreeMap<String, Id>,
    pub patterns: Vec<(usize, Id)>,
    pub additional: Option<Id>,
    pub unevaluated: Option<Id>,
    pub names: Option<Id>,
    pub required: BTreeSet<String>,
    pub dependent_names: BTreeMap<String, BTreeSet<String>>,
    pub dependent_schemas: BTreeMap<String, Id>,
}

#[derive(Default)]
pub struct Array {
    /// The schema of all items.
    pub every: Option<Id>,
    /// The schemas of the first items. `additional` applies only if this is present.
    pub first: Option<Vec<Id>>,
    pub additional: Option<Id>,
    pub unevaluated: Option<Id>,
    pub contains: Option<Id>,
    /// Items that match `contains` count as evaluated, as in draft 2020-12.
    pub contains_evaluates: bool,
    pub unique: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Type {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Combination {
    All,
    Any,
    One,
}

/// A keyword that bounds a number, a length or a count.
pub struct Limit {
    pub keyword: &'static str,
    pub of: Type,
    pub is_upper: bool,
    /// The kinds of conflict if the limit is added, and if it is tightened.
    pub kinds: [&'static str; 2],
}

macro_rules! limits {
    ($($of:ident: $lower:literal $low:literal, $upper:literal $up:literal;)*) => {[$(
        Limit {
            keyword: $lower,
            of: Type::$of,
            is_upper: false,
            kinds: [concat!($low, "_ADDED"), concat!($low, "_INCREASED")],
        },
        Limit {
            keyword: $upper,
            of: Type::$of,
            is_upper: true,
            kinds: [concat!($up, "_ADDED"), concat!($up, "_DECREASED")],
        },
    )*]};
}

pub static LIMITS: [Limit; 12] = limits! {
    Number: "minimum" "MINIMUM", "maximum" "MAXIMUM";
    Number: "exclusiveMinimum" "EXCLUSIVE_MINIMUM", "exclusiveMaximum" "EXCLUSIVE_MAXIMUM";
    String: "minLength" "MIN_LENGTH", "maxLength" "MAX_LENGTH";
    Object: "minProperties" "MIN_PROPERTIES", "maxProperties" "MAX_PROPERTIES";
    Array: "minItems" "MIN_ITEMS", "maxItems" "MAX_ITEMS";
    Array: "minContains" "MIN_CONTAINS", "maxContains" "MAX_CONTAINS";
};

impl Limit {
    pub fn is_exclusive(&self) -> bool {
        self.keyword.starts_with("exclusive")
    }

    /// It counts the items that match `contains`.
    pub fn is_of_contains(&self) -> bool {
        self.keyword.ends_with("Contains")
    }

    pub fn exceeds(&self, value: &Decimal, bound: &Decimal) -> bool {
        let order = value.compare(bound);
        if self.is_upper {
            order.is_gt()
        } else {
            order.is_lt()
        }
    }
}

/// The first rule of a node that matches a pattern.
macro_rules! find_rule {
    ($node:expr, $pattern:pat $(if $guard:expr)? => $result:expr) => {
        $node.rules.iter().find_map(|rule| match rule {
            $pattern $(if $guard)? => Some($result),
            _ => None,
        })
    };
}
pub(super) use find_rule;

impl Node {
    pub fn types(&self) -> &[Type] {
        find_rule!(self, Rule::Types(types) => &types[..]).unwrap_or_default()
    }

    pub fn object(&self) -> Option<&Object> {
        find_rule!(self, Rule::Object(object) => &**object)
    }

    pub fn array(&self) -> Option<&Array> {
        find_rule!(self, Rule::Array(array) => &**array)
    }

    pub fn limit(&self, keyword: &str) -> Option<&Decimal> {
        find_rule!(self, Rule::Limit(limit, bound) if limit.keyword == keyword => bound)
    }

    pub fn multiple_of(&self) -> Option<&Decimal> {
        find_rule!(self, Rule::MultipleOf(divisor) => divisor)
    }
}

impl Rule {
    /// The type of the values that the rule restricts, if it ignores all others.
    pub fn restricted_type(&self) -> Option<Type> {
        match self {
            Self::Limit(limit, _) => Some(limit.of),
            Self::Excluded(_) | Self::MultipleOf(_) => Some(Type::Number),
            Self::Pattern(_) | Self::Format(_) => Some(Type::String),
            Self::Object(_) => Some(Type::Object),
            Self::Array(_) => Some(Type::Array),
            _ => None,
        }
    }
}

impl Type {
    const NAMES: [(Self, &str); 7] = [
        (Self::Null, "null"),
        (Self::Boolean, "boolean"),
        (Self::Integer, "integer"),
        (Self::Number, "number"),
        (Self::String, "string"),
        (Self::Array, "array"),
        (Self::Object, "object"),
    ];

    pub fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(_) => Self::Boolean,
            Value::Number(_) => Self::Number,
            Value::String(_) => Self::String,
            Value::Array(_) => Self::Array,
            Value::Object(_) => Self::Object,
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|it| it.1 == name).map(|it| it.0)
    }

    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize].1
    }

    /// Integers share the keywords of numbers.
    pub fn family(self) -> Self {
        if self == Self::Integer {
            Self::Number
        } else {
            self
        }
    }
}

impl Combination {
    pub fn keyword(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}
