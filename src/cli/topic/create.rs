//! `klamm topic create`.

use clap::Args;
use serde::Serialize;

use crate::choice::warn_of_units;
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::Format;
use crate::settings::{Setting, meant, topic_setting};
use klamm_base::ErrorCode;
use klamm_base::config::def::TOPIC;
use klamm_base::metadata::uuid64;
use klamm_client::Client;
use klamm_client::topics::{self, NewTopic};
use klamm_client::words::plural;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm topic create orders
  klamm topic create orders --partitions 12 --replication-factor 3
  klamm topic create sessions --config cleanup.policy=compact --config segment.bytes=64MiB
  klamm topic create events --config retention.ms=7d --if-not-exists
  klamm topic create pinned --replica-assignment 1:2,2:3")]
pub struct Create {
    /// Topics to create
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Number of partitions [default: the broker's config]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas of each partition [default: the broker's config]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Topic configuration; sizes and times can have units
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = topic_setting)]
    config: Vec<Setting>,
    /// Brokers of each partition: replicas of one partition joined by ':', partitions by ','
    #[arg(long, value_name = "1:2,2:3", value_parser = assignment, conflicts_with_all = ["partitions", "replication_factor"])]
    replica_assignment: Option<Assignment>,
    /// Skip topics that already exist
    #[arg(long)]
    if_not_exists: bool,
    /// Validate only; create nothing
    #[arg(long)]
    dry_run: bool,
}

/// Replicas of each partition.
type Assignment = Vec<Vec<i32>>;

#[derive(Serialize)]
struct Created {
    /// False if the topic already existed, and for a dry run.
    created: bool,
    id: Option<String>,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
}

impl Create {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        warn_of_units(&self.config);
        let topics: Vec<NewTopic> = self.topics.iter().map(|name| self.topic(name)).collect();
        let results = client.create_topics(&topics, self.dry_run).await?;
        let outcomes = self.topics.iter().zip(results);
        let outcomes = outcomes.map(|(name, result)| self.outcome(name, result));
        let outcomes: Vec<_> = outcomes.collect();
        let misspelt = outcomes.iter().any(|o| {
            o.result
                .as_ref()
                .is_err_and(|e| e.code() == Some(ErrorCode::InvalidConfig))
        });
        let meant =
            meant(&TOPIC, self.config.iter().map(|setting| &setting.key)).filter(|_| misspelt);
        let concluded = conclude(format, "topics", outcomes, |name, created| {
            self.line(name, created)
        });
        match (concluded, meant) {
            (Err(CliError::Client(error)), Some(meant)) => {
                Err(CliError::failed_with_tip(error.to_string(), meant))
            }
            (other, _) => other,
        }
    }

    fn topic(&self, name: &str) -> NewTopic {
        let config = |setting: &Setting| (setting.key.clone(), setting.value.clone());
        let replicas = self.replica_assignment.iter().flatten().cloned();
        NewTopic {
            name: name.to_owned(),
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            assignment: (0..).zip(replicas).collect(),
            configs: self.config.iter().map(config).collect(),
        }
    }

    fn outcome(
        &self,
        name: &str,
        result: Result<topics::Created, ClientError>,
    ) -> Outcome<Created> {
        let exists = |error: &ClientError| error.code() == Some(ErrorCode::TopicAlreadyExists);
        let result = match result {
            Err(error) if exists(&error) && self.if_not_exists => Ok(Created {
                created: false,
                id: None,
                partitions: None,
                replication_factor: None,
            }),
            Err(error) => Err(error),
            Ok(created) => Ok(Created {
                created: !self.dry_run,
                id: created.id.map(uuid64::to_string),
                partitions: created.partitions,
                replication_factor: created.replication_factor,
            }),
        };
        let name = name.to_owned();
        Outcome { name, result }
    }

    fn line(&self, name: &str, created: &Created) -> String {
        let shape = match (created.partitions, created.replication_factor) {
            (Some(partitions), Some(replicas)) => {
                format!(
                    " with {}, {} each",
                    plural(partitions, "partition"),
                    plural(replicas, "replica")
                )
            }
            _ => String::new(),
        };
        match created.created {
            true => format!("Created topic {name}{shape}."),
            false if self.dry_run => format!("Topic {name} would be created{shape}."),
            false => format!("Topic {name} already exists."),
        }
    }
}

fn assignment(text: &str) -> Result<Assignment, String> {
    let brokers = |part: &str| {
        part.split(':')
            .map(|id| id.trim().parse::<i32>())
            .collect::<Result<Vec<i32>, _>>()
    };
    text.split(',')
        .map(brokers)
        .collect::<Result<_, _>>()
        .map_err(|_| "expected broker ids such as 1:2,2:3".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_have_the_syntax_of_kafkas_tool() {
        assert_eq!(assignment("1:2,2:3"), Ok(vec![vec![1, 2], vec![2, 3]]));
        assert_eq!(assignment("5"), Ok(vec![vec![5]]));
        assert!(assignment("1:2,").is_err() && assignment("a").is_err());
    }
}
