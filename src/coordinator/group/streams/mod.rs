//! Streams groups (KIP-1071): the coordinator knows the topology of a Kafka Streams application and
//! assigns its tasks. Members move to their targets like those of [consumer groups](super::consumer).
//!
//! Invariants: a task is active on one member at a time, and a process has a task in one role at a
//! time, because its members share a state directory.
//!
//! Only members that report their [`progress`] get warm-up tasks. Kafka Streams does so since 4.4.

pub mod topology;
pub mod tasks;
pub mod progress;
pub mod group;
mod instances;
mod assignor;
pub mod reconcile;
pub mod check;
pub mod heartbeat;
pub mod describe;
