//! The second attempt of Produce for batches whose schemas this node did not know. A registration that
//! another node has acknowledged may not have arrived here yet.

use std::sync::Arc;

use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_request::PartitionProduceData;

use super::{Batch, Failure, Produce};
use crate::api::data::verification::Place;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_replica::manager::HostedTopic;

/// A batch whose row in the response is still empty.
pub(super) struct Postponed {
    pub place: Place,
    pub topic: Option<Arc<HostedTopic>>,
    pub data: PartitionProduceData,
}

/// Lets the registry catch up, tries the batches again, and responds.
pub(super) fn try_again(
    cx: &Context,
    mut produce: Produce,
    postponed: Vec<Postponed>,
    mut response: ProduceResponse,
) -> Reply<ProduceResponse> {
    let (session, header) = (cx.session.clone(), cx.header.clone());
    Reply::Postponed(Box::pin(async move {
        let schemas = session.broker.front.schemas.get();
        let schemas = schemas.expect("only a registry finds unknown schemas");
        let caught_up = (schemas.catch_up)().await;
        let (session, header) = (&session, &header);
        let cx = &Context { session, header };
        produce.work_bytes = 0;
        for Postponed { place, topic, data } in postponed {
            let rows = &mut response.responses[place.0];
            let batch = Batch {
                place,
                named: (rows.topic_id, &rows.name),
                topic: topic.as_deref(),
                data: &data,
            };
            let result = produce.write(cx, &batch).map_err(|failure| match failure {
                Failure::Rejected(refusal) => refusal,
                Failure::UnknownSchema(refusal) => caught_up.clone().err().unwrap_or(refusal),
            });
            rows.partition_responses[place.1] = produce.finish(cx, &batch, result);
        }
        produce.respond(cx, response)
    }))
}
