//! The second attempt of Produce, for batches that can be written after a short wait:
//!
//! - their schemas were unknown. A registration that another node has acknowledged may not have arrived here yet
//! - their partitions were being handed over. An error at once would let the producer back off, and it could not
//!   name the new leader yet

use std::sync::Arc;

use tokio::time::timeout;

use super::{Batch, Failure, Produce};
use crate::Broker;
use crate::api::data::verification::Place;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::time::Mono;
use klamm_protocol::fast_path::produce::{PartitionProduceData, ProduceResponse};
use klamm_protocol::record::validate::Refusal;
use klamm_replica::leadership_transfer::LONGEST_HOLD;
use klamm_replica::manager::HostedTopic;
use klamm_replica::partition::Partition;

/// A batch whose row in the response is still empty.
pub(super) struct Postponed {
    pub place: Place,
    pub topic: Option<Arc<HostedTopic>>,
    pub data: PartitionProduceData,
    pub has_unknown_schema: bool,
}

/// Waits, tries the batches again, and responds.
pub(super) fn try_again(
    cx: &Context,
    mut produce: Produce,
    postponed: Vec<Postponed>,
    mut response: ProduceResponse,
) -> Reply<ProduceResponse> {
    let (session, header) = (cx.session.clone(), cx.header.clone());
    Reply::Postponed(Box::pin(async move {
        let broker = &session.broker;
        let mut caught_up = Ok(());
        if postponed.iter().any(|it| it.has_unknown_schema) {
            let schemas = broker.front.schemas.get();
            let schemas = schemas.expect("only a registry finds unknown schemas");
            caught_up = (schemas.catch_up)().await;
        }
        let deadline = broker.clock.mono() + LONGEST_HOLD.min(produce.timeout);
        for batch in &postponed {
            if let Some(partition) = batch
                .topic
                .as_ref()
                .and_then(|it| it.partition(batch.data.index))
            {
                while_held(broker, &partition, deadline).await;
            }
        }
        let (session, header) = (&session, &header);
        let cx = &Context { session, header };
        produce.work_bytes = 0;
        for Postponed {
            place, topic, data, ..
        } in postponed
        {
            let rows = &mut response.responses[place.0];
            let batch = Batch {
                place,
                named: (rows.topic_id, rows.name()),
                topic: topic.as_deref(),
                data: &data,
            };
            let result = produce.write(cx, &batch).map_err(|failure| match failure {
                Failure::Rejected(refusal) => refusal,
                Failure::UnknownSchema(refusal) => caught_up.clone().err().unwrap_or(refusal),
                Failure::Held => Refusal::of(ErrorCode::NotLeaderOrFollower),
            });
            rows.partition_responses[place.1] = produce.finish(cx, &batch, result);
        }
        produce.respond(cx, response)
    }))
}

/// Wakes when new metadata is visible, so that the response can name the new leader.
async fn while_held(broker: &Broker, partition: &Partition, deadline: Mono) {
    loop {
        let (offset, now) = (broker.metadata.image().offset(), broker.clock.mono());
        match partition.held_until(broker.replicas.urgency(), now) {
            Some(until) if now < deadline => {
                let changed = broker.metadata.wait_until(|image| image.offset() > offset);
                let _ = timeout(until.min(deadline).since(now), changed).await;
            }
            _ => return,
        }
    }
}
