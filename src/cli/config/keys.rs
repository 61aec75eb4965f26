//! `klamm config keys`: all keys of klamm with their documentation. Needs no broker.

use std::fmt::Write;

use clap::Args;
use serde::Serialize;

use crate::error::{CliError, Result};
use crate::output::Format;
use klamm_base::config::def::{BROKER, GROUP, Scope, TOPIC};
use klamm_base::config::key::{Key, Update};
use klamm_base::config::load::variable_of;
use klamm_base::config::unsupported;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm config keys
  klamm config keys retention
  klamm config keys log.retention.ms --output json")]
pub struct Keys {
    /// Show only configs with this text in their names
    #[arg(value_name = "TEXT")]
    text: Option<String>,
}

#[derive(Serialize)]
struct Row {
    name: &'static str,
    /// The resource of the key: broker, topic or group.
    of: &'static str,
    /// Without units; null if Kafka's default is null.
    default: Option<&'static str>,
    /// The default with a unit, for example 7d; null for values without one.
    default_readable: Option<String>,
    allowed: String,
    /// Whether it can be changed without a restart.
    dynamic: bool,
    /// Name of the environment variable; null for keys that cannot be set in the file.
    environment: Option<String>,
    documentation: &'static str,
}

impl Row {
    fn new(scope: &Scope, key: &'static Key) -> Self {
        let of_broker = scope.name == BROKER.name;
        Self {
            name: key.name,
            of: scope.name,
            default: key.default,
            default_readable: key.default.and_then(|default| key.readable(default)),
            allowed: key.allowed.to_string(),
            dynamic: !of_broker || key.update == Update::ClusterWide,
            environment: of_broker.then(|| variable_of(key.name)),
            documentation: key.doc(),
        }
    }

    fn default_text(&self) -> String {
        match (self.default, &self.default_readable) {
            (Some(default), Some(readable)) => format!("{default} ({readable})"),
            (default, _) => default.unwrap_or("(not set)").to_owned(),
        }
    }

    fn text(&self) -> String {
        let mut text = format!(
            "{} = {}\n  of a {}",
            self.name,
            self.default_text(),
            self.of
        );
        text.push_str(if self.dynamic {
            ", can be changed while it runs"
        } else {
            ", needs a restart"
        });
        if let Some(variable) = &self.environment {
            let _ = write!(text, "; {variable}");
        }
        if !self.allowed.is_empty() {
            let _ = write!(text, "\n  takes {}", self.allowed);
        }
        text.push('\n');
        for line in super::describe::wrapped(self.documentation, 100) {
            let _ = writeln!(text, "  {line}");
        }
        text
    }
}

impl Keys {
    pub fn run(self, format: Format) -> Result {
        let wanted = self.text.as_deref().unwrap_or_default();
        let rows: Vec<Row> = [&BROKER, &TOPIC, &GROUP]
            .into_iter()
            .flat_map(|scope| scope.keys().map(move |key| Row::new(scope, key)))
            .filter(|row| row.name.contains(wanted))
            .collect();
        if rows.is_empty() {
            return Err(unknown(wanted));
        }
        format.print(&rows, || {
            rows.iter().map(Row::text).collect::<Vec<_>>().join("\n")
        })
    }
}

fn unknown(name: &str) -> CliError {
    let message = format!("klamm has no config with {name:?} in its name");
    let nearest = [&BROKER, &TOPIC, &GROUP]
        .into_iter()
        .find_map(|scope| scope.nearest(name));
    match (unsupported::why_absent(name), nearest) {
        (Some(why), _) => CliError::failed_with_tip(message, format!("Kafka has it; {why}")),
        (None, Some(nearest)) => {
            CliError::failed_with_tip(message, format!("did you mean {nearest}?"))
        }
        (None, None) => CliError::failed_with_tip(message, "'klamm config keys' shows all configs"),
    }
}
