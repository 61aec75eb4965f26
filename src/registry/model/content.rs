//! A schema as the registry stores it, and its place in a subject.

use std::sync::{Arc, OnceLock};

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::contract::{Metadata, RuleSet, or_empty};
use super::names;
use klamm_base::ids::TimestampMs;
use klamm_schema::Format;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Reference {
    #[serde(deserialize_with = "or_empty")]
    pub name: String,
    #[serde(deserialize_with = "or_empty")]
    pub subject: String,
    #[serde(deserialize_with = "or_empty")]
    pub version: i32,
}

/// Everything that an id stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definition {
    pub format: Format,
    pub text: Arc<str>,
    pub references: Vec<Reference>,
    pub metadata: Option<Metadata>,
    pub rules: Option<RuleSet>,
}

/// All versions with equal definitions share one.
#[derive(Debug)]
pub struct Content {
    pub definition: Definition,
    pub guid: Uuid,
    /// Digests of the texts that mean this schema; computed when a lookup first needs them.
    pub spellings: OnceLock<Spellings>,
}

/// Another registry may have stored a schema in a text that is not canonical here.
#[derive(Debug)]
pub struct Spellings {
    pub canonical: Uuid,
    /// [`klamm_schema::Schema::unordered`], if the members of its JSON are sorted, as Karapace stores them.
    pub unordered: Option<Uuid>,
    /// See [`klamm_schema::Schema::outline_if_bare`].
    pub outline: Option<Uuid>,
    /// With the referenced types written out, as Avro's deserializers look it up.
    pub resolved: Option<Uuid>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub subject: Arc<str>,
    pub number: i32,
    pub id: i32,
    pub content: Arc<Content>,
    /// Soft-deleted.
    pub is_deleted: bool,
    /// Whether klamm has normalized its text. Confluent's registry can lose values when it does, and Karapace sorts
    /// JSON although no client has asked for it.
    pub is_exact: bool,
    /// Of its record.
    pub timestamp: TimestampMs,
}

impl Content {
    pub fn new(definition: Definition) -> Arc<Self> {
        let mut md5 = Md5::new_with_prefix(definition.text.as_bytes());
        for reference in &definition.references {
            md5.update(reference.name.as_bytes());
            md5.update(reference.subject.as_bytes());
            md5.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = &definition.metadata {
            md5.update([1]);
            metadata.hash(&mut |part| md5.update(part));
        }
        if let Some(rules) = &definition.rules {
            md5.update([1]);
            rules.hash(&mut |part| md5.update(part));
        }
        Arc::new(Self {
            definition,
            guid: Uuid::from_bytes(md5.finalize().into()),
            spellings: OnceLock::new(),
        })
    }
}

pub fn digest(text: &str) -> Uuid {
    Uuid::from_bytes(Md5::digest(text).into())
}

/// Equal guids are not enough: they ignore the format, and MD5 has collisions.
impl PartialEq for Content {
    fn eq(&self, other: &Self) -> bool {
        self.guid == other.guid && self.definition == other.definition
    }
}

impl Eq for Content {}

impl Definition {
    /// Whether `text` differs only in whitespace, or in the order of JSON members. A registry that has taken over the
    /// topic of another one writes the same id in its own way.
    pub fn is_reprinted_as(&self, text: &str) -> bool {
        let texts = [&*self.text, text];
        if self.format == Format::Protobuf {
            let [own, other] = texts.map(|it| it.chars().filter(|it| !it.is_whitespace()));
            return own.eq(other);
        }
        let [own, other] = texts.map(|it| serde_json::from_str::<serde_json::Value>(it).ok());
        own.is_some() && own == other
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        Some(self.metadata.as_ref()?.properties.get(name)?)
    }
}

impl Reference {
    /// The qualified name of the subject, for a reference in a schema of `parent`.
    pub fn subject_in(&self, parent: &str) -> String {
        names::qualified(names::context_of(parent), &self.subject)
    }
}

impl Version {
    pub fn context(&self) -> &str {
        names::context_of(&self.subject)
    }

    pub fn definition(&self) -> &Definition {
        &self.content.definition
    }

    pub fn soft_deleted(&self) -> Self {
        Self {
            is_deleted: true,
            ..self.clone()
        }
    }
}
