//! `klamm cluster status`: the state of the cluster in words, and whether a node may be stopped.

mod text;

use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use crate::error::{CliError, Result};
use crate::output::Format;
use klamm_base::ids::BrokerId;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::status::facts::{Facts, waiting_nodes};
use klamm_client::status::judgement::{RECOVER, Status, judge};
use klamm_client::words::{list, plural};
use klamm_network::connection::ClientError;

/// Time for nodes that are just starting.
const STARTING: Duration = Duration::from_secs(5);

/// The time that a leader needs to notice that its followers do not catch up after a burst.
const NOTICING_LAG: Duration = Duration::from_secs(4);

#[derive(Args)]
#[command(
    after_help = "The exit code is 1 if the cluster has a problem. Running reassignments, and topics that the user may not describe, are listed as problems but do not change the exit code. Warnings do not change it either. For more than 12 nodes, the text is shortened to what needs attention.

--can-fail answers yes if, without the node, all partitions can still be read and written and the metadata can still be changed. --can-stop also answers yes if the stop interrupts only topics for which you have chosen too few replicas. With --can-stop and --can-fail, the exit code is 0 for yes, and 1 for no. A loop can thus restart one node after the other, or replace their disks.

Examples:
  klamm cluster status
  klamm cluster status --can-stop 2
  klamm cluster status --output json"
)]
pub struct StatusCommand {
    /// Only check whether this node can be stopped safely now
    #[arg(long, value_name = "ID")]
    can_stop: Option<BrokerId>,
    /// Only check whether the cluster would survive the loss of this node and its disks now
    #[arg(long, value_name = "ID", conflicts_with = "can_stop")]
    can_fail: Option<BrokerId>,
    /// List all nodes and problems of a large cluster
    #[arg(long, conflicts_with_all = ["can_stop", "can_fail"])]
    all: bool,
}

impl StatusCommand {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        wait_for_a_serving_node(client).await?;
        let mut facts = Facts::collect(client).await?;
        let asked = self.can_stop.or(self.can_fail);
        if asked.is_some_and(|id| facts.is_ahead_of_followers(id)) {
            sleep(NOTICING_LAG).await;
            facts = Facts::collect(client).await?;
        }
        let status = judge(&facts);
        let Some(id) = asked else {
            format.print(&status, || text::of(&status, self.all))?;
            return verdict(&status);
        };
        let node = status.nodes.iter().find(|node| node.id == id);
        let node = node.ok_or(ClientError::UnknownBroker(id))?;
        let reasons = node.stops_with_it.join("; ");
        let (is_allowed, verb) = match self.can_fail {
            Some(_) => (reasons.is_empty(), "fail"),
            None => (node.may_stop, "stop"),
        };
        if is_allowed || format.is_json() {
            format.print(node, || match reasons.is_empty() {
                true => format!("Node {id} may {verb}.\n"),
                false => format!(
                    "Node {id} may stop, but keep its data: {}.\n",
                    escaped(&reasons)
                ),
            })?;
        }
        match is_allowed {
            true => Ok(()),
            false => Err(CliError::failed_with_tip(
                format!("node {id} should not {verb} now: {reasons}"),
                "'klamm cluster status' shows what to do",
            )),
        }
    }
}

/// Fails if the cluster has a fault.
fn verdict(status: &Status) -> Result {
    match status.problems.iter().filter(|it| it.is_fault).count() {
        0 => Ok(()),
        count => Err(CliError::failed(format!(
            "found {}",
            plural(count as i64, "problem")
        ))),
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
