//! Listeners and connections: tasks that move frames between sockets and the API handlers, without
//! interpreting their contents.

mod closed;
pub mod connection;
pub mod handover;
mod input;
mod inside;
pub mod limits;
pub mod listener;
pub mod lobby;
mod measured;
mod node_watch;
mod passage;
mod request_age;
mod screening;
mod sending;
pub mod shared;
mod stream;
mod succession;
pub mod tls;
mod turn;
