//! What the broker needs of the HTTP interfaces, of links and of the bucket. They are above it, and attach
//! themselves when the node starts.

use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;

use crate::api::session::Session;
use crate::bucket::Bucket;
use crate::links::Links;
use crate::restores::Restores;
use klamm_base::config::TopicConfig;
use klamm_protocol::front::{ForwardHttpRequest, ForwardHttpResponse};
use klamm_protocol::record::validate::{Refusal, Validated};

pub type AnswerForwarded = Box<
    dyn Fn(Arc<Session>, ForwardHttpRequest) -> BoxFuture<'static, ForwardHttpResponse>
        + Send
        + Sync,
>;

type CheckBatch = dyn Fn(&str, &TopicConfig, &Validated) -> Result<(), Refusal> + Send + Sync;
type CatchUp = dyn Fn() -> BoxFuture<'static, Result<(), Refusal>> + Send + Sync;
type HasAny = dyn Fn() -> BoxFuture<'static, Option<bool>> + Send + Sync;

/// The schema registry, for topics that validate the schemas of their records, and for the deletion of its own.
pub struct Schemas {
    /// Checks a batch for a topic against what this node knows now.
    pub check: Box<CheckBatch>,
    /// Waits until this node knows every schema that was registered before.
    pub catch_up: Box<CatchUp>,
    /// Whether the registry's topic has a schema; `None` if it cannot be read now.
    pub has_any: Box<HasAny>,
}

/// The functions must not keep the broker alive.
#[derive(Default)]
pub struct Front {
    pub forwarded: OnceLock<AnswerForwarded>,
    pub schemas: OnceLock<Schemas>,
    pub links: OnceLock<Links>,
    pub bucket: OnceLock<Box<dyn Bucket>>,
    pub restores: OnceLock<Box<dyn Restores>>,
}
