//! The registry's topic. Every node reads it and writes to it; there is no leader among registries.
//!
//! Invariants:
//! - a view has only committed records, and was complete at some time
//! - a batch is appended only at the position of the view from which it was decided

mod follower;
mod ids;
mod leader;
pub mod reader;
pub mod writer;
