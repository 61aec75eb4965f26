//! The ConsumerGroupHeartbeat request and its checks. [`super::beat`] decides it. Pure.

use std::sync::Arc;

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::assignor::Assignor;
use super::subscriptions::Visible;
use crate::group::client::Client;
use crate::group::record::member::{AWAY, ClassicMember, LEAVE};
use crate::group::refusal::refuse;
use klamm_base::config::ConsumerGroupConfig;
use klamm_base::metadata::MetadataImage;
use klamm_base::{ApiError, ErrorCode};

/// From this version on, clients choose their member ids (KIP-1082).
const OWN_MEMBER_IDS_SINCE: i16 = 1;

/// A heartbeat with everything that its answer depends on.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    pub request: ConsumerGroupHeartbeatRequest,
    pub client: Client,
    /// Makes a new member id unique.
    pub member_uuid: Uuid,
    pub metadata: Arc<MetadataImage>,
    pub visible: Visible,
    pub config: ConsumerGroupConfig,
    /// Set if this stands for the JoinGroup of a classic member.
    pub classic: Option<ClassicMember>,
}

pub fn refused(error: ApiError) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default()
        .with_error_code(error.code.code())
        .with_error_message(error.text())
}

/// Checks the fields of a request by themselves.
pub fn check(request: &ConsumerGroupHeartbeatRequest, version: i16) -> Result<(), ApiError> {
    let invalid = |message: &str| refuse(ErrorCode::InvalidRequest, message);
    let is_blank = |text: &StrBytes| text.trim().is_empty();
    let epoch = request.member_epoch;
    if (version >= OWN_MEMBER_IDS_SINCE || epoch > 0 || epoch == LEAVE)
        && is_blank(&request.member_id)
    {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&request.group_id.0) {
        return invalid("GroupId can't be empty.");
    }
    if request.instance_id.as_ref().is_some_and(is_blank) {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_ref().is_some_and(is_blank) {
        return invalid("RackId can't be empty.");
    }
    if epoch == 0 {
        if request.rebalance_timeout_ms == -1 {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        if request
            .topic_partitions
            .as_ref()
            .is_none_or(|owned| !owned.is_empty())
        {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
    } else if epoch == AWAY && request.instance_id.is_none() {
        return invalid("InstanceId can't be null.");
    } else if epoch < AWAY {
        return invalid("MemberEpoch is invalid.");
    }
    match &request.server_assignor {
        Some(name) if Assignor::named(name).is_none() => {
            let supported = Assignor::ALL.map(Assignor::name).join(", ");
            let message = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {supported}."
            );
            refuse(ErrorCode::UnsupportedAssignor, message)
        }
        _ => Ok(()),
    }
}
