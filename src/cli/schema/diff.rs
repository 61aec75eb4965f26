//! `klamm schema diff`.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use similar::TextDiff;

use super::format::recognize;
use super::layout::pretty;
use super::{file, lookup};
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use klamm_base::visible::escaped;
use klamm_client::registry::{Definition, Registry, RegistryError, Stored, Version};

/// After this time, the difference is still right, but may be longer than necessary.
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    after_help = "Each side is a number, latest, or a file; - is the standard input. Without a side, the command compares the last two versions. With one, it compares an older version with the latest one, or the latest one with a file. The layout of a file makes no difference.

Examples:
  klamm schema diff orders-value
  klamm schema diff orders-value 1 3
  klamm schema diff orders-value order.avsc --exit-code"
)]
pub struct Diff {
    /// Subject whose versions are compared
    #[arg(value_name = "SUBJECT", value_parser = lookup::subject)]
    subject: String,
    /// The old side, and the new one
    #[arg(value_name = "VERSION|FILE", num_args = 0..=2)]
    sides: Vec<String>,
    /// Exit with 1 if there is a difference
    #[arg(long)]
    exit_code: bool,
}

struct Side {
    name: String,
    text: String,
}

impl Diff {
    pub async fn run(self, registry: &Registry, format: Format) -> Result {
        let [old, new] = self.sides(registry).await?;
        let is_equal = old.text == new.text;
        let mut config = TextDiff::configure();
        let diff = config.timeout(PATIENCE).diff_lines(&old.text, &new.text);
        let (old_name, new_name) = (escaped(&old.name), escaped(&new.name));
        let diff = diff.unified_diff().header(&old_name, &new_name).to_string();
        let answer = json!({ "old": old.name, "new": new.name, "equal": is_equal, "diff": diff });
        format.print(&answer, || {
            if is_equal {
                note(format!("No difference between {old_name} and {new_name}."));
            }
            diff
        })?;
        match self.exit_code && !is_equal {
            true => Err(CliError::failed("the schemas differ")),
            false => Ok(()),
        }
    }

    async fn sides(&self, registry: &Registry) -> Result<[Side; 2]> {
        let stored = async |version| lookup::existing(registry, &self.subject, version).await;
        let words: Vec<&str> = self.sides.iter().map(String::as_str).collect();
        let (old, new) = match words[..] {
            [] => self.last_two(registry).await?,
            [one] if one.parse::<Version>().is_ok() => (one.into(), "latest".into()),
            [one] => ("latest".into(), one.into()),
            [old, new, ..] => (old.into(), new.into()),
        };
        match (old.parse::<Version>(), new.parse::<Version>()) {
            (Ok(old), Ok(new)) => {
                let both = [stored(old).await?, stored(new).await?];
                Ok(both.map(|it| with_references(&it)))
            }
            (Ok(version), Err(_)) => beside(registry, stored(version).await?, &new).await,
            (Err(_), Ok(version)) => {
                let [version, file] = beside(registry, stored(version).await?, &old).await?;
                Ok([file, version])
            }
            (Err(why), Err(_)) => Err(CliError::Usage(format!("{old}: {why}"))),
        }
    }

    async fn last_two(&self, registry: &Registry) -> Result<(String, String)> {
        let subject = &self.subject;
        match registry.versions(subject, false).await.as_deref() {
            Ok([.., old, new]) => Ok((old.to_string(), new.to_string())),
            Ok(_) => Err(CliError::failed_with_tip(
                format!("subject {subject} has only one version"),
                "name a file to compare it with",
            )),
            Err(error) => {
                Err(lookup::explained(registry, subject, Version::Latest, error.clone()).await)
            }
        }
    }
}

fn of_version(stored: &Stored, text: &str) -> Side {
    Side {
        name: format!("{}@{}", stored.subject, stored.version),
        text: pretty(stored.definition.format, text),
    }
}

/// Two versions can differ only in their references.
fn with_references(stored: &Stored) -> Side {
    let mut side = of_version(stored, &stored.definition.text);
    for reference in &stored.definition.references {
        side.text += &format!("// Reference: {}\n", escaped(&reference.to_string()));
    }
    side
}

/// A version and a file, both in canonical text. The file gets the references of the version.
async fn beside(registry: &Registry, stored: Stored, path: &str) -> Result<[Side; 2]> {
    let format = stored.definition.format;
    let mut file = file::read(Path::new(path), |path, text| {
        recognize(path, text).or(Ok(format))
    })
    .await?;
    file.definition.references = stored.definition.references.clone();
    let canonical =
        async |name: &str, schema: &Definition| match registry.parse(&stored.subject, schema).await
        {
            Ok(parsed) => Ok(parsed.canonical()),
            Err(RegistryError::Unusable(why)) => {
                note(escaped(&format!(
                    "warning: {name} is compared as it is written: {why}"
                )));
                Ok(schema.text.clone())
            }
            Err(error) => Err(error),
        };
    let version = of_version(
        &stored,
        &canonical(&stored.subject, &stored.definition).await?,
    );
    let text = canonical(&file.name, &file.definition).await?;
    let file = Side {
        name: file.name,
        text: pretty(file.definition.format, &text),
    };
    Ok([version, file])
}
