//! The topics that hold the cluster's state, and what is lost with them. Pure.

use crate::audit::topic::AUDIT;
use crate::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};

/// The default of `schema.registry.topic`, here and in Confluent's registry.
pub const SCHEMAS: &str = "_schemas";

/// The largest schema fits into a batch of this size, even if JSON doubles its size.
pub const SCHEMAS_BATCH_BYTES: &str = "4194304";

/// The keys of the registry's topic.
pub const SCHEMAS_CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("max.message.bytes", SCHEMAS_BATCH_BYTES),
    ("unclean.leader.election.enable", "false"),
    // Records that use a lost schema cannot be decoded.
    ("flush", "on-ack"),
];

/// What happens if a topic, or records in it, are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    pub effect: &'static str,
    /// A less destructive command that the user probably wants.
    pub instead: &'static str,
}

/// `None` for the topics of users. [`SCHEMAS`] counts even if `registry_topic` is another one, because
/// another registry probably uses it then.
pub fn loss(name: &str, registry_topic: &str) -> Option<Loss> {
    let (effect, instead) = match name {
        CONSUMER_OFFSETS => (
            "all groups would lose their offsets, and read from the end or the beginning",
            "'klamm group delete GROUP' deletes the offsets of one group",
        ),
        TRANSACTION_STATE => (
            "open transactions would hang, and commits in progress could not complete",
            "'klamm transaction fence ID' aborts the transaction of one id",
        ),
        SHARE_GROUP_STATE => (
            "all share groups would get no records until their offsets are reset",
            "'klamm group delete GROUP' deletes the progress of one group",
        ),
        AUDIT => (
            "the history of authentications and changes would be lost",
            "audit.retention.ms limits the audit log, and only your own topic of that name can be deleted",
        ),
        _ if name == SCHEMAS || name == registry_topic => (
            "schemas would be lost, and the records that use them could no longer be decoded",
            "'klamm schema delete SUBJECT' deletes the schemas of one subject",
        ),
        _ => return None,
    };
    Some(Loss { effect, instead })
}

pub fn is_own(name: &str, registry_topic: &str) -> bool {
    loss(name, registry_topic).is_some()
}
