//! The partitions that this broker serves: logs with their roles, waiting requests, fetch
//! sessions, and replication streams.

pub mod aborted;
pub mod acknowledgement;
pub mod disk_queues;
pub mod fetch;
pub mod fetch_route;
pub mod fetch_session;
pub mod fetch_subscription;
pub mod fetcher;
pub mod flushes;
pub mod isolation;
pub mod isr_changes;
pub mod isr_tracker;
pub mod leadership_transfer;
pub mod manager;
pub mod partition;
mod pass;
pub mod progress;
pub mod sender;
#[cfg(debug_assertions)]
pub mod testing;
pub mod throttle;
pub mod uploaded;
pub mod waiters;
