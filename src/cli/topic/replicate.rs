//! `klamm topic replicate`: changes the number of replicas of existing topics.

use std::collections::BTreeSet;

use clap::Args;
use serde::Serialize;

use crate::choice::chosen_topics;
use crate::error::{CliError, Result};
use crate::moves::{self, Layout, MIN_INSYNC_REPLICAS, Move, SAFE_REPLICAS, require_two};
use crate::output::{Format, Table, note};
use klamm_base::ids::TopicPartition;
use klamm_client::Client;
use klamm_client::name::NameOrPattern;
use klamm_client::words::{list, plural};

#[derive(Args)]
#[command(
    after_help = "Topics can be read and written while their replicas are copied. The leaders of the changed partitions are spread over their nodes. If the command is interrupted, the cluster continues; --cancel restores the previous replicas.

A topic with three replicas also gets min.insync.replicas=2, unless it has a value of its own or the default is higher: a record that was acknowledged with acks=all then survives the loss of any node.

Examples:
  klamm topic replicate orders -r 3
  klamm topic replicate '*' -r 3 --dry-run
  klamm topic replicate orders --cancel"
)]
pub struct Replicate {
    /// Topics to change, names or patterns such as 'orders-*'
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    /// New number of replicas of each partition
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(u8).range(1..), required_unless_present = "cancel")]
    replication_factor: Option<u8>,
    /// Stop copying, and restore the previous replicas
    #[arg(long, conflicts_with_all = ["replication_factor", "dry_run", "no_wait"])]
    cancel: bool,
    /// Do not wait until the new replicas are in sync; leave min.insync.replicas unchanged
    #[arg(long)]
    no_wait: bool,
    /// Show the new replicas; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Replicated {
    /// False for a dry run.
    changed: bool,
    partitions: Vec<Move>,
    /// Topics that now have `min.insync.replicas=2`.
    min_insync_replicas_set: Vec<String>,
}

impl Replicate {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let topics = chosen_topics(client, &self.topics).await?;
        let names: BTreeSet<&str> = topics.keys().map(String::as_str).collect();
        let Some(factor) = self.replication_factor else {
            return cancel(client, &names, format).await;
        };
        let factor = usize::from(factor);
        let partitions = plan(Layout::of(client).await?, &names, factor)?;
        if !self.dry_run {
            moves::start(client, &partitions).await?;
        }
        let mut answer = Replicated {
            changed: !self.dry_run,
            partitions,
            min_insync_replicas_set: Vec::new(),
        };
        if !self.dry_run && !self.no_wait {
            moves::wait(client, &answer.partitions).await?;
            moves::elect(client, &answer.partitions).await?;
            // Not before: with a single replica in sync, the topic would reject writes.
            if factor >= SAFE_REPLICAS {
                answer.min_insync_replicas_set = require_two(client, &names).await?;
            } else {
                warn_of_needed_replicas(client, &names, factor).await?;
            }
        }
        format.print(&answer, || self.text(&answer, factor))
    }

    fn text(&self, answer: &Replicated, factor: usize) -> String {
        let count = plural(answer.partitions.len() as i64, "partition");
        let replicas = plural(factor as i64, "replica");
        let mut text = match answer.partitions.len() {
            0 => format!("All partitions have {replicas}.\n"),
            _ if self.dry_run => format!(
                "{}\n{count} would get {replicas}.\n",
                table(&answer.partitions)
            ),
            _ if self.no_wait => format!(
                "{count} will have {replicas}. 'klamm cluster status' shows the progress.\n"
            ),
            1 => format!("{count} now has {replicas}.\n"),
            _ => format!("{count} now have {replicas}.\n"),
        };
        if !answer.min_insync_replicas_set.is_empty() {
            text.push_str(&format!(
                "Set {MIN_INSYNC_REPLICAS}=2 for {}.\n",
                list(&answer.min_insync_replicas_set)
            ));
        }
        text
    }
}

fn plan(mut layout: Layout, names: &BTreeSet<&str>, factor: usize) -> Result<Vec<Move>> {
    let is_chosen = |partition: &&TopicPartition| names.contains(&*partition.topic);
    let chosen: Vec<TopicPartition> = layout.replicas.keys().filter(is_chosen).cloned().collect();
    let mut moves = Vec::new();
    for partition in &chosen {
        let Some(planned) = layout.plan(partition, factor) else {
            return Err(CliError::failed_with_tip(
                format!(
                    "{} need {} running nodes; there are {}",
                    plural(factor as i64, "replica"),
                    factor,
                    layout.available()
                ),
                "'klamm cluster token' shows how to add a node",
            ));
        };
        moves.push(planned);
    }
    moves.retain(Move::has_effect);
    layout.spread_leaders(&mut moves);
    Ok(moves)
}

async fn cancel(client: &Client, names: &BTreeSet<&str>, format: Format) -> Result {
    let ongoing = client.reassignments().await?.into_keys();
    let ongoing: Vec<_> = ongoing.filter(|p| names.contains(&*p.topic)).collect();
    moves::cancel_and_tell(client, ongoing, format).await
}

/// Names topics that reject writes as soon as one replica is missing.
async fn warn_of_needed_replicas(client: &Client, names: &BTreeSet<&str>, factor: usize) -> Result {
    let values = client
        .describe_key(MIN_INSYNC_REPLICAS, names.iter().copied())
        .await?;
    let needs_all = |value: &String| value.parse().is_ok_and(|min: usize| min >= factor);
    let strict = values
        .iter()
        .filter(|(_, entry)| factor > 1 && entry.value.as_ref().is_some_and(needs_all));
    for (topic, _) in strict {
        note(format!(
            "warning: each write to {topic} now needs every replica. To accept writes while one is missing: \
             klamm topic alter {topic} --config {MIN_INSYNC_REPLICAS}={}",
            factor - 1
        ));
    }
    Ok(())
}

fn table(moves: &[Move]) -> String {
    let mut table = Table::new(&["TOPIC", ">PARTITION", "REPLICAS", "NEW-REPLICAS"]);
    for planned in moves {
        table.row([
            planned.topic.clone(),
            planned.partition.to_string(),
            list(&planned.replicas_before),
            list(&planned.replicas),
        ]);
    }
    table.render()
}
