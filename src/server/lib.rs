//! Listeners and connections: tasks that move frames between sockets and the API handlers, without
//! interpreting their contents.

mod closed;
pub mod connection;
mod fencing;
mod input;
mod inside;
mod limit_check;
pub mod limits;
pub mod listener;
mod measured;
mod node_watch;
pub mod overflow_queue;
mod peer_detection;
pub mod protocol_detection;
mod request_age;
mod sending;
pub mod shared;
mod stream;
pub mod tls;
mod write_budget;
