//! Streams groups (KIP-1071): the coordinator knows the topology of a Kafka Streams application and
//! assigns its tasks. Members move to their targets like those of [consumer groups](super::consumer).
//!
//! Invariants: a task is active on one member at a time, and a process has a task in one role at a
//! time, because its members share a state directory.
//!
//! Like Kafka 4.3.1, klamm assigns no warm-up tasks: clients do not report yet how far their state is.

pub mod topology;
pub mod tasks;
pub mod group;
mod assignor;
pub mod check;
pub mod heartbeat;
pub mod describe;
