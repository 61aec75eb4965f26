//! TxnOffsetCommit v0–6: stores offsets of a group that take effect when the transaction is
//! committed.
//!
//! - v2: leader epochs, COORDINATOR_LOAD_IN_PROGRESS
//! - v3: flexible, the committing member (KIP-447)
//! - v4: TRANSACTION_ABORTABLE
//! - v5: the commit itself adds the group's partition to the transaction (KIP-890)
//! - v6: topic ids, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319)

use std::collections::{BTreeSet, HashMap};

use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TopicName, TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::transactions::Membership;
use klamm_base::ErrorCode;
use klamm_base::coordinator_topics::CONSUMER_OFFSETS;
use klamm_base::crash_point::crash_point;
use klamm_base::ids::{NO_SEQUENCE, TopicId, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::AclOperation::{Read, Write};
use klamm_base::metadata::access::AclResourceType::{Group, Topic, TransactionalId};
use klamm_coordinator::group::record::owned;
use klamm_coordinator::group::request::CommitOutcome;
use klamm_coordinator::group::shard::commit::refuse_transactional_commit;
use klamm_coordinator::mailbox::client_error;
use klamm_coordinator::shard::Producer;
use klamm_coordinator::transaction::request::AddPartitions;
use klamm_storage::producer_state::{FirstOfTransaction, VerificationGuard};

/// Older clients cannot handle COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
const LOAD_IN_PROGRESS_SINCE: i16 = 2;
const TOPIC_IDS_SINCE: i16 = 6;

/// The topics of a request that the broker answers without the coordinator.
type Refused = Vec<TxnOffsetCommitResponseTopic>;

pub fn handle(cx: &Context, mut request: TxnOffsetCommitRequest) -> Reply<TxnOffsetCommitResponse> {
    let (session, version) = (cx.session, cx.version());
    let allowed = session
        .check(Write, TransactionalId, &request.transactional_id)
        .and_then(|()| session.check(Read, Group, &request.group_id));
    if let Err(code) = allowed {
        return Reply::Now(refuse_transactional_commit(&request, code));
    }
    let image = cx.broker().metadata.image();
    // If a topic is deleted before the transaction ends, its offsets must not apply to a later
    // topic with the same name.
    let (mut topic_ids, mut refused) = (HashMap::new(), Vec::new());
    for topic in std::mem::take(&mut request.topics) {
        let asked_id = (version >= TOPIC_IDS_SINCE).then_some(topic.topic_id);
        if let Some((id, topic)) = known(session, &image, topic, asked_id, &mut refused) {
            topic_ids.insert(topic.name.clone(), id);
            request.topics.push(topic);
        }
    }
    if request.topics.is_empty() || request.group_id.is_empty() {
        let response = refuse_transactional_commit(&request, ErrorCode::InvalidGroupId);
        return Reply::Now(merged(response, &topic_ids, refused, version));
    }
    let broker = cx.broker().clone();
    // The end of the transaction may be the next request. It must not overtake the offsets.
    Reply::alone(async move {
        let response = match verify(&broker, &request, version).await {
            Ok(guard) => {
                let (groups, group) = (&broker.groups, request.group_id.0.clone());
                let ids = topic_ids.clone();
                let outcome = groups.commit_transactional_offsets(version, request, ids, guard);
                let CommitOutcome {
                    response,
                    missing_starts,
                } = outcome.await;
                if !missing_starts.is_empty() {
                    // The transaction may still be aborted, so its partitions are looked at, too.
                    Box::pin(broker.store_starts(group, missing_starts, BTreeSet::new())).await;
                }
                response
            }
            Err(error) => refuse_transactional_commit(&request, client_error(error)),
        };
        crash_point("transaction-offsets-staged");
        merged(response, &topic_ids, refused, version)
    })
}

/// Returns the id of a topic, its name and its partitions that exist, and rejects the others. Rejects
/// all if the client may not read the topic.
fn known(
    session: &Session,
    image: &MetadataImage,
    mut topic: TxnOffsetCommitRequestTopic,
    asked_id: Option<TopicId>,
    refused: &mut Refused,
) -> Option<(TopicId, TxnOffsetCommitRequestTopic)> {
    let found = match asked_id {
        Some(id) => (image.live_topic(id).ok_or(ErrorCode::UnknownTopicId))
            .and_then(|found| session.check(Read, Topic, &found.name).map(|()| found)),
        None => (session.check(Read, Topic, &topic.name)).and_then(|()| {
            image
                .topic(&topic.name)
                .ok_or(ErrorCode::UnknownTopicOrPartition)
        }),
    };
    let code = found.err().unwrap_or(ErrorCode::UnknownTopicOrPartition);
    let exists = |number: i32| found.is_ok_and(|topic| topic.partition(number).is_some());
    let (there, absent): (Vec<_>, Vec<_>) = topic
        .partitions
        .into_iter()
        .partition(|p| exists(p.partition_index));
    if !absent.is_empty() {
        let partitions = absent.into_iter().map(|p| {
            let response =
                TxnOffsetCommitResponsePartition::default().with_partition_index(p.partition_index);
            response.with_error_code(code.code())
        });
        let response = TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect());
        refused.push(response);
    }
    let found = found.ok().filter(|_| !there.is_empty())?;
    topic.partitions = there;
    if asked_id.is_some() {
        topic.name = owned(&found.name).into();
    }
    Some((found.id, topic))
}

/// Verifies that the transaction includes the group's partition, unless it is already open there.
async fn verify(
    broker: &Broker,
    request: &TxnOffsetCommitRequest,
    version: i16,
) -> Result<Option<VerificationGuard>, ErrorCode> {
    // Return the coordinator's error for a missing producer id, even if the coordinator is not
    // needed. Otherwise, the offsets would stay pending forever.
    if request.producer_id.0 < 0 {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if request.producer_epoch < 0 {
        return Err(ErrorCode::InvalidProducerEpoch);
    }
    let membership = match version {
        5.. => Membership::Added,
        4 => Membership::VerifiedOrAbortable,
        _ => Membership::Verified,
    };
    if !membership.adds() && !broker.config().transaction.partition_verification_enable {
        return Ok(None);
    }
    let number = broker.groups.partition_for(&request.group_id);
    let partition = broker
        .replicas
        .partition(CONSUMER_OFFSETS, number)
        .ok_or(ErrorCode::NotCoordinator)?;
    let producer = Producer {
        id: request.producer_id.0,
        epoch: request.producer_epoch,
    };
    let first = FirstOfTransaction {
        producer_id: producer.id,
        epoch: producer.epoch,
        sequence: NO_SEQUENCE,
        supports_epoch_bump: membership.adds(),
    };
    let Some(guard) = partition.start_verification(&first, broker.record_time())? else {
        return Ok(None);
    };
    let request = AddPartitions {
        id: request.transactional_id.0.clone(),
        producer,
        partitions: BTreeSet::from([TopicPartition::new(CONSUMER_OFFSETS, number)]),
        transaction_version: 0,
    };
    let verified = broker.include_in_transaction(request, membership).await;
    verified
        .into_iter()
        .find_map(|(_, error)| error)
        .map_or(Ok(Some(guard)), Err)
}

fn merged(
    mut response: TxnOffsetCommitResponse,
    ids: &HashMap<TopicName, TopicId>,
    refused: Refused,
    version: i16,
) -> TxnOffsetCommitResponse {
    for topic in &mut response.topics {
        topic.topic_id = ids[&topic.name];
    }
    response.topics.extend(refused);
    if version < LOAD_IN_PROGRESS_SINCE {
        let loading = ErrorCode::CoordinatorLoadInProgress.code();
        let partitions = response
            .topics
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions);
        partitions
            .filter(|p| p.error_code == loading)
            .for_each(|p| p.error_code = ErrorCode::CoordinatorNotAvailable.code());
    }
    response
}
