//! Reports rejected batches for `klamm doctor`. A producer often logs only an error code, and none with acks=0.

use super::{Batch, Produce, hosted_topic};
use crate::api::session::{Context, Session};
use crate::doctor::causes::records::{Rejection, unknown_topic};
use crate::links::ForwardedBatch;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Write;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_protocol::fast_path::produce::ProduceRequest;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::validate::Refusal;
use klamm_replica::partition::Acks;

impl Produce {
    pub(super) fn report(&self, cx: &Context, batch: &Batch<'_>, refusal: &Refusal) {
        let incident = match (batch.topic, batch.named.1) {
            (Some(topic), _) => {
                let rejection = Rejection {
                    topic: topic.name(),
                    partition: batch.data.index,
                    header: batch.header(),
                    refusal,
                    is_silent: self.acks == Acks::None,
                    transactional_id: self.transactional_id.as_deref(),
                    now: self.now,
                };
                rejection.explain()
            }
            // The request has only an id. The client's next request for metadata has the name.
            (None, "") => None,
            (None, name) => unknown_topic(name, refusal.code, true),
        };
        if let Some(incident) = incident {
            cx.session.report(incident);
        }
    }
}

pub(super) fn all_rejected(cx: &Context, request: &ProduceRequest, code: ErrorCode) {
    for topic in &request.topic_data {
        let hosted = hosted_topic(cx, topic);
        let Some(hosted) = hosted.filter(|it| cx.session.may_quietly(Write, Topic, it.name()))
        else {
            continue;
        };
        for data in &topic.partition_data {
            let rejection = Rejection {
                topic: hosted.name(),
                partition: data.index,
                header: data.records.as_deref().and_then(BatchHeader::parse),
                refusal: &Refusal::of(code),
                is_silent: request.acks == 0,
                transactional_id: request.transactional_id.as_ref().map(|id| id.as_str()),
                now: cx.broker().record_time(),
            };
            if let Some(incident) = rejection.explain() {
                cx.session.report(incident);
            }
        }
    }
}

pub(super) fn rejected_by_source(
    session: &Session,
    batch: &ForwardedBatch,
    refusal: &Refusal,
    acks: Acks,
) {
    let name = batch.partition.name();
    let rejection = Rejection {
        topic: &name.topic,
        partition: name.partition,
        header: Some(batch.header),
        // Another broker's message may quote a record.
        refusal: &Refusal::of(refusal.code),
        is_silent: acks == Acks::None,
        transactional_id: None,
        now: session.broker.record_time(),
    };
    if let Some(mut incident) = rejection.explain() {
        incident.cause.insert_str(0, "at the source of the link, ");
        session.report(incident);
    }
}
