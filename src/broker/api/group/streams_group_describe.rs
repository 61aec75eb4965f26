//! StreamsGroupDescribe v0–1: streams groups with their topology, members and tasks (KIP-1071).
//!
//! - v1: the assignor (KIP-1357), and the description of the topology (KIP-1331). klamm stores none,
//!   like a Kafka without a plugin for them.

use kafka_protocol::messages::streams_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::deduplicate::deduplicate;
use crate::api::feature::require_feature;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ApiError;
use klamm_base::metadata::STREAMS_VERSION;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::{Group, Topic};
use klamm_coordinator::group::request::GroupRequest;
use klamm_coordinator::group::streams::describe::describe;
use klamm_coordinator::group::streams::group::StreamsGroup;
use klamm_coordinator::group::streams::topology::topics;

/// `topology_description_status` if the client has asked for a description.
const NOT_STORED: i8 = 1;

pub fn handle(
    cx: &Context,
    request: StreamsGroupDescribeRequest,
) -> Reply<StreamsGroupDescribeResponse> {
    let session = cx.session.clone();
    Reply::later(async move {
        let mut response = StreamsGroupDescribeResponse::default();
        for group_id in deduplicate(request.group_ids, Clone::clone) {
            response
                .groups
                .push(match describe_one(&session, &group_id).await {
                    Ok(mut group) => {
                        if request.include_authorized_operations {
                            group.authorized_operations = session.operations_on(Group, &group_id);
                        }
                        if request.include_topology_description {
                            group.topology_description_status = NOT_STORED;
                        }
                        group
                    }
                    Err(error) => DescribedGroup::default()
                        .with_group_id(group_id)
                        .with_error_code(error.code.code())
                        .with_error_message(error.text()),
                });
        }
        response
    })
}

async fn describe_one(session: &Session, id: &StrBytes) -> Result<DescribedGroup, ApiError> {
    let broker = &session.broker;
    require_feature(&broker.metadata.image(), STREAMS_VERSION)?;
    session.check(Describe, Group, id)?;
    let group: Box<StreamsGroup> = broker
        .groups
        .submit(id, GroupRequest::StreamsGroup(id.clone()))
        .await?;
    for topic in topics(&group.topics) {
        session.check(Describe, Topic, topic)?;
    }
    Ok(describe(*group, &broker.metadata.image()))
}
