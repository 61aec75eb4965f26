//! `klamm schema delete`.

use clap::Args;
use serde_json::json;

use super::lookup;
use crate::choice::confirm_deletion;
use crate::error::{CliError, Result};
use crate::output::{Format, lines, note};
use klamm_client::registry::{Registry, RegistryError, Version};
use klamm_client::words::list;

#[derive(Args)]
#[command(
    after_help = "A deleted schema is still found by its id, so its records stay readable, and it can be registered again. After --permanent, records with its id cannot be decoded unless another subject has the schema, so the command asks first.

Examples:
  klamm schema delete orders-value --version 3
  klamm schema delete orders-value
  klamm schema delete orders-value --permanent --yes"
)]
pub struct Delete {
    /// Subject to delete
    #[arg(value_name = "SUBJECT", value_parser = lookup::subject)]
    subject: String,
    /// Delete only this version [default: all]
    #[arg(long, value_name = "VERSION")]
    version: Option<Version>,
    /// Also remove the schemas that records may need; this cannot be undone
    #[arg(long)]
    permanent: bool,
    /// Delete permanently without asking
    #[arg(long, short)]
    yes: bool,
    /// Show what would be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Delete {
    pub async fn run(self, registry: &Registry, format: Format) -> Result {
        let (subject, versions) = (&self.subject, self.versions(registry).await?);
        let version = self.version.map(|_| versions[0]);
        if self.dry_run {
            check_references(registry, subject, &versions).await?;
        } else {
            self.delete(registry, &versions, version).await?;
        }
        let answer = json!({
            "subject": subject,
            "versions": versions,
            "permanent": self.permanent,
            "deleted": !self.dry_run,
        });
        let what = match version {
            Some(version) => format!("version {version} of subject {subject}"),
            None => format!("subject {subject} (versions: {})", list(&versions)),
        };
        let verb = if self.dry_run {
            "Would delete"
        } else {
            "Deleted"
        };
        format.print(&answer, || match self.permanent {
            true => lines(&[format!("{verb} {what} permanently.")]),
            false => lines(&[format!("{verb} {what}. Existing records stay readable.")]),
        })
    }

    /// `version` is the only one of `versions`, or `None` for the whole subject.
    async fn delete(&self, registry: &Registry, versions: &[i32], version: Option<i32>) -> Result {
        let subject = &self.subject;
        if self.permanent {
            if !self.yes {
                note(
                    "warning: records that use these schemas can no longer be decoded, unless another subject has them",
                );
            }
            let names = versions.iter().map(|it| format!("{subject}@{it}"));
            confirm_deletion("schema", &names.collect::<Vec<_>>(), self.yes).await?;
        }
        // A registry deletes permanently only what was deleted before.
        match registry.delete(subject, version, false).await {
            Err(RegistryError::Refused {
                code: 40401 | 40402 | 40404 | 40406,
                ..
            }) if self.permanent => {}
            deleted => deleted?,
        }
        if self.permanent {
            registry.delete(subject, version, true).await?;
        }
        Ok(())
    }

    /// The versions to delete. It needs only the right to describe the subject, which deleting includes.
    async fn versions(&self, registry: &Registry) -> Result<Vec<i32>> {
        let (subject, wanted) = (&self.subject, self.version.unwrap_or_default());
        let with_deleted = self.permanent && self.version != Some(Version::Latest);
        let all = match registry.versions(subject, with_deleted).await {
            Ok(all) => all,
            Err(error) => return Err(lookup::explained(registry, subject, wanted, error).await),
        };
        let number = match self.version {
            None => return Ok(all),
            Some(Version::Latest) => all.iter().max().copied(),
            Some(Version::Number(number)) => Some(number),
        };
        match number.filter(|it| all.contains(it)) {
            Some(number) => Ok(vec![number]),
            None => Err(lookup::no_version(subject, wanted, &all)),
        }
    }
}

/// A registry deletes no version to which another schema refers.
async fn check_references(registry: &Registry, subject: &str, versions: &[i32]) -> Result {
    for &version in versions {
        let ids = registry.referenced_by(subject, version).await?;
        if !ids.is_empty() {
            return Err(CliError::failed_with_tip(
                format!(
                    "version {version} of subject {subject} is referenced by the schemas with the ids {}",
                    list(ids)
                ),
                "delete the schemas that refer to it first",
            ));
        }
    }
    Ok(())
}
