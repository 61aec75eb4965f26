//! What a broker does for the trash (decision 0082). The metadata says what is in it, so most of the work is elsewhere:
//! the publisher renames logs, coordinators move offsets, and markers follow former names.

mod contents;
pub mod erasure;
mod reading;
mod space;
pub mod upkeep;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::Broker;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::ApiRequest;
use klamm_protocol::peer::{Purpose, VERSION};
use klamm_protocol::trash::{Cause, EmptyTrashRequest};

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(10);

impl Broker {
    /// `log.trash.retention.ms`; 0 while the cluster has nodes of release 0.6.
    pub fn trash_retention_ms(&self) -> i64 {
        let is_known = self.metadata.image().klamm_version() >= KLAMM_VERSION_0_7;
        if is_known {
            self.config().log_upkeep.trash_retention_ms
        } else {
            0
        }
    }

    pub fn has_trash(&self) -> bool {
        self.trash_retention_ms() > 0
    }

    /// Returns when this broker has applied the result.
    pub async fn empty_trash(&self, cause: Cause, what: EmptyTrashRequest) -> Result<(), ApiError> {
        let request = EmptyTrashRequest {
            broker_id: self.id,
            broker_epoch: self.registered_epoch(),
            cause: cause as i8,
            ..what
        };
        let emptying = async {
            self.controller.empty_trash(request).await?;
            self.catch_up().await;
            Ok(())
        };
        let emptied = timeout(CONTROLLER_TIMEOUT, emptying).await;
        emptied.unwrap_or_else(|_| Err(ErrorCode::RequestTimedOut.into()))
    }

    /// Applies all deletions and restores that the controller has decided. Returns false if that does not answer.
    pub(crate) async fn catch_up_with_trash(&self) -> bool {
        let nothing = EmptyTrashRequest::default();
        self.empty_trash(Cause::Empty, nothing).await.is_ok()
    }

    /// `None` if the node does not answer in time.
    async fn ask_about_trash<R: ApiRequest>(
        self: &Arc<Self>,
        node: BrokerId,
        request: &R,
        limit: Duration,
    ) -> Option<R::Response> {
        let asking = async {
            let connection = self.peers.connection(node, Purpose::Repair).await.ok()?;
            connection.send_version(request, VERSION).await.ok()
        };
        timeout(limit, asking).await.ok()?
    }
}
