//! ReadReplica.

use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::protocol::repair::{ReadReplicaRequest, ReadReplicaResponse};

pub fn handle(_: &Context, _: ReadReplicaRequest) -> Reply<ReadReplicaResponse> {
    Reply::Now(ReadReplicaResponse::default())
}
