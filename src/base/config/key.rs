//! The declaration of a configuration key.

use std::fmt;

/// Type of a value, with Kafka's name and its number in DescribeConfigs
/// (`DescribeConfigsResponse.ConfigType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Type {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    /// A string that is never shown.
    Password = 9,
}

impl Type {
    /// Name in Kafka's messages.
    pub const fn name(self) -> &'static str {
        match self {
            Type::Boolean => "BOOLEAN",
            Type::String => "STRING",
            Type::Int => "INT",
            Type::Short => "SHORT",
            Type::Long => "LONG",
            Type::Double => "DOUBLE",
            Type::List => "LIST",
            Type::Password => "PASSWORD",
        }
    }
}

/// The unit of a number. Only the file, the environment and the command line accept units; the
/// protocol does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Plain,
    Bytes,
    Millis,
    Minutes,
    Hours,
}

/// Whether a key can be changed at run time (KIP-226). Topic and group keys always can.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    ReadOnly,
    /// For one broker, or as the default of all brokers.
    ClusterWide,
    /// For one broker only.
    PerBroker,
}

/// The valid values of a key, beyond its type.
#[derive(Clone, Copy)]
pub enum Allowed {
    Any,
    /// Integers, including both limits. The upper limit is `i64::MAX` if Kafka has none.
    Between(i64, i64),
    /// Like `Between`, plus one more value.
    BetweenOr(i64, i64, i64),
    /// Real numbers from 0 to 1.
    Ratio,
    /// Real numbers above 0.
    Positive,
    OneOf(&'static [&'static str]),
    /// The rule applies to each element of a list.
    EachOf(&'static [&'static str]),
    /// A key of Kafka for a feature that klamm does not have: the only valid value, and the reason.
    Only(&'static str, &'static str),
    /// A special format: its description, and a function that returns what is invalid.
    Form(&'static str, fn(&str) -> Result<(), String>),
}

/// A broker key that is the default of a topic or group key.
#[derive(Clone, Copy, Debug)]
pub struct Synonym {
    pub name: &'static str,
    /// The number of the topic key's units in one unit of this key: 3,600,000 for hours and
    /// milliseconds.
    pub factor: i64,
}

/// One declared key.
#[derive(Clone, Copy)]
pub struct Key {
    pub name: &'static str,
    pub value_type: Type,
    pub unit: Unit,
    /// Plain text of the default; `None` is Kafka's null.
    pub default: Option<&'static str>,
    pub allowed: Allowed,
    pub update: Update,
    /// Broker keys that are defaults of a topic or group key, most important first.
    pub synonyms: &'static [Synonym],
    doc: &'static str,
    /// Whether the value is a list of paths, which can begin with the home directory.
    pub paths: bool,
    /// Listed without a comment sign in `config/klamm.toml`.
    pub shown: bool,
    /// An example in plain form, for keys whose default is null.
    pub example: &'static str,
    /// The only value with an effect, and the reason. Other values that a released version has
    /// accepted stay valid where they are already set, and are rejected if they are new.
    pub effective_only: Option<(&'static str, &'static str)>,
}

impl Key {
    pub(super) const fn new(
        name: &'static str,
        value_type: Type,
        default: Option<&'static str>,
        doc: &'static str,
    ) -> Self {
        Key {
            name,
            value_type,
            unit: Unit::Plain,
            default,
            allowed: Allowed::Any,
            update: Update::ReadOnly,
            synonyms: &[],
            doc,
            paths: false,
            shown: false,
            example: "",
            effective_only: None,
        }
    }

    pub(super) const fn bytes(mut self) -> Self {
        self.unit = Unit::Bytes;
        self
    }

    pub(super) const fn millis(mut self) -> Self {
        self.unit = Unit::Millis;
        self
    }

    pub(super) const fn minutes(mut self) -> Self {
        self.unit = Unit::Minutes;
        self
    }

    pub(super) const fn hours(mut self) -> Self {
        self.unit = Unit::Hours;
        self
    }

    pub(super) const fn allowed(mut self, allowed: Allowed) -> Self {
        self.allowed = allowed;
        self
    }

    pub(super) const fn at_least(self, min: i64) -> Self {
        self.allowed(Allowed::Between(min, i64::MAX))
    }

    pub(super) const fn between(self, min: i64, max: i64) -> Self {
        self.allowed(Allowed::Between(min, max))
    }

    pub(super) const fn one_of(self, names: &'static [&'static str]) -> Self {
        self.allowed(Allowed::OneOf(names))
    }

    pub(super) const fn each_of(self, names: &'static [&'static str]) -> Self {
        self.allowed(Allowed::EachOf(names))
    }

    pub(super) const fn only(self, value: &'static str, why: &'static str) -> Self {
        self.allowed(Allowed::Only(value, why))
    }

    pub(super) const fn form(
        self,
        looks: &'static str,
        check: fn(&str) -> Result<(), String>,
    ) -> Self {
        self.allowed(Allowed::Form(looks, check))
    }

    pub(super) const fn cluster_wide(mut self) -> Self {
        self.update = Update::ClusterWide;
        self
    }

    pub(super) const fn per_broker(mut self) -> Self {
        self.update = Update::PerBroker;
        self
    }

    pub(super) const fn synonyms(mut self, synonyms: &'static [Synonym]) -> Self {
        self.synonyms = synonyms;
        self
    }

    pub(super) const fn paths(mut self) -> Self {
        self.paths = true;
        self
    }

    pub(super) const fn shown(mut self) -> Self {
        self.shown = true;
        self
    }

    pub(super) const fn example(mut self, example: &'static str) -> Self {
        self.example = example;
        self
    }

    pub(super) const fn effective_only(mut self, value: &'static str, why: &'static str) -> Self {
        self.effective_only = Some((value, why));
        self
    }

    /// What the key does, in a sentence or two.
    pub fn doc(&self) -> &'static str {
        self.doc.trim_start()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.name)
    }
}

/// The valid values as text; empty if the type is sufficient.
impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Allowed::Any => Ok(()),
            Allowed::Between(min, i64::MAX) => write!(f, "at least {min}"),
            Allowed::Between(min, max) => write!(f, "{min} to {max}"),
            Allowed::BetweenOr(min, i64::MAX, or) => write!(f, "at least {min}, or {or}"),
            Allowed::BetweenOr(min, max, or) => write!(f, "{min} to {max}, or {or}"),
            Allowed::Ratio => f.write_str("0 to 1"),
            Allowed::Positive => f.write_str("above 0"),
            Allowed::OneOf(names) => f.write_str(&names.join(", ")),
            Allowed::EachOf(names) => write!(f, "any of {}", names.join(", ")),
            Allowed::Only("", _) => f.write_str("only the empty list"),
            Allowed::Only(value, _) => write!(f, "only {value}"),
            Allowed::Form(looks, _) => f.write_str(looks),
        }
    }
}
