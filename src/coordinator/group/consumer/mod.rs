//! The consumer group protocol of KIP-848: the coordinator assigns the partitions, and each member
//! moves to its new assignment by itself, with heartbeats only.
//!
//! ```text
//! ConsumerGroupHeartbeat → subscription changed, or its topics → group epoch + 1
//!                        → group epoch > assignment epoch      → target assignment of all members ([`assignor`])
//!                        → member behind its target            → revoke, wait until others have released, get (group/reconcile.rs)
//! ```
//!
//! Every decision is a list of records; replaying them is the only way to change a group. Invariants:
//! - a partition belongs to one member at a time: it is given away only after its owner has reported
//!   that it has revoked it, or was removed;
//! - `member epoch ≤ assignment epoch ≤ group epoch`.

pub mod assignor;
pub mod beat;
pub mod classic_data;
pub mod classic_members;
pub mod describe;
mod find;
pub mod group;
pub mod heartbeat;
pub mod leave;
pub mod migration;
mod subscribe;
pub mod subscriptions;

pub use group::ConsumerGroup;
