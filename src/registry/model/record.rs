//! The records of the registry's topic, in the format of Confluent's registry.
//!
//! Compaction compares keys by their bytes, so their fields have a fixed order and no spaces.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::content::{Content, Definition, Reference, Version};
use super::contract::{Metadata, RuleSet, or_empty};
use super::settings::{Config, Mode};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_schema::Format;

const TENANT: &str = "default";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Registers or soft-deletes a version.
    Version(Version),
    /// Deletes a version of a subject permanently.
    Tombstone(Arc<str>, i32),
    /// Soft-deletes the versions of a subject up to this one.
    DeleteSubject(String, i32),
    /// Forgets the soft-deleted versions in a scope. klamm writes tombstones instead, because they
    /// let compaction remove the schemas.
    ClearSubject(String),
    Config(String, Option<Box<Config>>),
    Mode(String, Option<Mode>),
    /// Whether a context is listed.
    Context(String, bool),
    /// The highest id of a context, which must outlast its schema. The key type is `NOOP`, so other
    /// registries skip the record. A further field keeps their own `NOOP`s from replacing it.
    HighestId(String, i32),
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Key {
    keytype: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    #[serde(default)]
    magic: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    highest_id_of: Option<String>,
    /// Only from Redpanda: the offset that the writer has expected.
    #[serde(skip_serializing_if = "Option::is_none")]
    seq: Option<Offset>,
}

/// The fields of all values but those of `CONFIG`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Value {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<String>,
    #[serde(deserialize_with = "or_empty", skip_serializing_if = "Vec::is_empty")]
    references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<RuleSet>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    /// Other registries ignore it.
    #[serde(skip_serializing_if = "Option::is_none")]
    exact: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
}

#[derive(Serialize)]
struct ConfigValue<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(flatten)]
    config: &'a Config,
}

impl Record {
    /// The key and the value.
    pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        let key = self.key();
        let mut value = Value {
            subject: key.subject.clone(),
            version: key.version,
            tenant: key.tenant.clone(),
            context: key.context.clone(),
            ..Value::default()
        };
        match self {
            Self::Tombstone(..)
            | Self::Config(_, None)
            | Self::Mode(_, None)
            | Self::Context(_, false) => return (json(&key), None),
            Self::Config(_, Some(config)) => {
                let subject = value.subject;
                return (json(&key), Some(json(&ConfigValue { subject, config })));
            }
            Self::Version(version) => {
                let definition = version.definition().clone();
                value.id = Some(version.id);
                value.exact = version.is_exact.then_some(true);
                value.schema_type = Some(definition.format.name().into());
                value.references = definition.references;
                (value.metadata, value.rule_set) = (definition.metadata, definition.rules);
                (value.schema, value.deleted) = (Some(definition.text), Some(version.is_deleted));
            }
            Self::DeleteSubject(_, last) => value.version = Some(*last),
            Self::Mode(_, Some(mode)) => value.mode = Some(mode.name().into()),
            Self::HighestId(_, id) => value.id = Some(*id),
            Self::ClearSubject(_) | Self::Context(_, true) => {}
        }
        (json(&key), Some(json(&value)))
    }

    pub fn encoded_key(&self) -> Vec<u8> {
        json(&self.key())
    }

    fn key(&self) -> Key {
        let mut key = Key::default();
        let (keytype, subject) = match self {
            Self::Version(Version {
                subject, number, ..
            })
            | Self::Tombstone(subject, number) => {
                (key.version, key.magic) = (Some(*number), 1);
                ("SCHEMA", &**subject)
            }
            Self::DeleteSubject(subject, _) => ("DELETE_SUBJECT", &**subject),
            Self::ClearSubject(scope) => ("CLEAR_SUBJECT", &**scope),
            Self::Config(scope, _) => ("CONFIG", &**scope),
            Self::Mode(scope, _) => ("MODE", &**scope),
            Self::Context(context, _) => {
                (key.tenant, key.context) = (Some(TENANT.into()), Some(context.clone()));
                ("CONTEXT", "")
            }
            Self::HighestId(context, _) => {
                key.highest_id_of = Some(context.clone());
                ("NOOP", "")
            }
        };
        key.keytype = keytype.into();
        key.subject = (!subject.is_empty()).then(|| subject.into());
        key
    }

    /// `None` for a record without an effect. The error says why a record is unusable.
    pub fn decode(
        key: &[u8],
        value: Option<&[u8]>,
        timestamp: TimestampMs,
    ) -> Result<Option<Self>, String> {
        let key: Key = parse(key)?;
        let subject = key.subject.unwrap_or_default();
        if key.keytype == "CONFIG" {
            let config = value.map(parse).transpose()?;
            return Ok(Some(Self::Config(subject, config.map(Box::new))));
        }
        let value: Option<Value> = value.map(parse).transpose()?;
        let number = key.version.filter(|number| *number > 0);
        Ok(Some(match (key.keytype.as_str(), value) {
            ("SCHEMA", None) => Self::Tombstone(subject.into(), needed(number, "version")?),
            ("SCHEMA", Some(value)) => Self::Version(value.into_version(
                &subject,
                needed(number, "version")?,
                timestamp,
            )?),
            ("DELETE_SUBJECT", Some(it)) => {
                // Redpanda deletes all versions.
                let last = key.seq.map(|_| i32::MAX).or(it.version);
                Self::DeleteSubject(subject, needed(last, "version")?)
            }
            ("CLEAR_SUBJECT", Some(_)) => Self::ClearSubject(subject),
            ("MODE", None) => Self::Mode(subject, None),
            ("MODE", Some(it)) => {
                let mode = it.mode.as_deref().and_then(Mode::from_name);
                Self::Mode(subject, Some(needed(mode, "mode")?))
            }
            ("CONTEXT", it) => Self::Context(needed(key.context, "context")?, it.is_some()),
            ("NOOP", Some(it)) if key.highest_id_of.is_some() => {
                Self::HighestId(key.highest_id_of.unwrap_or_default(), needed(it.id, "id")?)
            }
            ("NOOP" | "DELETE_SUBJECT" | "CLEAR_SUBJECT", _) => return Ok(None),
            (other, _) => return Err(format!("the key type {other:.40?} is unknown")),
        }))
    }
}

impl Value {
    fn into_version(
        self,
        subject: &str,
        number: i32,
        timestamp: TimestampMs,
    ) -> Result<Version, String> {
        let format = self.schema_type.as_deref();
        let format = format.map_or(Some(Format::Avro), Format::from_name);
        Ok(Version {
            subject: subject.into(),
            number,
            id: needed(self.id.filter(|id| *id >= 0), "id")?,
            content: Content::new(Definition {
                format: needed(format, "schemaType")?,
                text: needed(self.schema, "schema")?,
                references: self.references,
                metadata: self.metadata,
                rules: self.rule_set,
            }),
            is_deleted: self.deleted.unwrap_or_default(),
            is_exact: self.exact.unwrap_or_default(),
            timestamp,
        })
    }
}

/// Redpanda's registry ignores a value if another writer has taken its offset. A lower offset than expected is no
/// race: the topic was copied without the gaps of compaction.
pub fn has_lost_race(key: &[u8], offset: Offset) -> bool {
    parse::<Key>(key).is_ok_and(|key| key.seq.is_some_and(|seq| seq < offset))
}

/// The subject and the id in a value that is otherwise unusable.
pub fn id_in(value: &[u8]) -> Option<(String, i32)> {
    let value: serde_json::Value = parse(value).ok()?;
    let id = value["id"].as_i64()?.try_into().ok()?;
    Some((value["subject"].as_str()?.into(), id))
}

fn needed<T>(value: Option<T>, field: &str) -> Result<T, String> {
    value.ok_or_else(|| format!("the field {field} is missing or invalid"))
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("unexpected JSON: {error}"))
}

pub fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all keys are strings")
}
