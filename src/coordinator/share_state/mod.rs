//! The share coordinator (KIP-932): stores in `__share_group_state` which records each share group has
//! completed, and how often it has tried the others. Only brokers talk to it: the leader of a
//! partition reads the state once and then sends its changes.

pub mod batches;
pub mod queue;
pub mod record;
pub mod shard;
#[cfg(test)]
mod tests;
