//! Messages between brokers. Fetches are read and built as the handler in `api/` does it.

use kafka_protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse, FetchRequest, FetchResponse,
};

use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
use klamm_protocol::replicas::{ReportReplicasRequest, ReportReplicasResponse};
use klamm_protocol::replication::{Content, Open, ToFollower, ToLeader};
use klamm_replica::fetch::PartitionFetch;
use klamm_replica::fetch_session::{FetchPartition, FetchTopic, SessionRequest};

/// A request between nodes.
#[derive(Clone, Debug)]
pub enum Request {
    Fetch(FetchRequest),
    /// This and the next one are messages of a stream, and have no response.
    Open(Open),
    Confirm(Vec<ToLeader>),
    Register(BrokerRegistrationRequest),
    Heartbeat(BrokerHeartbeatRequest),
    AlterPartition(AlterPartitionRequest),
    Report(ReportReplicasRequest),
}

#[derive(Clone, Debug)]
pub enum Response {
    Fetch(FetchResponse),
    /// Sent without a request.
    Stream(Vec<ToFollower>),
    Register(BrokerRegistrationResponse),
    Heartbeat(BrokerHeartbeatResponse),
    AlterPartition(AlterPartitionResponse),
    Report(ReportReplicasResponse),
    /// The receiver is not the active controller.
    NotController,
}

impl Request {
    /// The important fields, for the trace.
    pub fn brief(&self) -> String {
        match self {
            Request::Fetch(request) => {
                let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
                let partitions = partitions.map(|p| {
                    let (epoch, last) = (p.current_leader_epoch, p.last_fetched_epoch);
                    format!(
                        " {}:{} in epoch {epoch} last {last}",
                        p.partition, p.fetch_offset
                    )
                });
                let (id, epoch) = (request.session_id, request.session_epoch);
                format!("Fetch {id}/{epoch}{}", partitions.collect::<String>())
            }
            Request::Open(open) => format!("{open:?}"),
            Request::Confirm(messages) => format!("{messages:?}"),
            Request::Register(request) => {
                format!("Register, previous epoch {}", request.previous_broker_epoch)
            }
            Request::Heartbeat(request) => format!(
                "Heartbeat, broker epoch {} metadata {} leaves {}",
                request.broker_epoch, request.current_metadata_offset, request.want_shut_down
            ),
            Request::Report(request) => format!("{request:?}"),
            Request::AlterPartition(request) => {
                let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
                let partitions = partitions.map(|p| {
                    let isr = p.new_isr_with_epochs.iter();
                    let isr: Vec<_> = isr.map(|m| (m.broker_id.0, m.broker_epoch)).collect();
                    format!(" {}: {isr:?} from {}", p.partition_index, p.partition_epoch)
                });
                format!("AlterPartition{}", partitions.collect::<String>())
            }
        }
    }
}

impl Response {
    /// The important fields, for the trace.
    pub fn brief(&self) -> String {
        match self {
            Response::Fetch(response) => {
                let partitions = response
                    .responses
                    .iter()
                    .flat_map(|topic| &topic.partitions);
                let partitions = partitions.map(|p| {
                    format!(
                        " {}: error {} high watermark {} diverging {}/{} {} bytes",
                        p.partition_index,
                        p.error_code,
                        p.high_watermark,
                        p.diverging_epoch.epoch,
                        p.diverging_epoch.end_offset,
                        p.records.as_ref().map_or(0, |records| records.len())
                    )
                });
                format!(
                    "error {}{}",
                    response.error_code,
                    partitions.collect::<String>()
                )
            }
            Response::Stream(messages) => messages.iter().map(brief_message).collect(),
            Response::Register(response) => {
                format!(
                    "error {}, epoch {}",
                    response.error_code, response.broker_epoch
                )
            }
            Response::Heartbeat(response) => format!(
                "error {} fenced {} may stop {}",
                response.error_code, response.is_fenced, response.should_shut_down
            ),
            Response::AlterPartition(response) => {
                let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                let partitions = partitions
                    .map(|p| format!(" {}: error {} {:?}", p.partition_index, p.error_code, p.isr));
                format!(
                    "error {}{}",
                    response.error_code,
                    partitions.collect::<String>()
                )
            }
            Response::Report(response) => format!("error {}", response.error_code),
            Response::NotController => "not the controller".into(),
        }
    }
}

fn brief_message(message: &ToFollower) -> String {
    let ToFollower::Part(part) = message else {
        return " heartbeat".into();
    };
    let content = match &part.content {
        Content::Records {
            records,
            high_watermark,
            ..
        } => format!("high watermark {high_watermark} {} bytes", records.len()),
        other => format!("{other:?}"),
    };
    format!(" #{} at {}: {content}", part.number, part.offset)
}

fn topic(id: TopicId) -> FetchTopic {
    FetchTopic { id, name: None }
}

/// The session part of a follower's fetch.
pub fn session_request(request: &FetchRequest) -> SessionRequest {
    let partitions = request.topics.iter().flat_map(|of| {
        of.partitions.iter().map(|wanted| FetchPartition {
            topic: topic(of.topic_id),
            partition: wanted.partition,
            current_leader_epoch: wanted.current_leader_epoch,
            fetch_offset: wanted.fetch_offset,
            last_fetched_epoch: wanted.last_fetched_epoch,
            log_start_offset: wanted.log_start_offset,
            max_bytes: wanted.partition_max_bytes,
            has_readers: wanted.high_watermark != i64::MAX,
        })
    });
    let forgotten = request.forgotten_topics_data.iter().flat_map(|of| {
        of.partitions
            .iter()
            .map(|number| (topic(of.topic_id), *number))
    });
    SessionRequest {
        session_id: request.session_id,
        epoch: request.session_epoch,
        uses_topic_ids: true,
        partitions: partitions.collect(),
        forgotten: forgotten.collect(),
    }
}

pub fn fetch_response(
    session_id: i32,
    fetched: Vec<(FetchPartition, PartitionFetch)>,
) -> FetchResponse {
    let topics = fetched.into_iter().map(|(wanted, fetch)| {
        let data = PartitionData::default().with_partition_index(wanted.partition);
        let data = match fetch {
            PartitionFetch::Failed(code) => data.with_error_code(code.code()),
            PartitionFetch::OutOfRange {
                log_start_offset,
                high_watermark,
                ..
            } => data
                .with_error_code(ErrorCode::OffsetOutOfRange.code())
                .with_log_start_offset(log_start_offset)
                .with_high_watermark(high_watermark),
            PartitionFetch::Read(read) => {
                let diverging = read.diverging.map_or_else(EpochEndOffset::default, |end| {
                    EpochEndOffset::default()
                        .with_epoch(end.epoch)
                        .with_end_offset(end.end_offset)
                });
                data.with_log_start_offset(read.log_start_offset)
                    .with_high_watermark(read.high_watermark)
                    .with_diverging_epoch(diverging)
                    // The receiver gets a copy, as over a socket.
                    .with_records(Some(read.records.to_vec().into()))
            }
        };
        FetchableTopicResponse::default()
            .with_topic_id(wanted.topic.id)
            .with_partitions(vec![data])
    });
    FetchResponse::default()
        .with_session_id(session_id)
        .with_responses(topics.collect())
}
