//! AddPartitionsToTxn v0–5: adds partitions to a transaction before the producer writes to them.
//!
//! - v2: PRODUCER_FENCED
//! - v3: flexible
//! - v4: for brokers: several transactions, and verification without adding (KIP-890)
//! - v5: TRANSACTION_ABORTABLE
//!
//! Adds all partitions of a transaction, or none. If one does not exist, the others get
//! OPERATION_NOT_ATTEMPTED.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::fenced_since;
use crate::api::deduplicate::deduplicate;
use crate::api::reply::{Pending, Reply};
use crate::api::session::{Context, Session};
use crate::cluster_view::topics::is_internal;
use klamm_base::ErrorCode;
use klamm_base::crash_point::crash_point;
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::access::AclOperation::{ClusterAction, Write};
use klamm_base::metadata::access::AclResourceType::{Topic, TransactionalId};
use klamm_base::tasks::join_many;
use klamm_coordinator::shard::Producer;
use klamm_coordinator::transaction::config::EPOCH_BUMP_SINCE;
use klamm_coordinator::transaction::request::{AddPartitions, Verified};

const BATCHES_SINCE: i16 = 4;

pub fn handle(
    cx: &Context,
    request: AddPartitionsToTxnRequest,
) -> Reply<AddPartitionsToTxnResponse> {
    let version = cx.version();
    if version >= BATCHES_SINCE
        && let Err(code) = cx.session.check_cluster(ClusterAction)
    {
        let response = AddPartitionsToTxnResponse::default();
        return Reply::Now(response.with_error_code(code.code()));
    }
    let transactions = match version {
        BATCHES_SINCE.. => deduplicate(request.transactions, |transaction| {
            transaction.transactional_id.clone()
        }),
        _ => vec![
            AddPartitionsToTxnTransaction::default()
                .with_transactional_id(request.v3_and_below_transactional_id)
                .with_producer_id(request.v3_and_below_producer_id)
                .with_producer_epoch(request.v3_and_below_producer_epoch)
                .with_topics(request.v3_and_below_topics),
        ],
    };
    let answers: Vec<_> = transactions
        .into_iter()
        .map(|transaction| answer(cx.session, transaction, version))
        .collect();
    Reply::later(async move {
        let results = join_many(answers).await;
        let response = AddPartitionsToTxnResponse::default();
        if version >= BATCHES_SINCE {
            return response.with_results_by_transaction(results);
        }
        let topics = results
            .into_iter()
            .next()
            .map(|result| result.topic_results);
        response.with_results_by_topic_v3_and_below(topics.unwrap_or_default())
    })
}

fn answer(
    session: &Session,
    transaction: AddPartitionsToTxnTransaction,
    version: i16,
) -> Pending<AddPartitionsToTxnResult> {
    let id = transaction.transactional_id.clone();
    let partitions = partitions(&transaction.topics);
    let told = move |verified: Verified| {
        let results = verified
            .into_iter()
            .map(|(partition, code)| (partition, code.map(|code| fenced_since(2, version, code))));
        AddPartitionsToTxnResult::default()
            .with_transactional_id(id)
            .with_topic_results(by_topic(results.collect()))
    };
    let all = |code| {
        partitions
            .iter()
            .map(|partition| (partition.clone(), code))
            .collect::<Verified>()
    };
    let is_client = version < BATCHES_SINCE;
    let refused = match &*transaction.transactional_id.0 {
        id if is_client && !session.may(Write, TransactionalId, id) => {
            Some(ErrorCode::TransactionalIdAuthorizationFailed)
        }
        "" => Some(ErrorCode::InvalidRequest),
        _ => None,
    };
    if refused.is_some() {
        return Box::pin(std::future::ready(told(all(refused))));
    }
    let broker = &session.broker;
    let image = broker.metadata.image();
    let exists = |it: &TopicPartition| {
        image
            .topic(&it.topic)
            .is_some_and(|topic| topic.partition(it.partition).is_some())
    };
    // Only coordinators add internal topics.
    let topics: BTreeSet<&str> = partitions.iter().map(|it| &*it.topic).collect();
    let is_denied = |topic: &&str| {
        is_internal(topic)
            || session.broker.is_audit_log(topic)
            || !session.may(Write, Topic, topic)
    };
    let denied: BTreeSet<&str> = match is_client {
        true => topics.into_iter().filter(is_denied).collect(),
        false => BTreeSet::new(),
    };
    if !denied.is_empty() || !partitions.iter().all(exists) {
        let code = |it: &TopicPartition| match exists(it) {
            _ if denied.contains(&*it.topic) => ErrorCode::TopicAuthorizationFailed,
            true => ErrorCode::OperationNotAttempted,
            false => ErrorCode::UnknownTopicOrPartition,
        };
        let verified = partitions
            .iter()
            .map(|partition| (partition.clone(), Some(code(partition))));
        return Box::pin(std::future::ready(told(verified.collect())));
    }
    let request = AddPartitions {
        id: transaction.transactional_id.0.clone(),
        producer: Producer {
            id: transaction.producer_id.0,
            epoch: transaction.producer_epoch,
        },
        partitions: partitions.clone(),
        transaction_version: if version >= BATCHES_SINCE {
            EPOCH_BUMP_SINCE
        } else {
            0
        },
    };
    let refused = all(None);
    let spread = move |code: ErrorCode| {
        refused
            .into_iter()
            .map(|(partition, _)| (partition, Some(code)))
            .collect::<Verified>()
    };
    if transaction.verify_only {
        let verified = broker.transactions.coordinator.verify_partitions(request);
        return Box::pin(async move { told(verified.await.unwrap_or_else(spread)) });
    }
    let added = broker.transactions.coordinator.add_partitions(request);
    let (broker, done) = (broker.clone(), all(None));
    Box::pin(async move {
        let added = broker.unless_isolated(added).await;
        crash_point("transaction-partitions-added");
        told(added.map(|()| done).unwrap_or_else(spread))
    })
}

fn partitions(topics: &[AddPartitionsToTxnTopic]) -> BTreeSet<TopicPartition> {
    let of_topic = |topic: &AddPartitionsToTxnTopic| {
        let name: std::sync::Arc<str> = topic.name.as_str().into();
        let named = move |partition: &i32| TopicPartition {
            topic: name.clone(),
            partition: *partition,
        };
        topic.partitions.iter().map(named).collect::<Vec<_>>()
    };
    topics.iter().flat_map(of_topic).collect()
}

fn by_topic(results: Verified) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut topics: BTreeMap<std::sync::Arc<str>, Vec<AddPartitionsToTxnPartitionResult>> =
        BTreeMap::new();
    for (TopicPartition { topic, partition }, code) in results {
        let result = AddPartitionsToTxnPartitionResult::default()
            .with_partition_index(partition)
            .with_partition_error_code(code.map_or(0, |code| code.code()));
        topics.entry(topic).or_default().push(result);
    }
    let topic = |(name, partitions): (std::sync::Arc<str>, Vec<_>)| {
        let name = TopicName(StrBytes::from_string(name.to_string()));
        AddPartitionsToTxnTopicResult::default()
            .with_name(name)
            .with_results_by_partition(partitions)
    };
    topics.into_iter().map(topic).collect()
}
