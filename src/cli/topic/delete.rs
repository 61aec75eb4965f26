//! `klamm topic delete`.

use clap::Args;
use serde::Serialize;

use crate::choice::{chosen_topics, confirm_deletion, confirm_loss};
use crate::connect::missing_topic;
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::Format;
use klamm_base::ErrorCode;
use klamm_base::own_topics::is_own;
use klamm_client::Client;
use klamm_client::name::NameOrPattern;

#[derive(Args)]
#[command(
    after_help = "In a pattern, * matches any text and ? matches one character; a regular expression begins with ^. Patterns do not match internal topics. The command lists the matching topics and asks before it deletes them.

Examples:
  klamm topic delete orders
  klamm topic delete orders payments --if-exists
  klamm topic delete 'test-*' --dry-run
  klamm topic delete 'test-*' --yes"
)]
pub struct Delete {
    /// Topics to delete, with all their records; names, or patterns such as 'test-*'
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    /// Do not ask. A script needs this only for patterns
    #[arg(long, short)]
    yes: bool,
    /// Skip topics that do not exist
    #[arg(long)]
    if_exists: bool,
    /// Also delete internal topics, with all schemas, the offsets of all groups or the state of all transactions
    #[arg(long)]
    force: bool,
    /// Show what would be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Deleted {
    /// False if the topic does not exist, and for a dry run.
    deleted: bool,
    existed: bool,
}

impl Delete {
    /// The topics to delete.
    async fn chosen(&self, client: &Client) -> Result<Vec<String>> {
        if !self.topics.iter().any(NameOrPattern::is_pattern) {
            return Ok(self.topics.iter().map(ToString::to_string).collect());
        }
        let mut counts = match self.if_exists {
            true => client.partition_counts(&self.topics).await?,
            false => chosen_topics(client, &self.topics).await?,
        };
        let registry_topic = client.registry_topic().await?;
        let is_named = |name: &str| self.topics.iter().any(|it| it.text() == name);
        counts.retain(|name, _| is_named(name) || !is_own(name, &registry_topic));
        let topics: Vec<String> = counts.into_keys().collect();
        Ok(topics)
    }

    pub async fn run(self, client: &Client, format: Format) -> Result {
        let topics = self.chosen(client).await?;
        if topics.is_empty() {
            return conclude(format, "topics", Vec::new(), |_, _: &Deleted| String::new());
        }
        let names: Vec<&str> = topics.iter().map(String::as_str).collect();
        let has_pattern = self.topics.iter().any(NameOrPattern::is_pattern);
        let yes = self.yes || self.dry_run;
        confirm_loss(&client.loss_of_topics(&names).await, yes || has_pattern).await?;
        confirm_deletion("topic", &topics, yes || !has_pattern).await?;
        let own = super::own_topics(self.force);
        let results = if self.dry_run {
            client.preview_deletion_of_topics(&names, own).await?
        } else {
            client.delete_topics(&names, own).await?
        };
        let outcomes = topics.iter().zip(results).map(|(name, result)| {
            let result = match result {
                Err(error)
                    if self.if_exists
                        && error.code() == Some(ErrorCode::UnknownTopicOrPartition) =>
                {
                    Ok(Deleted {
                        deleted: false,
                        existed: false,
                    })
                }
                other => other.map(|()| Deleted {
                    deleted: !self.dry_run,
                    existed: true,
                }),
            };
            let name = name.clone();
            Outcome { name, result }
        });
        let outcomes = outcomes.collect();
        let concluded = conclude(format, "topics", outcomes, |name, done| {
            match done.deleted {
                true => format!("Deleted topic {name}."),
                false if done.existed => format!("Would delete topic {name}."),
                false => format!("Topic {name} does not exist."),
            }
        });
        match concluded {
            Err(CliError::Client(error))
                if error.code() == Some(ErrorCode::UnknownTopicOrPartition) =>
            {
                Err(missing_topic(client, &topics[0]).await?)
            }
            other => other,
        }
    }
}
