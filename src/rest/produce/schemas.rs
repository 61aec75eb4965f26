//! Finds the schema that a request names for a key or a value, and registers it if it is new.

use serde::Deserialize;

use super::offload;
use super::writer::{Producer, may_write};
use klamm_registry::ParsedVersion;
use klamm_schema::framing::SchemaId;
use klamm_schema::{Format, Schema};
use klamm_web::{Caller, Error};

#[derive(Clone, PartialEq, Eq)]
pub struct Wanted {
    /// `key` or `value`.
    pub part: &'static str,
    pub subject: Option<String>,
    pub strategy: Strategy,
    pub source: Source,
}

#[derive(Clone, PartialEq, Eq)]
pub enum Source {
    Id(i32),
    Text(Format, String),
    /// `None` is the latest.
    Version(Option<i32>),
}

/// How a subject is named.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum Strategy {
    #[default]
    #[serde(rename = "TOPIC_NAME")]
    Topic,
    #[serde(rename = "RECORD_NAME")]
    Record,
    #[serde(rename = "TOPIC_RECORD_NAME")]
    TopicAndRecord,
}

pub struct Found {
    pub subject: String,
    pub version: ParsedVersion,
}

impl Wanted {
    pub async fn find(
        &self,
        producer: &Producer,
        caller: &Caller,
        topic: &str,
    ) -> Result<Found, Error> {
        // A request that cannot write its records must not register their schema.
        may_write(caller, topic)?;
        let off =
            "Payload error. Schemas need the schema registry; set schema.registry.enable=true";
        let registry = producer.registry.as_ref();
        let registry = registry.ok_or_else(|| Error::new(42206, off))?;
        let failed = |error| self.explained(error);
        let subject;
        let version = match &self.source {
            Source::Id(id) => {
                let found = registry.schema(caller, SchemaId::Number(*id), self.subject.as_deref());
                subject = self.subject(topic, Some(&found.await.map_err(failed)?.schema))?;
                registry.version_of(caller, &subject, *id).await
            }
            Source::Text(format, text) => {
                let schema = self.parse_for_name(*format, text).await?;
                subject = self.subject(topic, schema.as_ref())?;
                registry.register(caller, &subject, *format, text).await
            }
            Source::Version(version) => {
                subject = self.subject(topic, None)?;
                registry.version(caller, &subject, *version).await
            }
        };
        let version = version.map_err(failed)?;
        Ok(Found { subject, version })
    }

    /// `None` if the name of the subject does not depend on the schema.
    async fn parse_for_name(&self, format: Format, text: &str) -> Result<Option<Schema>, Error> {
        if self.strategy == Strategy::Topic {
            return Ok(None);
        }
        let text = text.to_owned();
        let parsed = offload::convert(0, true, move || Schema::parse(format, &text, &[])).await?;
        let invalid = |why| self.explained(Error::new(42201, format!("{why}")));
        parsed.map(Some).map_err(invalid)
    }

    fn subject(&self, topic: &str, schema: Option<&Schema>) -> Result<String, Error> {
        let record = || {
            let needs = match schema {
                Some(_) => "a schema with a name: a record, a title or a message",
                None => "schema_id or schema",
            };
            let name = schema.and_then(|it| it.record_names().into_iter().next());
            let part = self.part;
            let message = format!("the subject_name_strategy of the {part} needs {needs}");
            name.ok_or(Error::new(400, message))
        };
        Ok(match (&self.subject, self.strategy) {
            (Some(subject), _) => subject.clone(),
            (None, Strategy::Topic) => format!("{topic}-{}", self.part),
            (None, Strategy::Record) => record()?,
            (None, Strategy::TopicAndRecord) => format!("{topic}-{}", record()?),
        })
    }

    /// The codes of the registry mean other things in the proxy.
    fn explained(&self, error: Error) -> Error {
        let (code, what) = match (error.code, error.status().as_u16()) {
            (42201, _) => (42205, "Invalid schema: "),
            (_, 401 | 403 | 429) => return error,
            (_, 500..) => (50003, ""),
            _ if matches!(self.source, Source::Version(Some(_))) => (400, ""),
            _ => (42207, "Error serializing message. "),
        };
        let (part, why) = (self.part, error.message);
        let message = format!("{what}cannot use the schema of the {part}: {why}");
        Error::new(code, message)
    }
}
