//! What a schema registry stores, in the JSON of its API. Pure.

use std::fmt;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use klamm_schema::Format;

/// All that makes up a schema.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Definition {
    #[serde(
        rename = "schemaType",
        default,
        deserialize_with = "read_format",
        serialize_with = "write_format"
    )]
    pub format: Format,
    #[serde(rename = "schema")]
    pub text: String,
    #[serde(default)]
    pub references: Vec<Reference>,
    #[serde(flatten)]
    pub contract: Contract,
}

/// The parts of a data contract besides the schema. Rules can encrypt fields, so records depend on them.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Contract {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<serde_json::Value>,
    #[serde(rename = "ruleSet", default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<serde_json::Value>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct Reference {
    /// How the schema calls the other one: a full name, a `$ref`, or the path of an import.
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// An imported file that a registration would add to its subject first. References to it have the version
/// [`Pending::VERSION`].
#[derive(Serialize)]
pub struct Pending {
    pub subject: String,
    #[serde(flatten)]
    pub definition: Definition,
    /// For messages.
    #[serde(skip)]
    pub file: String,
}

impl Pending {
    /// For a registry, this is the latest version.
    pub const VERSION: i32 = -1;
}

/// A version of a subject.
#[derive(Deserialize)]
pub struct Stored {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    /// Older registries do not report it.
    #[serde(default)]
    pub deleted: bool,
    #[serde(flatten)]
    pub definition: Definition,
}

/// The result of a registration.
#[derive(Deserialize)]
pub struct Registered {
    pub id: i32,
    /// Older registries do not report it.
    pub version: Option<i32>,
}

/// The result of a compatibility check.
#[derive(Default, Deserialize)]
pub struct Verdict {
    pub is_compatible: bool,
    #[serde(default)]
    pub messages: Vec<String>,
    /// Whether the registry has tried the whole registration. Others only compare schemas.
    #[serde(default, rename = "dryRun")]
    pub is_dry_run: bool,
    /// The position of the pending import that the messages are about.
    #[serde(rename = "refusedImport")]
    pub refused_import: Option<usize>,
    /// About changes that the registry accepts, but that change the meaning of records.
    #[serde(default)]
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Version {
    #[default]
    Latest,
    Number(i32),
}

impl FromStr for Version {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Self::Number(number)),
            _ if text == "latest" => Ok(Self::Latest),
            _ => Err("expected a version: a number from 1 on, or latest"),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Number(number) => number.fmt(f),
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}@", self.name, self.subject)?;
        match self.version {
            Pending::VERSION => f.write_str("new"),
            number => number.fmt(f),
        }
    }
}

/// A subject that `parent` refers to is in the context of `parent`, unless it names its own.
pub fn in_context_of(parent: &str, subject: &str) -> String {
    let context = parent.strip_prefix(":.").and_then(|it| it.split_once(':'));
    match context.filter(|_| !subject.starts_with(":.")) {
        Some((context, _)) => format!(":.{context}:{subject}"),
        None => subject.to_owned(),
    }
}

/// A subject of the context that a user has named, with or without the dot.
pub fn in_context(context: Option<&str>, subject: String) -> String {
    match context {
        Some(name) => format!(":.{}:{subject}", name.trim_start_matches('.')),
        None => subject,
    }
}

fn read_format<'de, D: Deserializer<'de>>(input: D) -> Result<Format, D::Error> {
    let name = Option::<String>::deserialize(input)?;
    name.map_or(Ok(Format::Avro), |name| {
        Format::from_name(&name).ok_or_else(|| Error::custom(format!("unknown schemaType {name}")))
    })
}

fn write_format<S: Serializer>(format: &Format, output: S) -> Result<S::Ok, S::Error> {
    output.serialize_str(format.name())
}

/// A reference as people write it: `NAME=SUBJECT` or `NAME=SUBJECT@VERSION`.
#[derive(Clone, Debug)]
pub struct Named {
    pub name: String,
    pub subject: String,
    pub version: Version,
}

impl FromStr for Named {
    type Err = &'static str;

    /// A `$ref` can contain `=`, and a subject can contain `@`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, rest) = text.rsplit_once('=').unwrap_or_default();
        let with_version = rest.rsplit_once('@');
        let with_version = with_version.and_then(|(subject, it)| Some((subject, it.parse().ok()?)));
        let (subject, version) = with_version.unwrap_or((rest, Version::Latest));
        if name.is_empty() || subject.is_empty() {
            return Err("expected NAME=SUBJECT or NAME=SUBJECT@VERSION");
        }
        Ok(Named {
            name: name.to_owned(),
            subject: subject.to_owned(),
            version,
        })
    }
}
