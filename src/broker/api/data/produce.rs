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
//! 2. Validate the batches, without a lock. One with a schema that this node does not know is tried again
//!    after the registry has caught up. The connection's next request waits for this, too.
//! 3. Append them under the lock of the partition.
//! 4. Respond: immediately (acks=1), never (acks=0), or after all appends are committed (acks=all).
//!
//! The order of appends is fixed before the connection's next request is handled.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName};

use super::produce_response::{add_leader_hints, refuse, refuse_all};
use super::verification::{self, Place, Proofs};
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ErrorCode;
use klamm_base::config::TopicConfig;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::access::AclOperation::Write;
use klamm_base::metadata::access::AclResourceType::{Topic, TransactionalId};
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::validate::{self, Refusal, Validated};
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
        Ok(None) => append(cx, request, acks, Proofs::new()),
        Ok(Some(_)) if acks == Acks::None => {
            Reply::Close("a transaction cannot be produced with acks=0")
        }
        Ok(Some(unverified)) => {
            let (session, header) = (cx.session.clone(), cx.header.clone());
            Reply::Postponed(Box::pin(async move {
                let proofs = unverified.ask(&session.broker).await;
                let (session, header) = (&session, &header);
                append(&Context { session, header }, request, acks, proofs)
            }))
        }
        Err(code) => refuse(request, code),
    }
}

fn append(
    cx: &Context,
    request: ProduceRequest,
    acks: Acks,
    proofs: Proofs,
) -> Reply<ProduceResponse> {
    let mut walk = Walk {
        acks,
        timeout: Duration::from_millis(request.timeout_ms.max(0) as u64),
        is_transactional: request.transactional_id.is_some(),
        proofs,
        now: cx.broker().record_time(),
        waiting: Vec::new(),
        failed: false,
        work_bytes: 0,
        caught_up: None,
        has_doubts: false,
        doubted: Vec::new(),
    };
    let topics = request.topic_data.into_iter().enumerate();
    let topics = topics.map(|(place, topic)| walk.append_topic(cx, place, topic));
    let mut response = ProduceResponse::default().with_responses(topics.collect());
    if walk.doubted.is_empty() {
        return respond(cx, walk, response);
    }
    let (session, header) = (cx.session.clone(), cx.header.clone());
    Reply::Postponed(Box::pin(async move {
        let schemas = session.broker.front.schemas.get();
        let schemas = schemas.expect("only a registry has doubts");
        walk.caught_up = Some((schemas.catch_up)().await);
        walk.work_bytes = 0;
        let (session, header) = (&session, &header);
        let cx = &Context { session, header };
        for (place, topic, data) in std::mem::take(&mut walk.doubted) {
            let rows = &mut response.responses[place.0];
            let named = (rows.topic_id, &rows.name);
            rows.partition_responses[place.1] =
                walk.append_partition(cx, place, named, Some(&topic), data);
        }
        respond(cx, walk, response)
    }))
}

fn respond(cx: &Context, walk: Walk, mut response: ProduceResponse) -> Reply<ProduceResponse> {
    let Walk {
        acks,
        timeout,
        waiting,
        failed,
        ..
    } = walk;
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

struct Walk {
    acks: Acks,
    timeout: Duration,
    /// Whether the request has a transactional id.
    is_transactional: bool,
    proofs: Proofs,
    now: TimestampMs,
    /// Appends that must be acknowledged before the response.
    waiting: Vec<(Place, Unacknowledged)>,
    failed: bool,
    /// See [`WORK_MAX_BYTES`].
    work_bytes: usize,
    /// Set after the schema registry was asked to catch up.
    caught_up: Option<Result<(), Refusal>>,
    /// Whether the current batch may only have been rejected because the registry is behind.
    has_doubts: bool,
    doubted: Vec<(Place, Arc<HostedTopic>, PartitionProduceData)>,
}

impl Walk {
    fn append_topic(
        &mut self,
        cx: &Context,
        place: usize,
        topic: TopicProduceData,
    ) -> TopicProduceResponse {
        let by_id = cx.version() >= 13;
        let replicas = &cx.broker().replicas;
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
        let is_denied = name.is_some_and(|name| !cx.session.may(Write, Topic, name));
        let partitions = topic.partition_data.into_iter().enumerate();
        let partitions = partitions.map(|(at, data)| {
            if !is_denied {
                let named = (topic.topic_id, &topic.name);
                return self.append_partition(cx, (place, at), named, hosted.as_ref(), data);
            }
            let denial = Refusal::of(ErrorCode::TopicAuthorizationFailed);
            self.row(cx, data.index, Err(denial))
        });
        let response =
            TopicProduceResponse::default().with_partition_responses(partitions.collect());
        if by_id {
            response.with_topic_id(topic.topic_id)
        } else {
            response.with_name(topic.name)
        }
    }

    fn append_partition(
        &mut self,
        cx: &Context,
        place: Place,
        named: (TopicId, &TopicName),
        topic: Option<&Arc<HostedTopic>>,
        data: PartitionProduceData,
    ) -> PartitionProduceResponse {
        let append = || self.append(cx, place, topic.map(|it| &**it), &data);
        let appended = in_order(cx.session, named, &data, append);
        if let (true, Some(topic)) = (std::mem::take(&mut self.has_doubts), topic) {
            self.doubted.push((place, topic.clone(), data));
            return PartitionProduceResponse::default();
        }
        self.row(cx, data.index, appended)
    }

    fn row(
        &mut self,
        cx: &Context,
        index: i32,
        appended: Result<PartitionAppend, Refusal>,
    ) -> PartitionProduceResponse {
        let mut response = PartitionProduceResponse::default().with_index(index);
        match appended {
            Ok(appended) => {
                response.base_offset = appended.first_offset;
                response.log_append_time_ms = appended.log_append_time;
                response.log_start_offset = appended.log_start_offset;
            }
            Err(refusal) => {
                self.failed = true;
                // Only versions from 8 on have fields for the details. Older clients get only the code.
                refuse(
                    &mut response,
                    refusal.code,
                    (cx.version() >= 8).then_some(refusal),
                );
            }
        }
        response
    }

    fn append(
        &mut self,
        cx: &Context,
        place: Place,
        topic: Option<&HostedTopic>,
        data: &PartitionProduceData,
    ) -> Result<PartitionAppend, Refusal> {
        let size = data.records.as_ref().map_or(0, |records| records.len());
        let appended = self.append_to(cx, place, topic, data);
        let metrics = topic.map_or_else(
            || cx.broker().metrics.topics.unknown(),
            HostedTopic::metrics,
        );
        match &appended {
            Ok((_, records)) => metrics.produced(*records, size as u64),
            Err(refusal) if refusal.code == ErrorCode::MessageTooLarge => {
                metrics.produce_too_large(size as u64)
            }
            Err(_) if self.has_doubts => {}
            Err(_) => metrics.produce_failed(),
        }
        appended.map(|(appended, _)| appended)
    }

    /// A registration that another node has acknowledged may not have arrived here yet.
    fn check_schemas(
        &mut self,
        cx: &Context,
        topic: &str,
        config: &TopicConfig,
        batch: &Validated,
    ) -> Result<(), Refusal> {
        // Dead letters must not wait for ever.
        if cx.session.node().is_some() {
            return Ok(());
        }
        let Some(schemas) = cx.broker().front.schemas.get() else {
            let message =
                "the topic validates schemas, but schema.registry.enable is false on its leader";
            return Err(Refusal::new(ErrorCode::InvalidRecord, message));
        };
        (schemas.check)(topic, config, batch).map_err(|refusal| {
            self.has_doubts = self.caught_up.is_none();
            self.caught_up
                .clone()
                .and_then(Result::err)
                .unwrap_or(refusal)
        })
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
        cx: &Context,
        place: Place,
        topic: Option<&HostedTopic>,
        data: &PartitionProduceData,
    ) -> Result<(PartitionAppend, u64), Refusal> {
        let unknown = match cx.version() {
            13.. => ErrorCode::UnknownTopicId,
            _ => ErrorCode::UnknownTopicOrPartition,
        };
        let topic = topic.ok_or(unknown).map_err(Refusal::of)?;
        let partition = topic.partition_or_error(data.index).map_err(Refusal::of)?;
        if cx.session.sent_away.must_leave(cx.broker()) {
            return Err(Refusal::of(ErrorCode::NotLeaderOrFollower));
        }
        if topic.is_internal() && cx.client_id() != ADMIN_CLIENT_ID {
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
        let config = topic.config();
        let batch = validate::validate_counting(
            data.records.as_ref(),
            &config,
            cx.version(),
            self.now,
            &mut self.work_bytes,
        )
        .inspect_err(|it| self.work_bytes += it.record_errors.len() * RECORD_ERROR_BYTES)?;
        if config.validates_keys || config.validates_values {
            self.check_schemas(cx, topic.name(), &config, &batch)?;
        }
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
