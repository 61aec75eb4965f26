//! Runs the controller: the thread, the rounds of decisions and the interface for the rest of the
//! node. Only this folder waits for the quorum or the clock.

mod activation;
mod driver;
mod handle;
mod mailbox;
mod pace;
mod round;
mod routing;
mod space;
mod start;
#[cfg(test)]
mod tests;

#[cfg(debug_assertions)]
pub(crate) use activation::activation_batch;
pub use handle::ControllerHandle;
#[cfg(debug_assertions)]
pub use round::{Decided, Reply, Round};
pub use start::{ControllerOptions, RunningController, StartedController, start};
