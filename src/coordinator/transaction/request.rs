//! Requests and responses of a transaction shard. Pure.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ListTransactionsRequest;
use kafka_protocol::messages::describe_transactions_response::TransactionState as Described;
use kafka_protocol::messages::list_transactions_response::TransactionState as Listed;
use kafka_protocol::protocol::StrBytes;

use super::config::TransactionConfig;
use super::metadata::TransactionMetadata;
use super::state::TransactionState;
use super::work::{Finished, Work};
use crate::shard::{At, Producer, RequestId, TransactionResult, responses};
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, ProducerId, TopicPartition};
use klamm_base::pattern::{Alphabet, Pattern};
use klamm_base::time::Mono;

/// A producer takes a transactional id (InitProducerId).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitProducerId {
    /// A new producer gets another id if the present one is lower, because mirror topics would reject it.
    pub lowest_id: ProducerId,
    pub id: StrBytes,
    /// Already validated.
    pub timeout_ms: i32,
    /// The producer's current id and epoch, if it continues after an error (KIP-360).
    pub expected: Option<Producer>,
    /// An unused producer id, in case one is needed.
    pub fresh: Option<ProducerId>,
}

/// Adds partitions to the open or the next transaction (AddPartitionsToTxn, AddOffsetsToTxn, and
/// produce requests that imply them).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddPartitions {
    pub id: StrBytes,
    pub producer: Producer,
    pub partitions: BTreeSet<TopicPartition>,
    pub transaction_version: i16,
}

/// A request that waits for the end of a transaction.
#[derive(Debug)]
pub(super) struct Waiting {
    pub request_id: RequestId,
    pub deadline: Mono,
    pub request: AddPartitions,
}

/// A producer ends its transaction (EndTxn).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndTransaction {
    pub id: StrBytes,
    pub producer: Producer,
    pub result: TransactionResult,
    pub transaction_version: i16,
    /// As in [`InitProducerId`].
    pub fresh: Option<ProducerId>,
}

/// The highest epoch of a producer in the logs of partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenEpoch {
    pub id: StrBytes,
    pub producer: Producer,
    /// Whether all nodes have searched their logs.
    pub is_complete: bool,
}

/// A filter for transactions. An empty field excludes nothing.
#[derive(Clone, Debug, Default)]
pub struct TransactionFilter {
    /// Empty: all producers.
    producer_ids: HashSet<ProducerId>,
    /// `None`: all states.
    states: Option<HashSet<TransactionState>>,
    /// Negative: any duration.
    duration_ms: i64,
    /// Must match the whole id.
    pattern: Option<Pattern>,
}

impl TransactionFilter {
    /// The filter of a request, and its unknown states.
    ///
    /// # Errors
    /// INVALID_REGULAR_EXPRESSION.
    pub fn of(request: &ListTransactionsRequest) -> Result<(Self, Vec<StrBytes>), ErrorCode> {
        let (known, unknown): (Vec<_>, Vec<_>) = request
            .state_filters
            .iter()
            .partition(|name| TransactionState::from_name(name).is_some());
        let states = known
            .into_iter()
            .filter_map(|name| TransactionState::from_name(name))
            .collect();
        let pattern = request
            .transactional_id_pattern
            .as_ref()
            .filter(|pattern| !pattern.is_empty());
        let whole = |pattern: &StrBytes| Pattern::new(pattern, Alphabet::Unicode).map_err(rejected);
        let filter = Self {
            producer_ids: request.producer_id_filters.iter().map(|id| id.0).collect(),
            states: (!request.state_filters.is_empty()).then_some(states),
            duration_ms: request.duration_filter,
            pattern: pattern.map(whole).transpose()?,
        };
        Ok((filter, unknown.into_iter().cloned().collect()))
    }

    /// Applies the pattern to the transactions of all shards, so that they share its limit of work.
    pub(super) fn matching(&self, listed: Vec<Listed>) -> Result<Vec<Listed>, ErrorCode> {
        let Some(pattern) = &self.pattern else {
            return Ok(listed);
        };
        let (mut matcher, mut matching) = (pattern.matcher(), Vec::new());
        for it in listed {
            if matcher.matches(&it.transactional_id).map_err(rejected)? {
                matching.push(it);
            }
        }
        Ok(matching)
    }

    pub(super) fn admits(&self, it: &TransactionMetadata, at: &At) -> bool {
        (self.producer_ids.is_empty() || self.producer_ids.contains(&it.producer_id))
            && self
                .states
                .as_ref()
                .is_none_or(|states| states.contains(&it.state))
            && (self.duration_ms < 0 || at.wall_ms - it.start_timestamp > self.duration_ms)
    }
}

/// The response has no field for the reason.
fn rejected(reason: impl std::error::Error) -> ErrorCode {
    tracing::info!(%reason, "rejected the pattern of a ListTransactions request");
    ErrorCode::InvalidRegularExpression
}

#[derive(Clone, Debug)]
pub enum TransactionRequest {
    Init(InitProducerId),
    Add(AddPartitions),
    /// Whether the open transaction includes these partitions. Adds nothing.
    Verify(AddPartitions),
    End(EndTransaction),
    /// Aborts a transaction that has timed out.
    FenceTimedOut {
        id: StrBytes,
        producer: Producer,
        fresh: Option<ProducerId>,
    },
    /// Requests the pending work. The reply waits until there is some. With `again`, earlier
    /// replies may have been lost.
    TakeWork {
        again: bool,
    },
    /// All markers of a transaction are written.
    Finished(Finished),
    /// As `Init`, unless the epoch must first be compared with the partitions.
    InitIfCompared(InitProducerId),
    Compare(SeenEpoch),
    /// Which of these transactions, each open in a partition, get a marker from this shard.
    WillEnd(Arc<[(ProducerId, TopicPartition)]>),
    /// Decides no commit for at most `limit`, while a restore point is cut.
    Hold {
        cut: i64,
        limit: Duration,
    },
    Release {
        cut: i64,
    },
    Describe(Vec<StrBytes>),
    List(Arc<TransactionFilter>),
    Reconfigure(Arc<TransactionConfig>),
}

/// Why a request of a producer fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    Error(ErrorCode),
    /// A new producer id is needed. Repeat the request with one.
    NeedsProducerId,
    /// Compare the epoch of this producer with the partitions, then repeat the request.
    NeedsComparison(ProducerId),
}

impl From<ErrorCode> for Refused {
    fn from(code: ErrorCode) -> Self {
        Refused::Error(code)
    }
}

/// The result for each partition: why it is not in the transaction.
pub type Verified = Vec<(TopicPartition, Option<ErrorCode>)>;

responses! {
    TransactionResponse {
        Producer(Result<Producer, Refused>),
        Added(Result<(), ErrorCode>),
        Verified(Result<Verified, ErrorCode>),
        Work(Work),
        Described(Vec<Described>),
        Listed(Vec<Listed>),
        Known(Vec<usize>),
        Held(Option<Offset>),
        Done(()),
    }
}
