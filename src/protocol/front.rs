//! The messages between nodes that the schema registry, the REST proxy and the console need.

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::fields::{api, fields};

fields! {
    /// The sender gives up the rights of a node. All later requests on this connection are those of a
    /// client that the sender has authenticated.
    ActAsRequest {
        listener: StrBytes,
        /// The address and port of the client.
        peer: StrBytes,
        /// The name of its principal; null if it is anonymous.
        user: Option<StrBytes>,
        /// The groups in its token.
        [tag 0] groups: Vec<StrBytes> = Vec::new(),
        /// Whether its token lacks the groups claim.
        [tag 1] has_unknown_groups: bool = false,
        /// The claim `sub` of its token, for the audit log.
        [tag 2] subject: Option<StrBytes> = None,
    }
}

fields! {
    ActAsResponse {}
}

api!(10_012, 0..=0, ActAsRequest => ActAsResponse);

fields! {
    Header {
        name: StrBytes,
        value: Bytes,
    }
}

fields! {
    /// An HTTP request that only the receiver can answer. It follows ActAs.
    ForwardHttpRequest {
        method: StrBytes,
        /// The path and the query.
        target: StrBytes,
        headers: Vec<Header>,
        body: Bytes,
    }
}

fields! {
    ForwardHttpResponse {
        status: u16,
        headers: Vec<Header>,
        body: Bytes,
    }
}

api!(10_013, 0..=0, ForwardHttpRequest => ForwardHttpResponse);

fields! {
    /// Appends a batch with `acks=all`, but only at this offset. So the sender's decision counts only if
    /// it knew all earlier records.
    AppendAtRequest {
        topic_id: Uuid,
        partition: i32,
        offset: i64,
        timeout_ms: i32,
        batch: Bytes,
    }
}

fields! {
    AppendAtResponse {
        /// As for Produce; OFFSET_OUT_OF_RANGE if the log ends elsewhere.
        error_code: i16,
    }
}

api!(10_014, 0..=0, AppendAtRequest => AppendAtResponse);
