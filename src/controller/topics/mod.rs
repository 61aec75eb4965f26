//! Topics: creation, new partitions, deletion.

pub(crate) mod audit_topic;
pub mod coordinator_topics;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod delete_topics;
pub(crate) mod mirrors;
pub(crate) mod replica_placement;
pub(crate) mod restores;
