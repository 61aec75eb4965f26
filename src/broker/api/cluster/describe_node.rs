//! DescribeNode: the problems that this node has found, and its logs of partitions without a leader.
//! It is answered while the node still waits for its cluster, too.

use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::{Broker, membership::health};
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::tasks::{blocking, catching};
use klamm_protocol::node_state::{
    DescribeNodeRequest, DescribeNodeResponse, DescribedLog, NodeConcern,
};

pub fn handle(cx: &Context, _: DescribeNodeRequest) -> Reply<DescribeNodeResponse> {
    let broker = cx.broker().clone();
    let mut identity = DescribeNodeResponse {
        node_id: broker.id,
        cluster_id: text(broker.replicas.logs.cluster_id()),
        has_joined: broker.membership.joined.is_set(),
        ..DescribeNodeResponse::default()
    };
    // The ACLs are not known before the node has joined.
    let allowed = match identity.has_joined || !cx.session.is_limited() {
        true => cx.check_api(),
        false => Err(ErrorCode::ClusterAuthorizationFailed),
    };
    if let Err(code) = allowed {
        let error_code = code.code();
        return Reply::Now(DescribeNodeResponse {
            error_code,
            ..identity
        });
    }
    let is_hidden = |name: &str| {
        !cx.session
            .may_quietly(AclOperation::Describe, AclResourceType::Topic, name)
    };
    let image = broker.metadata.image();
    identity.hides_topics = image.topics().iter().any(|topic| is_hidden(&topic.name));
    drop(image);
    Reply::later(async move {
        // A partition stays locked while its disk hangs.
        let described = catching(blocking(move || describe(&broker, identity)));
        described.await.unwrap_or_else(|_| DescribeNodeResponse {
            error_code: ErrorCode::BrokerNotAvailable.code(),
            ..DescribeNodeResponse::default()
        })
    })
}

fn describe(broker: &Broker, identity: DescribeNodeResponse) -> DescribeNodeResponse {
    let problems = health::problems(broker).into_iter().map(|it| (it, false));
    let events = health::events(broker).into_iter().map(|it| (it, true));
    let concerns = problems.chain(events);
    let concerns = concerns.map(|((kind, concern), is_past)| NodeConcern {
        kind: text(kind),
        problem: StrBytes::from_string(concern.problem),
        advice: StrBytes::from_string(concern.advice),
        is_past,
    });
    let logs = broker.replicas.leaderless_logs().into_iter();
    let logs = logs.map(|(partition, log)| DescribedLog {
        topic: text(&partition.name().topic),
        partition: partition.name().partition,
        last_epoch: log.end.last_epoch,
        start_offset: log.start,
        end_offset: log.end.offset,
        high_watermark: log.high_watermark,
        is_damaged: log.end.is_damaged,
    });
    let (written, copied) = broker.audit.as_ref().map_or((0, 0), |it| it.progress());
    DescribeNodeResponse {
        concerns: concerns.collect(),
        leaderless: logs.collect(),
        has_audit_log: broker.audit.is_some(),
        audit_written: written as i64,
        audit_copied: copied as i64,
        ..identity
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
