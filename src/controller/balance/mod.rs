//! Balancing (decision 0033): the planner, the queue of planned moves, the share of new nodes, and
//! drained nodes.

mod drain;
pub mod planner;
mod progress;
mod queue;
mod request;
mod share;
mod stage;
#[cfg(test)]
mod tests;

pub use progress::describe;
pub use share::share_requests;
