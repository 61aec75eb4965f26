//! Brokers: registration, heartbeats and blocks of producer ids.

mod absence;
pub(in crate::controller) mod failure_detection;
pub(in crate::controller) mod flapping;
pub(in crate::controller) mod heartbeat;
pub(in crate::controller) mod heartbeat_manager;
pub(in crate::controller) mod producer_ids;
pub(in crate::controller) mod registration;
