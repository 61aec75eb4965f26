//! Subjects and versions on the command line: finds them, and explains what is missing.

use clap::ValueEnum;

use crate::error::{CliError, Result};
use klamm_base::nearest::nearest;
use klamm_client::registry::{Part, Registry, RegistryError, Stored, Version};
use klamm_client::words::list;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum PartName {
    Key,
    Value,
}

impl PartName {
    pub fn part(self) -> Part {
        match self {
            Self::Key => Part::Key,
            Self::Value => Part::Value,
        }
    }
}

/// Parses the name of a subject. An empty one would mean the whole registry in some calls.
pub fn subject(text: &str) -> Result<String, &'static str> {
    match text {
        "" => Err("expected the name of a subject, such as orders-value"),
        name => Ok(name.to_owned()),
    }
}

/// A version that must exist.
pub async fn existing(registry: &Registry, subject: &str, version: Version) -> Result<Stored> {
    match registry.version(subject, version).await {
        Err(error) => Err(explained(registry, subject, version, error).await),
        Ok(stored) => Ok(stored),
    }
}

pub fn no_version(subject: &str, version: Version, existing: &[i32]) -> CliError {
    CliError::failed_with_tip(
        format!("subject {subject} has no version {version}"),
        format!("its versions are {}", list(existing)),
    )
}

/// The error of a call about a version. If it is missing, the tip names what exists.
pub async fn explained(
    registry: &Registry,
    subject: &str,
    version: Version,
    error: RegistryError,
) -> CliError {
    if !error.is_not_found() {
        return error.into();
    }
    if let Ok(versions) = registry.versions(subject, false).await {
        return no_version(subject, version, &versions);
    }
    if registry.versions(subject, true).await.is_ok() {
        return CliError::failed_with_tip(
            format!("subject {subject} was deleted"),
            "'klamm schema list --deleted --all-versions' shows its versions",
        );
    }
    let all = registry.subjects(false).await.unwrap_or_default();
    let of_topic = format!("{subject}-value");
    let similar = all.iter().find(|it| **it == of_topic).map(String::as_str);
    let tip = match similar.or_else(|| nearest(subject, all.iter().map(String::as_str))) {
        Some(similar) => format!("did you mean {similar:?}?"),
        None => "'klamm schema list' shows all subjects; 'klamm schema register' adds one".into(),
    };
    CliError::failed_with_tip(format!("subject {subject:?} does not exist"), tip)
}
