//! `klamm schema copy`.

use clap::Args;

use crate::connect::{Connect, SourceRegistry};
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use klamm_client::registry::{Registry, RegistryError};
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "For a registry whose topic no link can copy, such as Confluent Cloud's. It copies all versions that the login can see, including soft-deleted ones, and the compatibility levels. Another run copies what is new.

This registry then has the mode IMPORT: it serves the schemas, and refuses new ones, because the source may give their ids to others. When nothing registers at the source any more, run the command with --finish.

Examples:
  klamm schema copy --from https://registry.example --from-user KEY --from-password-file secret.txt
  klamm schema copy --from http://old.example:8081 --finish"
)]
pub struct Copy {
    #[command(flatten)]
    source: SourceRegistry,
    /// After a complete copy, let this registry accept new schemas
    #[arg(long)]
    finish: bool,
    /// Count the versions to copy; change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Copy {
    pub async fn run(self, connect: &Connect, registry: &Registry, format: Format) -> Result {
        let source = self.source.open(connect)?;
        let at_source = |error: RegistryError| {
            CliError::failed_with_tip(
                format!("the source: {error}"),
                "--from has its URL, and --from-user and --from-password-file its login",
            )
        };
        let contents = source.contents().await.map_err(at_source)?;
        let unlisted = source.unlisted_ids(&contents).await.map_err(at_source)?;
        if !unlisted.is_empty() {
            note(format!(
                "warning: the source has {} that it lists under no subject, such as id {}. They were probably deleted there, and are not copied. If records still use them, register them again at the source, and repeat the copy.",
                plural(unlisted.len() as i64, "schema"),
                unlisted[0]
            ));
        }
        let mut copied = registry.import(&contents, self.dry_run).await?;
        if !copied.failures.is_empty() {
            let mode = if copied.is_importing {
                ", and this registry stays in the mode IMPORT"
            } else {
                ""
            };
            return Err(CliError::Several {
                message: format!("the copy is not complete{mode}"),
                items: copied.failures,
                tip: Some("`klamm schema delete --permanent` frees ids and versions here; then run the command again".into()),
            });
        }
        if self.finish && !self.dry_run {
            registry.set_mode("READWRITE").await?;
            copied.is_importing = false;
        }
        format.print(&copied, || {
            let count = format!("{} of {}", copied.new_versions, plural(copied.versions as i64, "version"));
            if self.dry_run {
                format!("Would copy {count}.\n")
            } else if self.finish {
                format!("Copied {count}. This registry has all of them, and accepts new schemas.\n")
            } else if !copied.is_importing {
                format!("Copied {count}. This registry has all of them, and keeps its mode.\n")
            } else {
                format!("Copied {count}. This registry has all of them, and refuses new schemas until a run with --finish.\n")
            }
        })
    }
}
