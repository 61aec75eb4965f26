//! ReadReplica: another replica of a partition asks how far this one has come, reports damage that it
//! has received from it, or reads records to repair its own log. Leaders and followers answer alike.

use std::sync::Arc;

use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::tasks::{blocking, catching};
use klamm_protocol::repair::{
    AbortedTransaction, ReadReplicaRequest, ReadReplicaResponse, ReplicaOffset,
};
use klamm_replica::partition::Partition;
use klamm_storage::cleaner::LogOwner;
use klamm_storage::scrub::copy_out;

pub fn handle(cx: &Context, request: ReadReplicaRequest) -> Reply<ReadReplicaResponse> {
    let broker = cx.broker();
    for suspect in &request.suspects {
        if let Some(partition) = find(broker, suspect) {
            partition.suspect(suspect.offset);
        }
    }
    let stored_to = |asked| find(broker, asked)?.stored_to();
    let stored_to = request
        .progress
        .iter()
        .map(|it| stored_to(it).unwrap_or(-1));
    let mut response = ReadReplicaResponse {
        stored_to: stored_to.collect(),
        ..ReadReplicaResponse::default()
    };
    let Some(read) = request.read else {
        return Reply::Now(response);
    };
    let partition = find(broker, &read).ok_or(ErrorCode::UnknownTopicOrPartition);
    Reply::later(async move {
        let copy = move || copy_out(&*partition?, read.offset);
        let copied = catching(blocking(copy)).await;
        match copied.unwrap_or(Err(ErrorCode::UnknownServerError)) {
            Err(code) => response.error_code = code.code(),
            Ok(copied) => {
                let aborted = copied.aborted.iter().map(|txn| AbortedTransaction {
                    producer_id: txn.producer_id,
                    first_offset: txn.first_offset,
                    last_offset: txn.last_offset,
                    last_stable_offset: txn.last_stable_offset,
                });
                response.aborted = aborted.collect();
                response.records = copied.records;
                (response.log_end, response.purged_to) = (copied.log_end, copied.purged_to);
            }
        }
        response
    })
}

fn find(broker: &Broker, asked: &ReplicaOffset) -> Option<Arc<Partition>> {
    let topic = broker.replicas.topic_by_id(asked.topic_id)?;
    topic.partition(asked.partition)
}
