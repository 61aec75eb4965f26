//! Brokers: registration, heartbeats and blocks of producer ids.

mod absence;
pub(crate) mod failure_detection;
pub(crate) mod flapping;
pub(crate) mod heartbeat;
pub(crate) mod heartbeat_manager;
pub(crate) mod producer_ids;
pub(crate) mod registration;
pub(crate) mod restarts;
mod silence;
