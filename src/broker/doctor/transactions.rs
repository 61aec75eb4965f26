//! Finds the open transactions of this node's coordinators that hold consumers back.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ListTransactionsRequest;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use tokio::time::timeout;

use super::causes::transactions::{OpenTransaction, SILENT_MS};
use super::leaders::Questions;
use super::track::Now;
use crate::Broker;
use crate::cluster_view::topics::is_internal;
use klamm_base::findings::Finding;
use klamm_coordinator::transaction::request::TransactionFilter;

const TIMEOUT: Duration = Duration::from_secs(2);

impl Broker {
    /// `None` if a coordinator does not answer.
    pub(crate) async fn blocking_transactions(self: &Arc<Self>) -> Option<Vec<Finding>> {
        let transactions = timeout(TIMEOUT, self.long_transactions()).await.ok()??;
        let image = self.metadata.image().clone();
        let id_of = |topic: &TopicData| {
            image
                .topics()
                .id_of(&topic.topic)
                .filter(|_| !is_internal(&topic.topic))
        };
        let mut questions = Questions::new();
        for topic in transactions.iter().flat_map(|it| &it.topics) {
            if let Some(id) = id_of(topic) {
                let partitions = topic.partitions.iter().map(|it| (*it, Default::default()));
                questions.entry(id).or_default().extend(partitions);
            }
        }
        self.ask_leaders(&mut questions).await;
        let now = Now {
            mono: self.clock.mono(),
            wall_ms: self.clock.wall_ms(),
        };
        let mut producers = self.doctor.producers.lock();
        producers.follow(&transactions, now);
        let findings = transactions.iter().flat_map(|transaction| {
            let topics = transaction.topics.iter().filter_map(|topic| {
                let partitions = &questions[&id_of(topic)?];
                let logs = topic
                    .partitions
                    .iter()
                    .filter_map(|it| partitions[it].log.as_ref());
                Some((topic.topic.as_str(), logs.collect()))
            });
            let stall_threshold = producers.stall_threshold(&transaction.transactional_id, now);
            let open = OpenTransaction {
                id: &transaction.transactional_id,
                producer_id: transaction.producer_id.0,
                began: transaction.transaction_start_time_ms,
                timeout_ms: transaction.transaction_timeout_ms,
                stall_threshold_ms: stall_threshold.as_millis() as i64,
                topics: topics.collect(),
            };
            open.findings(now.wall_ms)
        });
        Some(findings.collect())
    }

    async fn long_transactions(&self) -> Option<Vec<TransactionState>> {
        let request = ListTransactionsRequest::default()
            .with_state_filters(vec!["Ongoing".into()])
            .with_duration_filter(SILENT_MS);
        let (filter, _) = TransactionFilter::of(&request).ok()?;
        let coordinator = &self.transactions.coordinator;
        let listed = coordinator.list(filter).await.ok()?;
        let ids = listed.into_iter().map(|it| it.transactional_id.0).collect();
        Some(coordinator.describe(ids).await)
    }
}
