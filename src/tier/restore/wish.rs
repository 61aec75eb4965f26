//! What a restore is asked for.

use klamm_base::ids::TimestampMs;

#[derive(Clone, Debug, Default)]
pub struct Wish {
    /// The cluster as it was at this time.
    pub at: Option<TimestampMs>,
    /// All uploaded records and the newest progress of groups, even if that tears transactions.
    pub is_latest: bool,
    /// Without any, all topics. Those with the state of the cluster are always restored.
    pub topics: Vec<String>,
    /// Without `at`: the last time at which these topics existed.
    pub finds_deleted: bool,
    /// Ignores snapshots with higher numbers. A restore point appears some time after its cut.
    pub last_snapshot: Option<u64>,
    /// `schema.registry.topic`.
    pub registry_topic: Option<String>,
    /// Restore partitions although objects of them are missing.
    pub accepts_missing: bool,
}
