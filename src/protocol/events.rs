//! DescribeEvents, with which klamm's commands read the events that a node keeps, and CopyEvents,
//! with which a node gives its events to another. An event travels as its JSON.

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use super::fields::{api, fields};

/// Most events of a response.
pub const LIMIT_MAX: usize = 1000;

/// The empty tagged field with which klamm's commands mark an OffsetCommit as a reset. Kafka ignores it.
pub const RESET_TAG: i32 = 10_000;

fields! {
    DescribeEventsRequest {
        since: Option<i64>,
        until: Option<i64>,
        topic: Option<StrBytes>,
        group: Option<StrBytes>,
        node: Option<i32>,
        limit: i32,
    }

    DescribeEventsResponse {
        error_code: i16,
        node_id: i32,
        cluster_id: StrBytes,
        /// The newest first.
        events: Vec<Bytes>,
        /// Whether the limit has left out older events.
        has_more: bool,
    }

    CopyEventsRequest {
        events: Vec<Bytes>,
    }

    CopyEventsResponse {}
}

api!(10_016, 0..=0, DescribeEventsRequest => DescribeEventsResponse);
api!(10_017, 0..=0, CopyEventsRequest => CopyEventsResponse);
