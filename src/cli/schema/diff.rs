//! `klamm schema diff`.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use similar::TextDiff;

use super::file::FileOptions;
use super::layout::pretty;
use super::lookup;
use crate::error::{CliError, Result};
use crate::output::{Format, note};
use klamm_base::visible::escaped;
use klamm_client::registry::{
    Definition, Pending, Reference, Registry, RegistryError, Stored, Version,
};

/// After this time, the difference is still right, but may be longer than necessary.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    after_help = "Each schema is a version number, latest, or a file; - is the standard input. By default the command compares the last two versions. With one version, it compares that version with the latest one. With one file, it compares the latest version with the file. A file is compared as 'klamm schema register' would store it, with the files that it imports. Formatting is ignored.

Examples:
  klamm schema diff orders-value
  klamm schema diff orders-value 1 3
  klamm schema diff orders-value order.avsc --exit-code"
)]
pub struct Diff {
    /// Subject whose versions are compared
    #[arg(value_name = "SUBJECT", value_parser = lookup::subject)]
    subject: String,
    /// Old and new schema
    #[arg(value_name = "VERSION|FILE", num_args = 0..=2)]
    sides: Vec<String>,
    /// Exit with 1 if there is a difference
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    options: FileOptions,
}

struct Side {
    name: String,
    text: String,
}

/// The old side and the new one.
type Pair = [Side; 2];

impl Diff {
    pub async fn run(self, registry: &Registry, format: Format) -> Result {
        let pairs = self.pairs(registry).await?;
        let [old, new] = &pairs[0];
        let (old_name, new_name) = (escaped(&old.name), escaped(&new.name));
        let diff: String = pairs.iter().map(unified).collect();
        let is_equal = pairs.iter().all(|[old, new]| old.text == new.text);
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

    /// The two sides, and then the imports that have changed.
    async fn pairs(&self, registry: &Registry) -> Result<Vec<Pair>> {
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
                Ok(vec![both.map(|stored| {
                    let mut side = of_version(&stored, &stored.definition.text);
                    side.add_references(&stored.definition.references);
                    side
                })])
            }
            (Ok(version), Err(_)) => self.beside(registry, version, &new).await,
            (Err(_), Ok(version)) => {
                let pairs = self.beside(registry, version, &old).await?.into_iter();
                Ok(pairs.map(|[version, file]| [file, version]).collect())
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
                "specify a file to compare it with",
            )),
            Err(error) => {
                Err(lookup::explained(registry, subject, Version::Latest, error.clone()).await)
            }
        }
    }

    /// A version and a file, and each changed import with the latest version of its subject.
    async fn beside(&self, registry: &Registry, version: Version, path: &str) -> Result<Vec<Pair>> {
        let (subject, options) = (&self.subject, &self.options);
        let stored = lookup::existing(registry, subject, version).await?;
        let file = options
            .load_beside(registry, subject, Path::new(path), &stored.definition)
            .await?;
        let texts = Texts {
            registry,
            pending: &file.pending,
            normalize: options.normalize,
        };
        let mut pair = texts
            .pair(&stored.subject, Some(&stored), &file.name, &file.definition)
            .await?;
        // The registry decides what is the same schema, because it knows metadata and older spellings.
        let found = file.find(registry, subject, options.normalize).await?;
        let [old, new] = &mut pair;
        match found {
            Some(found) if found.id == stored.id => new.text.clone_from(&old.text),
            None if version == Version::Latest && old.text == new.text => {
                new.text += "// A registration would not find this version, because of the configs of the subject.\n";
            }
            _ => {}
        }
        let mut pairs = vec![pair];
        for import in &file.pending {
            let latest = match registry.version(&import.subject, Version::Latest).await {
                Err(error) if error.is_not_found() => None,
                latest => Some(latest?),
            };
            let pair = texts.pair(
                &import.subject,
                latest.as_ref(),
                &import.file,
                &import.definition,
            );
            pairs.push(pair.await?);
        }
        Ok(pairs)
    }
}

/// Prints schemas as the registry stores them.
struct Texts<'a> {
    registry: &'a Registry,
    pending: &'a [Pending],
    normalize: bool,
}

impl Texts<'_> {
    async fn pair(
        &self,
        subject: &str,
        stored: Option<&Stored>,
        name: &str,
        file: &Definition,
    ) -> Result<Pair> {
        let normalize = self.normalize || self.registry.normalizes(subject).await?;
        let mut references = file.references.clone();
        if normalize {
            references.sort();
            references.dedup();
        }
        let mut new = Side {
            name: name.into(),
            text: pretty(
                file.format,
                &self.text(subject, name, file, normalize).await?,
            ),
        };
        let Some(stored) = stored else {
            let name = format!("{subject} (no version)");
            let text = String::new();
            return Ok([Side { name, text }, new]);
        };
        let text = self
            .text(subject, subject, &stored.definition, false)
            .await?;
        let mut old = of_version(stored, &text);
        if stored.definition.references != references {
            old.add_references(&stored.definition.references);
            new.add_references(&references);
        }
        Ok([old, new])
    }

    async fn text(
        &self,
        subject: &str,
        name: &str,
        schema: &Definition,
        normalize: bool,
    ) -> Result<String> {
        match self
            .registry
            .parse_with(subject, schema, self.pending)
            .await
        {
            Ok(parsed) if normalize => Ok(parsed.normalized()),
            Ok(parsed) => Ok(parsed.canonical()),
            Err(RegistryError::Unusable(why)) => {
                note(escaped(&format!(
                    "warning: {name} is compared as it is written: {why}"
                )));
                Ok(schema.text.clone())
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl Side {
    /// Two schemas can differ only in their references.
    fn add_references(&mut self, references: &[Reference]) {
        for reference in references {
            self.text += &format!("// Reference: {}\n", escaped(&reference.to_string()));
        }
    }
}

fn of_version(stored: &Stored, text: &str) -> Side {
    Side {
        name: format!("{}@{}", stored.subject, stored.version),
        text: pretty(stored.definition.format, text),
    }
}

fn unified([old, new]: &Pair) -> String {
    let mut config = TextDiff::configure();
    let diff = config.timeout(TIMEOUT).diff_lines(&old.text, &new.text);
    let (old_name, new_name) = (escaped(&old.name), escaped(&new.name));
    diff.unified_diff().header(&old_name, &new_name).to_string()
}
