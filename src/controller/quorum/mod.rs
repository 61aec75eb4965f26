//! The metadata quorum: the log that all controllers replicate, and the image built from it.
//! openraft implements Raft. The files for log, votes and snapshots are klamm's own, and no
//! openraft type is used outside this folder.
//!
//! Invariants:
//! - an entry is acknowledged only after it is on the disks of a majority
//! - every node applies each entry once, in order
//! - purged ≤ snapshot ≤ applied ≤ committed ≤ last entry
//!
//! Every node is a member: a few vote (`choice/`), the others only follow. openraft decides
//! what is committed, klamm when to hold an election (`elections.rs`, `lead.rs`). `heartbeat.rs` is the
//! task that runs both. `answering.rs` answers the messages of other members, on their threads.
//!
//! Raft assumes that a disk keeps what it has synced, and answers in time. `history.rs` and
//! `health.rs` decide what happens if it does not. A leader needs only outgoing connections for Raft,
//! but the controller must be reachable, too. `reachability.rs` decides whether it is.
//!
//! All other tasks run on the thread that opened the quorum. The controller therefore has a thread
//! of its own (`controller/runtime/`), so that a slow disk delays only decisions, not produce and
//! fetch requests.

mod admission;
mod answering;
mod callbacks;
mod choice;
mod disk_watch;
mod elections;
mod entry;
mod error;
mod health;
mod heartbeat;
mod history;
pub mod inspect;
mod lead;
mod links;
mod log;
mod log_store;
mod members;
mod message;
mod metadata_quorum;
mod network;
mod port;
mod probing;
mod raft;
mod reachability;
mod receiving;
pub mod recovery;
mod runtime;
mod shared;
mod snapshot_file;
mod standby;
mod state_machine;
mod status;
#[cfg(test)]
mod testing;
#[cfg(all(test, target_os = "linux"))]
mod tests;
mod timeouts;
mod troubles;
mod voter_files;
mod voting;

pub use choice::outcome;
pub use elections::QuorumRole;
pub use error::QuorumError;
pub use log::space::{RESERVE, Room};
pub use members::{MemberView, Rules};
pub use metadata_quorum::{MemberState, MetadataQuorum, QuorumDescription, QuorumOptions, Start};
pub use port::QuorumPort;
pub use raft::{VoterKey, VoterNode};
pub use state_machine::MetadataChange;
pub use status::QuorumStatus;
pub use timeouts::Timeouts;
