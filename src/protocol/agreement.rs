//! Messages with which nodes compare what they know.

use kafka_protocol::protocol::StrBytes;

use super::fields::{api, fields};

fields! {
    CompareNodesRequest {}

    CompareNodesResponse {
        error_code: i16,
        /// The node's own wall clock, without a correction.
        wall_ms: i64,
    }
}

api!(10_006, 0..=0, CompareNodesRequest => CompareNodesResponse);

fields! {
    /// A transaction that is open in a partition.
    OpenTransaction {
        producer_id: i64,
        topic: StrBytes,
        partition: i32,
    }

    CompareTransactionsRequest {
        /// A question of a coordinator: the producers whose epochs it needs.
        producer_ids: Vec<i64>,
        /// A question of a partition leader: the transactions that may have no coordinator.
        open: Vec<OpenTransaction>,
        /// No shard answers for `open` before its node has applied this offset.
        metadata_offset: i64,
    }

    CompareTransactionsResponse {
        error_code: i16,
        /// For each of `producer_ids`, the highest epoch in the node's logs; −1 if there is none.
        epochs: Vec<i16>,
        /// The partitions of `__transaction_state` whose shards have answered for `open`.
        shards: Vec<i32>,
        /// Indexes of the transactions in `open` that one of these shards will end.
        known: Vec<i32>,
    }
}

api!(10_010, 0..=0, CompareTransactionsRequest => CompareTransactionsResponse);

fields! {
    StartupValue {
        key: StrBytes,
        value: StrBytes,
    }

    /// A broker tells the controller which defaults its startup configuration sets.
    PublishDefaultsRequest {
        broker_id: i32,
        broker_epoch: i64,
        values: Vec<StartupValue>,
    }

    PublishDefaultsResponse {}
}

api!(10_011, 0..=0, PublishDefaultsRequest => PublishDefaultsResponse);
