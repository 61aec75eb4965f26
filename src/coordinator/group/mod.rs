//! Groups and their committed offsets: Kafka's GroupCoordinator on `__consumer_offsets`.
//!
//! Each layer uses only those before it, and all but the last are pure:
//! 1. [`record`]: what the log stores about offsets and all kinds of groups, and its encoding.
//!    Exactly this survives a restart.
//! 2. [`offsets`] and the kinds of groups: [`classic`], [`consumer`], [`share`] and [`streams`]. Each
//!    has its state, and the decisions that need only one group. [`stored`] and [`reconcile`] are
//!    what several kinds share.
//! 3. [`request`]: the requests and responses of a shard.
//! 4. [`shard`]: all groups, offsets and timers of one partition. It finds, creates and replaces the
//!    group of a request, and replays records.
//! 5. [`coordinator`]: routes a request to the shard that leads the group's partition.

mod churn;
pub mod classic;
pub mod client;
pub mod config;
pub mod consumer;
pub mod coordinator;
pub mod facts;
pub mod offsets;
mod pace;
pub mod reconcile;
pub mod record;
pub mod refusal;
pub mod request;
pub mod shard;
pub mod share;
pub mod stored;
pub mod streams;
pub mod timer;

#[cfg(test)]
mod tests;
