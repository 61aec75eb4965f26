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
//! 1. Verify transactional batches ([`verification`]), or wait for a promotion ([`holding`]). The connection's next
//!    request waits for this.
//! 2. Validate each batch, without a lock.
//! 3. Append it under the lock of the partition, or send it to the source of a link ([`forwarding`]). A batch with an
//!    unknown schema, or for a partition that is being handed over, gets a [`second_attempt`]. The connection's next
//!    request waits for this, too.
//! 4. Respond: immediately (acks=1), never (acks=0), or after all appends are committed (acks=all).
//!
//! The order of appends is fixed before the connection's next request is handled.

mod forwarding;
mod holding;
mod reporting;
mod second_attempt;

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use smallvec::SmallVec;

use self::forwarding::Forwarding;
use self::second_attempt::Postponed;
use super::produce_response::{add_leader_hints, refuse, refuse_all};
use super::verification::{self, Place, Proofs};
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::doctor::causes::records::ignored_times;
use klamm_base::ErrorCode;
use klamm_base::audit::topic::AUDIT;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::access::AclOperation::Write;
use klamm_base::metadata::access::AclResourceType::{Topic, TransactionalId};
use klamm_base::tasks::workers::are_many_waiting;
use klamm_protocol::fast_path::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse,
    TopicProduceData, TopicProduceResponse,
};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::validate::{self, Refusal, Validated};
use klamm_replica::acknowledgement::{AcknowledgementWait, Unacknowledged};
use klamm_replica::disk_queues::DiskWork;
use klamm_replica::leadership_transfer::Urgency;
use klamm_replica::manager::HostedTopic;
use klamm_replica::partition::{Acks, Partition, PartitionAppend};
use klamm_storage::AppendsTogether;

/// Kafka's own admin client may write to internal topics (`AdminUtils.ADMIN_CLIENT_ID`).
const ADMIN_CLIENT_ID: &str = "__admin_client";
/// The work after which no further batch of a request is validated, in bytes of decompressed records. A
/// batch of a few KiB can have 64 MiB of them. The first batch is always validated, so retries make progress.
const WORK_MAX_BYTES: usize = 128 << 20;
/// What the message for an invalid record counts. It is far larger than the smallest record.
const RECORD_ERROR_BYTES: usize = 1024;
/// The invalid records that a response lists, besides the first one of each batch.
const FURTHER_RECORD_ERRORS: usize = 999;
/// Kafka acknowledges a write that needs no follower whatever its timeout. Here such a write may wait for the disk, so it
/// gets at least this long.
const LEAST_DISK_TIMEOUT: Duration = Duration::from_secs(5);

pub fn handle(cx: &Context, request: ProduceRequest) -> Reply<ProduceResponse> {
    let acks = match request.acks {
        0 => Acks::None,
        // The node may be gone before a follower has the records, for example if all nodes stop.
        1 if cx.broker().replicas.urgency() != Urgency::Patient => Acks::All,
        1 => Acks::Leader,
        -1 => Acks::All,
        _ => {
            reporting::all_rejected(cx, &request, ErrorCode::InvalidRequiredAcks);
            return Reply::Now(refuse_all(request, ErrorCode::InvalidRequiredAcks));
        }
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
        Ok(None) if holding::must_wait(cx, &request) => holding::write_later(cx, request, acks),
        Ok(None) => write_in_turn(cx, request, acks, Proofs::new()),
        Ok(Some(_)) if acks == Acks::None => {
            reporting::all_rejected(cx, &request, ErrorCode::InvalidRequiredAcks);
            Reply::Close("a transaction cannot be produced with acks=0")
        }
        Ok(Some(unverified)) => {
            let (session, header) = (cx.session.clone(), cx.header.clone());
            Reply::Postponed(Box::pin(async move {
                let proofs = unverified.ask(&session.broker).await;
                let (session, header) = (&session, &header);
                write_in_turn(&Context { session, header }, request, acks, proofs)
            }))
        }
        Err(code) => {
            reporting::all_rejected(cx, &request, code);
            refuse(request, code)
        }
    }
}

/// While a disk keeps many threads waiting, a request first waits for the turn of its own disks.
fn write_in_turn(
    cx: &Context,
    request: ProduceRequest,
    acks: Acks,
    proofs: Proofs,
) -> Reply<ProduceResponse> {
    if !are_many_waiting() {
        return write_all(cx, request, acks, proofs);
    }
    let disks = request.topic_data.iter().flat_map(|topic| {
        let hosted = hosted_topic(cx, topic);
        topic
            .partition_data
            .iter()
            .filter_map(move |it| Some(hosted.as_ref()?.partition(it.index)?.disk()))
    });
    let queue = cx
        .broker()
        .replicas
        .disk_queues
        .of(DiskWork::Produce, disks);
    if let Some(_turn) = queue.try_turn() {
        return write_all(cx, request, acks, proofs);
    }
    let session = cx.session.clone();
    let header = cx.header.clone();
    Reply::Postponed(Box::pin(async move {
        let _turn = queue.turn().await;
        write_all(
            &Context {
                session: &session,
                header: &header,
            },
            request,
            acks,
            proofs,
        )
    }))
}

fn hosted_topic(cx: &Context, topic: &TopicProduceData) -> Option<Arc<HostedTopic>> {
    let replicas = &cx.broker().replicas;
    if cx.version() >= 13 {
        replicas.live_topic(topic.topic_id)
    } else {
        replicas.topic(&topic.name)
    }
}

/// The steps after the verification.
fn write_all(
    cx: &Context,
    request: ProduceRequest,
    acks: Acks,
    proofs: Proofs,
) -> Reply<ProduceResponse> {
    let mut produce = Produce {
        acks,
        timeout: Duration::from_millis(request.timeout_ms.max(0) as u64),
        transactional_id: request.transactional_id.map(|id| id.0),
        proofs,
        now: cx.broker().record_time(),
        waiting: Vec::new(),
        forwarded: Vec::new(),
        failed: false,
        work_bytes: 0,
        further_record_errors: 0,
    };
    let batches: usize = request
        .topic_data
        .iter()
        .map(|it| it.partition_data.len())
        .sum();
    let together = (batches > 1).then(AppendsTogether::begin);
    let mut postponed = Vec::new();
    let mut response = ProduceResponse::default();
    for (place, topic) in request.topic_data.iter().enumerate() {
        let rows = produce.write_topic(cx, place, topic, &mut postponed);
        response.responses.push(rows);
    }
    drop(together);
    if postponed.is_empty() {
        produce.respond(cx, response)
    } else {
        second_attempt::try_again(cx, produce, postponed, response)
    }
}

/// What the batches of a request have in common.
struct Produce {
    acks: Acks,
    timeout: Duration,
    transactional_id: Option<StrBytes>,
    proofs: Proofs,
    now: TimestampMs,
    /// Appends that must be acknowledged before the response.
    waiting: Vec<(Place, Unacknowledged)>,
    forwarded: Vec<Forwarding>,
    failed: bool,
    /// See [`WORK_MAX_BYTES`].
    work_bytes: usize,
    /// See [`FURTHER_RECORD_ERRORS`].
    further_record_errors: usize,
}

/// The records of a request for one partition.
struct Batch<'a> {
    place: Place,
    /// The topic as the request names it.
    named: (TopicId, &'a str),
    topic: Option<&'a HostedTopic>,
    data: &'a PartitionProduceData,
}

impl Batch<'_> {
    fn header(&self) -> Option<BatchHeader> {
        Some(batches(self.data.records.as_ref()?).next()?.ok()?.header)
    }
}

/// An append, with its number of records. Forwarded records count when the link has copied them.
type Appended = (PartitionAppend, u64);

/// Why a batch was not appended.
enum Failure {
    Rejected(Refusal),
    /// The batch may be valid, if the schema registry of this node is behind.
    UnknownSchema(Refusal),
    /// The partition is being handed over.
    Held,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Rejected(refusal)
    }
}

impl Produce {
    fn write_topic(
        &mut self,
        cx: &Context,
        place: usize,
        topic: &TopicProduceData,
        postponed: &mut Vec<Postponed>,
    ) -> TopicProduceResponse {
        let by_id = cx.version() >= 13;
        let hosted = hosted_topic(cx, topic);
        let name = match &hosted {
            Some(hosted) => Some(&**hosted.name()),
            None if by_id => None,
            None => Some(&**topic.name),
        };
        let is_denied = name.is_some_and(|name| !cx.session.may_use(Write, name));
        let mut response = TopicProduceResponse {
            name: (!by_id).then(|| match &hosted {
                Some(hosted) => hosted.name().clone(),
                None => topic.name.as_str().into(),
            }),
            topic_id: topic.topic_id,
            partition_responses: SmallVec::with_capacity(topic.partition_data.len()),
        };
        for (at, data) in topic.partition_data.iter().enumerate() {
            if is_denied {
                let denial = Refusal::of(ErrorCode::TopicAuthorizationFailed);
                let row = self.refusal_row(cx, data.index, denial);
                response.partition_responses.push(row);
                continue;
            }
            let batch = Batch {
                place: (place, at),
                named: (topic.topic_id, &topic.name),
                topic: hosted.as_deref(),
                data,
            };
            let row = match self.write(cx, &batch) {
                Ok(appended) => self.finish(cx, &batch, Ok(appended)),
                Err(Failure::Rejected(refusal)) => self.finish(cx, &batch, Err(refusal)),
                Err(failure @ (Failure::UnknownSchema(_) | Failure::Held)) => {
                    postponed.push(Postponed {
                        place: batch.place,
                        topic: hosted.clone(),
                        data: data.clone(),
                        has_unknown_schema: matches!(failure, Failure::UnknownSchema(_)),
                    });
                    PartitionProduceResponse::default()
                }
            };
            response.partition_responses.push(row);
        }
        response
    }

    /// Validates and appends a batch. Pass the result to [`Self::finish`].
    fn write(&mut self, cx: &Context, batch: &Batch<'_>) -> Result<Appended, Failure> {
        let (topic, partition) = destination(cx, batch)?;
        let config = topic.config();
        let validated = self.validate(cx, topic, &config, batch)?;
        if let Some(mirror) = config.active_mirror()
            && let Some(forwarded) = self.forward(cx, mirror, &partition, batch)
        {
            return Ok((forwarded?, 0));
        }
        let appended = self.append(partition, batch.place, &validated)?;
        if self.acks == Acks::Leader && cx.broker().has_hung_disk() {
            // Another broker was elected while the append waited for the disk.
            return Err(Refusal::of(ErrorCode::NotLeaderOrFollower).into());
        }
        // Dead letters keep the headers of their records.
        if validated.ignored_times() > 0 && !config.takes_dead_letters {
            cx.session
                .report(ignored_times(topic.name(), validated.ignored_times()));
        }
        Ok((appended, validated.header().record_count.max(0) as u64))
    }

    fn validate(
        &mut self,
        cx: &Context,
        topic: &HostedTopic,
        config: &TopicConfig,
        batch: &Batch<'_>,
    ) -> Result<Validated, Failure> {
        if self.work_bytes >= WORK_MAX_BYTES {
            let message = format!(
                "the batches before this one exceed the limit of {WORK_MAX_BYTES} decompressed bytes; send it again"
            );
            return Err(Refusal::new(ErrorCode::RequestTimedOut, message).into());
        }
        let validated = validate::validate_counting(
            batch.data.records.as_ref(),
            config,
            cx.version(),
            self.now,
            &mut self.work_bytes,
        )
        .inspect_err(|it| self.work_bytes += it.record_errors.len() * RECORD_ERROR_BYTES)?;
        let has_schemas = config.validates_keys || config.validates_values;
        // Nodes write dead letters, which must not wait for ever.
        if !has_schemas || cx.session.node().is_some() {
            return Ok(validated);
        }
        let Some(schemas) = cx.broker().front.schemas.get() else {
            let message =
                "the topic validates schemas, but schema.registry.enable is false on its leader";
            return Err(Refusal::new(ErrorCode::InvalidRecord, message).into());
        };
        (schemas.check)(topic.name(), config, &validated).map_err(Failure::UnknownSchema)?;
        Ok(validated)
    }

    fn append(
        &mut self,
        partition: Arc<Partition>,
        place: Place,
        batch: &Validated,
    ) -> Result<PartitionAppend, Failure> {
        let mut guard = None;
        if batch.header().is_transactional() {
            if self.transactional_id.is_none() {
                return Err(Refusal::of(ErrorCode::TransactionalIdAuthorizationFailed).into());
            }
            // There is no proof if the transaction is already open in the partition.
            let proof = self.proofs.get(&place).copied();
            guard = proof.transpose().map_err(Refusal::of)?;
        }
        let appended = match partition.append_records_to_leader(batch, guard, self.acks, self.now) {
            Err(refusal)
                if refusal.code == ErrorCode::NotLeaderOrFollower
                    && partition.is_transferring_leadership() =>
            {
                return Err(Failure::Held);
            }
            appended => appended?,
        };
        if let Some(offset) = appended.commits_at {
            let append = Unacknowledged {
                partition,
                acks: appended.acks,
                led_since: appended.led_since,
                offset,
            };
            self.waiting.push((place, append));
        }
        Ok(appended)
    }

    /// Counts the final result of a batch, and returns its row of the response.
    fn finish(
        &mut self,
        cx: &Context,
        batch: &Batch<'_>,
        result: Result<Appended, Refusal>,
    ) -> PartitionProduceResponse {
        let (index, records) = (batch.data.index, batch.data.records.as_ref());
        let bytes = records.map_or(0, |records| records.len() as u64);
        let unknown = || cx.broker().metrics.topics.unknown();
        let metrics = batch.topic.map_or_else(unknown, HostedTopic::metrics);
        let refusal = match result {
            Ok((appended, records)) => {
                if records > 0 {
                    metrics.produced(records, bytes);
                }
                return PartitionProduceResponse {
                    index,
                    error_code: 0,
                    base_offset: appended.first_offset,
                    log_append_time_ms: appended.log_append_time,
                    log_start_offset: appended.log_start_offset,
                    details: None,
                };
            }
            Err(refusal) => refusal,
        };
        self.report(cx, batch, &refusal);
        if refusal.code == ErrorCode::MessageTooLarge {
            metrics.produce_too_large(bytes);
        } else {
            metrics.produce_failed();
        }
        if let Some(header) = batch.header().filter(|_| refusal.code.is_retriable()) {
            let rejected = cx.session.rejected_batches.get_or_init(Box::default);
            (rejected.lock()).add((batch.named, index), &header, refusal.code);
        }
        self.refusal_row(cx, index, refusal)
    }

    fn refusal_row(
        &mut self,
        cx: &Context,
        index: i32,
        mut why: Refusal,
    ) -> PartitionProduceResponse {
        self.failed = true;
        why.record_errors
            .truncate(1 + FURTHER_RECORD_ERRORS - self.further_record_errors);
        self.further_record_errors += why.record_errors.len().saturating_sub(1);
        let mut row = PartitionProduceResponse {
            index,
            ..Default::default()
        };
        // Only versions from 8 on have fields for the details. Older clients get only the code.
        refuse(&mut row, why.code, (cx.version() >= 8).then_some(why));
        row
    }

    /// How long the appends may wait for their acknowledgement.
    fn wait_timeout(&self, cx: &Context) -> Duration {
        if self.timeout >= LEAST_DISK_TIMEOUT {
            return self.timeout;
        }
        let image = cx.broker().metadata.image();
        let has_followers_in_sync = |partition: &Partition| {
            let topic = image.topic_by_id(partition.topic_id());
            let known = topic.and_then(|it| it.partition(partition.name().partition));
            known.is_some_and(|it| it.isr.len() > 1)
        };
        let mut appends = self.waiting.iter().map(|(_, append)| append);
        if self.acks == Acks::All && appends.any(|it| has_followers_in_sync(&it.partition)) {
            self.timeout
        } else {
            LEAST_DISK_TIMEOUT
        }
    }

    fn respond(self, cx: &Context, mut response: ProduceResponse) -> Reply<ProduceResponse> {
        if !self.forwarded.is_empty() {
            return forwarding::respond(cx, self, response);
        }
        if self.acks == Acks::None && self.failed {
            return Reply::Close(
                "a produce request with acks=0 failed; closing the connection is the only way to report it",
            );
        }
        if self.acks == Acks::None {
            return Reply::Silent;
        }
        if self.failed {
            add_leader_hints(&mut response, cx.session, cx.version());
        }
        if self.waiting.is_empty() {
            return Reply::Now(response);
        }
        let (session, version, timeout) = (cx.session.clone(), cx.version(), self.wait_timeout(cx));
        let wait = AcknowledgementWait::new(self.waiting);
        Reply::Detached(Box::pin(async move {
            let is_cut_off = || session.broker.is_cut_off();
            let failures = wait.acknowledged(timeout, is_cut_off).await;
            if failures.is_empty() {
                return response;
            }
            for ((topic, partition), code) in failures {
                let row = &mut response.responses[topic].partition_responses[partition];
                refuse(row, code, None);
            }
            add_leader_hints(&mut response, &session, version);
            response
        }))
    }
}

/// The partition of a batch, if this client may write to it now.
fn destination<'a>(
    cx: &Context,
    batch: &Batch<'a>,
) -> Result<(&'a HostedTopic, Arc<Partition>), Refusal> {
    let index = batch.data.index;
    // The producer must first send its previous batch again.
    if let Some(rejected) = cx.session.rejected_batches.get()
        && let Some(header) = batch.header()
        && let Some(code) = rejected.lock().take_previous((batch.named, index), &header)
    {
        return Err(Refusal::of(code));
    }
    let unknown = match cx.version() {
        13.. => ErrorCode::UnknownTopicId,
        _ => ErrorCode::UnknownTopicOrPartition,
    };
    let topic = batch.topic.ok_or(unknown).map_err(Refusal::of)?;
    let partition = topic.partition_or_error(index).map_err(Refusal::of)?;
    if cx.session.sent_away.must_leave(cx.broker()) {
        return Err(Refusal::of(ErrorCode::NotLeaderOrFollower));
    }
    if topic.is_internal() && !may_write_to_internal(cx, topic.name()) {
        return Err(Refusal::new(
            ErrorCode::InvalidTopicException,
            "clients cannot write to this topic, because it is internal",
        ));
    }
    Ok((topic, partition))
}

fn may_write_to_internal(cx: &Context, topic: &str) -> bool {
    if topic != AUDIT {
        return cx.client_id() == ADMIN_CLIENT_ID;
    }
    if !cx.session.is_member() {
        cx.session
            .audit_denial(Write, Topic, topic, &"only nodes write to the audit log");
    }
    cx.session.is_member()
}
