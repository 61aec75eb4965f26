//! FindUnread: the coordinator of groups asks for the ends of logs, and for the first unread records.

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_protocol::doctor::{FindUnreadRequest, FindUnreadResponse};

pub fn handle(cx: &Context, request: FindUnreadRequest) -> Reply<FindUnreadResponse> {
    let broker = cx.broker().clone();
    Reply::later(async move { broker.find_unread(request).await })
}
