//! SaslAuthenticate v0–2: one message of a SASL mechanism.
//!
//! - v1: how long the session lasts (KIP-368)
//! - v2: flexible

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::authentication::{advance, refuse};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;

pub fn handle(cx: &Context, request: SaslAuthenticateRequest) -> Reply<SaslAuthenticateResponse> {
    let session = cx.session.clone();
    let is_limited = cx.version() >= 1;
    let refused = |code: ErrorCode, reason: String| {
        SaslAuthenticateResponse::default()
            .with_error_code(code.code())
            .with_error_message(Some(StrBytes::from_string(reason)))
    };
    let Some(attempt) = session.login.take() else {
        let reason = "SaslAuthenticate without a SaslHandshake";
        let response = refused(ErrorCode::IllegalSaslState, reason.into());
        if !session.login.is_required() {
            return Reply::Now(response);
        }
        return Reply::alone(async move {
            refuse(&session, "SASL", reason).await;
            response
        });
    };
    Reply::alone(async move {
        match advance(&session, attempt, &request.auth_bytes).await {
            Ok(answer) => SaslAuthenticateResponse::default()
                .with_auth_bytes(answer.message.into())
                .with_session_lifetime_ms(if is_limited { answer.lifetime_ms } else { 0 }),
            Err(reason) => refused(ErrorCode::SaslAuthenticationFailed, reason),
        }
    })
}
