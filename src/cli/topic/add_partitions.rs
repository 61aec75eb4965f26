//! `klamm topic add-partitions`.

use std::collections::HashSet;

use clap::Args;
use serde::Serialize;

use crate::choice::confirm_growth;
use crate::connect::existing_topics;
use crate::error::Result;
use crate::outcome::{Outcome, conclude};
use crate::output::Format;
use klamm_client::Client;
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "This is 'klamm topic alter --partitions' for several topics, with a number to add instead of the total. After the change, producers send many keys to other partitions. Existing records are not moved, so one key can have records in two partitions. If one of the topics does not exist, none is changed.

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
    /// Do not ask if keys move to other partitions
    #[arg(long, short)]
    yes: bool,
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
        let mut seen = HashSet::new();
        let names = Vec::from_iter(
            self.topics
                .iter()
                .map(String::as_str)
                .filter(|it| seen.insert(*it)),
        );
        let counts = existing_topics(client, &names)
            .await?
            .into_iter()
            .map(|it| it.partitions.len() as i32);
        let topics = Vec::from_iter(
            names
                .iter()
                .zip(counts)
                .map(|(name, before)| (*name, before, before.saturating_add(self.num))),
        );
        confirm_growth(client, &topics, self.yes || self.dry_run).await?;
        let totals = Vec::from_iter(topics.iter().map(|(name, _, total)| (*name, *total)));
        let results = topics
            .iter()
            .zip(client.grow_topics(&totals, self.dry_run).await?);
        let outcomes = Vec::from_iter(results.map(
            |(&(name, partitions_before, partitions), result)| Outcome {
                name: name.to_owned(),
                result: result.map(|()| Grown {
                    partitions_before,
                    partitions,
                }),
            },
        ));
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
