//! SaslHandshake v0–1: names the mechanism with which the client authenticates itself.
//!
//! - v1: the messages of the mechanism follow in SaslAuthenticate requests (KIP-152)

use std::time::Instant;

use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::authentication::{enabled, mechanisms, refuse};
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::doctor::causes::access::{NO_SASL, needless_login};
use klamm_base::ErrorCode;

pub fn handle(cx: &Context, request: SaslHandshakeRequest) -> Reply<SaslHandshakeResponse> {
    let (session, now) = (cx.session, Instant::now());
    let refused = |code: ErrorCode| SaslHandshakeResponse::default().with_error_code(code.code());
    if !session.login.may_begin(now) {
        let response = refused(ErrorCode::IllegalSaslState);
        let protocol = session.security_protocol();
        if !protocol.has_sasl() {
            session.audit_failed_login("SASL", None, NO_SASL);
            session.report(needless_login(protocol));
        }
        if !session.login.is_required() {
            return Reply::Now(response);
        }
        let session = session.clone();
        return Reply::alone(async move {
            refuse(&session, "SASL", "SaslHandshake during an authentication").await;
            response
        });
    }
    let names = mechanisms(session).into_iter().map(StrBytes::from_string);
    let names = names.collect();
    match enabled(session, &request.mechanism) {
        Some(mechanism) => {
            session.login.begin(mechanism, cx.version() == 0, now);
            Reply::Now(SaslHandshakeResponse::default().with_mechanisms(names))
        }
        None => {
            let session = session.clone();
            Reply::alone(async move {
                refuse(
                    &session,
                    "SASL",
                    "the client requested a SASL mechanism that is not in sasl.enabled.mechanisms",
                )
                .await;
                refused(ErrorCode::UnsupportedSaslMechanism).with_mechanisms(names)
            })
        }
    }
}
