//! What the broker needs of the HTTP interfaces and of links. They are above it, and attach themselves when
//! the node starts.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::api::session::Session;
use klamm_base::config::TopicConfig;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_controller::ControllerHandle;
use klamm_protocol::front::{ForwardHttpRequest, ForwardHttpResponse};
use klamm_protocol::links::{
    AlterLinksRequest, AlterLinksResponse, DescribeLinksRequest, DescribeLinksResponse,
};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::validate::{Refusal, Validated};
use klamm_replica::partition::Partition;

pub type AnswerForwarded = Box<
    dyn Fn(Arc<Session>, ForwardHttpRequest) -> BoxFuture<'static, ForwardHttpResponse>
        + Send
        + Sync,
>;

type CheckBatch = dyn Fn(&str, &TopicConfig, &Validated) -> Result<(), Refusal> + Send + Sync;
type CatchUp = dyn Fn() -> BoxFuture<'static, Result<(), Refusal>> + Send + Sync;

/// The schema registry, for topics that validate the schemas of their records.
pub struct Schemas {
    /// Checks a batch for a topic against what this node knows now.
    pub check: Box<CheckBatch>,
    /// Waits until this node knows every schema that was registered before.
    pub catch_up: Box<CatchUp>,
}

type AlterLinks = dyn Fn(ControllerHandle, AlterLinksRequest) -> BoxFuture<'static, AlterLinksResponse>
    + Send
    + Sync;
type DescribeLinks =
    dyn Fn(DescribeLinksRequest) -> BoxFuture<'static, DescribeLinksResponse> + Send + Sync;

pub struct Links {
    pub alter: Box<AlterLinks>,
    pub describe: Box<DescribeLinks>,
    /// Opens the queue of one client connection. Its requests reach the sources in their order.
    pub open_forwarding: Box<dyn Fn() -> mpsc::Sender<Forward> + Send + Sync>,
}

/// The batches of one produce request that go to the sources of their links.
pub struct Forward {
    pub batches: Vec<ForwardedBatch>,
    pub deadline: Instant,
    /// One result for each batch.
    pub reply: oneshot::Sender<Vec<Result<StoredAtSource, Refusal>>>,
}

#[derive(Clone)]
pub struct ForwardedBatch {
    pub link: Arc<str>,
    pub partition: Arc<Partition>,
    pub header: BatchHeader,
    pub records: Bytes,
}

#[derive(Clone, Copy)]
pub struct StoredAtSource {
    pub first_offset: Offset,
    pub log_append_time: TimestampMs,
}

/// The functions must not keep the broker alive.
#[derive(Default)]
pub struct Front {
    pub forwarded: OnceLock<AnswerForwarded>,
    pub schemas: OnceLock<Schemas>,
    pub links: OnceLock<Links>,
}
