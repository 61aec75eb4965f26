//! `klamm topic alter`.

use clap::Args;
use serde::Serialize;

use crate::choice::{confirm_changes, confirm_growth};
use crate::connect::existing_topic;
use crate::error::{CliError, Result};
use crate::output::Format;
use crate::settings::{Setting, meant, topic_setting};
use klamm_base::config::def::TOPIC;
use klamm_client::Client;
use klamm_client::configs::{ConfigChange, ConfigResource};

#[derive(Args)]
#[command(after_help = "Examples:
  klamm topic alter orders --config retention.ms=7d --config max.message.bytes=2MiB
  klamm topic alter orders --delete-config retention.ms
  klamm topic alter orders --partitions 12")]
pub struct Alter {
    /// Topic to change
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Set a config; sizes and durations can have units
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = topic_setting, required_unless_present_any = ["delete_config", "partitions"])]
    config: Vec<Setting>,
    /// Reset a config to the broker's default
    #[arg(long, short, value_name = "KEY", value_delimiter = ',')]
    delete_config: Vec<String>,
    /// New total number of partitions; it can only increase
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Validate only; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation when the change deletes records or moves keys to other partitions
    #[arg(long, short)]
    yes: bool,
}

#[derive(Serialize)]
struct Altered<'a> {
    name: &'a str,
    altered: bool,
}

impl Alter {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let before = existing_topic(client, &self.topic).await?.partitions.len() as i32;
        let set = self.config.iter().map(|s| ConfigChange::Set {
            name: s.key.clone(),
            value: s.value.clone(),
        });
        let delete = self
            .delete_config
            .iter()
            .map(|name| ConfigChange::Delete { name: name.clone() });
        let changes: Vec<ConfigChange> = set.chain(delete).collect();
        // Validates the number of partitions first, because a configuration change could not be
        // undone.
        if let Some(partitions) = self.partitions {
            client
                .create_partitions(&self.topic, partitions, true)
                .await?;
            confirm_growth(
                client,
                &[(&self.topic, before, partitions)],
                self.yes || self.dry_run,
            )
            .await?;
        }
        if !changes.is_empty() {
            let resource = ConfigResource::Topic(self.topic.clone());
            confirm_changes(
                client,
                &resource,
                &changes,
                &self.config,
                self.yes || self.dry_run,
            )
            .await?;
            let keys = self
                .config
                .iter()
                .map(|setting| &setting.key)
                .chain(&self.delete_config);
            client
                .alter_configs(&resource, &changes, self.dry_run)
                .await
                .map_err(|error| match meant(&TOPIC, keys) {
                    Some(meant) => CliError::failed_with_tip(error.to_string(), meant),
                    None => error.into(),
                })?;
        }
        if let Some(partitions) = self.partitions {
            client
                .create_partitions(&self.topic, partitions, self.dry_run)
                .await?;
        }
        format.print(
            &Altered {
                name: &self.topic,
                altered: !self.dry_run,
            },
            || match self.dry_run {
                false => format!("Altered topic {}.\n", self.topic),
                true => format!("Topic {} would be altered.\n", self.topic),
            },
        )
    }
}
