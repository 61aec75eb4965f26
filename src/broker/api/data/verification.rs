//! Verifies that a transaction includes a partition before its records are appended (KIP-890,
//! `ReplicaManager.handleProduceAppend`).
//!
//! Only needed if the transaction is not yet open in the partition, so once per transaction and
//! partition. Before version 12, clients have already added the partition, and it is only verified.
//! Later clients rely on it being added here.

use std::collections::{BTreeSet, HashMap};

use kafka_protocol::protocol::StrBytes;

use crate::Broker;
use crate::api::session::Context;
use crate::transactions::Membership;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::access::AclOperation::Write;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_coordinator::shard::Producer;
use klamm_coordinator::transaction::request::AddPartitions;
use klamm_protocol::fast_path::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use klamm_protocol::record::batch::{BatchHeader, MAGIC_V2};
use klamm_storage::producer_state::{FirstOfTransaction, VerificationGuard};

/// The position of a partition in the request: indexes of the topic and the partition.
pub type Place = (usize, usize);

/// The results of the verifications.
pub type Proofs = HashMap<Place, Result<VerificationGuard, ErrorCode>>;

/// Batches that must be verified by the coordinator before they are appended.
pub struct Unverified {
    producer: Producer,
    transactional_id: StrBytes,
    membership: Membership,
    asked: Vec<(Place, TopicPartition, VerificationGuard)>,
    /// The errors that are known without the coordinator.
    proofs: Proofs,
}

/// Finds the batches that need verification.
///
/// # Errors
/// INVALID_PRODUCER_ID_MAPPING if the batches of the transaction have different producers.
pub fn needed(cx: &Context, request: &ProduceRequest) -> Result<Option<Unverified>, ErrorCode> {
    let Some(transactional_id) = &request.transactional_id else {
        return Ok(None);
    };
    let membership = match cx.version() {
        12.. => Membership::Added,
        11 => Membership::VerifiedOrAbortable,
        _ => Membership::Verified,
    };
    if !membership.adds()
        && !cx
            .broker()
            .config()
            .transaction
            .partition_verification_enable
    {
        return Ok(None);
    }
    let mut unverified: Option<Unverified> = None;
    for (at, topic) in request.topic_data.iter().enumerate() {
        for (within, data) in topic.partition_data.iter().enumerate() {
            let Some(header) = transactional(data) else {
                continue;
            };
            let producer = Producer {
                id: header.producer_id,
                epoch: header.producer_epoch,
            };
            let found = unverified.get_or_insert_with(|| Unverified {
                producer,
                transactional_id: transactional_id.0.clone(),
                membership,
                asked: Vec::new(),
                proofs: Proofs::new(),
            });
            if found.producer != producer {
                return Err(ErrorCode::InvalidProducerIdMapping);
            }
            found.look_at(cx, (at, within), topic, data, &header);
        }
    }
    Ok(unverified.filter(|found| !found.asked.is_empty() || !found.proofs.is_empty()))
}

/// Whether the request contains a transactional batch.
pub fn is_transactional(request: &ProduceRequest) -> bool {
    let mut data = request
        .topic_data
        .iter()
        .flat_map(|topic| &topic.partition_data);
    data.any(|data| transactional(data).is_some())
}

/// Returns the header of a transactional batch. It is validated later, when the batch is appended.
fn transactional(data: &PartitionProduceData) -> Option<BatchHeader> {
    let header = BatchHeader::parse(data.records.as_ref()?)?;
    (header.magic == MAGIC_V2 && header.is_transactional()).then_some(header)
}

impl Unverified {
    fn look_at(
        &mut self,
        cx: &Context,
        place: Place,
        topic: &TopicProduceData,
        data: &PartitionProduceData,
        header: &BatchHeader,
    ) {
        let broker = cx.broker();
        let replicas = &broker.replicas;
        let hosted = if cx.version() >= 13 {
            replicas.live_topic(topic.topic_id)
        } else {
            replicas.topic(&topic.name)
        };
        // Internal topics are rejected later, in the append.
        if hosted.as_ref().is_some_and(|hosted| hosted.is_internal()) {
            return;
        }
        // So are topics that the client may not write to. They must not join the transaction.
        let is_denied = |name| !cx.session.may_quietly(Write, Topic, name);
        if hosted
            .as_ref()
            .is_some_and(|hosted| is_denied(hosted.name()))
        {
            self.proofs
                .insert(place, Err(ErrorCode::TopicAuthorizationFailed));
            return;
        }
        // Reject unknown partitions now. If one appeared while the others are verified, its batch
        // would be appended without verification.
        let found = match &hosted {
            Some(hosted) => hosted.partition_or_error(data.index),
            None if cx.version() >= 13 => Err(ErrorCode::UnknownTopicId),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        };
        let partition = match found {
            Ok(partition) => partition,
            Err(absent) => {
                self.proofs.insert(place, Err(absent));
                return;
            }
        };
        let first = FirstOfTransaction {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            sequence: header.base_sequence,
            supports_epoch_bump: self.membership.adds(),
        };
        match partition.start_verification(&first, broker.record_time()) {
            Ok(None) => {}
            Ok(Some(guard)) => self.asked.push((place, partition.name().clone(), guard)),
            Err(code) => drop(self.proofs.insert(place, Err(code))),
        }
    }

    /// Sends the verification to the coordinator.
    pub async fn ask(self, broker: &Broker) -> Proofs {
        let Self {
            producer,
            transactional_id,
            membership,
            asked,
            mut proofs,
        } = self;
        if asked.is_empty() {
            return proofs;
        }
        let partitions: BTreeSet<_> = asked
            .iter()
            .map(|(_, partition, _)| partition.clone())
            .collect();
        let request = AddPartitions {
            id: transactional_id,
            producer,
            partitions,
            transaction_version: 0,
        };
        let included = async { Ok(broker.include_in_transaction(request, membership).await) };
        let refused = broker.unless_isolated(included).await;
        let refused: Result<HashMap<_, _>, _> = refused.map(HashMap::from_iter);
        for (place, partition, guard) in asked {
            let error = match &refused {
                Ok(refused) => refused.get(&partition).copied().flatten(),
                // Only this error makes the producer look for another broker.
                Err(_) => Some(ErrorCode::NotLeaderOrFollower),
            };
            proofs.insert(
                place,
                error.map_or(Ok(guard), |code| Err(produce_error(code, membership))),
            );
        }
        proofs
    }
}

/// Converts an error of the coordinator for the producer. Retriable errors become one that all
/// clients retry immediately, without a metadata refresh.
fn produce_error(code: ErrorCode, membership: Membership) -> ErrorCode {
    use ErrorCode::*;
    match code {
        ConcurrentTransactions if membership.adds() => ConcurrentTransactions,
        ConcurrentTransactions
        | NetworkException
        | CoordinatorLoadInProgress
        | CoordinatorNotAvailable
        | NotCoordinator => NotEnoughReplicas,
        other => other,
    }
}
