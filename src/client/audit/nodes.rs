//! Asks the nodes about their latest records. No later record can show that the topic lacks those.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::AuditReader;
use crate::Client;
use crate::every_node::{NodeResponse, ask_every_node};
use crate::times::shown;
use klamm_base::ids::BrokerId;
use klamm_base::words::plural;
use klamm_network::connection::ClientError;
use klamm_protocol::node_state::{
    AUDIT_BUFFER, AUDIT_TOPIC, DescribeNodeRequest, DescribeNodeResponse,
};

/// Longest wait for the nodes to copy the records that they have.
const COPYING: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

impl NodeResponse for DescribeNodeResponse {
    const SUBJECT: &str = "the state of the nodes";
    const TIMEOUT: Duration = Duration::from_secs(5);

    fn sender(&self) -> (&str, BrokerId) {
        (&self.cluster_id, self.node_id)
    }

    fn error_code(&self) -> i16 {
        self.error_code
    }
}

pub struct Nodes {
    answered: BTreeSet<BrokerId>,
    silent: BTreeSet<BrokerId>,
    problems: Vec<String>,
}

impl Nodes {
    /// Waits until the topic has their present records. So open the reader afterwards.
    pub async fn ask(client: &Client) -> Result<Self, ClientError> {
        let (deadline, mut goals) = (Instant::now() + COPYING, BTreeMap::new());
        loop {
            let (mut answered, mut problems, mut is_copying) = (BTreeSet::new(), Vec::new(), false);
            let add = |node: DescribeNodeResponse| {
                let id = node.node_id;
                answered.insert(id);
                if !node.has_audit_log {
                    problems.push(format!("Node {id} has its audit log off."));
                }
                // A restart begins to count again.
                let goal = node
                    .audit_written
                    .min(*goals.entry(id).or_insert(node.audit_written));
                if node.audit_copied < goal {
                    is_copying = true;
                    let count = plural(node.audit_written - node.audit_copied, "record");
                    problems.push(format!(
                        "Node {id} has not copied {count} to the topic yet."
                    ));
                }
                let concerns = node.concerns.iter();
                let concerns =
                    concerns.filter(|it| [AUDIT_BUFFER, AUDIT_TOPIC].contains(&&*it.kind));
                problems.extend(concerns.map(|it| it.problem.to_string()));
            };
            let unanswered = ask_every_node(client, &DescribeNodeRequest {}, add).await?;
            if is_copying && Instant::now() < deadline {
                sleep(PAUSE).await;
                continue;
            }
            let silent = unanswered.nodes().into_iter().collect::<BTreeSet<_>>();
            problems.extend(unanswered.notes(|_, nodes| {
                format!("There is no answer from {nodes}, so the latest records can be missing.")
            }));
            return Ok(Self {
                answered,
                silent,
                problems,
            });
        }
    }

    /// A sentence for each node whose latest records the reader may have missed.
    pub fn gaps(mut self, reader: &AuditReader) -> Vec<String> {
        let since = reader.filter.since.unwrap_or(0);
        for (node, _, until) in reader.continuity.periods() {
            if !self.answered.remove(&node) && !self.silent.contains(&node) && until >= since {
                let until = shown(until);
                self.problems.push(format!(
                    "Node {node} has left the cluster, so its records after {until} can be missing."
                ));
            }
        }
        if !reader.continuity.begins_late {
            let unknown = self.answered.iter();
            self.problems
                .extend(unknown.map(|node| format!("The log has no record of node {node}.")));
        }
        self.problems
    }
}
