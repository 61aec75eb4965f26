//! The request with which a command asks a node who it is.

use kafka_protocol::protocol::StrBytes;

use super::fields::{api, fields};

fields! {
    DescribeSessionRequest {}

    DescribeSessionResponse {
        /// The name of the principal.
        user: StrBytes,
        groups: Vec<StrBytes>,
        is_authenticated: bool,
        has_authorizer: bool,
        is_super_user: bool,
        /// Until the client must log in again; null if it need not.
        remaining_ms: Option<i64>,
    }
}

api!(10_070, 0..=0, DescribeSessionRequest => DescribeSessionResponse);
