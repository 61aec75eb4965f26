//! AlterVoter: an operator decides whether a node votes. AddRaftVoter and RemoveRaftVoter reach the
//! controller in this form, too.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::fields::{api, fields};

/// A tagged field of DescribeCluster. In the request, it is empty, and asks for the nodes without
/// partitions, too. In each broker of the response, it has the codes of its `Roles` and its `Voting`.
pub const ALL_NODES_TAG: i32 = 10_000;

/// In the response to such a request: a sentence that names the running brokers without the client's listener.
pub const HIDDEN_NODES_TAG: i32 = 10_001;

fields! {
    AlterVoterRequest {
        node_id: i32,
        /// A directory that the node must have; nil for any.
        directory_id: Uuid,
        /// The code of a `Voting`.
        voting: i8,
        /// Fail if the node already votes, or already does not.
        must_change: bool,
        validate_only: bool,
    }

    /// The decision is durable. The voters change shortly afterwards.
    AlterVoterResponse {
        error_code: i16,
        error_message: Option<StrBytes>,
        voters_before: Vec<i32>,
        /// The expected voters.
        voters: Vec<i32>,
    }
}

api!(10_018, 0..=0, AlterVoterRequest => AlterVoterResponse);
