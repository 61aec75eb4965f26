//! A parsed schema: a table of types that refer to each other by their position.

use std::collections::HashMap;
use std::ops::Index;

use super::logical::Logical;
use crate::fault::listed;
use crate::value::Value;

/// A position in [`Types::all`]. A named type has one, however often it is used.
pub type Id = usize;
/// The attributes that Avro does not define, and those of logical types.
pub type Properties = Vec<(String, Value)>;

pub struct Types {
    pub all: Vec<Type>,
    pub root: Id,
    /// The top-level types of the references.
    pub imported: Vec<Id>,
}

impl Types {
    /// Sets [`Branch::bare`], which needs the definitions of all branches.
    pub fn new(mut all: Vec<Type>, root: Id, imported: Vec<Id>) -> Self {
        for id in 0..all.len() {
            let mut kind = std::mem::take(&mut all[id].kind);
            if let Kind::Union(union) = &mut kind {
                union.mark_bare(&all);
            }
            all[id].kind = kind;
        }
        Self {
            all,
            root,
            imported,
        }
    }

    /// For messages: `[null, string]`.
    pub fn branches(&self, union: &Union) -> String {
        let labels = union.branches.iter().map(|it| self[it.id].label());
        format!("[{}]", listed(labels))
    }
}

impl Index<Id> for Types {
    type Output = Type;

    fn index(&self, id: Id) -> &Type {
        &self.all[id]
    }
}

#[derive(Default)]
pub struct Type {
    pub kind: Kind,
    /// Set for a record, an enum and a fixed.
    pub named: Option<Box<Named>>,
    pub properties: Properties,
    pub logical: Option<Logical>,
}

#[derive(Default)]
pub enum Kind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Box<Union>),
    Record(Box<Record>),
    Enum(Box<Enum>),
    Fixed(usize),
}

pub struct Named {
    pub name: Name,
    pub doc: Option<String>,
    pub aliases: Vec<Name>,
}

/// A full name: the namespace, if any, a dot and the simple name.
#[derive(Clone)]
pub struct Name(pub String);

pub struct Record {
    pub fields: Vec<Field>,
    pub positions: HashMap<String, usize>,
    /// Declared with the type `error`, as in Avro's protocols.
    pub is_error: bool,
}

pub struct Field {
    pub name: String,
    pub id: Id,
    pub doc: Option<String>,
    pub default: Option<Value>,
    /// `None` is ascending.
    pub order: Option<&'static str>,
    pub aliases: Vec<String>,
    pub properties: Properties,
}

pub struct Enum {
    pub symbols: Vec<String>,
    pub positions: HashMap<String, usize>,
    pub default: Option<String>,
}

pub struct Union {
    pub branches: Vec<Branch>,
    /// By [`Type::label`].
    pub positions: HashMap<String, usize>,
}

pub struct Branch {
    pub id: Id,
    /// The plain spelling need not name this branch: the shape of a value selects it.
    pub bare: bool,
}

/// The kind of a JSON value.
#[derive(Clone, Copy, PartialEq)]
pub enum Shape {
    Null,
    Boolean,
    Integer,
    Fraction,
    String,
    Array,
    Object,
}

impl Name {
    pub fn simple(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |(_, name)| name)
    }

    /// Empty for a name without a namespace.
    pub fn space(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |(space, _)| space)
    }
}

impl Kind {
    pub fn primitive(word: &str) -> Option<Self> {
        Some(match word {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }

    pub fn word(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
            Self::Enum(_) => "enum",
            Self::Fixed(_) => "fixed",
        }
    }
}

impl Type {
    /// Whether its text has one character for each byte. That would store `é` as one byte, which is not UTF-8.
    pub fn is_raw_bytes(&self) -> bool {
        matches!(self.kind, Kind::Bytes | Kind::Fixed(_))
            && !self.logical.is_some_and(|it| it.has_text())
    }

    /// The name of this type as a branch of a union.
    pub fn label(&self) -> &str {
        self.named
            .as_ref()
            .map_or(self.kind.word(), |it| &it.name.0)
    }

    /// For messages: `int`, `record shop.Order`.
    pub fn described(&self) -> String {
        match &self.named {
            Some(named) => format!("{} {}", self.kind.word(), named.name.0),
            None => self.kind.word().into(),
        }
    }

    /// The shape of ordinary values in the plain spelling. A union has none.
    pub fn shape(&self) -> Option<Shape> {
        Some(match self.kind {
            _ if self.logical.is_some_and(Logical::has_text) => Shape::String,
            Kind::Null => Shape::Null,
            Kind::Boolean => Shape::Boolean,
            Kind::Int | Kind::Long => Shape::Integer,
            Kind::Float | Kind::Double => Shape::Fraction,
            Kind::Bytes | Kind::String | Kind::Enum(_) | Kind::Fixed(_) => Shape::String,
            Kind::Array(_) => Shape::Array,
            Kind::Map(_) | Kind::Record(_) => Shape::Object,
            Kind::Union(_) => return None,
        })
    }
}

impl Record {
    /// The work of [`Self::values`], for callers that limit their steps.
    pub fn cost(&self, members: &[(String, Value)]) -> usize {
        let keys = members.iter().map(|(key, _)| 1 + key.len() / 32);
        self.fields.len() + keys.sum::<usize>()
    }

    /// The value for each field among the members of an object.
    pub fn values<'a>(&self, members: &'a [(String, Value)]) -> Vec<Option<&'a Value>> {
        let mut values = vec![None; self.fields.len()];
        for (at, (key, value)) in members.iter().enumerate() {
            let in_order = self.fields.get(at).filter(|field| field.name == *key);
            let position = in_order.map(|_| at);
            if let Some(position) = position.or_else(|| self.positions.get(key).copied()) {
                values[position] = Some(value);
            }
        }
        values
    }
}

impl Union {
    /// The first branch of each shape is bare. If several are objects, all of them are named, because
    /// the name is what tells events of different types apart. Bytes are named if there is a string.
    fn mark_bare(&mut self, types: &[Type]) {
        let is_object = |it: &&Branch| types[it.id].shape() == Some(Shape::Object);
        let mut taken = Vec::new();
        if self.branches.iter().filter(is_object).count() > 1 {
            taken.push(Some(Shape::Object));
        }
        let has_string = self.positions.contains_key("string");
        for branch in &mut self.branches {
            let it = &types[branch.id];
            let looks_named = matches!(&it.kind, Kind::Record(record)
                if matches!(&record.fields[..], [only] if self.positions.contains_key(&only.name)));
            let is_taken = taken.contains(&it.shape()) || (has_string && it.is_raw_bytes());
            branch.bare = !looks_named && !is_taken;
            taken.extend(branch.bare.then(|| it.shape()));
        }
    }
}

impl Shape {
    pub fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(_) => Self::Boolean,
            Value::Number(text) if text.contains(['.', 'e', 'E']) => Self::Fraction,
            Value::Number(_) => Self::Integer,
            Value::String(_) => Self::String,
            Value::Array(_) => Self::Array,
            Value::Object(_) => Self::Object,
        }
    }
}
