//! `klamm cluster remove`: moves the replicas of nodes to others, and removes the nodes from the cluster.
//! They may be running, or lost for good. The steps are in `client/moves/removal.rs`.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use tokio::time::sleep;

use super::voters::{pass_on_only_vote, require_other_voter};
use crate::error::{CliError, Result};
use crate::moves;
use crate::output::{Format, note};
use klamm_base::config::replicas::SAFE_REPLICAS;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_client::Client;
use klamm_client::moves::removal::Removal;
use klamm_client::moves::{Effort, INTERVAL, Planned, RackLoss};
use klamm_client::words::{list, plural};

/// How often a move is planned that the cluster gives up, for example because its new node is leaving, too.
const ATTEMPTS: usize = 3;

#[derive(Args)]
#[command(
    after_help = "The command marks the nodes as leaving: they get no new replicas, and their replicas move to other nodes, a few per node at a time. The command then asks you to stop the nodes, and removes them. If a node is permanently lost, the other nodes copy from the remaining replicas.

The command changes nothing if the other nodes are too few, or have too little free space. It also refuses if a partition of the nodes is offline, or if the user may not describe all topics.

If the command is interrupted, the reassignments continue, and the nodes stay marked as leaving. Run it again to finish, or with --cancel.

Examples:
  klamm cluster remove 3 --dry-run
  klamm cluster remove 4 5 --rate 50MiB
  klamm cluster remove 3 --keep
  klamm cluster remove 3 --cancel"
)]
pub struct Remove {
    /// Nodes to remove
    #[arg(value_name = "ID", required = true, value_delimiter = ',')]
    nodes: Vec<BrokerId>,
    /// Show the reassignments, the bytes to copy and the estimated time; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Throttle each node to this many bytes per second, in each direction, until all reassignments have ended
    /// [default: reassignment.throttled.rate]
    #[arg(long, value_name = "SIZE", value_parser = moves::rate)]
    rate: Option<i64>,
    /// Only empty the nodes; they stay in the cluster, and get no replicas until --cancel
    #[arg(long)]
    keep: bool,
    /// Accept that replicas share a rack because another node is down
    #[arg(long)]
    force: bool,
    /// Cancel the removal; partitions that are being copied keep their previous replicas
    #[arg(long, conflicts_with_all = ["dry_run", "rate", "keep", "force"])]
    cancel: bool,
}

#[derive(Serialize)]
struct Removed<'a> {
    /// The first of `nodes`.
    node: BrokerId,
    nodes: &'a [BrokerId],
    /// False for a dry run, and with `--keep`.
    removed: bool,
    #[serde(flatten)]
    effort: Effort,
    partitions: Vec<Planned>,
    fewer_racks: RackLoss,
}

/// The last move of each partition, and how often the command has started one.
type Made = BTreeMap<TopicPartition, (Planned, usize)>;

impl Remove {
    pub async fn run(mut self, client: &Client, format: Format) -> Result {
        self.nodes.sort();
        self.nodes.dedup();
        if self.cancel {
            return self.cancel(client, format).await;
        }
        let mut removal = client.plan_removal(&self.nodes).await?;
        self.check(client, &removal).await?;
        moves::warn_of(&removal.plan.racks);
        if removal.staying < SAFE_REPLICAS {
            note(format!(
                "warning: with {} left, offsets, transactions and new topics have fewer than {SAFE_REPLICAS} replicas",
                plural(removal.staying as i64, "node")
            ));
        }
        let partitions = [
            &removal.plan.moves[..],
            &removal.reductions[..],
            &removal.plan.under_way[..],
        ]
        .concat();
        let mut answer = Removed {
            node: self.nodes[0],
            nodes: &self.nodes,
            removed: !self.dry_run && !self.keep,
            effort: Effort::of(&partitions, self.rate.or(removal.rate)),
            partitions,
            fewer_racks: std::mem::take(&mut removal.plan.racks),
        };
        if !self.dry_run {
            if !answer.partitions.is_empty() {
                note(answer.effort.text());
            }
            let made = self
                .execute(client, removal, &mut answer.fewer_racks)
                .await?;
            answer.partitions = made.into_values().map(|(planned, _)| planned).collect();
        }
        format.print(&answer, || self.text(&answer))
    }

    async fn check(&self, client: &Client, removal: &Removal) -> Result {
        if !removal.is_klamm && (self.keep || self.nodes.len() > 1) {
            return Err(CliError::failed_with_tip(
                "Kafka cannot keep replicas off a leaving node",
                "remove one node at a time, without --keep",
            ));
        }
        if !self.force {
            removal.plan.racks.check_stopped_nodes()?;
        }
        if !self.keep {
            require_other_voter(client, &self.nodes).await?;
        }
        Ok(())
    }

    /// Plans again after each step: moves may have been given up, and topics may have been created.
    async fn execute(
        &self,
        client: &Client,
        mut removal: Removal,
        racks: &mut RackLoss,
    ) -> Result<Made> {
        let mut nodes = self.nodes.clone();
        let mut made = Made::new();
        let (mut may_stop, mut has_told_of_trash) = (false, false);
        let mut started = client.start_removal(&removal, self.rate).await?;
        loop {
            let (next, under_way) = (removal.next_moves(), &removal.plan.under_way);
            if !next.is_empty() || !under_way.is_empty() {
                tokio::select! {
                    ended = moves::follow(client, started, next, under_way) => ended?,
                    stuck = client.watch_removal(&nodes) => stuck?,
                }
                for planned in next.iter().chain(under_way) {
                    made.entry(planned.name()).or_insert((planned.clone(), 0)).0 = planned.clone();
                }
                for planned in next {
                    made.entry(planned.name())
                        .and_modify(|(_, attempts)| *attempts += 1);
                }
            } else if self.keep && removal.is_done() {
                return Ok(made);
            } else if removal.allows_stop() {
                if !may_stop {
                    ask_to_stop(client, &nodes, &removal).await?;
                    may_stop = true;
                }
                for &node in &removal.stopped {
                    unregister(client, node).await?;
                }
                nodes.retain(|node| !removal.stopped.contains(node));
                if nodes.is_empty() {
                    return Ok(made);
                }
            } else if removal.has_trash && !std::mem::replace(&mut has_told_of_trash, true) {
                note(
                    "Waiting for the reassignments of deleted topics, which 'klamm topic list --deleted' shows.",
                );
            }
            sleep(INTERVAL).await;
            removal = client.plan_removal_again(&nodes, started).await?;
            if !removal.next_moves().is_empty() {
                self.check_new_plan(&removal, &made, racks)?;
                started = client.start_removal(&removal, self.rate).await?;
            }
        }
    }

    /// Adds what the new plan does to the racks to `racks`.
    fn check_new_plan(&self, removal: &Removal, made: &Made, racks: &mut RackLoss) -> Result {
        // With Kafka, a move that was given up is the only sign of `--cancel`.
        let most = if removal.is_klamm { ATTEMPTS } else { 1 };
        let is_futile = |planned: &&Planned| {
            made.get(&planned.name())
                .is_some_and(|(_, attempts)| *attempts >= most)
        };
        if let Some(futile) = removal.next_moves().iter().find(is_futile) {
            return Err(CliError::failed_with_tip(
                format!(
                    "the reassignment of partition {} was cancelled or abandoned",
                    futile.name()
                ),
                "'klamm cluster events' shows why; run the command again to continue, or with --cancel",
            ));
        }
        let new = &removal.plan.racks;
        if !self.force {
            new.check_stopped_nodes()?;
        }
        moves::warn_of(new);
        racks.partitions.extend_from_slice(&new.partitions);
        racks.partitions.sort();
        racks.partitions.dedup();
        Ok(())
    }

    async fn cancel(&self, client: &Client, format: Format) -> Result {
        let cancelled = client.cancel_removal(&self.nodes).await?;
        let answer = serde_json::json!({ "nodes": self.nodes, "cancelled_moves": cancelled });
        format.print(&answer, || {
            format!(
                "The cluster keeps {}. Canceled {}. Partitions that have already moved stay where they are, until 'klamm cluster rebalance'.\n",
                named(&self.nodes),
                plural(cancelled as i64, "reassignment")
            )
        })
    }

    fn text(&self, answer: &Removed<'_>) -> String {
        let nodes = named(&self.nodes);
        let count = plural(answer.partitions.len() as i64, "replica");
        if self.dry_run {
            let done = if self.keep { "emptied" } else { "removed" };
            let result = format!("N{} would be {done}, with {count}.\n", &nodes[1..]);
            if answer.partitions.is_empty() {
                return result;
            }
            format!(
                "{}\n{}\n{result}",
                moves::table(&answer.partitions),
                answer.effort.text()
            )
        } else if self.keep {
            format!(
                "Emptied {nodes}, which had {count}. 'klamm cluster remove {} --cancel' allows new replicas again.\n",
                list(&self.nodes)
            )
        } else {
            format!("Removed {nodes}, which had {count}.\n")
        }
    }
}

/// Passes on the votes of the nodes, and then asks the operator to stop those that run.
async fn ask_to_stop(client: &Client, nodes: &[BrokerId], removal: &Removal) -> Result {
    let mut running = nodes.to_vec();
    running.retain(|node| !removal.stopped.contains(node));
    if removal.is_klamm {
        client.retire(nodes).await?;
    } else if let [node] = running[..] {
        pass_on_only_vote(client, node).await?;
    }
    for node in running {
        note(format!(
            "Node {node} is empty. Stop it now; this command waits, and then removes it."
        ));
    }
    Ok(())
}

async fn unregister(client: &Client, node: BrokerId) -> Result {
    if !client.unregister(node).await? {
        note(format!(
            "Node {node} is unregistered, but the metadata quorum still lists it. Repeat this command later."
        ));
    }
    Ok(())
}

/// `node 3`, `nodes 4,5`.
fn named(nodes: &[BrokerId]) -> String {
    let noun = if nodes.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", list(nodes))
}
