//! Moves replicas between nodes (decisions 0033 and 0043). Every command takes the same steps:
//!
//! 1. [`Client::move_facts`](crate::Client::move_facts) collects the [`Facts`]
//! 2. they make a plan, with the planner of `base`
//! 3. [`Client::start_moves`](crate::Client::start_moves) hands it to the controller
//! 4. [`Client::wait_for_moves`](crate::Client::wait_for_moves) reports the progress
//!
//! The cluster finishes the moves without the command. An interrupted command can be repeated.

mod collect;
mod error;
mod facts;
mod planned;
mod racks;
pub mod rebalance;
pub mod removal;
mod required;
mod running;
#[cfg(test)]
mod tests;

pub use error::MoveError;
pub use facts::Facts;
pub use planned::{Effort, Planned, rate_of};
pub use racks::RackLoss;
pub use required::Plan;
pub use running::{INTERVAL, Started, TELL_AFTER, progress};
