//! ExpireDelegationToken v1–2: changes when a delegation token expires, or deletes it (KIP-48).
//!
//! - v2: flexible

use kafka_protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_network::security::sasl::sent_by;

pub fn handle(
    cx: &Context,
    mut request: ExpireDelegationTokenRequest,
) -> Reply<ExpireDelegationTokenResponse> {
    let refused = |code: ErrorCode| {
        ExpireDelegationTokenResponse::default()
            .with_error_code(code.code())
            .with_expiry_timestamp_ms(-1)
    };
    if !cx.session.may_use_delegation_tokens() {
        return Reply::Now(refused(ErrorCode::DelegationTokenRequestNotAllowed));
    }
    request.unknown_tagged_fields = sent_by(cx.session.principal());
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        |controller| async move { controller.expire_delegation_token(request).await },
        move |decided| decided.unwrap_or_else(|error| refused(error.code)),
    )
}
