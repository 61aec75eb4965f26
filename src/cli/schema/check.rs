//! `klamm schema check`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::file::{FileOptions, SchemaFile};
use super::lookup;
use super::reasons::readable;
use crate::error::{CliError, Result};
use crate::output::{Format, lines, note};
use klamm_base::visible::escaped;
use klamm_client::registry::{Registry, RegistryError, Verdict, Version};

#[derive(Args)]
#[command(
    after_help = "The command changes nothing. Its exit code is 0 if 'klamm schema register' would accept the schema, with the files that it imports. Otherwise it prints the reasons, and the exit code is 1.

Examples:
  klamm schema check orders-value order.avsc
  klamm schema check orders-value order.proto --version 1 --output json"
)]
pub struct Check {
    /// Subject to check the schema against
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
        let verdict = self.verdict(registry, &file).await?;
        let refused_import = verdict.refused_import.and_then(|at| file.pending.get(at));
        let name = &file.name;
        let reasons: Vec<_> = verdict
            .messages
            .iter()
            .filter_map(|it| readable(it))
            .collect();
        let answer = json!({
            "subject": subject,
            "compatible": verdict.is_compatible,
            "reasons": reasons, "warnings": verdict.warnings,
            "refused_import": refused_import.map(|it| &it.subject),
        });
        verdict
            .warnings
            .iter()
            .for_each(|it| note(format!("warning: {}", escaped(it))));
        format.print(&answer, || match verdict.is_compatible {
            true => lines(&[format!("Compatible: subject {subject} accepts {name}.")]),
            false => String::new(),
        })?;
        if !verdict.is_compatible {
            let message = match refused_import {
                Some(import) => format!(
                    "subject {} does not accept {}, which {name} imports",
                    import.subject, import.file
                ),
                None => format!("subject {subject} does not accept {name}"),
            };
            return Err(CliError::Several {
                message,
                items: reasons,
                tip: Some("'klamm schema diff' shows the changes".into()),
            });
        }
        for import in &file.pending {
            note(escaped(&format!(
                "The import {} would become a new version of subject {}.",
                import.file, import.subject
            )));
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

    /// Takes the steps of `klamm schema register`.
    async fn verdict(&self, registry: &Registry, file: &SchemaFile) -> Result<Verdict> {
        let (subject, normalize) = (&self.subject, self.options.normalize);
        if self.version.is_none() && file.find(registry, subject, normalize).await?.is_some() {
            return Ok(Verdict {
                is_compatible: true,
                ..Verdict::default()
            });
        }
        let checked = registry
            .check(
                subject,
                self.version,
                &file.definition,
                &file.pending,
                normalize,
            )
            .await;
        let ignores_imports = match &checked {
            Ok(verdict) => !verdict.is_dry_run,
            // A dry run reports an invalid schema in its verdict.
            Err(error) => matches!(
                error,
                RegistryError::Refused {
                    code: 422 | 42201,
                    ..
                }
            ),
        };
        if let Some(import) = file.pending.first().filter(|_| ignores_imports) {
            let (subject, name) = (&import.subject, &import.file);
            return Err(CliError::failed_with_tip(
                format!("the imported file {name} is not a version of subject {subject}"),
                format!(
                    "this registry can check only with registered imports; 'klamm schema register {subject} {name}' adds it"
                ),
            ));
        }
        let mut verdict = match (checked, self.version) {
            (Err(error), Some(version)) if error.is_not_found() => {
                return Err(lookup::explained(registry, subject, version, error).await);
            }
            (verdict, _) => verdict.map_err(|error| file.refused(subject, error))?,
        };
        if !verdict.is_dry_run
            && self.version.is_none()
            && let Some(mode) = registry.mode(subject).await?.filter(|it| it != "READWRITE")
        {
            verdict.is_compatible = false;
            verdict.messages.push(format!(
                "The subject has the mode {mode}. Set the mode READWRITE to register a schema."
            ));
        }
        Ok(verdict)
    }
}
