//! The timers of a group shard. Pure.

use kafka_protocol::protocol::StrBytes;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Timer {
    /// The session of a member expires, or a pending member has not joined in time.
    Session { group: StrBytes, member: StrBytes },
    /// A member must have revoked partitions.
    Revocation { group: StrBytes, member: StrBytes },
    /// A member must give up its positions, because a topic is being restored.
    Restore { group: StrBytes, member: StrBytes },
    /// The join phase of a rebalance ends.
    Join(StrBytes),
    /// Members must have requested their assignment.
    Sync(StrBytes),
    /// Offsets must follow their topics into the trash or out of it.
    Names,
    /// Offsets or groups may have expired.
    Expiry,
}
