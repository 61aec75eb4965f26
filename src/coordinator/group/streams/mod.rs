//! Streams groups (KIP-1071): the coordinator knows the topology of a Kafka Streams application and
//! assigns its tasks. Members move to their targets like those of [consumer groups](super::consumer).
//!
//! Invariants: a task is active on one member at a time, and a process has a task in one role at a
//! time, because its members share a state directory.
//!
//! Only members that report their [`progress`] get warm-up tasks. Kafka Streams does so since 4.4.

mod assignor;
pub mod check;
pub mod describe;
pub mod group;
pub mod heartbeat;
mod instances;
pub mod progress;
pub mod reconcile;
pub mod tasks;
pub mod topology;
