//! Requests and responses of a transaction shard. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::{describe_transactions_response, list_transactions_response};
use kafka_protocol::protocol::StrBytes;

use super::config::TransactionConfig;
use super::describe::TransactionFilter;
use super::work::{Finished, Work};
use crate::shard::{Producer, TransactionResult};
use klamm_base::ErrorCode;
use klamm_base::ids::{ProducerId, TopicPartition};

/// A producer takes a transactional id (InitProducerId).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitProducerId {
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

macro_rules! responses {
    ($($variant:ident($type:ty),)*) => {
        #[derive(Clone, Debug, PartialEq)]
        pub enum TransactionResponse {
            $($variant($type),)*
        }

        $(
            impl From<$type> for TransactionResponse {
                fn from(response: $type) -> Self {
                    TransactionResponse::$variant(response)
                }
            }

            impl From<TransactionResponse> for $type {
                /// # Panics
                /// If the shard returned another kind of response. Each request has exactly one
                /// kind.
                fn from(response: TransactionResponse) -> Self {
                    match response {
                        TransactionResponse::$variant(response) => response,
                        other => unreachable!("asked for {}, answered {other:?}", stringify!($variant)),
                    }
                }
            }
        )*
    };
}

responses! {
    Producer(Result<Producer, Refused>),
    Added(Result<(), ErrorCode>),
    Verified(Result<Verified, ErrorCode>),
    Work(Work),
    Described(Vec<describe_transactions_response::TransactionState>),
    Listed(Vec<list_transactions_response::TransactionState>),
    Known(Vec<usize>),
    Done(()),
}
