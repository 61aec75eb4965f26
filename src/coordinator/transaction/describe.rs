//! DescribeTransactions and ListTransactions (KIP-664, KIP-994, KIP-1152). Pure.

use std::collections::BTreeMap;

use kafka_protocol::messages::TransactionalId;
use kafka_protocol::messages::describe_transactions_response::{
    TopicData, TransactionState as Described,
};
use kafka_protocol::messages::list_transactions_response::TransactionState as Listed;
use kafka_protocol::protocol::StrBytes;

use super::metadata::TransactionMetadata;
use super::request::TransactionFilter;
use super::shard::TransactionShard;
use crate::shard::At;
use klamm_base::ErrorCode;

impl TransactionShard {
    pub(super) fn list(&self, at: &At, filter: &TransactionFilter) -> Vec<Listed> {
        let listed = self
            .transactions
            .iter()
            .filter(|(_, it)| filter.admits(it, at))
            .map(|(id, it)| {
                Listed::default()
                    .with_transactional_id(TransactionalId(id.clone()))
                    .with_producer_id(it.producer_id.into())
                    .with_transaction_state(StrBytes::from_static_str(it.state.name()))
            });
        listed.collect()
    }

    pub(super) fn describe(&self, ids: &[StrBytes]) -> Vec<Described> {
        let describe = |id: &StrBytes| match self.transactions.get(id) {
            Some(metadata) => described(id, metadata),
            None => describe_error(id, ErrorCode::TransactionalIdNotFound),
        };
        ids.iter().map(describe).collect()
    }
}

fn described(id: &StrBytes, it: &TransactionMetadata) -> Described {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in &it.partitions {
        topics
            .entry(&partition.topic)
            .or_default()
            .push(partition.partition);
    }
    let topic = |(name, partitions): (&str, Vec<i32>)| {
        TopicData::default()
            .with_topic(StrBytes::from_string(name.to_owned()).into())
            .with_partitions(partitions)
    };
    Described::default()
        .with_transactional_id(TransactionalId(id.clone()))
        .with_transaction_state(StrBytes::from_static_str(it.state.name()))
        .with_transaction_timeout_ms(it.timeout_ms)
        .with_transaction_start_time_ms(it.start_timestamp)
        .with_producer_id(it.producer_id.into())
        .with_producer_epoch(it.producer_epoch)
        .with_topics(topics.into_iter().map(topic).collect())
}

/// The response for a transaction that cannot be described.
pub fn describe_error(id: &StrBytes, error: ErrorCode) -> Described {
    Described::default()
        .with_error_code(error.code())
        .with_transactional_id(TransactionalId(id.clone()))
}
