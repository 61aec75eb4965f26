//! What the broker needs of the bucket, besides [reads](klamm_replica::uploaded). The crate that uses the
//! bucket is above it, and attaches itself when the node starts.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::Broker;
use crate::epoch_search::EpochSearch;
use crate::trash::erasure::Target;
use klamm_base::events::Actor;
use klamm_base::ids::TimestampMs;
use klamm_base::{ApiError, ErrorCode};
use klamm_controller::ControllerHandle;
use klamm_coordinator::shards::Later;
use klamm_protocol::backup::{
    BackupStepRequest, BackupStepResponse, ListBackupsResponse, RunBackupRequest, RunBackupResponse,
};
use klamm_protocol::bucket::{DescribeBucketRequest, DescribeBucketResponse};
use klamm_replica::partition::{Found, Partition};
use klamm_replica::uploaded::UploadedRange;

/// For searches in the bucket, if the request has no timeout.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// For each request.
pub(crate) const PARALLEL_SEARCHES: usize = 32;

#[derive(Clone, Copy, Debug)]
pub enum Search {
    /// The first record. No fetch will follow.
    First,
    /// The first record with this timestamp or a later one.
    AtOrAfter(TimestampMs),
    /// The first record with the largest timestamp, if that is at least this one.
    Largest(TimestampMs),
}

/// An implementation must not keep the broker alive.
pub trait Bucket: Send + Sync {
    fn search(
        &self,
        range: UploadedRange,
        search: Search,
    ) -> Later<Result<Option<Found>, ErrorCode>>;

    fn describe(&self, request: DescribeBucketRequest) -> Later<DescribeBucketResponse>;

    fn take_over(
        &self,
        controller: ControllerHandle,
        accepts_loss: bool,
    ) -> Later<Result<(), ApiError>>;

    /// Whether this node is a temporary copy of the bucket's cluster.
    fn is_temporary(&self) -> bool;

    /// Takes effect before it returns, so that steps keep their order.
    fn step(&self, request: BackupStepRequest) -> Later<BackupStepResponse>;

    fn list(&self) -> Later<ListBackupsResponse>;

    /// The name of an object that has erased data, or why the bucket cannot be read.
    fn object_with(&self, erased: Target) -> Later<Result<Option<String>, String>>;

    /// `actor` is for the event of a purge.
    fn run(&self, request: RunBackupRequest, actor: Actor) -> Later<RunBackupResponse>;

    /// Waits, until `deadline` at most, while a restore point needs records of these partitions that are not
    /// uploaded yet. Call it before records are deleted. `None` if there is no reason to wait.
    fn before_deletion(
        &self,
        partitions: Vec<Arc<Partition>>,
        deadline: Instant,
    ) -> Option<Later<()>>;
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
        let found = timeout_at(deadline, bucket.search(range, search)).await;
        found.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }

    /// Completes the search, which keeps its progress after an error. `deadline` is asked for each read.
    pub(crate) async fn search_epoch(
        &self,
        mut range: UploadedRange,
        search: &mut EpochSearch,
        deadline: impl Fn() -> Instant,
    ) -> Result<(), ErrorCode> {
        let start = range.offsets.start;
        while let Some(offsets) = search.question() {
            let deadline = deadline();
            if Instant::now() >= deadline {
                return Err(ErrorCode::RequestTimedOut);
            }
            // Records may have been deleted since the search began.
            range.offsets = offsets.start.max(start)..offsets.end;
            let first = self
                .search_uploads(range.clone(), Search::First, deadline)
                .await?;
            search.answer(first.map(|it| (it.leader_epoch, it.offset)));
        }
        Ok(())
    }
}
