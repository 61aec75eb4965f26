//! Produce v3–13: appends record batches to the partitions that this broker leads.
//!
//! - v5: log start offset
//! - v7: zstd
//! - v8: record errors (KIP-467)
//! - v9: flexible
//! - v10: leader hints (KIP-951)
//! - v13: topic ids (KIP-516)
//!
//! Versions 0–2 are listed in ApiVersions only because old librdkafka versions need them to enable
//! compression (KAFKA-18659). Kafka 4 removed their message formats.
//!
//! Steps:
//! 1. Verify transactional batches ([`verification`](super::verification)). The connection's next
//!    request waits for this.
//! 2. Validate the batches, without a lock.
//! 3. Append them under the lock of the partition.
//! 4. Respond: immediately (acks=1), never (acks=0), or after all appends are committed (acks=all).
//!
//! The order of appends is fixed before the connection's next request is handled.

use std::time::Duration;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use kafka_protocol::messages::{BrokerId, ProduceRequest, ProduceResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::verification::{self, Place, Proofs};
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ErrorCode;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::access::AclOperation::Write;
use klamm_base::metadata::access::AclResourceType::{Topic, TransactionalId};
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::validate::{self, Refusal};
use klamm_replica::acknowledgement::{AcknowledgementWait, Unacknowledged};
use klamm_replica::manager::HostedTopic;
use klamm_replica::partition::{Acks, PartitionAppend};
use klamm_storage::producer_state::VerificationGuard;

/// Kafka's own admin client may write to internal topics (`AdminUtils.ADMIN_CLIENT_ID`).
const ADMIN_CLIENT_ID: &str = "__admin_client";
/// The work after which no further batch of a request is validated, in bytes of decompressed records. A
/// batch of a few KiB can have 64 MiB of them. The first batch is always validated, so retries make progress.
const WORK_MAX_BYTES: usize = 128 << 20;
/// What the message for an invalid record counts. It is far larger than the smallest record.
const RECORD_ERROR_BYTES: usize = 1024;

pub fn handle(cx: &Context, request: ProduceRequest) -> Reply<ProduceResponse> {
    let acks = match request.acks {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        _ => return Reply::Now(refuse_all(request, ErrorCode::InvalidRequiredAcks)),
    };
    // Without a response, closing the connection is the only way to report the error.
    let refuse = |request, code| match acks {
        Acks::None => Reply::Close("a produce request with acks=0 was rejected"),
        _ => Reply::Now(refuse_all(request, code)),
    };
    if let Some(id) = &request.transactional_id
        && cx.session.is_limited()
        && verification::is_transactional(&request)
        && let Err(code) = cx.session.check(Write, TransactionalId, id)
    {
        return refuse(request, code);
    }
    match verification::needed(cx, &request) {
        Ok(None) => append(cx, request, acks, &Proofs::new()),
        Ok(Some(_)) if acks == Acks::None => {
            Reply::Close("a transaction cannot be produced with acks=0")
        }
        Ok(Some(unverified)) => {
            let (session, header) = (cx.session.clone(), cx.header.clone());
            Reply::alone(async move {
                let proofs = unverified.ask(&session.broker).await;
                match append(
                    &Context {
                        session: &session,
                        header: &header,
                    },
                    request,
                    acks,
                    &proofs,
                ) {
                    Reply::Now(response) => response,
                    Reply::Later(waiting) | Reply::Alone(waiting) => waiting.await,
                    Reply::Silent | Reply::Close(_) => unreachable!("only acks=0 ends so"),
                }
            })
        }
        Err(code) => refuse(request, code),
    }
}

fn append(
    cx: &Context,
    request: ProduceRequest,
    acks: Acks,
    proofs: &Proofs,
) -> Reply<ProduceResponse> {
    let is_transactional = request.transactional_id.is_some();
    let now = cx.broker().record_time();
    let mut walk = Walk {
        cx,
        acks,
        is_transactional,
        proofs,
        now,
        waiting: Vec::new(),
        failed: false,
        work_bytes: 0,
    };
    let topics = request
        .topic_data
        .into_iter()
        .enumerate()
        .map(|(place, topic)| walk.append_topic(place, topic))
        .collect();
    let Walk {
        waiting, failed, ..
    } = walk;
    let mut response = ProduceResponse::default().with_responses(topics);
    if acks == Acks::None {
        return match failed {
            false => Reply::Silent,
            true => Reply::Close(
                "a produce request with acks=0 failed; closing the connection is the only way to report it",
            ),
        };
    }
    if failed {
        add_leader_hints(&mut response, cx.session, cx.version());
    }
    if waiting.is_empty() {
        return Reply::Now(response);
    }
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let (session, version) = (cx.session.clone(), cx.version());
    let wait = AcknowledgementWait::new(waiting);
    Reply::later(async move {
        let is_cut_off = || session.broker.is_cut_off();
        let failures = wait.acknowledged(timeout, is_cut_off).await;
        if failures.is_empty() {
            return response;
        }
        for ((topic, partition), code) in failures {
            refuse(
                &mut response.responses[topic].partition_responses[partition],
                code,
                None,
            );
        }
        add_leader_hints(&mut response, &session, version);
        response
    })
}

struct Walk<'a> {
    cx: &'a Context<'a>,
    acks: Acks,
    /// Whether the request has a transactional id.
    is_transactional: bool,
    proofs: &'a Proofs,
    now: TimestampMs,
    /// Appends that must be acknowledged before the response.
    waiting: Vec<(Place, Unacknowledged)>,
    failed: bool,
    /// See [`WORK_MAX_BYTES`].
    work_bytes: usize,
}

impl Walk<'_> {
    fn append_topic(&mut self, place: usize, topic: TopicProduceData) -> TopicProduceResponse {
        let by_id = self.cx.version() >= 13;
        let replicas = &self.cx.broker().replicas;
        let hosted = if by_id {
            replicas.topic_by_id(topic.topic_id)
        } else {
            replicas.topic(&topic.name)
        };
        let name = match &hosted {
            Some(hosted) => Some(&**hosted.name()),
            None if by_id => None,
            None => Some(&**topic.name),
        };
        let is_denied = name.is_some_and(|name| !self.cx.session.may(Write, Topic, name));
        let partitions = topic
            .partition_data
            .into_iter()
            .enumerate()
            .map(|(at, data)| {
                let mut response = PartitionProduceResponse::default()
                    .with_index(data.index)
                    .with_base_offset(-1);
                let appended = match is_denied {
                    true => Err(Refusal::of(ErrorCode::TopicAuthorizationFailed)),
                    false => in_order(
                        self.cx.session,
                        (topic.topic_id, &topic.name),
                        &data,
                        || self.append((place, at), hosted.as_deref(), &data),
                    ),
                };
                match appended {
                    Ok(appended) => {
                        response.base_offset = appended.first_offset;
                        response.log_append_time_ms = appended.log_append_time;
                        response.log_start_offset = appended.log_start_offset;
                    }
                    Err(refusal) => {
                        self.failed = true;
                        // Only versions from 8 on have fields for the details. Older clients get
                        // only the code.
                        refuse(
                            &mut response,
                            refusal.code,
                            (self.cx.version() >= 8).then_some(refusal),
                        );
                    }
                }
                response
            });
        let response =
            TopicProduceResponse::default().with_partition_responses(partitions.collect());
        if by_id {
            response.with_topic_id(topic.topic_id)
        } else {
            response.with_name(topic.name)
        }
    }

    fn append(
        &mut self,
        place: Place,
        topic: Option<&HostedTopic>,
        data: &PartitionProduceData,
    ) -> Result<PartitionAppend, Refusal> {
        let size = data.records.as_ref().map_or(0, |records| records.len());
        let appended = self.append_to(place, topic, data);
        let metrics = topic.map_or_else(
            || self.cx.broker().metrics.topics.unknown(),
            HostedTopic::metrics,
        );
        match &appended {
            Ok((_, records)) => metrics.produced(*records, size as u64),
            Err(refusal) if refusal.code == ErrorCode::MessageTooLarge => {
                metrics.produce_too_large(size as u64)
            }
            Err(_) => metrics.produce_failed(),
        }
        appended.map(|(appended, _)| appended)
    }

    /// Returns the verification of a transactional batch. `None` if its transaction is already open
    /// in the partition.
    fn proof(&self, place: Place) -> Result<Option<VerificationGuard>, ErrorCode> {
        if !self.is_transactional {
            return Err(ErrorCode::TransactionalIdAuthorizationFailed);
        }
        self.proofs.get(&place).copied().transpose()
    }

    /// Appends a batch. Returns the result and the number of records.
    fn append_to(
        &mut self,
        place: Place,
        topic: Option<&HostedTopic>,
        data: &PartitionProduceData,
    ) -> Result<(PartitionAppend, u64), Refusal> {
        let unknown = match self.cx.version() {
            13.. => ErrorCode::UnknownTopicId,
            _ => ErrorCode::UnknownTopicOrPartition,
        };
        let topic = topic.ok_or(unknown).map_err(Refusal::of)?;
        let partition = topic.partition_or_error(data.index).map_err(Refusal::of)?;
        if self.cx.session.sent_away.must_leave(self.cx.broker()) {
            return Err(Refusal::of(ErrorCode::NotLeaderOrFollower));
        }
        if topic.is_internal() && self.cx.client_id() != ADMIN_CLIENT_ID {
            return Err(Refusal::new(
                ErrorCode::InvalidTopicException,
                "this topic is the cluster's own, which clients cannot write to",
            ));
        }
        if self.work_bytes >= WORK_MAX_BYTES {
            let message = format!(
                "the batches before this one exceed the limit of {WORK_MAX_BYTES} decompressed bytes; send it again"
            );
            return Err(Refusal::new(ErrorCode::RequestTimedOut, message));
        }
        let batch = validate::validate_counting(
            data.records.as_ref(),
            &topic.config(),
            self.cx.version(),
            self.now,
            &mut self.work_bytes,
        )
        .inspect_err(|it| self.work_bytes += it.record_errors.len() * RECORD_ERROR_BYTES)?;
        let guard = if batch.header().is_transactional() {
            self.proof(place).map_err(Refusal::of)?
        } else {
            None
        };
        let appended = partition.append_records_to_leader(&batch, guard, self.acks, self.now)?;
        if let Some(offset) = appended.commits_at {
            self.waiting.push((
                place,
                Unacknowledged {
                    partition,
                    acks: self.acks,
                    led_since: appended.led_since,
                    offset,
                },
            ));
        }
        Ok((appended, batch.header().record_count.max(0) as u64))
    }
}

/// Runs `append`, unless the producer must first send its previous batch again.
fn in_order(
    session: &Session,
    topic: (TopicId, &TopicName),
    data: &PartitionProduceData,
    append: impl FnOnce() -> Result<PartitionAppend, Refusal>,
) -> Result<PartitionAppend, Refusal> {
    let (rejected, partition) = (&session.rejected_batches, (topic, data.index));
    let header = || Some(batches(data.records.as_ref()?).next()?.ok()?.header);
    let previous = rejected
        .get()
        .and_then(|it| it.lock().take_previous(partition, &header()?));
    let appended = previous.map_or_else(append, |code| Err(Refusal::of(code)));
    if let Err(refusal) = &appended
        && refusal.code.is_retriable()
        && let Some(header) = header()
    {
        rejected
            .get_or_init(Box::default)
            .lock()
            .add(partition, &header, refusal.code);
    }
    appended
}

fn refuse_all(request: ProduceRequest, code: ErrorCode) -> ProduceResponse {
    let topics = request.topic_data.into_iter().map(|topic| {
        let partitions = topic.partition_data.iter().map(|data| {
            let mut response = PartitionProduceResponse::default().with_index(data.index);
            refuse(&mut response, code, None);
            response
        });
        let partitions = partitions.collect();
        TopicProduceResponse::default()
            .with_name(topic.name)
            .with_topic_id(topic.topic_id)
            .with_partition_responses(partitions)
    });
    ProduceResponse::default().with_responses(topics.collect())
}

/// Converts the response of a partition to an error (`ProduceResponse.PartitionResponse` with an
/// error).
fn refuse(response: &mut PartitionProduceResponse, code: ErrorCode, refusal: Option<Refusal>) {
    response.error_code = code.code();
    response.base_offset = -1;
    response.log_append_time_ms = -1;
    response.log_start_offset = -1;
    let Some(refusal) = refusal else { return };
    let text =
        |message: std::borrow::Cow<'static, str>| Some(StrBytes::from_string(message.into_owned()));
    response.record_errors = refusal
        .record_errors
        .into_iter()
        .map(|e| {
            BatchIndexAndErrorMessage::default()
                .with_batch_index(e.batch_index)
                .with_batch_index_error_message(text(e.message))
        })
        .collect();
    // Kafka sends no message with this code, and the clients' own text says what is wrong.
    let is_known = code == ErrorCode::MessageTooLarge;
    response.error_message = text(refusal.message).filter(|t| !is_known && !t.is_empty());
}

/// Adds the current leaders to the response for clients that used the wrong broker. This saves them
/// a metadata request (KIP-951).
fn add_leader_hints(response: &mut ProduceResponse, session: &Session, version: i16) {
    let wrong = ErrorCode::NotLeaderOrFollower.code();
    let mut all = response
        .responses
        .iter()
        .flat_map(|t| &t.partition_responses);
    if !all.any(|p| p.error_code == wrong)
        || session.sent_away.note_wrong_leader(&session.broker)
        || version < 10
    {
        return;
    }
    let image = session.broker.metadata.image();
    let mut leaders = Vec::new();
    for topic in &mut response.responses {
        let found = if version >= 13 {
            image.topic_by_id(topic.topic_id)
        } else {
            image.topic(&topic.name)
        };
        for response in topic
            .partition_responses
            .iter_mut()
            .filter(|p| p.error_code == wrong)
        {
            let Some(partition) = found.and_then(|t| t.partition(response.index)) else {
                continue;
            };
            response.current_leader = LeaderIdAndEpoch::default()
                .with_leader_id(BrokerId(partition.leader))
                .with_leader_epoch(partition.leader_epoch);
            leaders.push(partition.leader);
        }
    }
    response.node_endpoints = super::leaders(session, &image, leaders)
        .map(|leader| {
            NodeEndpoint::default()
                .with_node_id(BrokerId(leader.id))
                .with_host(leader.host)
                .with_port(leader.port)
                .with_rack(leader.rack)
        })
        .collect();
}
