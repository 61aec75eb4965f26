//! ReadReplica, a message between nodes.

use super::fields::{api, fields};

fields! {
    ReadReplicaRequest {}
}

fields! {
    ReadReplicaResponse {
        error_code: i16,
    }
}

api!(10_007, 0..=0, ReadReplicaRequest => ReadReplicaResponse);
