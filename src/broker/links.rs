//! What the broker needs of links. They are above it, and attach themselves when the node starts.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use klamm_base::ids::{Offset, TimestampMs};
use klamm_controller::ControllerHandle;
use klamm_protocol::links::{
    AlterLinksRequest, AlterLinksResponse, DescribeLinksRequest, DescribeLinksResponse,
};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::validate::Refusal;
use klamm_replica::partition::Partition;

type AlterLinks = dyn Fn(ControllerHandle, AlterLinksRequest) -> BoxFuture<'static, AlterLinksResponse>
    + Send
    + Sync;
type Claimant = dyn Fn(&str) -> Option<Arc<str>> + Send + Sync;
type DescribeLinks =
    dyn Fn(DescribeLinksRequest) -> BoxFuture<'static, DescribeLinksResponse> + Send + Sync;

pub struct Links {
    pub alter: Box<AlterLinks>,
    pub describe: Box<DescribeLinks>,
    /// The link that would copy a topic of this name. No client creates such a topic by using it, or its
    /// records would be split between two clusters.
    pub claimant: Box<Claimant>,
    /// Opens the queue of one client connection. Its requests reach the sources in their order.
    pub open_forwarding: Box<dyn Fn() -> mpsc::Sender<Forward> + Send + Sync>,
    /// The bytes of requests that may still wait for a promotion or a paused link.
    pub held_bytes: Semaphore,
    pub stop: CancellationToken,
}

/// The batches of one produce request that go to the sources of their links.
pub struct Forward {
    pub batches: Vec<ForwardedBatch>,
    /// Nothing is sent after it. It leaves time for the acknowledgement.
    pub deadline: Instant,
    /// Whether the producer waits for a response, and sends again without one.
    pub is_awaited: bool,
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
