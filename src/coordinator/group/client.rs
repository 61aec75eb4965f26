//! The client that sent a request, as the records of members name it. Pure.

use std::net::IpAddr;

use kafka_protocol::protocol::StrBytes;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// The client id of the header; may be empty.
    pub id: StrBytes,
    /// The client's address in Kafka's notation: `/127.0.0.1`.
    pub host: StrBytes,
}

impl Client {
    pub fn new(id: &str, address: IpAddr) -> Self {
        Self {
            id: StrBytes::from_string(id.to_owned()),
            host: StrBytes::from_string(format!("/{}", address.to_canonical())),
        }
    }
}
