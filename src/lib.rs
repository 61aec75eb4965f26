//! klamm: a standalone distributed log broker for every Kafka client.
//!
//! The order of the modules is the order of dependency: each may import only modules above it.
//! `tests/tidy.rs` checks this.

pub mod base;
pub mod metrics;
pub mod config;
pub mod record;
pub mod protocol;
pub mod storage;
pub mod metadata;
pub mod security;
pub mod quota;
pub mod remote;
pub mod peer;
pub mod quorum;
pub mod controller;
pub mod replica;
pub mod coordinator;
pub mod broker;
pub mod api;
pub mod server;
pub mod http;
pub mod node;
pub mod client;
pub mod load;
pub mod cli;

#[cfg(test)]
mod sim;
#[cfg(test)]
mod mishaps;
