//! AppendAt: a node writes a batch, unless another one was written since it has read the log.

use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::time::millis;
use klamm_protocol::front::{AppendAtRequest, AppendAtResponse};
use klamm_protocol::record::validate::validate;

/// Allows every codec.
const PRODUCE_VERSION: i16 = 12;

pub fn handle(cx: &Context, request: AppendAtRequest) -> Reply<AppendAtResponse> {
    let broker = cx.broker().clone();
    Reply::alone(async move {
        let error = append(&broker, request).await.err();
        AppendAtResponse {
            error_code: error.map_or(0, |code| code.code()),
        }
    })
}

async fn append(broker: &Broker, request: AppendAtRequest) -> Result<(), ErrorCode> {
    let topic = broker.replicas.live_topic(request.topic_id);
    let topic = topic.ok_or(ErrorCode::UnknownTopicId)?;
    let (partition, now) = (
        topic.partition_or_error(request.partition)?,
        broker.record_time(),
    );
    let appended = validate(Some(&request.batch), &topic.config(), PRODUCE_VERSION, now)
        .and_then(|batch| partition.append_records_at(&batch, request.offset, now))
        .map_err(|refusal| refusal.code)?;
    let timeout = millis(request.timeout_ms);
    broker.acknowledged(partition, appended, timeout).await
}
