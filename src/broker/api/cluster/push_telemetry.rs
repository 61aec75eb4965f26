//! PushTelemetry v0: a client sends its metrics (KIP-714).

use kafka_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};

use super::get_telemetry_subscriptions::wanted;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::client_metrics::otlp;
use klamm_base::ErrorCode;
use klamm_base::metadata::uuid64;
use klamm_base::metrics::clients::Report;
use klamm_protocol::record::compression::{Codec, decompress};

pub fn handle(cx: &Context, request: PushTelemetryRequest) -> Reply<PushTelemetryResponse> {
    let code = push(cx, &request).err().map_or(0, |error| error.code());
    Reply::Now(PushTelemetryResponse::default().with_error_code(code))
}

fn push(cx: &Context, request: &PushTelemetryRequest) -> Result<(), ErrorCode> {
    let (broker, id) = (cx.broker(), request.client_instance_id);
    let (wanted, now) = (wanted(cx, id), broker.clock.mono());
    if id.is_nil() {
        return Err(ErrorCode::InvalidRequest);
    }
    if request.subscription_id != wanted.id {
        return Err(ErrorCode::UnknownSubscriptionId);
    }
    if !request.terminating && broker.client_metrics.lock().is_early(id, &wanted, now) {
        return Err(ErrorCode::ThrottlingQuotaExceeded);
    }
    let codec = Codec::from_id(request.compression_type.into())
        .ok_or(ErrorCode::UnsupportedCompressionType)?;
    let max_bytes = broker.config().network.telemetry_max_bytes as usize;
    if request.metrics.len() > max_bytes {
        return Err(ErrorCode::TelemetryTooLarge);
    }
    if wanted.prefixes.is_empty() || request.metrics.is_empty() {
        return Ok(());
    }
    let mut plain = Vec::new();
    decompress(codec, &request.metrics, &mut plain, max_bytes)
        .map_err(|_| ErrorCode::InvalidRecord)?;
    let report = Report {
        client_id: cx.session.client_id().into(),
        instance_id: uuid64::to_string(id).into(),
        host: format!("/{}", cx.session.peer.ip().to_canonical()),
        ..otlp::decode(&plain).ok_or(ErrorCode::InvalidRecord)?
    };
    broker.client_metrics.lock().store(id, &wanted, report, now);
    Ok(())
}
