//! `klamm cluster status`: the state of the cluster in words, and whether a node may be stopped.

use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use crate::error::{CliError, Result};
use crate::output::{Format, Table, or_dash};
use klamm_base::ids::BrokerId;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::status::facts::{Facts, waiting_nodes};
use klamm_client::status::judgement::{NodeStatus, RECOVER, Status, judge};
use klamm_client::words::{list, size};
use klamm_network::connection::ClientError;

/// Time for nodes that are just starting.
const STARTING: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    after_help = "A node may stop if all partitions can still be read and written without it, and the cluster can still be changed. With --can-stop, the exit code is 0 if the node may stop, and 1 if not. A loop can thus restart one node after the other.

Examples:
  klamm cluster status
  klamm cluster status --can-stop 2
  klamm cluster status --output json"
)]
pub struct StatusCommand {
    /// Only say whether this node may stop now
    #[arg(long, value_name = "ID")]
    can_stop: Option<BrokerId>,
}

impl StatusCommand {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        wait_for_a_serving_node(client).await?;
        let status = judge(&Facts::collect(client).await?);
        let Some(id) = self.can_stop else {
            return format.print(&status, || text(&status));
        };
        let node = status.nodes.iter().find(|node| node.id == id);
        let node = node.ok_or(ClientError::UnknownBroker(id))?;
        if node.may_stop || format.is_json() {
            format.print(node, || format!("Node {id} may stop.\n"))?;
        }
        match node.may_stop {
            true => Ok(()),
            false => Err(CliError::failed_with_tip(
                format!(
                    "node {id} should not stop now: {}",
                    node.stops_with_it.join("; ")
                ),
                "'klamm cluster status' shows what to do",
            )),
        }
    }
}

/// Fails with the reasons of the nodes if those that answer do not join their cluster in time.
async fn wait_for_a_serving_node(client: &Client) -> Result {
    let deadline = Instant::now() + STARTING;
    while let Some(waiting) = waiting_nodes(client).await {
        if Instant::now() < deadline {
            sleep(STARTING / 20).await;
            continue;
        }
        let ids = list(waiting.iter().map(|node| node.node_id));
        let message = format!(
            "the cluster serves no clients: the nodes that answer ({ids}) have not joined it"
        );
        let concerns = waiting.iter().flat_map(|node| &node.concerns);
        let (mut items, mut advice) = (Vec::new(), Vec::new());
        for concern in concerns.filter(|concern| !concern.is_past) {
            items.push(concern.problem.to_string());
            if !advice.contains(&concern.advice.as_str()) {
                advice.push(concern.advice.as_str());
            }
        }
        let tip = match advice.is_empty() {
            true => format!("start the other nodes. {RECOVER}"),
            false => advice.join(" "),
        };
        return Err(CliError::Several {
            message,
            items,
            tip: Some(tip),
        });
    }
    Ok(())
}

fn text(status: &Status) -> String {
    let mut text = format!("{}\n\n{}", status.summary, table(&status.nodes));
    for (heading, all) in [("Problems", &status.problems), ("Events", &status.events)] {
        if !all.is_empty() {
            text.push_str(&format!("\n{heading}:\n"));
        }
        for problem in all {
            text.push_str(&format!("- {}\n", escaped(&problem.message)));
            if let Some(advice) = &problem.advice {
                text.push_str(&format!("  {}\n", escaped(advice)));
            }
        }
    }
    let needed = status.nodes.iter().filter(|node| !node.may_stop);
    // With a single node, this is obvious.
    if status.nodes.len() > 1 && needed.clone().next().is_some() {
        text.push_str("\nNodes that should not stop now:\n");
        for node in needed {
            let reasons = node.stops_with_it.join("; ");
            text.push_str(&format!("- {}: {reasons}\n", node.id));
        }
    }
    if let Some(step) = &status.next_step {
        text.push_str(&format!("\nNext step: {}.\n", escaped(step)));
    }
    text
}

fn table(nodes: &[NodeStatus]) -> String {
    let mut table = Table::new(&[
        ">NODE",
        "ADDRESS",
        "RACK",
        "ROLE",
        "STATE",
        ">LEADS",
        ">REPLICAS",
        ">OUT-OF-SYNC",
        ">BEHIND",
        "MAY-STOP",
    ]);
    for node in nodes {
        table.row([
            node.id.to_string(),
            format!("{}:{}", node.host, node.port),
            or_dash(node.rack.as_ref()),
            node.role.to_owned(),
            node.state.to_owned(),
            node.leads.to_string(),
            node.replicas.to_string(),
            node.out_of_sync.to_string(),
            or_dash(node.bytes_behind.map(size)),
            if node.may_stop { "yes" } else { "no" }.to_owned(),
        ]);
    }
    table.render()
}
