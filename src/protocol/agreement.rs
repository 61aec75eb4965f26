//! CompareNodes, a message between nodes.

use super::fields::{api, fields};

fields! {
    CompareNodesRequest {}
}

fields! {
    CompareNodesResponse {
        error_code: i16,
    }
}

api!(10_006, 0..=0, CompareNodesRequest => CompareNodesResponse);
