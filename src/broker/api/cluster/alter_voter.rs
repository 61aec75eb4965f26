//! AlterVoter v0: `klamm cluster voters` decides whether a node votes.

use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_protocol::voters::{AlterVoterRequest, AlterVoterResponse};

pub fn handle(cx: &Context, request: AlterVoterRequest) -> Reply<AlterVoterResponse> {
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        |controller| async move { controller.alter_voter(request).await },
        |decided| {
            decided.unwrap_or_else(|error| AlterVoterResponse {
                error_code: error.code.code(),
                error_message: error.text(),
                ..AlterVoterResponse::default()
            })
        },
    )
}
