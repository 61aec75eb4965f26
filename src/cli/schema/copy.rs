//! `klamm schema copy`.

use clap::Args;

use crate::connect::{Connect, SourceRegistry};
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use klamm_base::visible::escaped;
use klamm_client::registry::{Registry, RegistryError};
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "Use this command for a registry whose topic a link cannot copy, such as Confluent Cloud's. It copies all versions that the user can read, including soft-deleted ones, and the compatibility levels. Another run copies what is new.

This registry then has the mode IMPORT: it serves the schemas, and refuses new ones, because the source may assign the same ids to other schemas. When no client registers schemas at the source any more, run the command with --finish.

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
                "--from has its URL, and --from-user and --from-password-file its credentials",
            )
        };
        let mut contents = source.contents().await.map_err(at_source)?;
        let unlisted = source
            .add_unlisted(&mut contents)
            .await
            .map_err(at_source)?;
        if let Some(id) = unlisted.added.first() {
            note(format!(
                "The source has {} that it lists under no subject, such as id {id}. Records may still use them, so the copy has them as soft-deleted subjects.",
                plural(unlisted.added.len() as i64, "schema")
            ));
        }
        for id in unlisted.left_out {
            note(format!(
                "warning: id {id} is not copied, because the source has deleted its subject and a schema that it refers to. Records with this id cannot be decoded here."
            ));
        }
        if let Some(id) = unlisted.highest_untried {
            note(format!(
                "warning: the source has too many ids without a subject to try them all. If it still serves such an id up to {id}, records with that id cannot be decoded here."
            ));
        }
        let mut copied = registry.import(&contents, self.dry_run).await?;
        if let Some((subject, number)) = copied.only_here.first() {
            note(format!(
                "warning: this registry has {} that the source lacks, such as version {number} of {}. If they were deleted there since an earlier copy, delete them here with `klamm schema delete`.",
                plural(copied.only_here.len() as i64, "version"),
                escaped(subject)
            ));
        }
        if !copied.failures.is_empty() {
            let message = if self.dry_run {
                "the copy would not be complete"
            } else if copied.is_importing {
                "the copy is not complete, and this registry stays in the mode IMPORT"
            } else {
                "the copy is not complete"
            };
            return Err(CliError::Several {
                message: message.into(),
                items: copied.failures,
                tip: Some("if ids or versions are taken, copy to a cluster without schemas. Delete the schemas here only if no record uses them, because such records would be decoded with the source's schemas".into()),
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
