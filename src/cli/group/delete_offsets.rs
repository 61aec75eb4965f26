//! `klamm group delete-offsets`.

use clap::Args;
use serde::Serialize;

use super::explain;
use crate::error::{CliError, Result};
use crate::outcome::{Outcome, conclude};
use crate::output::{Format, note};
use crate::partitions::TopicPartitions;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::nearest::nearest;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::jobs::deletion_warning;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm group delete-offsets billing --topic orders
  klamm group delete-offsets billing --topic orders:0-3")]
pub struct DeleteOffsets {
    /// Group with the offsets
    #[arg(value_name = "GROUP")]
    group: String,
    /// Topics, each with or without partitions
    #[arg(long, short, required = true, value_name = "TOPIC[:PARTITIONS]")]
    topic: Vec<TopicPartitions>,
    /// Show what would be deleted; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Deleted {
    topic: String,
    partition: i32,
    /// False for a dry run.
    deleted: bool,
}

impl DeleteOffsets {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let description = match client.describe_group(&self.group).await {
            Ok(description) => description,
            Err(error) => return Err(explain(client, &self.group, error).await),
        };
        let is_share = description.is_share();
        if is_share && self.topic.iter().any(|it| it.partitions.is_some()) {
            let message = "the offsets of a share group can be deleted only for whole topics; leave out the partitions";
            return Err(CliError::Usage(message.into()));
        }
        // Offsets of deleted topics can be deleted too, so the partitions come from the committed
        // offsets.
        let committed = match is_share {
            true => client.share_offsets(&self.group).await?.starts,
            false => client.committed_offsets(&self.group).await?,
        };
        let mut partitions = Vec::new();
        for wanted in &self.topic {
            match &wanted.partitions {
                Some(numbers) => partitions.extend(
                    numbers
                        .iter()
                        .map(|n| TopicPartition::new(wanted.topic.as_str(), *n)),
                ),
                None => {
                    let before = partitions.len();
                    partitions.extend(
                        committed
                            .keys()
                            .filter(|partition| *partition.topic == wanted.topic)
                            .cloned(),
                    );
                    if partitions.len() == before {
                        let message = format!(
                            "group {} has no offsets in topic {:?}",
                            self.group, wanted.topic
                        );
                        let topics = committed.keys().map(|partition| &*partition.topic);
                        return Err(match nearest(&wanted.topic, topics) {
                            Some(nearest) => CliError::failed_with_tip(
                                message,
                                format!("it has offsets in topic {nearest:?}"),
                            ),
                            None => CliError::failed_with_tip(
                                message,
                                format!("'klamm group describe {}' shows its offsets", self.group),
                            ),
                        });
                    }
                }
            }
        }
        if is_share && !description.is_active() {
            let mut rows = client.group_progress(&description).await?;
            rows.retain(|row| self.topic.iter().any(|it| it.topic == row.topic));
            if let Some(warning) = deletion_warning(&self.group, &rows) {
                note(format!("warning: {}", escaped(&warning)));
            }
        }
        let answers = match is_share {
            _ if self.dry_run => {
                let is_read = |topic: &str| {
                    let mut assigned = description.members.iter().flat_map(|it| &it.assignment);
                    assigned.any(|partition| *partition.topic == *topic)
                };
                let answers = partitions.into_iter().map(|partition| {
                    let answer = if is_share && description.is_active() {
                        Err(ErrorCode::NonEmptyGroup)
                    } else if is_read(&partition.topic) {
                        Err(ErrorCode::GroupSubscribedToTopic)
                    } else {
                        Ok(())
                    };
                    (partition, answer)
                });
                answers.collect()
            }
            true => {
                client
                    .delete_share_offsets(&self.group, &partitions)
                    .await?
            }
            false => client.delete_offsets(&self.group, &partitions).await?,
        };
        let outcome = |(partition, answer): (TopicPartition, Result<(), ErrorCode>)| Outcome {
            name: partition.to_string(),
            result: match answer {
                Ok(()) => Ok(Deleted {
                    topic: partition.topic.to_string(),
                    partition: partition.partition,
                    deleted: !self.dry_run,
                }),
                Err(code) => Err(ClientError::refused(
                    format!("offset of group {} in {partition}", self.group),
                    code,
                )),
            },
        };
        let outcomes = answers.into_iter().map(outcome).collect();
        conclude(format, "offsets", outcomes, |name, _| {
            let verb = if self.dry_run {
                "Would delete"
            } else {
                "Deleted"
            };
            format!("{verb} the offset of group {} in {name}.", self.group)
        })
    }
}
