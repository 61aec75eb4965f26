//! The client that sent a request, as the records of members name it. Pure.

use std::net::IpAddr;

use kafka_protocol::protocol::StrBytes;

use klamm_base::findings::ClientName;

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

/// A member of any kind of group.
#[derive(Clone, Copy)]
pub struct Named<'a> {
    pub id: &'a StrBytes,
    pub client_id: &'a StrBytes,
    pub host: &'a StrBytes,
}

impl Named<'_> {
    pub fn client(&self) -> ClientName {
        ClientName {
            id: format!("{:.200}", self.client_id.as_str()),
            address: self.host.trim_start_matches('/').to_owned(),
            principal: None,
        }
    }
}

/// A member in the message of an event. Clients choose both ids, so long ones are cut.
pub fn member_name(id: &str, client_id: &str, host: &str) -> String {
    let host = host.trim_start_matches('/');
    format!("member {id:.200} (client id {client_id:.100}, from {host})")
}

/// Continues a cause with the reason that a client has given (KIP-800), if any.
pub fn client_reason(reason: &str) -> String {
    match reason {
        "" | "not provided" => String::new(),
        reason => format!("; the client says: {reason:.255}"),
    }
}
