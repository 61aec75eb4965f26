//! A node tells the controller which ids its schema registry has seen.

use kafka_protocol::protocol::StrBytes;

use super::fields::{api, fields};

fields! {
    HighestId {
        context: StrBytes,
        id: i32,
    }

    KeepSchemaIdsRequest {
        broker_id: i32,
        ids: Vec<HighestId>,
    }

    KeepSchemaIdsResponse {}
}

api!(10_019, 0..=0, KeepSchemaIdsRequest => KeepSchemaIdsResponse);
