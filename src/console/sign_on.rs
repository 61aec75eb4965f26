//! Single sign-on, for the login page and `klamm login`. These routes need no login.

use std::sync::Arc;

use serde_json::json;

use crate::state::Console;
use klamm_network::security::sasl::sign_on::messages::{Refusal, Step};
use klamm_web::{Error, Request, Response, header, response};

/// Has room for a large refresh token.
const BODY_BYTES: usize = 64 << 10;

/// Does not ask the provider, so that the login page works while it is down.
pub async fn offer(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let session = &request.caller.session;
    let config = session.broker.config();
    let redirect_url = config
        .sign_on(&session.listener)
        .and_then(|it| it.redirect_url);
    Ok(response::json(&json!({ "redirect_url": redirect_url })))
}

pub async fn step(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let length = request.header(header::CONTENT_LENGTH).parse::<usize>();
    if !length.is_ok_and(|it| it <= BODY_BYTES) {
        return Err(Error::new(
            413,
            format!("the body needs a Content-Length of at most {BODY_BYTES}"),
        ));
    }
    // The errors of the parser can quote a secret.
    let step = serde_json::from_slice::<Step>(&request.bytes().await?);
    let step = step.map_err(|_| Error::new(400, "the body is not a step of a sign-on"))?;
    match request.caller.session.sign_on(&step).await {
        Ok(outcome) => Ok(response::json(&outcome)),
        Err(Refusal::Rejected(reason)) => Err(Error::unauthorized(reason)),
        Err(Refusal::Unavailable(reason)) => Err(Error::new(502, reason)),
    }
}
