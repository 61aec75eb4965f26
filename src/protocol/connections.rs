//! The requests with which a command or the console lists and closes the connections of a node.

use kafka_protocol::protocol::StrBytes;

use super::fields::{api, fields};
use klamm_base::open_connections::OpenConnection;

fields! {
    /// See [`OpenConnection`].
    DescribedConnection {
        id: i64,
        address: StrBytes,
        listener: StrBytes,
        principal: StrBytes,
        client_id: StrBytes,
        software_name: Option<StrBytes>,
        software_version: Option<StrBytes>,
        age_ms: i64,
        requests: i64,
        received_bytes: i64,
        sent_bytes: i64,
    }

    DescribeConnectionsRequest {}

    DescribeConnectionsResponse {
        error_code: i16,
        /// Includes the connections that are not listed.
        total: i32,
        connections: Vec<DescribedConnection>,
    }
}

api!(10_080, 0..=0, DescribeConnectionsRequest => DescribeConnectionsResponse);

fields! {
    /// For the connections of a user that have authenticated with an earlier password.
    CloseConnectionsRequest {
        user: StrBytes,
        /// The node first applies the metadata up to here.
        metadata_offset: i64,
        /// Only count them.
        is_dry_run: bool,
    }

    CloseConnectionsResponse {
        error_code: i16,
        count: i32,
        /// The metadata that the node has applied.
        metadata_offset: i64,
    }
}

api!(10_081, 0..=0, CloseConnectionsRequest => CloseConnectionsResponse);

impl From<OpenConnection> for DescribedConnection {
    fn from(open: OpenConnection) -> Self {
        Self {
            id: open.id as i64,
            address: open.address.to_string().into(),
            listener: open.listener.into(),
            principal: open.principal.into(),
            client_id: open.client_id.into(),
            software_name: open.software_name.map(StrBytes::from),
            software_version: open.software_version.map(StrBytes::from),
            age_ms: open.age_ms as i64,
            requests: open.requests as i64,
            received_bytes: open.received_bytes as i64,
            sent_bytes: open.sent_bytes as i64,
        }
    }
}

impl DescribedConnection {
    /// `None` if the address is malformed.
    pub fn parse(self) -> Option<OpenConnection> {
        Some(OpenConnection {
            id: self.id as u64,
            address: self.address.parse().ok()?,
            listener: self.listener.to_string(),
            principal: self.principal.to_string(),
            client_id: self.client_id.to_string(),
            software_name: self.software_name.map(|name| name.to_string()),
            software_version: self.software_version.map(|version| version.to_string()),
            age_ms: self.age_ms as u64,
            requests: self.requests as u64,
            received_bytes: self.received_bytes as u64,
            sent_bytes: self.sent_bytes as u64,
        })
    }
}
