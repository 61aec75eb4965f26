//! Balancing (decision 0033): the queue of planned moves, the share of new nodes, the replicas that a grown
//! cluster adds, and drained and leaving nodes.
//! The planner is in `base`, because commands use it, too.

mod assign;
mod drain;
mod growth;
mod leave;
mod load;
mod progress;
mod queue;
mod request;
mod share;
mod stage;
#[cfg(test)]
mod tests;
mod trash;

pub use growth::Growth;
pub use progress::{describe, waiting_moves};
pub use share::share_requests;
