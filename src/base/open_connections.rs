//! The clients that are connected to a node.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::ids::BrokerId;

/// The fields are those of the JSON at `/connections`.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct OpenConnections {
    pub broker: BrokerId,
    /// Number of open connections, including those that are not listed.
    pub total: usize,
    pub connections: Vec<OpenConnection>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct OpenConnection {
    /// Unique until the broker restarts.
    pub id: u64,
    pub address: SocketAddr,
    pub listener: String,
    /// In Kafka's format, for example `User:alice`. Another node is `Node:2`.
    pub principal: String,
    /// From the first request; empty if the client sends none.
    pub client_id: String,
    pub software_name: Option<String>,
    pub software_version: Option<String>,
    pub age_ms: u64,
    pub requests: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}
