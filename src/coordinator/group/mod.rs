//! Consumer groups and their committed offsets: Kafka's GroupCoordinator on `__consumer_offsets`.
//!
//! [`coordinator::GroupCoordinator`] routes a request to the shard that leads the group's
//! partition, and [`shard::GroupShard`] decides it. Everything except `coordinator.rs` is pure. A
//! shard holds groups ([`classic`], [`consumer`], [`share`] and [`streams`]) and committed offsets
//! ([`offsets`]). Exactly what their records ([`record`]) say survives a restart.

pub mod config;
pub mod record;
pub mod request;
pub mod offsets;
pub mod refusal;
mod pace;
pub mod stored;
pub mod classic;
pub mod consumer;
pub mod share;
pub mod streams;
pub mod shard;
mod sessions;
mod membership;
pub mod commit;
pub mod fetch;
mod delete;
pub mod describe;
mod expiry;
pub mod coordinator;

#[cfg(test)]
mod tests;
