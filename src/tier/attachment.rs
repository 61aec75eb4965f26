//! Gives the broker below this crate its access to the bucket.

use std::sync::{Arc, Weak};

use tokio::time::Instant;

use crate::Tier;
use crate::restore;
use klamm_base::events::Actor;
use klamm_base::{ApiError, ErrorCode};
use klamm_broker::bucket::{Bucket, Search};

use klamm_broker::trash::erasure::Target;
use klamm_controller::ControllerHandle;
use klamm_coordinator::shards::Later;
use klamm_protocol::backup::{
    BackupStepRequest, BackupStepResponse, ListBackupsResponse, RunBackupRequest, RunBackupResponse,
};
use klamm_protocol::bucket::{DescribeBucketRequest, DescribeBucketResponse};
use klamm_replica::partition::{Found, Partition};
use klamm_replica::uploaded::UploadedRange;

/// The errors of a node that is stopping.
const NOT_LEADER: ErrorCode = ErrorCode::NotLeaderOrFollower;
const STOPPING: ErrorCode = ErrorCode::NotController;

struct Attachment(Weak<Tier>);

impl Tier {
    pub(crate) fn attach(self: &Arc<Self>) {
        let tier = Arc::downgrade(self);
        let _ = self
            .broker
            .front
            .bucket
            .set(Box::new(Attachment(tier.clone())));
        let _ = self
            .broker
            .replicas
            .bucket
            .set(Box::new(move |wanted, signal| {
                tier.upgrade().ok_or(NOT_LEADER)?.read(wanted, signal)
            }));
    }
}

impl Attachment {
    /// `stopping` is the response of a node that stops.
    fn with<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        stopping: T,
        answer: impl FnOnce(Arc<Tier>) -> F,
    ) -> Later<T> {
        match self.0.upgrade() {
            Some(tier) => Box::pin(answer(tier)),
            None => Box::pin(std::future::ready(stopping)),
        }
    }
}

impl Bucket for Attachment {
    fn search(
        &self,
        range: UploadedRange,
        search: Search,
    ) -> Later<Result<Option<Found>, ErrorCode>> {
        self.with(Err(NOT_LEADER), |tier| async move {
            tier.search(range, search).await
        })
    }

    fn describe(&self, request: DescribeBucketRequest) -> Later<DescribeBucketResponse> {
        let stopping = DescribeBucketResponse {
            error_code: STOPPING.code(),
            ..Default::default()
        };
        self.with(stopping, |tier| async move { tier.describe(request).await })
    }

    fn take_over(
        &self,
        controller: ControllerHandle,
        accepts_loss: bool,
    ) -> Later<Result<(), ApiError>> {
        self.with(Err(STOPPING.into()), |tier| async move {
            tier.take_over(&controller, accepts_loss).await
        })
    }

    fn object_with(&self, erased: Target) -> Later<Result<Option<String>, String>> {
        self.with(Err("the node is shutting down".into()), |tier| async move {
            let found = tier.object_with(&erased).await;
            found.map_err(|error| error.to_string())
        })
    }

    fn is_temporary(&self) -> bool {
        self.0.upgrade().is_some_and(|tier| tier.is_temporary)
    }

    fn step(&self, request: BackupStepRequest) -> Later<BackupStepResponse> {
        let stopping = BackupStepResponse {
            error_code: STOPPING.code(),
            ..Default::default()
        };
        self.with(stopping, |tier| tier.step(request))
    }

    fn list(&self) -> Later<ListBackupsResponse> {
        let stopping = ListBackupsResponse {
            error_code: STOPPING.code(),
            ..Default::default()
        };
        self.with(stopping, |tier| async move {
            let image = Arc::clone(&tier.broker.metadata.image());
            let listing = async { restore::list(tier.objects()?.clone(), Some(image)).await };
            listing.await.unwrap_or_else(|error| ListBackupsResponse {
                error_code: ErrorCode::InvalidRequest.code(),
                error_message: error.to_string(),
                ..Default::default()
            })
        })
    }

    fn run(&self, request: RunBackupRequest, actor: Actor) -> Later<RunBackupResponse> {
        let stopping = RunBackupResponse {
            error_code: STOPPING.code(),
            ..Default::default()
        };
        self.with(stopping, |tier| tier.run_backup(request, actor))
    }

    fn before_deletion(
        &self,
        partitions: Vec<Arc<Partition>>,
        deadline: Instant,
    ) -> Option<Later<()>> {
        self.0.upgrade()?.before_deletion(partitions, deadline)
    }
}
