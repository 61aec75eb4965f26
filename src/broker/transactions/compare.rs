//! Questions between transaction coordinators and the logs of partitions, on this node or another one
//! (decision 0021).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use tokio::time::timeout;

use crate::Broker;
use klamm_base::ids::{BrokerId, NO_PRODUCER_EPOCH, ProducerEpoch, ProducerId, TopicPartition};
use klamm_base::tasks::{blocking, join_all};
use klamm_coordinator::shard::Producer;
use klamm_coordinator::shards::Later;
use klamm_coordinator::transaction::request::{InitProducerId, Refused, SeenEpoch};
use klamm_protocol::agreement::{CompareTransactionsRequest, CompareTransactionsResponse};
use klamm_protocol::peer::Purpose;
use klamm_protocol::peer::VERSION;
use klamm_storage::Log;

/// Longest wait for the shards of this node. Later responses on the connection wait as well.
const SHARD_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait for another node.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

impl Broker {
    /// Sends the request to the coordinator before this returns. If the coordinator has loaded the id
    /// from its log, compares the epoch with the logs of all nodes and sends the request again.
    pub fn init_transactional(
        self: &Arc<Self>,
        request: InitProducerId,
    ) -> Later<Result<Producer, Refused>> {
        let answer = self
            .transactions
            .coordinator
            .init_if_compared(request.clone());
        let broker = self.clone();
        Box::pin(async move {
            match answer.await {
                Err(Refused::NeedsComparison(producer_id)) => {
                    broker.compare_epoch(&request.id, producer_id).await;
                    broker
                        .transactions
                        .coordinator
                        .init_producer_id(request)
                        .await
                }
                answer => answer,
            }
        })
    }

    async fn compare_epoch(self: &Arc<Self>, id: &StrBytes, producer_id: ProducerId) {
        let request = CompareTransactionsRequest {
            producer_ids: vec![producer_id],
            ..Default::default()
        };
        let image = self.metadata.image().clone();
        let running = image.brokers().values().filter(|it| !it.fenced);
        let answers = running.map(|node| self.compare_transactions_at(node.id, &request));
        let answers = join_all(answers).await.into_iter().flatten();
        let epochs: Vec<_> = answers
            .filter_map(|it| it.epochs.first().copied())
            .collect();
        let seen = SeenEpoch {
            id: id.clone(),
            producer: Producer {
                id: producer_id,
                epoch: epochs.iter().copied().max().unwrap_or(NO_PRODUCER_EPOCH),
            },
            is_complete: epochs.len() == image.brokers().len(),
        };
        self.transactions.coordinator.compare(seen).await;
    }

    /// `None` if the node does not answer in time, or may not know the request.
    pub(super) async fn compare_transactions_at(
        self: &Arc<Self>,
        node: BrokerId,
        request: &CompareTransactionsRequest,
    ) -> Option<CompareTransactionsResponse> {
        let asking = async {
            if node == self.id {
                return Some(self.compare_transactions_here(request).await);
            }
            let connection = self.peers.connection(node, Purpose::Requests).await;
            connection.ok()?.send_version(request, VERSION).await.ok()
        };
        timeout(NODE_TIMEOUT, asking).await.ok()?
    }

    pub async fn compare_transactions_here(
        self: &Arc<Self>,
        request: &CompareTransactionsRequest,
    ) -> CompareTransactionsResponse {
        let mut response = CompareTransactionsResponse::default();
        // Before the broker has joined, it may not have opened its partitions.
        if !request.producer_ids.is_empty() && self.membership.joined.is_set() {
            let (broker, ids) = (self.clone(), request.producer_ids.clone());
            let search = blocking(move || broker.highest_epochs(&ids));
            response.epochs = search.await;
        }
        if !request.open.is_empty() {
            let answers = timeout(SHARD_TIMEOUT, self.ask_shards(request)).await;
            for (shard, known) in answers.unwrap_or_default() {
                response.shards.push(shard);
                response.known.extend(known.into_iter().map(|it| it as i32));
            }
        }
        response
    }

    async fn ask_shards(&self, request: &CompareTransactionsRequest) -> Vec<(i32, Vec<usize>)> {
        // A shard that has been replaced does not know later transactions.
        self.metadata
            .wait_until(|image| image.offset() >= request.metadata_offset)
            .await;
        let open = request.open.iter().map(|open| {
            let partition = TopicPartition::new(open.topic.as_str(), open.partition);
            (open.producer_id, partition)
        });
        let answers = self.transactions.coordinator.will_end(open.collect());
        answers.await
    }

    /// Followers count, too, because their partition may have no leader now.
    fn highest_epochs(&self, ids: &[ProducerId]) -> Vec<ProducerEpoch> {
        let mut epochs: HashMap<_, _> = ids.iter().map(|id| (*id, NO_PRODUCER_EPOCH)).collect();
        let mut search = |log: &mut Log| {
            for (id, highest) in &mut epochs {
                let entry = log.producers().entry(*id);
                *highest = entry.map_or(*highest, |entry| entry.epoch.max(*highest));
            }
        };
        self.each_partition(|partition| {
            partition.with_log(&mut search);
        });
        ids.iter().map(|id| epochs[id]).collect()
    }
}
