//! `klamm schema show`.

use clap::Args;
use serde::Serialize;

use super::layout::pretty;
use super::lookup;
use crate::error::Result;
use crate::output::{self, Format, note};
use klamm_base::visible::{self, escaped};
use klamm_client::registry::{Reference, Registry, Version};
use klamm_schema::framing::SchemaId;

#[derive(Args)]
#[command(
    after_help = "The schema goes to the standard output, and its version, id and references to the standard error.

Examples:
  klamm schema show orders-value
  klamm schema show orders-value --version 1 > order.avsc
  klamm schema show --id 7
  klamm schema show orders-value --example"
)]
pub struct Show {
    /// Subject; with --id, it only selects the context
    #[arg(value_name = "SUBJECT", value_parser = lookup::subject, required_unless_present = "id")]
    subject: Option<String>,
    /// Version of the subject
    #[arg(long, value_name = "VERSION", default_value_t)]
    version: Version,
    /// Show the schema with this id
    #[arg(long, value_name = "ID", conflicts_with = "version")]
    id: Option<i32>,
    /// Print a record of this schema as JSON, as a start for 'klamm produce --encode'
    #[arg(long)]
    example: bool,
}

#[derive(Serialize)]
struct Output<'a> {
    subject: Option<&'a str>,
    version: Option<i32>,
    id: i32,
    format: &'static str,
    references: &'a [Reference],
    schema: &'a str,
}

impl Show {
    pub async fn run(self, registry: &Registry, format: Format) -> Result {
        let subject = self.subject.unwrap_or_default();
        let (id, version, (schema, subject)) = match self.id {
            Some(id) => (
                id,
                None,
                registry.schema(SchemaId::Number(id), &subject).await?,
            ),
            None => {
                let stored = lookup::existing(registry, &subject, self.version).await?;
                if stored.deleted {
                    note("warning: this version was deleted");
                }
                (
                    stored.id,
                    Some(stored.version),
                    (stored.definition, stored.subject),
                )
            }
        };
        if self.example {
            let example = registry.parse(&subject, &schema).await?.example();
            return output::print(&format!("{}\n", visible::json(&example)));
        }
        let answer = Output {
            subject: version.map(|_| &*subject),
            version,
            id,
            format: schema.format.name(),
            references: &schema.references,
            schema: &schema.text,
        };
        format.print(&answer, || {
            describe(&answer);
            pretty(schema.format, &schema.text)
        })
    }
}

fn describe(answer: &Output<'_>) {
    let Output { id, format, .. } = answer;
    note(escaped(&match answer.subject.zip(answer.version) {
        Some((subject, version)) => format!("Version {version} of {subject}: id {id}, {format}."),
        None => format!("Id {id}, {format}."),
    }));
    for reference in answer.references {
        note(escaped(&format!("Reference: {reference}")));
    }
}
