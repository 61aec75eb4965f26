//! What a broker does for transactions: producer ids, [`markers`], and in this file the verification of
//! writes with their coordinator (`AddPartitionsToTxnManager`).

mod compare;
pub(super) mod hanging;
pub mod markers;
pub mod node_requests;
pub mod producer_ids;
pub mod remote;

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::Notify;

use self::remote::Inclusion;
use super::Broker;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::TRANSACTION_STATE;
use klamm_base::crash_point::crash_point;
use klamm_base::ids::{NO_LEADER, ProducerId, TopicPartition};
use klamm_coordinator::shard::Producer;
use klamm_coordinator::shards::Later;
use klamm_coordinator::transaction::config::EPOCH_BUMP_SINCE;
use klamm_coordinator::transaction::coordinator::TransactionCoordinator;
use klamm_coordinator::transaction::request::{AddPartitions, Refused, Verified};

/// How a client handles a write outside of its transaction, by the version of its request
/// (`AddPartitionsToTxnManager.TransactionSupportedOperation`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// It knows INVALID_TXN_STATE, which ends the producer.
    Verified,
    /// It knows TRANSACTION_ABORTABLE: it can abort and continue.
    VerifiedOrAbortable,
    /// It does not add partitions itself; writing adds them (KIP-890 part 2).
    Added,
}

impl Membership {
    pub fn adds(self) -> bool {
        self == Membership::Added
    }
}

impl Broker {
    /// Verifies that a transaction includes partitions that are about to be written, or adds them
    /// if the client relies on that. Returns the errors that the client's version knows.
    pub async fn include_in_transaction(
        &self,
        request: AddPartitions,
        membership: Membership,
    ) -> Verified {
        let partitions: Vec<_> = request.partitions.iter().cloned().collect();
        let producer = request.producer;
        let log = TopicPartition::new(
            TRANSACTION_STATE,
            self.transactions.coordinator.partition_for(&request.id),
        );
        let mut answer = match self.leader_of(&log) {
            Some(NO_LEADER) => Err(ErrorCode::CoordinatorNotAvailable),
            Some(coordinator) if coordinator != self.id => {
                let inclusion = Inclusion {
                    request,
                    verify_only: !membership.adds(),
                };
                tokio::select! {
                    answer = self.transactions.remote_coordinators.ask(&self.peers, coordinator, inclusion) => {
                        answer.flatten()
                    }
                    () = self.leader_changes(&log, Some(coordinator)) => {
                        Err(ErrorCode::NotCoordinator)
                    }
                }
            }
            _ => self.include_here(request, membership).await,
        };
        for (partition, error) in answer.iter_mut().flatten() {
            // The abort marker ends the verification, so the producer must repeat its request.
            if error.is_none() && self.abort_earlier(partition, producer).await {
                *error = Some(ErrorCode::ConcurrentTransactions);
            }
        }
        let known = |error| match error {
            // A write never reports a fenced producer, so that the client can abort (KIP-360).
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if membership == Membership::Verified => {
                ErrorCode::InvalidTxnState
            }
            error => error,
        };
        match answer {
            Ok(verified) => verified
                .into_iter()
                .map(|(partition, error)| (partition, error.map(known)))
                .collect(),
            Err(error) => partitions
                .into_iter()
                .map(|partition| (partition, Some(known(error))))
                .collect(),
        }
    }

    /// The same for a transaction that this broker coordinates.
    async fn include_here(
        &self,
        request: AddPartitions,
        membership: Membership,
    ) -> Result<Verified, ErrorCode> {
        if !membership.adds() {
            return self
                .transactions
                .coordinator
                .verify_partitions(request)
                .await;
        }
        let added = request.partitions.iter().cloned().map(|it| (it, None));
        let added = added.collect();
        let request = AddPartitions {
            transaction_version: EPOCH_BUMP_SINCE,
            ..request
        };
        let result = self.transactions.coordinator.add_partitions(request).await;
        crash_point("transaction-partitions-added");
        result.map(|()| added)
    }

    /// Sends a request to the coordinator before this returns. If the coordinator needs a new
    /// producer id, gets one and sends the request again.
    pub fn with_producer_id(
        self: &Arc<Self>,
        ask: impl Fn(Option<ProducerId>) -> Later<Result<Producer, Refused>> + Send + 'static,
    ) -> Later<Result<Producer, ErrorCode>> {
        let mut answer = ask(None);
        let broker = self.clone();
        Box::pin(async move {
            loop {
                match broker.unless_isolated(answer.map(Ok)).await? {
                    Ok(producer) => return Ok(producer),
                    Err(Refused::Error(code)) => return Err(code),
                    Err(Refused::NeedsComparison(_)) => {
                        return Err(ErrorCode::ConcurrentTransactions);
                    }
                    Err(Refused::NeedsProducerId) => {
                        let fresh = broker.next_producer_id().await?;
                        answer = ask(Some(fresh));
                    }
                }
            }
        })
    }
}

/// The parts of a broker that transactions use.
pub struct Transactions {
    pub coordinator: TransactionCoordinator,
    producer_ids: producer_ids::ProducerIds,
    remote_coordinators: remote::RemoteCoordinators,
    remote_markers: markers::remote::RemoteMarkers,
    overdue_markers: markers::overdue::OverdueMarkers,
    /// Raised when a mirror topic was promoted: no coordinator ends its open transactions.
    pub(crate) promoted: Notify,
}

impl Transactions {
    pub fn new(coordinator: TransactionCoordinator) -> Self {
        Self {
            coordinator,
            producer_ids: Default::default(),
            remote_coordinators: remote::remote_coordinators(),
            remote_markers: markers::remote::remote_markers(),
            overdue_markers: Default::default(),
            promoted: Notify::new(),
        }
    }
}
