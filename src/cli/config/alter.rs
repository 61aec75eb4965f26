//! `klamm config alter`.

use clap::Args;
use serde::Serialize;

use super::{Entity, scope};
use crate::choice::confirm_changes;
use crate::connect::existing_topic;
use crate::error::{CliError, Result};
use crate::output::Format;
use crate::settings::{Setting, meant};
use klamm_base::ErrorCode;
use klamm_base::config::def::Scope;
use klamm_base::config::key::Update;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::configs::{ConfigChange, ConfigResource};

#[derive(Args)]
#[command(after_help = "Examples:
  klamm config alter --topic orders --config retention.ms=7d --config cleanup.policy=compact,delete
  klamm config alter --topic orders --delete-config retention.ms
  klamm config alter --broker-defaults --config log.retention.bytes=10GiB
  klamm config alter --topic orders --append cleanup.policy=compact --dry-run
  klamm config alter --broker-logger 1 --config klamm.coordinator=DEBUG")]
pub struct Alter {
    #[command(flatten)]
    entity: Entity,
    /// Set a config; can be repeated. Sizes and durations can have units
    #[arg(long, short, alias = "add-config", value_name = "KEY=VALUE", required_unless_present_any = ["delete_config", "append", "subtract"])]
    config: Vec<Setting>,
    /// Reset a config to its default; can be repeated
    #[arg(long, short, value_name = "KEY", value_delimiter = ',')]
    delete_config: Vec<String>,
    /// Add an element to a list
    #[arg(long, value_name = "KEY=VALUE")]
    append: Vec<Setting>,
    /// Remove an element from a list
    #[arg(long, value_name = "KEY=VALUE")]
    subtract: Vec<Setting>,
    /// Validate only; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation when the change deletes records
    #[arg(long, short)]
    yes: bool,
}

#[derive(Serialize)]
struct Altered {
    resource: String,
    altered: bool,
}

impl Alter {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let resource = self.entity.resource();
        let changes = self.changes(scope(&resource)).map_err(CliError::Usage)?;
        if let ConfigResource::Topic(name) = &resource {
            existing_topic(client, name).await?;
        }
        confirm_changes(
            client,
            &resource,
            &changes,
            &self.config,
            self.yes || self.dry_run,
        )
        .await?;
        if let Err(error) = client
            .alter_configs(&resource, &changes, self.dry_run)
            .await
        {
            let is_of_group = matches!(resource, ConfigResource::Group(_));
            if is_of_group && error.code() == Some(ErrorCode::TopicAuthorizationFailed) {
                let tip =
                    "an administrator can allow this: klamm acl allow USER write DEAD-LETTER-TOPIC";
                return Err(CliError::failed_with_tip(error.to_string(), tip));
            }
            let settings = self.config.iter().chain(&self.append).chain(&self.subtract);
            let keys = settings
                .map(|setting| &setting.key)
                .chain(&self.delete_config);
            let keys: Vec<&String> = keys.collect();
            let is_invalid = error.code() == Some(ErrorCode::InvalidRequest);
            let tip = meant(scope(&resource), &keys)
                .or_else(|| where_to_set(&resource, &keys).filter(|_| is_invalid));
            return Err(match tip {
                Some(tip) => CliError::failed_with_tip(error.to_string(), tip),
                None => error.into(),
            });
        }
        let name = resource.describe();
        let what = match resource {
            ConfigResource::BrokerDefault => "default configuration of all brokers".to_owned(),
            _ => format!("configuration of {}", escaped(&name)),
        };
        format.print(
            &Altered {
                resource: name.clone(),
                altered: !self.dry_run,
            },
            || match self.dry_run {
                false => format!("Altered the {what}.\n"),
                true => format!("The {what} would be altered.\n"),
            },
        )
    }

    fn changes(&self, scope: &Scope) -> Result<Vec<ConfigChange>, String> {
        let mut changes = Vec::new();
        for setting in &self.config {
            changes.push(ConfigChange::Set {
                name: setting.key.clone(),
                value: without_brackets(setting.plain(scope)?),
            });
        }
        changes.extend(
            self.delete_config
                .iter()
                .map(|name| ConfigChange::Delete { name: name.clone() }),
        );
        for Setting { key, value, .. } in &self.append {
            changes.push(ConfigChange::Append {
                name: key.clone(),
                value: value.clone(),
            });
        }
        for Setting { key, value, .. } in &self.subtract {
            changes.push(ConfigChange::Subtract {
                name: key.clone(),
                value: value.clone(),
            });
        }
        Ok(changes)
    }
}

/// The tip for a broker config that cannot be changed at run time.
fn where_to_set(resource: &ConfigResource, keys: &[&String]) -> Option<String> {
    if !matches!(
        resource,
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault
    ) {
        return None;
    }
    let mut known = keys.iter().filter_map(|name| scope(resource).find(name));
    let name = known.find(|key| key.update == Update::ReadOnly)?.name;
    Some(format!(
        "{name} needs a restart; set it in the node's configuration file, or start the node with --set {name}=VALUE"
    ))
}

/// Brackets around lists are optional. Kafka's tool requires them, because it separates keys by
/// commas.
fn without_brackets(value: String) -> String {
    match value
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(list) => list.to_owned(),
        None => value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::config::def::TOPIC;

    fn alter(add: &[&str]) -> Alter {
        Alter {
            entity: Entity {
                client_metrics: None,
                topic: Some("t".into()),
                broker: None,
                broker_defaults: false,
                broker_logger: None,
                group: None,
            },
            config: add.iter().map(|text| text.parse().unwrap()).collect(),
            delete_config: vec!["flush.ms".into()],
            append: Vec::new(),
            subtract: Vec::new(),
            dry_run: false,
            yes: false,
        }
    }

    #[test]
    fn units_and_brackets_are_parsed() {
        let changes = alter(&["retention.ms=1h", "cleanup.policy=[compact,delete]"])
            .changes(&TOPIC)
            .unwrap();
        let set = |name: &str, value: &str| ConfigChange::Set {
            name: name.into(),
            value: value.into(),
        };
        let delete = ConfigChange::Delete {
            name: "flush.ms".into(),
        };
        assert_eq!(
            changes,
            [
                set("retention.ms", "3600000"),
                set("cleanup.policy", "compact,delete"),
                delete
            ]
        );
        assert!(
            alter(&["retention.ms=1 fortnight"])
                .changes(&TOPIC)
                .is_err()
        );
    }
}
