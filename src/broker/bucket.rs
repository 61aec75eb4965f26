//! What the broker needs of the bucket, besides [reads](klamm_replica::uploaded). The crate that uses the
//! bucket is above it, and attaches itself when the node starts.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout_at};

use crate::Broker;
use klamm_base::ids::TimestampMs;
use klamm_base::{ApiError, ErrorCode};
use klamm_controller::ControllerHandle;
use klamm_protocol::bucket::{DescribeBucketRequest, DescribeBucketResponse};
use klamm_replica::partition::Found;
use klamm_replica::uploaded::UploadedRange;

/// For searches in the bucket, if the request has no timeout.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub enum Search {
    /// The first record with this timestamp or a later one.
    AtOrAfter(TimestampMs),
    /// The first record with the largest timestamp, if that is at least this one.
    Largest(TimestampMs),
}

type SearchUploads = dyn Fn(UploadedRange, Search) -> BoxFuture<'static, Result<Option<Found>, ErrorCode>>
    + Send
    + Sync;
type Describe =
    dyn Fn(DescribeBucketRequest) -> BoxFuture<'static, DescribeBucketResponse> + Send + Sync;
type TakeOver = dyn Fn(ControllerHandle) -> BoxFuture<'static, Result<(), ApiError>> + Send + Sync;

pub struct Bucket {
    pub search: Box<SearchUploads>,
    pub describe: Box<Describe>,
    pub take_over: Box<TakeOver>,
}

impl Broker {
    /// The second half of a search by time. Call it after the local records were searched, so that no record
    /// is missed that leaves the disk meanwhile. A result from the bucket is the earlier one.
    pub async fn search_uploads(
        &self,
        range: UploadedRange,
        search: Search,
        deadline: Instant,
    ) -> Result<Option<Found>, ErrorCode> {
        let bucket = self
            .front
            .bucket
            .get()
            .ok_or(ErrorCode::KafkaStorageError)?;
        let found = timeout_at(deadline, (bucket.search)(range, search)).await;
        found.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }
}
