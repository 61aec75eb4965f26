//! The requests about balancing: to the queue of moves, and about drained and leaving nodes. All are
//! repeated when a node or the controller fails meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::ElectLeadersRequest;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use tokio::time::timeout;

use super::cluster::{Client, topic_name};
use super::log_dirs::{Dir, dirs_of};
use super::reassignments::Reassignment;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TopicId, TopicPartition};
use klamm_base::tasks::join_all;
use klamm_network::connection::ClientError;
use klamm_protocol::balance::{
    Action, BalanceRequest, BalanceResponse, BalancedNode, MAX_MOVES, RequestedMove,
};
use klamm_protocol::peer::VERSION;

const SUBJECT: &str = "the balancing of the cluster";
/// The subject of errors of requests that change nothing.
pub const STATE_SUBJECT: &str = "the planned moves of the cluster";
/// Longest wait for details that a command can do without.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Client {
    /// Sends a request, and returns the state after it.
    ///
    /// # Errors
    /// UNSUPPORTED_VERSION from Kafka.
    pub async fn balance(&self, request: &BalanceRequest) -> Result<BalanceResponse, ClientError> {
        self.retrying(|| self.try_balance(request)).await
    }

    /// One attempt. The response may have an error.
    pub(crate) async fn send_balance(
        &self,
        request: &BalanceRequest,
    ) -> Result<BalanceResponse, ClientError> {
        let connection = self.any().await?;
        if !connection.versions().is_klamm() {
            let why = Some("the broker is Kafka, or an older klamm");
            let code = ErrorCode::UnsupportedVersion;
            return Err(ClientError::refused_with(SUBJECT, code, why));
        }
        connection.send_version(request, VERSION).await
    }

    async fn try_balance(&self, request: &BalanceRequest) -> Result<BalanceResponse, ClientError> {
        let response = self.send_balance(request).await?;
        let subject = match request.action == Action::Describe as i8 {
            true => STATE_SUBJECT,
            false => SUBJECT,
        };
        match response.error_code.err() {
            None => Ok(response),
            Some(code) => Err(ClientError::refused_with(
                subject,
                code,
                Some(&response.error_message),
            )),
        }
    }

    /// Sends any number of moves, or only the rate if there are none. Returns the state after the last.
    pub(crate) async fn send_moves(
        &self,
        action: Action,
        rate: Option<i64>,
        moves: &[RequestedMove],
    ) -> Result<BalanceResponse, ClientError> {
        let request = |moves: &[RequestedMove]| BalanceRequest {
            rate: rate.unwrap_or(0),
            moves: moves.to_vec(),
            ..BalanceRequest::of(action)
        };
        let mut chunks = moves.chunks(MAX_MOVES);
        let last = chunks.next_back().unwrap_or_default();
        for some in chunks {
            self.balance(&request(some)).await?;
        }
        self.balance(&request(last)).await
    }

    /// Keeps the cluster from adding replicas to these topics when it grows.
    pub async fn keep_replication_factors(&self, topics: &[TopicId]) -> Result<(), ClientError> {
        for some in topics.chunks(MAX_MOVES) {
            let request = BalanceRequest {
                chosen_topics: some.to_vec(),
                ..BalanceRequest::of(Action::Replicate)
            };
            self.balance(&request).await?;
        }
        Ok(())
    }

    /// The topics that get three replicas without a command. `None` if the cluster does not tell.
    pub(crate) async fn growing_topics(&self) -> Option<BTreeSet<TopicId>> {
        let request = BalanceRequest {
            lists_growing: true,
            ..BalanceRequest::of(Action::Describe)
        };
        let state = timeout(TIMEOUT, self.try_balance(&request)).await;
        Some(state.ok()?.ok()?.growing_topics.into_iter().collect())
    }

    /// The drained nodes; none if the cluster does not tell.
    pub async fn drained_nodes(&self) -> BTreeSet<BrokerId> {
        self.nodes_that(|it| it.is_drained).await
    }

    /// The nodes that are being removed or kept empty; none if the cluster does not tell.
    pub async fn leaving_nodes(&self) -> BTreeSet<BrokerId> {
        self.nodes_that(|it| it.is_leaving).await
    }

    /// Sends an action that changes nodes.
    pub async fn change_nodes(
        &self,
        action: Action,
        nodes: &[BrokerId],
    ) -> Result<BalanceResponse, ClientError> {
        let request = BalanceRequest {
            nodes: nodes.to_vec(),
            ..BalanceRequest::of(action)
        };
        self.balance(&request).await
    }

    async fn nodes_that(&self, test: fn(&BalancedNode) -> bool) -> BTreeSet<BrokerId> {
        let request = BalanceRequest::of(Action::Describe);
        let state = timeout(TIMEOUT, self.try_balance(&request)).await;
        let nodes = state.into_iter().flatten().flat_map(|state| state.nodes);
        nodes.filter(test).map(|it| it.id).collect()
    }

    /// The bytes that the new replicas of these reassignments have. Nodes that do not answer count as 0.
    pub(crate) async fn copied_bytes(
        &self,
        ongoing: &BTreeMap<TopicPartition, Reassignment>,
    ) -> i64 {
        let mut added: BTreeMap<BrokerId, Vec<DescribableLogDirTopic>> = BTreeMap::new();
        for (partition, reassignment) in ongoing {
            let topic = DescribableLogDirTopic::default()
                .with_topic(topic_name(&partition.topic))
                .with_partitions(vec![partition.partition]);
            for id in &reassignment.adding {
                added.entry(*id).or_default().push(topic.clone());
            }
        }
        let asked = added.into_iter();
        let asked = asked.map(|(id, topics)| timeout(TIMEOUT, dirs_of(self, id, Some(topics))));
        let answers = join_all(asked).await;
        let dirs = answers.iter().flatten().flatten().flatten();
        dirs.flat_map(Dir::replicas).map(|(_, size)| size).sum()
    }

    /// Gives partitions to their preferred leaders. Partitions for which that is not possible now are
    /// left to the periodic elections.
    pub(crate) async fn elect_preferred(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<(), ClientError> {
        for some in partitions.chunks(MAX_MOVES) {
            let asked = some.iter().map(|it| {
                TopicPartitions::default()
                    .with_topic(topic_name(&it.topic))
                    .with_partitions(vec![it.partition])
            });
            let request =
                ElectLeadersRequest::default().with_topic_partitions(Some(asked.collect()));
            self.retrying(|| self.send_any(&request)).await?;
        }
        Ok(())
    }
}
