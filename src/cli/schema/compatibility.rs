//! `klamm schema compatibility`.

use clap::{Args, ValueEnum};
use serde_json::json;

use super::lookup;
use crate::error::Result;
use crate::output::{Format, lines, or_dash};
use klamm_client::registry::Registry;

#[derive(Args)]
#[command(
    after_help = "A new version is compared with the latest one, or with all versions if the level is transitive. Existing versions are not checked again.

Examples:
  klamm schema compatibility
  klamm schema compatibility orders-value --set full-transitive
  klamm schema compatibility orders-value --reset"
)]
pub struct Compatibility {
    /// Subject [default: the level of all subjects that have none of their own]
    #[arg(value_name = "SUBJECT", value_parser = lookup::subject)]
    subject: Option<String>,
    /// Set the level. With backward, the new schema can read old records; with forward, the old schema can
    /// read new records; full means both
    #[arg(long, value_enum, ignore_case = true, value_name = "LEVEL")]
    set: Option<Level>,
    /// Remove the level, and all other configs that the registry has for the subject
    #[arg(long, conflicts_with = "set", requires = "subject")]
    reset: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Level {
    Backward,
    #[value(alias = "backward_transitive")]
    BackwardTransitive,
    Forward,
    #[value(alias = "forward_transitive")]
    ForwardTransitive,
    Full,
    #[value(alias = "full_transitive")]
    FullTransitive,
    None,
}

impl Compatibility {
    pub async fn run(self, registry: &Registry, format: Format) -> Result {
        let subject = self.subject.as_deref();
        if let Some(level) = self.set.and_then(|it| it.to_possible_value()) {
            let level = level.get_name().to_ascii_uppercase().replace('-', "_");
            registry.set_level(subject, &level).await?;
        }
        if self.reset {
            registry.delete_config(subject).await?;
        }
        let own = registry.level(subject, false).await?;
        let is_inherited = own.is_none();
        let level = match own {
            None => registry.level(subject, true).await?,
            own => own,
        };
        let answer = json!({ "subject": subject, "level": level, "inherited": is_inherited });
        let level = or_dash(level);
        let sentence = match (subject, is_inherited) {
            (None, _) => format!("The default level is {level}."),
            (Some(subject), true) => format!("Subject {subject} has the default level, {level}."),
            (Some(subject), false) => format!("Subject {subject} has the level {level}."),
        };
        format.print(&answer, || lines(&[sentence]))
    }
}
