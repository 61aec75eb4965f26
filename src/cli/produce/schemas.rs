//! The options that choose the schemas of keys and values.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use tokio::time::timeout;

use crate::connect::{Connect, RegistryOptions};
use crate::error::{CliError, Result};
use crate::files;
use crate::output::note;
use crate::schema::file::FileOptions;
use crate::schema::lookup::{self, PartName};
use klamm_base::visible::escaped;
use klamm_client::input::encoder::{Encoder, Encoding};
use klamm_client::input::lookup::Lookup;
use klamm_client::registry::{Part, Registry, Version};
use klamm_schema::Format;
use klamm_schema::framing::SchemaId;

#[derive(Args)]
#[command(next_help_heading = "Schemas")]
pub struct Schemas {
    /// Read JSON, and encode it with the latest schema of the subject TOPIC-value or TOPIC-key. Each of
    /// the following options implies this for its part [default: value]
    #[arg(long, value_enum, value_name = "PARTS", value_delimiter = ',', num_args = 0..=1, require_equals = true, default_missing_value = "value")]
    encode: Vec<PartName>,
    /// With --input json, write decoded keys or values as JSON, instead of encoding them with the schema that
    /// their line specifies [default: key,value]
    #[arg(long, value_enum, value_name = "PARTS", value_delimiter = ',', num_args = 0..=1, require_equals = true, default_missing_values = ["key", "value"])]
    no_encode: Vec<PartName>,
    /// Subject of the values
    #[arg(long, value_name = "SUBJECT", value_parser = lookup::subject)]
    value_subject: Option<String>,
    /// Version of that subject
    #[arg(long, value_name = "VERSION", group = "of_values")]
    value_version: Option<Version>,
    /// Id of the schema of the values
    #[arg(long, value_name = "ID", group = "of_values")]
    value_schema_id: Option<i32>,
    /// File with the schema of the values; it is registered if the subject lacks it
    #[arg(long, value_name = "FILE", value_parser = files::path(), group = "of_values")]
    value_schema: Option<PathBuf>,
    /// Protobuf message of the values [default: the first one]
    #[arg(long, value_name = "NAME")]
    value_message: Option<String>,
    /// Subject of the keys
    #[arg(long, value_name = "SUBJECT", value_parser = lookup::subject)]
    key_subject: Option<String>,
    /// Version of that subject
    #[arg(long, value_name = "VERSION", group = "of_keys")]
    key_version: Option<Version>,
    /// Id of the schema of the keys
    #[arg(long, value_name = "ID", group = "of_keys")]
    key_schema_id: Option<i32>,
    /// File with the schema of the keys; it is registered if the subject lacks it
    #[arg(long, value_name = "FILE", value_parser = files::path(), group = "of_keys")]
    key_schema: Option<PathBuf>,
    /// Protobuf message of the keys [default: the first one]
    #[arg(long, value_name = "NAME")]
    key_message: Option<String>,
    #[command(flatten)]
    registry: RegistryOptions,
}

/// The options for the keys, or those for the values.
#[derive(Default, PartialEq)]
struct Chosen {
    subject: Option<String>,
    version: Option<Version>,
    id: Option<i32>,
    file: Option<PathBuf>,
    message: Option<String>,
}

impl Schemas {
    fn encodes(&self, part: Part) -> bool {
        self.encode.iter().any(|it| it.part() == part) || self.chosen(part) != Chosen::default()
    }

    /// Fetches the schemas of the options. Those that JSON objects name are looked up later. Without any
    /// schema, no registry is needed.
    pub async fn open(
        &self,
        connect: &Connect,
        topic: &str,
        is_json: bool,
    ) -> Result<(Encoder, Option<Lookup>)> {
        let mut encoder = Encoder::default();
        for part in self.no_encode.iter().map(|it| it.part()) {
            if self.encodes(part) {
                return Err(CliError::Usage(format!(
                    "--no-encode includes the {part}s, but another option chooses their schema; name only the other part, as in --no-encode=PART"
                )));
            }
            encoder.never_encode(part);
        }
        if !is_json && !Part::BOTH.into_iter().any(|part| self.encodes(part)) {
            return Ok((encoder, None));
        }
        let registry = connect.registry(&self.registry)?;
        for part in Part::BOTH.into_iter().filter(|part| self.encodes(*part)) {
            let encoding = self.chosen(part).encoding(&registry, part, topic).await?;
            encoder.set(part, encoding);
        }
        Ok((encoder, is_json.then(|| Lookup::new(registry, topic))))
    }

    /// For a person who may not know that the topic has a schema. Kafka has no registry, so errors are normal.
    pub async fn mention_encode(&self, connect: &Connect, topic: &str) -> Result {
        const TIMEOUT: Duration = Duration::from_millis(500);
        let subject = Part::Value.subject(topic);
        if !self.encodes(Part::Value)
            && let Ok(registry) = connect.registry(&self.registry)
            && let Ok(Ok(subjects)) = timeout(TIMEOUT, registry.subjects_with(&subject)).await
            && subjects.contains(&subject)
        {
            note(format!(
                "warning: {topic} has the schema {subject}, but the values are written as they are; --encode converts JSON to that schema"
            ));
        }
        Ok(())
    }

    fn chosen(&self, part: Part) -> Chosen {
        match part {
            Part::Key => Chosen {
                subject: self.key_subject.clone(),
                version: self.key_version,
                id: self.key_schema_id,
                file: self.key_schema.clone(),
                message: self.key_message.clone(),
            },
            Part::Value => Chosen {
                subject: self.value_subject.clone(),
                version: self.value_version,
                id: self.value_schema_id,
                file: self.value_schema.clone(),
                message: self.value_message.clone(),
            },
        }
    }
}

impl Chosen {
    async fn encoding(self, registry: &Registry, part: Part, topic: &str) -> Result<Encoding> {
        let subject = self.subject.unwrap_or_else(|| part.subject(topic));
        let (id, (definition, subject)) = if let Some(id) = self.id {
            (id, registry.schema(SchemaId::Number(id), &subject).await?)
        } else if let Some(path) = &self.file {
            let options = FileOptions::default();
            let file = options.load(registry, &subject, path, true).await?;
            let entry = file.register(registry, &subject, false).await?;
            if entry.is_new {
                note(escaped(&entry.sentence(&file.name, &subject)));
            }
            // The registry may have normalized it, and readers use that text.
            let stored = registry.schema(SchemaId::Number(entry.id), &subject);
            (entry.id, stored.await?)
        } else {
            let version = self.version.unwrap_or_default();
            let stored = lookup::existing(registry, &subject, version).await?;
            if stored.deleted {
                let deleted = format!("version {version} of subject {subject} was deleted");
                return Err(CliError::failed(deleted));
            }
            (stored.id, (stored.definition, stored.subject))
        };
        if self.message.is_some() && definition.format != Format::Protobuf {
            return Err(CliError::Usage(format!(
                "--{part}-message is only for Protobuf, but schema {id} is {}",
                definition.format
            )));
        }
        Ok(Encoding {
            id,
            schema: registry.parse(&subject, &definition).await?,
            message: self.message,
        })
    }
}
