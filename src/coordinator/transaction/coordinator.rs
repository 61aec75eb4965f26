//! The transaction coordinator of this broker: routes requests to the shard of their transactional
//! id, starts and stops shards when the leadership of their partitions changes, and translates
//! internal errors for clients.
//!
//! Every call puts its request into the shard's mailbox before it returns. The returned future
//! resolves to the response.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use kafka_protocol::messages::{describe_transactions_response, list_transactions_response};
use kafka_protocol::protocol::StrBytes;

use super::config::TransactionConfig;
use super::describe::describe_error;
use super::request::{
    AddPartitions, EndTransaction, InitProducerId, Refused, SeenEpoch, TransactionFilter,
    TransactionRequest, TransactionResponse, Verified,
};
use super::shard::TransactionShard;
use crate::log::CoordinatorLog;
use crate::shard::Producer;
use crate::shards::{Later, Shards, Started};
use klamm_base::ErrorCode;
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::ids::{LeaderEpoch, Offset, ProducerId, TopicPartition};
use klamm_base::tasks::{Restarter, join_all};

/// Longest time that a reply waits for its commit. Kafka uses the timeout of the request.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

pub struct TransactionCoordinator {
    shards: Shards<TransactionShard>,
    /// Called for each new shard. A shard may be loaded again at any time and needs the current
    /// settings.
    config: Arc<ArcSwap<TransactionConfig>>,
}

impl TransactionCoordinator {
    pub fn new(config: TransactionConfig, clock: ClusterClock) -> Self {
        Self {
            shards: Shards::new(config.settings.state_log_num_partitions, clock),
            config: Arc::new(ArcSwap::from_pointee(config)),
        }
    }

    pub fn report_panics_to(&mut self, restarter: Restarter) {
        self.shards.report_panics_to(restarter);
    }

    /// The partition of the topic that stores a transactional id.
    pub fn partition_for(&self, transactional_id: &str) -> i32 {
        self.shards.partition_for(transactional_id)
    }

    /// Sets the number of partitions of the topic. Until it exists, this is the number it would be
    /// created with.
    pub fn set_partitions(&self, partitions: i32) {
        self.shards.set_partitions(partitions);
    }

    /// Called when this broker becomes the leader of a partition. Its shard starts to load. The
    /// caller must do the work of the returned shard.
    pub fn on_elected<L: CoordinatorLog>(
        &self,
        partition: i32,
        leader_epoch: LeaderEpoch,
        log: Arc<L>,
    ) -> Option<Started<TransactionShard>> {
        let config = self.config.clone();
        let new_shard = move || TransactionShard::new(config.load_full(), leader_epoch);
        self.shards
            .on_elected(partition, leader_epoch, log, WRITE_TIMEOUT, new_shard)
    }

    /// Called when this broker stops leading a partition, as of `leader_epoch` (`None`: the replica
    /// was removed).
    pub fn on_resigned(&self, partition: i32, leader_epoch: Option<LeaderEpoch>) {
        self.shards.on_resigned(partition, leader_epoch);
    }

    /// Stops all shards. Waiting requests get NOT_COORDINATOR.
    pub fn shutdown(&self) {
        self.shards.shutdown();
    }

    /// The current settings.
    pub fn config(&self) -> Arc<TransactionConfig> {
        self.config.load_full()
    }

    /// Replaces the settings of all transactional ids.
    pub fn reconfigure(&self, config: TransactionConfig) {
        let config = Arc::new(config);
        self.config.store(config.clone());
        self.shards
            .notify_all(&TransactionRequest::Reconfigure(config));
    }

    /// Puts a request into the mailbox of its transactional id's shard. `failed` builds the
    /// response if it cannot be decided.
    fn ask<T>(
        &self,
        id: &str,
        request: TransactionRequest,
        failed: impl FnOnce(ErrorCode) -> T + Send + 'static,
    ) -> Later<T>
    where
        T: From<TransactionResponse> + Send + 'static,
    {
        self.shards.ask(self.partition_for(id), request, failed)
    }

    /// Whether a producer may request this timeout.
    pub fn is_valid_timeout(&self, timeout_ms: i32) -> bool {
        (1..=self.config.load().settings.max_timeout_ms).contains(&timeout_ms)
    }

    pub fn init_producer_id(&self, request: InitProducerId) -> Later<Result<Producer, Refused>> {
        let id = request.id.clone();
        self.ask(&id, TransactionRequest::Init(request), |error| {
            Err(error.into())
        })
    }

    pub fn add_partitions(&self, request: AddPartitions) -> Later<Result<(), ErrorCode>> {
        let id = request.id.clone();
        self.ask(&id, TransactionRequest::Add(request), Err)
    }

    pub fn verify_partitions(&self, request: AddPartitions) -> Later<Result<Verified, ErrorCode>> {
        let id = request.id.clone();
        self.ask(&id, TransactionRequest::Verify(request), Err)
    }

    /// The producer id and epoch for the next transaction.
    pub fn end_transaction(&self, request: EndTransaction) -> Later<Result<Producer, Refused>> {
        let id = request.id.clone();
        self.ask(&id, TransactionRequest::End(request), |error| {
            Err(error.into())
        })
    }

    pub fn init_if_compared(&self, request: InitProducerId) -> Later<Result<Producer, Refused>> {
        let id = request.id.clone();
        self.ask(&id, TransactionRequest::InitIfCompared(request), |error| {
            Err(error.into())
        })
    }

    pub fn compare(&self, seen: SeenEpoch) -> Later<()> {
        let id = seen.id.clone();
        self.ask(&id, TransactionRequest::Compare(seen), |_| ())
    }

    /// The shards that can answer, each with the indexes of the open transactions that it will end.
    pub fn will_end(
        &self,
        open: Arc<[(ProducerId, TopicPartition)]>,
    ) -> Later<Vec<(i32, Vec<usize>)>> {
        let ask = |partition: i32| {
            let mailbox = self.shards.mailbox(partition)?;
            let answer = mailbox.submit(TransactionRequest::WillEnd(open.clone()));
            Some(async move { Some((partition, Vec::<usize>::from(answer.await.ok()?))) })
        };
        let answers: Vec<_> = self.shards.led().into_iter().filter_map(ask).collect();
        Box::pin(async move { join_all(answers).await.into_iter().flatten().collect() })
    }

    /// Holds new commits for at most `limit`. Returns the shards whose earlier commits have got all their
    /// markers, each with the end of its log.
    pub fn hold_commits(&self, cut: i64, limit: Duration) -> Later<Vec<(i32, Offset)>> {
        self.ask_about_hold(&TransactionRequest::Hold { cut, limit })
    }

    /// Returns the shards whose hold has lasted until now.
    pub fn release_commits(&self, cut: i64) -> Later<Vec<(i32, Offset)>> {
        self.ask_about_hold(&TransactionRequest::Release { cut })
    }

    fn ask_about_hold(&self, request: &TransactionRequest) -> Later<Vec<(i32, Offset)>> {
        let ask = |partition: i32| {
            let answer = self.shards.mailbox(partition)?.submit(request.clone());
            Some(async move { Some((partition, Option::<Offset>::from(answer.await.ok()?)?)) })
        };
        let answers: Vec<_> = self.shards.led().into_iter().filter_map(ask).collect();
        Box::pin(async move { join_all(answers).await.into_iter().flatten().collect() })
    }

    pub fn describe(
        &self,
        ids: Vec<StrBytes>,
    ) -> Later<Vec<describe_transactions_response::TransactionState>> {
        self.shards
            .ask_each(ids, TransactionRequest::Describe, describe_error)
    }

    /// Lists the transactions that this broker coordinates. Fails while some of them are loading.
    pub fn list(
        &self,
        filter: TransactionFilter,
    ) -> Later<Result<Vec<list_transactions_response::TransactionState>, ErrorCode>> {
        let filter = Arc::new(filter);
        let listed = self
            .shards
            .ask_all(&TransactionRequest::List(filter.clone()));
        Box::pin(async move { filter.matching(listed.await?) })
    }
}
