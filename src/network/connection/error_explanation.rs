//! Explains error codes to users, for brokers that send a code without a message.

use klamm_base::ErrorCode;

/// The message for INVALID_TOPIC_EXCEPTION if the topic exists and its name is valid.
pub const OWN_TOPIC: &str = "only brokers write to this topic, because it is internal";

/// A sentence without a full stop. `None` if the code's name is clear enough, or if users do not
/// see the code.
pub fn explain(code: ErrorCode) -> Option<&'static str> {
    use ErrorCode::*;
    Some(match code {
        UnknownServerError => "unexpected error in the broker; see the broker's log",
        OffsetOutOfRange => "the offset is outside the log",
        CorruptMessage => "the batch is damaged",
        UnknownTopicOrPartition => "the broker does not have this topic or partition",
        LeaderNotAvailable => "the partition currently has no leader",
        NotLeaderOrFollower => "the broker no longer has this partition",
        RequestTimedOut => "the broker did not complete the request in time",
        MessageTooLarge => "the batch is larger than the topic's max.message.bytes",
        CoordinatorLoadInProgress => "the coordinator is still loading the group",
        CoordinatorNotAvailable => "the group currently has no coordinator",
        NotCoordinator => "the broker no longer coordinates this group",
        InvalidTopicException => {
            "only brokers write to this topic, or its name is invalid (1 to 249 letters, digits, '.', '_' and '-')"
        }
        NotEnoughReplicas => "there are fewer in-sync replicas than min.insync.replicas",
        NotEnoughReplicasAfterAppend => {
            "the records were written, but there are fewer in-sync replicas than min.insync.replicas"
        }
        IllegalGeneration | UnknownMemberId => "the member was removed from the group",
        RebalanceInProgress => "the group is rebalancing",
        TopicAuthorizationFailed => "the client is not authorized for this topic",
        GroupAuthorizationFailed => "the client is not authorized for this group",
        ClusterAuthorizationFailed => {
            "the client is not authorized for this operation on the cluster"
        }
        UnsupportedVersion => "the broker does not support this version of the request",
        TopicAlreadyExists => "a topic with this name exists",
        NonEmptyGroup => "the group still has members",
        GroupIdNotFound => "the group does not exist",
        InvalidRecord => "the broker rejected the record",
        KafkaStorageError => {
            "the broker cannot read or write the log of the partition; see the broker's log"
        }
        PolicyViolation => "a policy of the cluster does not allow this",
        GroupSubscribedToTopic => "the group is still subscribed to the topic",
        UnknownTopicId => "the topic was deleted",
        UnstableOffsetCommit => "an open transaction includes these offsets",
        ConcurrentTransactions => "the previous transaction is still ending",
        TransactionalIdNotFound => "the transactional id does not exist",
        InvalidProducerEpoch | ProducerFenced => "another producer uses the transactional id",
        TransactionCoordinatorFenced => "another coordinator is active",
        FencedInstanceId => "another member with the same group.instance.id has joined",
        GroupMaxSizeReached => "the group already has the maximum number of members",
        InvalidSessionTimeout => "the session timeout is outside the broker's limits",
        InconsistentGroupProtocol => {
            "the members of the group have no common assignor, or it is another type of group"
        }
        _ => return None,
    })
}
