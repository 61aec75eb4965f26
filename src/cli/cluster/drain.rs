//! `klamm cluster drain` and `resume`: take the leads from a node for maintenance, and give them back.

use clap::Args;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::error::Result;
use crate::output::{Format, note};
use klamm_base::ids::BrokerId;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::metadata::Partition;
use klamm_client::moves::{INTERVAL, TELL_AFTER};
use klamm_client::words::{list, plural};
use klamm_network::connection::ClientError;
use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse};

/// Number of partitions that a sentence names.
const NAMED: usize = 3;
const INCOMPLETE: &str = "This user may not describe all topics, so these numbers leave some out.";

#[derive(Args)]
#[command(
    after_help = "The node keeps its replicas and continues to copy them. It stays drained, even across restarts, until 'klamm cluster resume'. It still leads a partition if no other replica is in sync.

Examples:
  klamm cluster drain 2 --dry-run
  klamm cluster drain 2"
)]
pub struct Drain {
    /// Node to drain
    #[arg(value_name = "ID")]
    node: BrokerId,
    /// Show how many partitions would get another leader; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
#[command(
    after_help = "If the node is still catching up, the command waits for that.

Examples:
  klamm cluster resume 2"
)]
pub struct Resume {
    /// Node to resume
    #[arg(value_name = "ID")]
    node: BrokerId,
    /// Do not wait for replicas that are catching up; the periodic preferred leader election makes them leaders
    /// later
    #[arg(long)]
    no_wait: bool,
    /// Show how many partitions the node would lead again; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Drained {
    node: BrokerId,
    /// False for a dry run.
    drained: bool,
    moved_leads: usize,
    /// Partitions that no other node can lead now.
    remaining_leads: Vec<String>,
    /// How many of them pass on as soon as a follower has caught up.
    waiting_leads: usize,
    /// The user may not describe some topics. Their partitions are missing above.
    hides_topics: bool,
}

#[derive(Serialize)]
struct Resumed {
    node: BrokerId,
    leads: usize,
    /// Partitions of which the node is the preferred leader, but not the leader yet.
    missing_leads: usize,
    /// The user may not describe some topics. Their partitions are missing above.
    hides_topics: bool,
}

impl Drain {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let node = self.node;
        let state = state_with(client, node).await?;
        let hides_topics = client.hides_topics().await?;
        let can_lead = |id: &BrokerId| state.nodes.iter().any(|it| it.id == *id && !it.is_drained);
        let led = partitions(client, |p| p.leader == Some(node)).await?;
        let has_successor = |p: &Partition| p.isr.iter().any(|id| *id != node && can_lead(id));
        let mut remaining: Vec<_> = led
            .iter()
            .filter(|it| !has_successor(&it.1))
            .cloned()
            .collect();
        if !self.dry_run {
            let least = if hides_topics { "at least " } else { "" };
            note(format!(
                "Draining node {node}, which leads {least}{}.",
                plural(led.len() as i64, "partition")
            ));
            client.change_nodes(Action::Drain, &[node]).await?;
            remaining = partitions(client, |p| p.leader == Some(node)).await?;
        }
        let answer = Drained {
            node,
            drained: !self.dry_run,
            moved_leads: led.len().saturating_sub(remaining.len()),
            waiting_leads: remaining.iter().filter(|it| has_successor(&it.1)).count(),
            remaining_leads: remaining.into_iter().map(|(name, _)| name).collect(),
            hides_topics,
        };
        format.print(&answer, || answer.text())
    }
}

impl Drained {
    fn text(&self) -> String {
        let (node, moved) = (self.node, plural(self.moved_leads as i64, "partition"));
        let mut text = match self.drained {
            true => format!(
                "Node {node} is drained, and has transferred the leadership of {moved}. 'klamm cluster resume {node}' ends the drain.\n"
            ),
            false => format!("Node {node} would transfer the leadership of {moved}.\n"),
        };
        if !self.remaining_leads.is_empty() {
            text += &format!(
                "It still leads {} that no other node can lead now, such as {}.\n",
                plural(self.remaining_leads.len() as i64, "partition"),
                list(self.remaining_leads.iter().take(NAMED))
            );
        }
        if self.waiting_leads > 0 {
            text += &format!(
                "It transfers {} of them when a follower has caught up. 'klamm cluster status' shows what it still leads.\n",
                self.waiting_leads
            );
        }
        if self.hides_topics {
            text += &format!("{INCOMPLETE} The node may still lead other partitions.\n");
        }
        text
    }
}

impl Resume {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let node = self.node;
        state_with(client, node).await?;
        if self.dry_run {
            let is_away =
                |p: &Partition| p.replicas.first() == Some(&node) && p.leader != Some(node);
            let answer = Resumed {
                node,
                leads: partitions(client, |p| p.leader == Some(node)).await?.len(),
                missing_leads: partitions(client, is_away).await?.len(),
                hides_topics: client.hides_topics().await?,
            };
            return format.print(&answer, || {
                let leads = plural(answer.missing_leads as i64, "partition");
                let text = format!("Node {node} would lead {leads} again.\n");
                match answer.hides_topics {
                    true => format!("{text}{INCOMPLETE}\n"),
                    false => text,
                }
            });
        }
        note(format!("Resuming node {node}."));
        let mut told_at = Instant::now();
        let mut state = client.change_nodes(Action::Resume, &[node]).await?;
        let is_own = |p: &Partition| p.replicas.first() == Some(&node);
        let is_behind = |p: &Partition| is_own(p) && p.leader.is_some() && !p.isr.contains(&node);
        let runs =
            |state: &BalanceResponse| state.nodes.iter().any(|it| it.id == node && it.is_active);
        while !self.no_wait && runs(&state) {
            let behind = partitions(client, is_behind).await?.len();
            // After the look, so that it elects every replica that was in sync then.
            state = client.change_nodes(Action::Resume, &[node]).await?;
            if behind == 0 {
                break;
            }
            if told_at.elapsed() >= TELL_AFTER {
                note(format!(
                    "waiting until {} caught up",
                    plural(behind as i64, "replica")
                ));
                told_at = Instant::now();
            }
            sleep(INTERVAL).await;
        }
        let held = partitions(client, |p| p.replicas.contains(&node)).await?;
        let (led, other): (Vec<_>, Vec<_>) = held.iter().partition(|it| it.1.leader == Some(node));
        let answer = Resumed {
            node,
            leads: led.len(),
            missing_leads: other.iter().filter(|it| is_own(&it.1)).count(),
            hides_topics: client.hides_topics().await?,
        };
        format.print(&answer, || {
            let leads = plural(answer.leads as i64, "partition");
            let later = match answer.missing_leads {
                0 => String::new(),
                count => format!(
                    " It gets {count} more from the periodic preferred leader election, once it is in sync."
                ),
            };
            let text = format!("Node {node} is no longer drained, and leads {leads}.{later}\n");
            match answer.hides_topics {
                true => format!("{text}{INCOMPLETE}\n"),
                false => text,
            }
        })
    }
}

/// Fails if the cluster does not have this node.
async fn state_with(client: &Client, node: BrokerId) -> Result<BalanceResponse> {
    let state = client
        .balance(&BalanceRequest::of(Action::Describe))
        .await?;
    match state.nodes.iter().any(|it| it.id == node) {
        true => Ok(state),
        false => Err(ClientError::UnknownBroker(node).into()),
    }
}

/// The partitions that pass a test, with their names.
async fn partitions(
    client: &Client,
    test: impl Fn(&Partition) -> bool,
) -> Result<Vec<(String, Partition)>> {
    let mut found = Vec::new();
    for (name, topic) in client.metadata(Topics::All, false).await?.topics {
        let passed = topic.partitions.into_iter().filter(&test);
        found.extend(passed.map(|p| (format!("{name}-{}", p.partition), p)));
    }
    Ok(found)
}
