//! The audit log of one node (decision 0076).
//!
//! ```text
//! a request → counting ─┐
//! a change ─────────────┴→ queue → writer → buffer on disk → `node/audit.rs` → the topic `__audit`
//! ```
//!
//! Invariants:
//! - the first record of a change is on disk before the change begins, unless the buffer has failed
//! - all other records never wait, and never fail their request
//! - a record leaves the buffer only after the topic has it
//! - every loss shows as a missing sequence number, a record of the drop, of a mere count or of a missing buffer, or an unclean stop
//! - records that any client can cause never use the second half of the buffer
//! - a principal that causes many different records cannot displace those of other principals

mod buffer;
mod counting;
mod log;
mod ocsf;
mod record;
#[cfg(test)]
mod tests;
pub mod topic;
mod writer;

pub use buffer::{Chunk, FILE_NAME};
pub use counting::Tally;
pub use log::{AuditLog, Unrecorded};
pub use ocsf::{LastStop, operations};
pub use record::{Class, Client, Credential, Effect, Outcome, Record, Resource};
