//! APIs of share groups (KIP-932).

pub mod acknowledge;
pub mod alter_offsets;
pub mod delete_offsets;
pub mod describe;
pub mod describe_offsets;
pub mod fetch;
pub mod heartbeat;
pub mod jobs;
mod limits;
mod response_builder;
pub mod state;

use kafka_protocol::protocol::StrBytes;

use crate::api::feature::require_feature;
use crate::api::session::Session;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::SHARE_VERSION;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_coordinator::group::request::GroupRequest;
use klamm_coordinator::group::share::group::ShareGroup;

/// Checks that share groups are on, and that the client may do this with a group.
fn admit(session: &Session, operation: AclOperation, group: &str) -> Result<(), ApiError> {
    require_feature(&session.broker.metadata.image(), SHARE_VERSION)?;
    Ok(session.check(operation, AclResourceType::Group, group)?)
}

/// A copy of a group that this broker coordinates.
async fn find(
    session: &Session,
    operation: AclOperation,
    id: &StrBytes,
) -> Result<ShareGroup, ApiError> {
    admit(session, operation, id)?;
    session
        .broker
        .groups
        .submit(id, GroupRequest::ShareGroup(id.clone()))
        .await
}

fn code_of<T>(result: &Result<T, ErrorCode>) -> i16 {
    result.as_ref().err().map_or(0, ErrorCode::code)
}
