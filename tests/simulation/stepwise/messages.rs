//! Messages between brokers.

use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse,
};

use klamm_protocol::replicas::{ReportReplicasRequest, ReportReplicasResponse};
use klamm_protocol::replication::{Content, Open, ToFollower, ToLeader};

/// A request between nodes.
#[derive(Clone, Debug)]
pub enum Request {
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
