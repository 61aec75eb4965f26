//! What the broker needs to restore a topic. The crate that reads the bucket is above it, and attaches itself
//! when the node starts.

use futures_util::future::BoxFuture;

use klamm_base::ApiError;
use klamm_controller::ControllerHandle;
use klamm_protocol::restores::{
    DescribeRestoreRequest, DescribeRestoreResponse, RestoreTopicRequest, RestoreTopicResponse,
};

/// The caller has checked the rights. An implementation must not keep the broker alive.
pub trait Restores: Send + Sync {
    fn begin(
        &self,
        controller: ControllerHandle,
        request: RestoreTopicRequest,
    ) -> BoxFuture<'static, Result<RestoreTopicResponse, ApiError>>;

    fn describe(
        &self,
        request: DescribeRestoreRequest,
    ) -> BoxFuture<'static, Result<DescribeRestoreResponse, ApiError>>;
}
