//! Helpers for integration tests: a node in this process, a broker in its own process, a cluster of
//! them, and common client operations.

pub mod cluster;
pub mod delaying_proxy;
pub mod everyday;
pub mod log_dirs;
pub mod node;
pub mod panics;
pub mod process;
pub mod share;
pub mod signals;
pub mod waiting;

pub use klamm_base::skip;
pub use node::*;
