//! `klamm topic reassign`: gives partitions the replicas that the user names, lists such moves, or
//! cancels them.

use std::collections::BTreeSet;

use clap::Args;
use serde::Serialize;

use crate::connect::existing_topic;
use crate::error::{CliError, Result};
use crate::moves;
use crate::output::{Format, Table, note};
use crate::partitions::TopicPartitions;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_client::Client;
use klamm_client::moves::{Effort, Facts, Planned, RackLoss};
use klamm_client::words::{list, plural};
use klamm_protocol::balance::Action;

#[derive(Args)]
#[command(
    after_help = "The first of the new replicas becomes the leader. The old replicas stay until the new ones are in sync, and the partition can be read and written meanwhile. Each node copies a few partitions at a time. If the command is interrupted, the cluster continues.

Without --replicas or --cancel, the command lists the running reassignments, and counts the queued ones.

Examples:
  klamm topic reassign orders:0 --replicas 2,3,4
  klamm topic reassign orders:0-3 --replicas 4,2,3 --rate 20MiB --no-wait
  klamm topic reassign
  klamm topic reassign orders:0 --cancel"
)]
pub struct Reassign {
    /// Partitions, such as orders:0 or orders:0,2,5-7; a topic alone means all of its partitions
    #[arg(value_name = "TOPIC:PARTITIONS")]
    partitions: Option<TopicPartitions>,
    /// Nodes of the new replicas, the leader first
    #[arg(
        long,
        value_name = "IDS",
        value_delimiter = ',',
        requires = "partitions"
    )]
    replicas: Vec<BrokerId>,
    /// Throttle each node to this many bytes per second, in each direction, until all reassignments have ended
    /// [default: reassignment.throttled.rate]
    #[arg(long, value_name = "SIZE", value_parser = moves::rate, requires = "replicas")]
    rate: Option<i64>,
    /// Do not wait until the new replicas are in sync
    #[arg(long, requires = "replicas")]
    no_wait: bool,
    /// Show the reassignments, the bytes to copy and the estimated time; change nothing
    #[arg(long, requires = "replicas", conflicts_with = "no_wait")]
    dry_run: bool,
    /// Move the replicas even if their new nodes have too little free space
    #[arg(long, requires = "replicas")]
    force: bool,
    /// Stop copying, and restore the previous replicas
    #[arg(long, requires = "partitions", conflicts_with = "replicas")]
    cancel: bool,
}

#[derive(Serialize)]
struct Reassigned {
    /// False for a dry run.
    changed: bool,
    #[serde(flatten)]
    effort: Effort,
    moves: Vec<Planned>,
    fewer_racks: RackLoss,
}

#[derive(Serialize)]
struct Ongoing<'a> {
    topic: &'a str,
    partition: i32,
    replicas: &'a [BrokerId],
    adding: &'a [BrokerId],
    removing: &'a [BrokerId],
}

impl Reassign {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let Some(chosen) = &self.partitions else {
            return show(client, |_| true, format).await;
        };
        let names = existing_partitions(client, chosen).await?;
        if self.cancel {
            let moving = client.moving_partitions().await?.into_keys();
            let moving = moving.filter(|name| names.contains(name));
            return moves::cancel_and_tell(client, moving.collect(), format).await;
        }
        if self.replicas.is_empty() {
            return show(client, |name| names.contains(name), format).await;
        }
        self.reassign(client, &names, format).await
    }

    async fn reassign(
        &self,
        client: &Client,
        names: &BTreeSet<TopicPartition>,
        format: Format,
    ) -> Result {
        let facts = client.move_facts().await?;
        self.check_nodes(&facts)?;
        let plan = facts.plan_reassignment(names, &self.replicas);
        if plan.moves.len() < names.len() {
            return Err(CliError::failed(
                "the topic has changed meanwhile; run the command again",
            ));
        }
        if !self.force {
            facts.check_room(&plan.moves)?;
        }
        moves::warn_of(&plan.racks);
        moves::warn_of_lower_min_isr(client, facts.is_klamm, &plan.moves).await?;
        let answer = Reassigned {
            changed: !self.dry_run,
            effort: Effort::of(&plan.moves, self.rate.or(facts.rate)),
            moves: plan.moves,
            fewer_racks: plan.racks,
        };
        if self.dry_run {
            return format.print(&answer, || {
                format!(
                    "{}\n{}\n",
                    moves::table(&answer.moves),
                    answer.effort.text()
                )
            });
        }
        note(answer.effort.text());
        let started = client
            .start_moves(facts.is_klamm, Action::Reassign, self.rate, &answer.moves)
            .await?;
        if !self.no_wait {
            moves::follow(client, started, &answer.moves, &[]).await?;
            moves::check(client, started, &answer.moves).await?;
        }
        let count = plural(answer.moves.len() as i64, "partition");
        let replicas = list(&self.replicas);
        format.print(&answer, || match self.no_wait {
            true => {
                format!("Moving {count} to {replicas}. 'klamm topic reassign' lists the reassignments.\n")
            }
            false => format!("Moved {count} to {replicas}.\n"),
        })
    }

    fn check_nodes(&self, facts: &Facts) -> Result {
        for (at, id) in self.replicas.iter().enumerate() {
            if self.replicas[..at].contains(id) {
                return Err(CliError::failed(format!(
                    "--replicas lists node {id} twice"
                )));
            }
            let Some(node) = facts.node(*id) else {
                return Err(CliError::failed_with_tip(
                    format!("the cluster has no node {id}"),
                    "'klamm cluster brokers' lists the nodes",
                ));
            };
            if !node.holds_partitions {
                return Err(CliError::failed(format!(
                    "node {id} holds no partitions, because it has process.roles=controller"
                )));
            }
        }
        Ok(())
    }
}

async fn existing_partitions(
    client: &Client,
    chosen: &TopicPartitions,
) -> Result<BTreeSet<TopicPartition>> {
    let topic = existing_topic(client, &chosen.topic).await?;
    let present: Vec<i32> = topic.partitions.iter().map(|p| p.partition).collect();
    let numbers = chosen.select(&present).map_err(|missing| {
        CliError::failed_with_tip(
            format!("topic {} has no partition {missing}", topic.name),
            format!("'klamm topic describe {}' shows its partitions", topic.name),
        )
    })?;
    let name = |number: &i32| TopicPartition::new(topic.name.as_str(), *number);
    Ok(numbers.iter().map(name).collect())
}

async fn show(
    client: &Client,
    is_chosen: impl Fn(&TopicPartition) -> bool,
    format: Format,
) -> Result {
    let mut waiting = client.waiting_partitions().await?;
    let mut ongoing = client.retrying(|| client.reassignments()).await?;
    ongoing.retain(|name, _| is_chosen(name));
    waiting.retain(|name, _| is_chosen(name) && !ongoing.contains_key(name));
    let queued = match waiting.len() {
        0 => String::new(),
        count => format!(
            "The queue has {} that will start later.\n",
            plural(count as i64, "reassignment")
        ),
    };
    let rows = ongoing.iter().map(|(name, it)| Ongoing {
        topic: &name.topic,
        partition: name.partition,
        replicas: &it.replicas,
        adding: &it.adding,
        removing: &it.removing,
    });
    let rows: Vec<Ongoing<'_>> = rows.collect();
    format.print(&rows, || {
        if rows.is_empty() {
            return format!("No partition is being reassigned.\n{queued}");
        }
        let mut table = Table::new(&["TOPIC", ">PARTITION", "REPLICAS", "ADDING", "REMOVING"]);
        for row in &rows {
            let name = [row.topic.to_owned(), row.partition.to_string()];
            table.row(
                name.into_iter()
                    .chain([row.replicas, row.adding, row.removing].map(list)),
            );
        }
        table.render() + &queued
    })
}
