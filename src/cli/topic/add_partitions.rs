//! `klamm topic add-partitions`.

use clap::Args;
use serde::Serialize;

use crate::connect::existing_topic;
use crate::error::Result;
use crate::outcome::{Outcome, conclude};
use crate::output::Format;
use klamm_client::Client;
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "After the change, producers send many keys to other partitions. Existing records are not moved, so one key can have records in two partitions. If one of the topics does not exist, none is changed.

Examples:
  klamm topic add-partitions orders --num 3
  klamm topic add-partitions orders payments --num 1 --dry-run"
)]
pub struct AddPartitions {
    /// Topics to add partitions to
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Number of partitions to add to each topic
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    num: i32,
    /// Validate only; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Grown {
    partitions_before: i32,
    partitions: i32,
}

impl AddPartitions {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        // Checks all topics before changing any. Otherwise a user who corrects a name and repeats
        // the command would add partitions to the others twice.
        let mut topics = Vec::new();
        for name in &self.topics {
            topics.push((
                name,
                existing_topic(client, name).await?.partitions.len() as i32,
            ));
        }
        let mut outcomes = Vec::new();
        for (name, before) in topics {
            let partitions = before.saturating_add(self.num);
            let result = client
                .create_partitions(name, partitions, self.dry_run)
                .await;
            let result = result.map(|()| Grown {
                partitions_before: before,
                partitions,
            });
            outcomes.push(Outcome {
                name: name.clone(),
                result,
            });
        }
        conclude(format, "topics", outcomes, |name, grown| {
            let (has, partitions) = (
                if self.dry_run { "would have" } else { "has" },
                plural(grown.partitions, "partition"),
            );
            format!(
                "Topic {name} {has} {partitions}, {} before.",
                grown.partitions_before
            )
        })
    }
}
