//! The topic of the audit log. Pure.

use uuid::Uuid;

use crate::metadata::{MetadataImage, TopicImage};

pub const AUDIT: &str = "__audit";

/// Why a change of the topic is refused.
pub const UNCHANGEABLE: &str = "Topic __audit is the audit log, which no client can change or delete. The broker config audit.retention.ms sets its retention.";

/// The tagged field of a topic in CreateTopics with which a node asks for this topic. Nodes remove it from the
/// requests of clients.
pub const CREATION_TAG: i32 = 10_000;

/// A user's topic of an earlier release can have the same name, so the id tells them apart.
const ID_PREFIX: [u8; 6] = *b"klaudt";

pub fn id_from(random: Uuid) -> Uuid {
    let mut bytes = random.into_bytes();
    bytes[..ID_PREFIX.len()].copy_from_slice(&ID_PREFIX);
    Uuid::from_bytes(bytes)
}

pub fn is_audit_log(name: &str, id: Uuid) -> bool {
    name == AUDIT && id.as_bytes().starts_with(&ID_PREFIX)
}

impl TopicImage {
    pub fn is_audit_log(&self) -> bool {
        is_audit_log(&self.name, self.id)
    }
}

/// Whether a topic of a user has the name.
pub fn is_taken(image: &MetadataImage) -> bool {
    image.topic(AUDIT).is_some_and(|it| !it.is_audit_log())
}

/// Whether clients must not write to a topic of this name, or delete its records. It need not exist yet.
pub fn is_protected(image: &MetadataImage, name: &str) -> bool {
    name == AUDIT && !is_taken(image)
}

/// Clients can change the defaults of topics, so the topic has its own value for each config that could delete or
/// reject a record.
pub fn configs(retention_ms: i64) -> [(&'static str, String); 12] {
    let unlimited = i64::MAX.to_string();
    [
        ("cleanup.policy", "delete"),
        ("retention.ms", &retention_ms.to_string()),
        ("retention.bytes", "-1"),
        ("segment.ms", "86400000"),
        ("compression.type", "producer"),
        ("max.message.bytes", "4194304"),
        ("max.decompressed.message.bytes", "4194304"),
        ("message.timestamp.type", "CreateTime"),
        ("message.timestamp.before.max.ms", &unlimited),
        ("message.timestamp.after.max.ms", &unlimited),
        ("unclean.leader.election.enable", "false"),
        ("flush", "on-ack"),
    ]
    .map(|(key, value): (_, &str)| (key, value.to_owned()))
}
