//! The problems of the members of groups. Pure.

use kafka_protocol::messages::JoinGroupRequest;

use klamm_base::ErrorCode::{self, *};
use klamm_base::config::BrokerConfig;
use klamm_base::findings::{Finding, Kind, Severity};
use klamm_base::words::argument;
use klamm_network::connection::kafka_name;

const POLL_SOONER: &str = "If the work between two polls is slow, raise max.poll.interval.ms or lower max.poll.records. If the process or its network pauses, raise session.timeout.ms. In KafkaJS, raise sessionTimeout for both.";
const OTHER_TYPE: &str = "a group of another type has this id";
const OWN_GROUP: &str = "Give each application its own group.id.";
const SAME_INSTANCE: &str = "another consumer uses the same group.instance.id";
const OWN_INSTANCE: &str = "Give each running consumer its own group.instance.id.";
/// Healthy members have fewer failed commits in a rebalance.
const PASSING_COMMITS: i64 = 5;

/// What a classic member asks for.
pub struct Offer {
    session_timeout_ms: i32,
    protocol_type: String,
    assignors: Vec<String>,
}

impl Offer {
    pub fn of(request: &JoinGroupRequest) -> Self {
        let short = |name: &str| format!("{name:.60}");
        Self {
            session_timeout_ms: request.session_timeout_ms,
            protocol_type: short(&request.protocol_type),
            assignors: request
                .protocols
                .iter()
                .take(5)
                .map(|it| short(&it.name))
                .collect(),
        }
    }
}

pub fn refused_join(
    group: &str,
    offer: Option<&Offer>,
    code: ErrorCode,
    config: &BrokerConfig,
) -> Option<Finding> {
    let refused = |cause: &str, advice: &str| Finding::new(Kind::JoinRefused, cause, advice);
    Some(match (code, offer) {
        (InvalidSessionTimeout, Some(offer)) => refused(
            &format!(
                "its session timeout is {} ms, but the broker allows {} to {}",
                offer.session_timeout_ms,
                config.group.group_min_session_timeout_ms,
                config.group.group_max_session_timeout_ms
            ),
            "Change session.timeout.ms in the client, or group.min.session.timeout.ms and group.max.session.timeout.ms on the brokers.",
        ),
        (InconsistentGroupProtocol, Some(offer)) if offer.protocol_type == "consumer" => refused(
            &format!(
                "the group uses none of the client's assignors ({}), or is not a consumer group",
                offer.assignors.join(", ")
            ),
            &format!(
                "`klamm group describe {} --state` shows the group's type and assignor. Add that to the client's partition.assignment.strategy, or use another group.id.",
                argument(group, "GROUP")
            ),
        ),
        (InconsistentGroupProtocol | GroupIdNotFound, _) => refused(OTHER_TYPE, OWN_GROUP),
        (UnsupportedAssignor, _) => refused(
            "the broker does not have its assignor",
            "Remove group.remote.assignor from the client, or choose one of the broker's group.consumer.assignors.",
        ),
        (FencedInstanceId | UnreleasedInstanceId, _) => refused(SAME_INSTANCE, OWN_INSTANCE),
        (GroupMaxSizeReached, _) => refused(
            "the group is full",
            "Run fewer members, or raise the broker's limit for this type of group, such as group.max.size.",
        ),
        (InvalidGroupId, _) => refused("its group id is empty", "Set group.id in the client."),
        (InvalidRegularExpression, _) => refused(
            "its topic pattern is invalid",
            "Write the pattern in the syntax of RE2.",
        ),
        (
            InvalidRequest
            | UnsupportedVersion
            | StreamsInvalidTopology
            | StreamsInvalidTopologyEpoch
            | StreamsTopologyFenced,
            _,
        ) => refused(
            &format!("the error is {}", kafka_name(code)),
            "The client's log has the details.",
        ),
        _ => return None,
    })
}

pub fn refused_heartbeat(code: ErrorCode) -> Option<Finding> {
    let (cause, advice) = match code {
        FencedInstanceId => (SAME_INSTANCE, OWN_INSTANCE),
        UnknownMemberId => (
            "the client missed its heartbeats or a rebalance",
            POLL_SOONER,
        ),
        _ => return None,
    };
    Some(Finding::new(Kind::MemberRemoved, cause, advice))
}

pub fn removed_by_restore() -> Finding {
    let cause = "a topic was restored, so its subscribers had to rejoin the group";
    let advice = "The consumers continue at the restored offsets.";
    Finding::new(Kind::MemberRemoved, cause, advice).severity(Severity::Note)
}

/// `reason` is the one that a leaving member gives (KIP-800).
pub fn left(reason: &str) -> Option<Finding> {
    let cause = "the client did not poll within max.poll.interval.ms";
    let advice = "Raise max.poll.interval.ms, or lower max.poll.records.";
    reason
        .contains("poll timeout")
        .then(|| Finding::new(Kind::MemberRemoved, cause, advice))
}

pub fn refused_commit(is_member: bool, code: ErrorCode) -> Option<Finding> {
    let refused = |cause: &str, advice: &str| Finding::new(Kind::CommitRefused, cause, advice);
    Some(match code {
        UnknownMemberId if is_member => refused(
            "it is no longer a member of the group, so its records are read again",
            POLL_SOONER,
        ),
        UnknownMemberId => refused(
            "the group has members, and this client is not one of them",
            "A consumer that assigns partitions itself needs its own group.id. One that has subscribed may have left after max.poll.interval.ms. To reset offsets, stop the members first.",
        ),
        IllegalGeneration | RebalanceInProgress => refused(
            "the group was rebalancing, so records may be read again",
            "`klamm cluster events` shows the causes of rebalances. A consumer must poll to take part in one.",
        )
        .only_from(PASSING_COMMITS),
        FencedInstanceId => refused(SAME_INSTANCE, OWN_INSTANCE),
        GroupIdNotFound => refused("the group was deleted, or is a share group", OWN_GROUP),
        OffsetMetadataTooLarge | InvalidCommitOffsetSize => refused(
            "the metadata of its offsets is too large",
            "Commit less metadata, or raise offset.metadata.max.bytes on the brokers.",
        ),
        UnknownTopicOrPartition | UnknownTopicId => refused(
            "it specifies a topic or partition that does not exist",
            "Correct the partitions in the client. If a topic was deleted, restart the client.",
        ),
        InvalidRecordState => refused(
            "its lock on the records had expired, or their partition has a new leader, so they are delivered again",
            "Acknowledge sooner, fetch fewer records with max.poll.records, or raise the group's share.record.lock.duration.ms.",
        ),
        _ => return None,
    })
}
