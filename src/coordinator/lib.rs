//! Coordinators: replicated state machines for groups, transactions and the state of share groups,
//! each with one partition as its log.
//!
//! All of them follow one pattern: *handle → records + replies → append → replay → release the
//! replies once committed.*
//!
//! ```text
//! handle (group/coordinator.rs) → mailbox → runtime.rs → Shard::handle (pure) → Effects { write, replies }
//!                                             │                                      │
//!                                             └── replay, append one batch ◀─────────┘ … parked.rs … committed → reply
//! ```
//!
//! A shard runs as one task while this broker leads its partition; [`loader`] rebuilds it from the
//! log. **Invariant:** every reply, also to a read or a rejected request, waits until the log is
//! committed up to the end at which it was decided. So no reply reveals state that a failover could
//! lose.

pub mod active;
pub mod group;
pub mod growth;
pub mod loader;
pub mod log;
pub mod mailbox;
pub mod parked;
pub mod partition_log;
pub mod positions;
pub mod runtime;
pub mod shard;
pub mod shards;
pub mod share_state;
pub mod timers;
pub mod transaction;
mod wire;

#[cfg(debug_assertions)]
pub mod memory_log;
