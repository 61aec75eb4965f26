//! Collects the problems of clients from all nodes, for `klamm doctor` and the console.

mod dead_letters;
mod diagnosis;
mod group;
mod holds;
mod report;

use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

pub use self::diagnosis::Diagnosis;
pub use self::group::GroupDiagnosis;
pub use self::holds::{Held, Holds};
pub use self::report::{Listed, Report};
use crate::Client;
use crate::cluster::Topics;
use crate::every_node::{Gap, NodeResponse, ask_every_node};
use crate::status::facts::Facts;
use crate::status::judgement::judge;
use klamm_base::findings::{Filter, Finding, Kind};
use klamm_base::ids::BrokerId;
use klamm_network::connection::ClientError;
use klamm_protocol::doctor::{DescribeProblemsRequest, DescribeProblemsResponse};

impl NodeResponse for DescribeProblemsResponse {
    const SUBJECT: &str = "the list of problems";
    /// The node waits for its shards and for other nodes first.
    const TIMEOUT: Duration = Duration::from_secs(8);

    fn sender(&self) -> (&str, BrokerId) {
        (&self.cluster_id, self.node_id)
    }

    fn error_code(&self) -> i16 {
        self.error_code
    }
}

impl Diagnosis {
    /// What the nodes have found.
    pub async fn collect(client: &Client, filter: Filter) -> Result<Self, ClientError> {
        let request = DescribeProblemsRequest {
            topic: filter.topic.clone().map(StrBytes::from_string),
            group: filter.group.clone().map(StrBytes::from_string),
            is_for_coordinator: false,
            wants_only_holds: false,
        };
        let mut diagnosis = Self::new(filter);
        let gaps = ask_every_node(client, &request, |response| diagnosis.add(response)).await?;
        diagnosis.missing_nodes = gaps.nodes();
        diagnosis.gaps.extend(gaps.notes(note));
        if diagnosis.has_unknown_topics() {
            let metadata = client.metadata(Topics::All, false).await?;
            diagnosis.existing_topics = metadata.topics.into_keys().collect();
        }
        Ok(diagnosis)
    }

    /// Adds the faults that `klamm cluster status` shows.
    pub async fn add_cluster(&mut self, client: &Client) {
        if self.is_cluster_hidden {
            return;
        }
        let status = match Facts::collect(client).await {
            Ok(facts) => judge(&facts),
            Err(error) => {
                return self
                    .gaps
                    .push(format!("The state of the cluster is unknown: {error}."));
            }
        };
        for problem in status.problems.iter().filter(|it| it.is_fault) {
            let advice = problem
                .advice
                .as_deref()
                .unwrap_or("`klamm cluster status` says what to do next.");
            let mut message = format!("{}.", problem.message.trim_end_matches('.'));
            message.get_mut(..1).map(str::make_ascii_uppercase);
            self.of_cluster
                .push(Finding::new(Kind::Cluster, message, advice).at(self.now));
        }
    }
}

fn note(gap: Gap, nodes: &str) -> String {
    match gap {
        Gap::Silent | Gap::Starting => {
            format!("No answer from {nodes}, so the problems seen there are missing.")
        }
        Gap::Older => {
            format!("Skipped {nodes}: Kafka and older versions of klamm keep no list of problems.")
        }
    }
}
