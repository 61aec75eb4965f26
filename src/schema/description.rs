//! The words that all formats share.

use std::fmt;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Format {
    #[default]
    Avro,
    Json,
    Protobuf,
}

impl Format {
    /// The value of `schemaType`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Avro, Self::Json, Self::Protobuf];
        all.into_iter().find(|format| format.name() == name)
    }
}

/// A schema that another one refers to.
#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    /// The name in the reference: a full name of Avro, the value of a `$ref`, or the path of an import.
    pub name: &'a str,
    pub text: &'a str,
}

/// `compatibilityPolicy`. It matters for JSON Schema only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Strict,
    /// Optional properties may be added to open objects.
    Lenient,
}

/// How a record of Avro is written as JSON. The other formats have one spelling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spelling {
    /// Avro's own JSON encoding, in which a union names its branch: `{"n":{"int":5}}`.
    Avro,
    /// What people expect: `{"n":5}`. Avro's own spelling of a union is accepted, too.
    Plain,
    /// Like `Plain`, but a decimal is a number. For tables, which keep the digits of a number.
    Tabular,
}

/// Why a text is not a schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

/// Why a record does not fit its schema. It names the field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Mismatch(pub String);

/// A reason why a reader cannot read what a writer wrote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// Confluent's name for this kind, such as `READER_FIELD_MISSING_DEFAULT_VALUE`. People search for it.
    pub kind: &'static str,
    /// What is wrong, and where. `{reader}` and `{writer}` stand for the two schemas.
    pub problem: String,
    /// How to mend it, with the same placeholders.
    pub advice: String,
}

impl Conflict {
    pub(crate) fn of_formats(reader: Format, writer: Format) -> Self {
        Self {
            kind: "SCHEMA_TYPE_CHANGED",
            problem: format!(
                "Incompatible because of different schema type: the {{reader}} schema is {reader}, the {{writer}} schema is {writer}"
            ),
            advice: "Use another subject, or the compatibility level NONE for this change".into(),
        }
    }

    /// The problem and the advice. The names of the schemas are `new` and `old`, in either order.
    pub fn explained(&self, reader: &str, writer: &str) -> (String, String) {
        let named = |text: &str| text.replace("{reader}", reader).replace("{writer}", writer);
        (named(&self.problem), named(&self.advice))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
