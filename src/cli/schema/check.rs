//! `klamm schema check`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::file::FileOptions;
use super::lookup;
use super::reasons::readable;
use crate::error::{CliError, Result};
use crate::output::{Format, lines, note};
use klamm_base::visible::escaped;
use klamm_client::registry::{Registry, Version};

#[derive(Args)]
#[command(
    after_help = "The command changes nothing. Its exit code is 0 if the schema is valid and compatible. Otherwise it prints the reasons, and the exit code is 1.

Examples:
  klamm schema check orders-value order.avsc
  klamm schema check orders-value order.proto --version 1 --output json"
)]
pub struct Check {
    /// Subject whose versions and compatibility level decide
    #[arg(value_name = "SUBJECT", value_parser = lookup::subject)]
    subject: String,
    /// File with the schema; - is the standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Compare only with this version [default: those that a registration would compare with]
    #[arg(long, value_name = "VERSION")]
    version: Option<Version>,
    #[command(flatten)]
    options: FileOptions,
}

impl Check {
    pub async fn run(self, registry: &Registry, format: Format) -> Result {
        let (subject, options) = (&self.subject, &self.options);
        let file = options.load(registry, subject, &self.file, false).await?;
        let checked = registry.check(subject, self.version, &file.definition, options.normalize);
        let verdict = match (checked.await, self.version) {
            (Err(error), Some(version)) if error.is_not_found() => {
                return Err(lookup::explained(registry, subject, version, error).await);
            }
            (verdict, _) => verdict.map_err(|error| file.refused(subject, error))?,
        };
        let name = &file.name;
        let reasons: Vec<_> = verdict
            .messages
            .iter()
            .filter_map(|it| readable(it))
            .collect();
        let answer = json!({
            "subject": subject,
            "compatible": verdict.is_compatible,
            "reasons": reasons,
        });
        format.print(&answer, || match verdict.is_compatible {
            true => lines(&[format!("Compatible: subject {subject} accepts {name}.")]),
            false => String::new(),
        })?;
        if !verdict.is_compatible {
            return Err(CliError::Several {
                message: format!("subject {subject} does not accept {name}"),
                items: reasons,
                tip: Some("'klamm schema diff' shows the changes".into()),
            });
        }
        // A misspelt subject passes every check.
        let versions = registry.versions(subject, false).await;
        if versions.is_err_and(|error| error.is_not_found()) {
            let subject = escaped(subject);
            note(format!(
                "warning: subject {subject} has no versions, so nothing was compared"
            ));
        }
        Ok(())
    }
}
