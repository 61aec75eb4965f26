//! `klamm topic replicate`: changes the number of replicas of existing topics.

use std::collections::BTreeSet;

use clap::Args;
use serde::Serialize;

use crate::choice::chosen_topics;
use crate::error::Result;
use crate::moves::{self, DerivedMinIsr, require_two};
use crate::output::{Format, note};
use klamm_base::config::replicas::{MIN_INSYNC_REPLICAS, SAFE_REPLICAS};
use klamm_client::Client;
use klamm_client::moves::{Effort, Planned, RackLoss};
use klamm_client::name::NameOrPattern;
use klamm_client::words::{list, plural};
use klamm_protocol::balance::Action;

#[derive(Args)]
#[command(
    after_help = "Topics can be read and written while their replicas are copied, a few per node at a time. The command changes nothing if the nodes have too little free space. The leaders of the changed partitions are spread over their nodes. If the command is interrupted, the cluster continues; --cancel restores the previous replicas.

A topic that was created without an explicit replication factor gets three replicas once the cluster has three nodes. This command makes the factor explicit, even if it changes no replicas or cancels their copying.

The default of min.insync.replicas is 2 for partitions with three or more replicas, and 1 otherwise. With 2, a record that was acknowledged with acks=all survives the loss of any node.

Examples:
  klamm topic replicate orders -r 3
  klamm topic replicate '*' -r 3 --dry-run
  klamm topic replicate '*' -r 3 --rate 50MiB
  klamm topic replicate orders --cancel"
)]
pub struct Replicate {
    /// Topics to change, names or patterns such as 'orders-*'
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    /// New number of replicas of each partition
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(u8).range(1..), required_unless_present = "cancel")]
    replication_factor: Option<u8>,
    /// Throttle each node to this many bytes per second, in each direction, until all reassignments have ended
    /// [default: reassignment.throttled.rate]
    #[arg(long, value_name = "SIZE", value_parser = moves::rate)]
    rate: Option<i64>,
    /// Accept that replicas share a rack because a node is down
    #[arg(long)]
    force: bool,
    /// Stop copying, and restore the previous replicas
    #[arg(long, conflicts_with_all = ["replication_factor", "dry_run", "no_wait", "rate", "force"])]
    cancel: bool,
    /// Do not wait until the new replicas are in sync
    #[arg(long)]
    no_wait: bool,
    /// Show the new replicas, the bytes to copy and the estimated time; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Replicated {
    /// False for a dry run.
    changed: bool,
    #[serde(flatten)]
    effort: Effort,
    partitions: Vec<Planned>,
    fewer_racks: RackLoss,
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
        let facts = client.move_facts().await?;
        let plan = facts.plan_replication(&names, factor)?;
        if !self.force {
            plan.racks.check_stopped_nodes()?;
        }
        moves::warn_of(&plan.racks);
        let derived = match facts.is_klamm {
            true => Some(DerivedMinIsr::of(client, names.iter().copied()).await?),
            false => None,
        };
        moves::warn_of_lower_min_isr(client, facts.is_klamm, &plan.moves).await?;
        let partitions = [&plan.moves[..], &plan.under_way[..]].concat();
        let mut answer = Replicated {
            changed: !self.dry_run,
            effort: Effort::of(&partitions, self.rate.or(facts.rate)),
            partitions,
            fewer_racks: plan.racks,
            min_insync_replicas_set: Vec::new(),
        };
        if !self.dry_run && facts.is_klamm {
            let chosen = names.iter().filter_map(|it| facts.metadata.topics.get(*it));
            let ids: Vec<_> = chosen.map(|topic| topic.id).collect();
            client.keep_replication_factors(&ids).await?;
        }
        if !self.dry_run && !answer.partitions.is_empty() {
            note(answer.effort.text());
            let started = client
                .start_moves(facts.is_klamm, Action::Replicate, self.rate, &plan.moves)
                .await?;
            if !self.no_wait {
                moves::follow(client, started, &plan.moves, &plan.under_way).await?;
                moves::check(client, started, &answer.partitions).await?;
            }
        }
        if !self.dry_run && !self.no_wait {
            if factor < SAFE_REPLICAS {
                warn_of_needed_replicas(client, &names, factor).await?;
            } else if let Some(derived) = &derived {
                answer.min_insync_replicas_set = derived.raised(client).await?;
            } else {
                // Not before: with a single replica in sync, the topic would reject writes.
                answer.min_insync_replicas_set = require_two(client, &names).await?;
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
                "{}\n{}\n{count} would get {replicas}.\n",
                moves::table(&answer.partitions),
                answer.effort.text()
            ),
            _ if self.no_wait => format!(
                "{count} will have {replicas}. Running the command again shows the progress.\n"
            ),
            1 => format!("{count} now has {replicas}.\n"),
            _ => format!("{count} now have {replicas}.\n"),
        };
        if !answer.min_insync_replicas_set.is_empty() {
            text.push_str(&format!(
                "{MIN_INSYNC_REPLICAS} is now 2 for {}.\n",
                list(&answer.min_insync_replicas_set)
            ));
        }
        text
    }
}

async fn cancel(client: &Client, names: &BTreeSet<&str>, format: Format) -> Result {
    let moving = client.moving_partitions().await?.into_keys();
    let moving: Vec<_> = moving.filter(|p| names.contains(&*p.topic)).collect();
    moves::cancel_and_tell(client, moving, format).await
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
