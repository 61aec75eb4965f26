//! CopyEvents: another node gives this one its new events, so that they outlive it.

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::events::Event;
use klamm_protocol::events::{CopyEventsRequest, CopyEventsResponse};

pub fn handle(cx: &Context, request: CopyEventsRequest) -> Reply<CopyEventsResponse> {
    for event in request.events.iter().filter_map(|it| Event::from_json(it)) {
        cx.broker().events().keep_copy(event);
    }
    Reply::Now(CopyEventsResponse {})
}
