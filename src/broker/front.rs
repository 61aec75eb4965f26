//! What the broker needs of the HTTP interfaces. They are above it, and attach themselves when the node
//! starts.

use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;

use crate::api::session::Session;
use klamm_protocol::front::{ForwardHttpRequest, ForwardHttpResponse};

pub type AnswerForwarded = Box<
    dyn Fn(Arc<Session>, ForwardHttpRequest) -> BoxFuture<'static, ForwardHttpResponse>
        + Send
        + Sync,
>;

/// The functions must not keep the broker alive.
#[derive(Default)]
pub struct Front {
    pub forwarded: OnceLock<AnswerForwarded>,
}
