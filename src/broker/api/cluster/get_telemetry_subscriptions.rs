//! GetTelemetrySubscriptions v0: the metrics that a client should send (KIP-714).

use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use uuid::Uuid;

use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::client_metrics::Wanted;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::uuid64;
use klamm_protocol::node_state::REPORTS_TAG;

/// The ids of zstd, lz4, gzip and snappy, the best first.
const CODECS: [i8; 4] = [4, 3, 1, 2];

pub fn handle(
    cx: &Context,
    request: GetTelemetrySubscriptionsRequest,
) -> Reply<GetTelemetrySubscriptionsResponse> {
    let id = Some(request.client_instance_id)
        .filter(|id| !id.is_nil())
        .unwrap_or_else(uuid64::random);
    let wanted = wanted(cx, id);
    let mut response = GetTelemetrySubscriptionsResponse::default()
        .with_client_instance_id(id)
        .with_subscription_id(wanted.id)
        .with_accepted_compression_types(CODECS.into())
        .with_push_interval_ms(wanted.interval_ms)
        .with_telemetry_max_bytes(cx.broker().config().network.telemetry_max_bytes)
        .with_requested_metrics(wanted.prefixes.into_iter().map(Into::into).collect());
    if request.unknown_tagged_fields.contains_key(&REPORTS_TAG)
        && cx.session.may_on_cluster(Describe)
    {
        let reports = cx
            .broker()
            .client_metrics
            .lock()
            .reports(cx.broker().clock.mono());
        let json = serde_json::to_vec(&reports).expect("texts and numbers can be written");
        response
            .unknown_tagged_fields
            .insert(REPORTS_TAG, json.into());
    }
    Reply::Now(response)
}

pub(super) fn wanted(cx: &Context, id: Uuid) -> Wanted {
    let (session, software) = (cx.session, cx.session.software());
    let properties = [
        uuid64::to_string(id),
        session.client_id().to_owned(),
        software.map(|it| it.name.clone()).unwrap_or_default(),
        software.map(|it| it.version.clone()).unwrap_or_default(),
        session.peer.ip().to_canonical().to_string(),
        session.peer.port().to_string(),
    ];
    let subscriptions = cx.broker().client_metrics.lock().subscriptions.clone();
    subscriptions.wanted(&properties)
}
