//! `klamm cluster voters`: which nodes vote in the metadata quorum, and changes by hand.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::error::{CliError, Result};
use crate::output::{Format, Table, note, or_dash};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{Roles, Voting};
use klamm_client::Client;
use klamm_client::words::list;

/// Pause between two looks at the voters.
const INTERVAL: Duration = Duration::from_millis(100);
/// Longest time to wait for the new voters.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Args)]
#[command(
    after_help = "The cluster chooses its voters by itself. A node that you add stays a voter, and a node that you remove never becomes one, until 'auto' returns the choice to the cluster. A change continues if the command is interrupted.

Examples:
  klamm cluster voters
  klamm cluster voters add 4 --dry-run
  klamm cluster voters remove 1
  klamm cluster voters auto 1"
)]
pub struct Voters {
    #[command(subcommand)]
    change: Option<Change>,
}

#[derive(Subcommand)]
enum Change {
    /// Make a node a permanent voter
    #[command(after_help = "Examples:
  klamm cluster voters add 4 --dry-run")]
    Add(Target),
    /// Remove a node from the voters; it stays in the cluster
    #[command(after_help = "Examples:
  klamm cluster voters remove 1")]
    Remove(Target),
    /// Let the cluster decide again whether a node votes
    #[command(after_help = "Examples:
  klamm cluster voters auto 1")]
    Auto(Target),
}

#[derive(Args)]
struct Target {
    /// Node to change
    #[arg(value_name = "ID")]
    node: BrokerId,
    /// Show the new voters; change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Row {
    node: BrokerId,
    rack: Option<String>,
    process_roles: &'static str,
    votes: bool,
    /// `cluster` or `operator`.
    decided_by: &'static str,
}

#[derive(Serialize)]
struct Changed {
    node: BrokerId,
    /// False for a dry run.
    changed: bool,
    voters_before: Vec<BrokerId>,
    voters: Vec<BrokerId>,
}

impl Voters {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        match self.change {
            None => show(client, format).await,
            Some(Change::Add(target)) => target.set(Voting::Always, client, format).await,
            Some(Change::Remove(target)) => target.set(Voting::Never, client, format).await,
            Some(Change::Auto(target)) => target.set(Voting::Automatic, client, format).await,
        }
    }
}

async fn show(client: &Client, format: Format) -> Result {
    let voters = client.voters().await?;
    let nodes = client.registered_nodes().await?.into_iter();
    let rows = nodes.map(|(node, registered)| Row {
        node,
        rack: registered.broker.rack,
        process_roles: registered.roles.name(),
        votes: voters.contains(&node),
        decided_by: match registered.voting {
            Voting::Automatic => "cluster",
            Voting::Always | Voting::Never => "operator",
        },
    });
    let rows: Vec<Row> = rows.collect();
    format.print(&rows, || {
        let mut table = Table::new(&[">NODE", "RACK", "ROLES", "VOTES", "DECIDED-BY"]);
        for row in &rows {
            table.row([
                row.node.to_string(),
                or_dash(row.rack.as_ref()),
                row.process_roles.to_owned(),
                if row.votes { "yes" } else { "no" }.to_owned(),
                row.decided_by.to_owned(),
            ]);
        }
        table.render()
    })
}

impl Target {
    async fn set(self, voting: Voting, client: &Client, format: Format) -> Result {
        let plan = client.alter_voter(self.node, voting, true).await?;
        let mut answer = Changed {
            node: self.node,
            changed: !self.dry_run,
            voters_before: plan.voters_before,
            voters: plan.voters,
        };
        let (before, after) = (list(&answer.voters_before), list(&answer.voters));
        if self.dry_run {
            let text = format!("The voters would be {after}; they are {before}.\n");
            return format.print(&answer, || text + &even(&answer.voters));
        }
        if before != after {
            note(format!("Changing the voters from {before} to {after}."));
        }
        answer.voters = decide(client, self.node, voting).await?;
        format.print(&answer, || {
            let voters = &answer.voters;
            format!("The voters are {}.\n{}", list(voters), even(voters))
        })
    }
}

/// Stores the decision, and waits until the node's vote follows it. Returns the voters then.
async fn decide(client: &Client, node: BrokerId, voting: Voting) -> Result<Vec<BrokerId>> {
    let deciding = || client.alter_voter(node, voting, false);
    let expected = client.retrying(deciding).await?.voters;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let voters = client.voters().await?;
        // The cluster may choose the other voters differently.
        if voters.contains(&node) == expected.contains(&node) {
            return Ok(voters.into_iter().collect());
        }
        if Instant::now() >= deadline {
            return Err(CliError::failed_with_tip(
                format!("the voters are still {}", list(&voters)),
                "the cluster has stored the decision, and follows it when the nodes are ready; 'klamm cluster status' shows their state",
            ));
        }
        sleep(INTERVAL).await;
    }
}

/// Fails if these nodes have all votes, and no other node can get one.
pub(super) async fn require_other_voter(client: &Client, nodes: &[BrokerId]) -> Result {
    if client.voters().await?.iter().any(|id| !nodes.contains(id)) {
        return Ok(());
    }
    if let [node] = nodes {
        client.alter_voter(*node, Voting::Never, true).await?;
        return Ok(());
    }
    let mut others = client.registered_nodes().await?;
    others.retain(|id, node| {
        !nodes.contains(id) && node.roles != Roles::Broker && node.voting != Voting::Never
    });
    if others.is_empty() {
        return Err(CliError::failed_with_tip(
            format!(
                "nodes {} cannot be removed: no other node may vote",
                list(nodes)
            ),
            "'klamm cluster voters' shows the roles and the votes",
        ));
    }
    Ok(())
}

/// Gives the vote of the only voter to another node, so that it can stop. For clusters that do not know
/// leaving nodes.
pub(super) async fn pass_on_only_vote(client: &Client, node: BrokerId) -> Result {
    if client.voters().await? == [node].into() {
        note(format!(
            "Node {node} is the only voter. Making another node a voter."
        ));
        decide(client, node, Voting::Never).await?;
    }
    Ok(())
}

/// A warning about an even number of voters.
fn even(voters: &[BrokerId]) -> String {
    match voters.len() {
        count if count % 2 == 1 => String::new(),
        count => format!(
            "{count} voters tolerate no more failures than {}. Add or remove another one.\n",
            count.saturating_sub(1)
        ),
    }
}
