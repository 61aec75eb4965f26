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
        /// Whether the deny ACLs of all groups apply, because the token lacks the groups claim.
        [tag 0] has_unknown_groups: bool = false,
    }
}

api!(10_070, 0..=0, DescribeSessionRequest => DescribeSessionResponse);
