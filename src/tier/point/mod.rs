//! Restore points: one moment of the whole cluster (decision 0061).
//!
//! The controller's node [takes](taking) them, and every node [cuts](cutting) the partitions that it leads:
//!
//! ```text
//! hold commits → cut the groups → cut the records → release → upload up to the cut → write the restore point
//! ```
//!
//! Invariants:
//! - a committed transaction has its marker below the cut in all its partitions, or in none
//! - the groups are cut before the records, so none is ahead of its input or its output
//! - a restore point is written after all objects that it names

mod assembly;
mod cutting;
mod requests;
mod scan;
mod taking;
#[cfg(test)]
mod tests;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use crate::Tier;
use crate::locks::{CUT, Ranked};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;
use klamm_base::tasks::join_all;
use klamm_protocol::backup::{BackupStepRequest, BackupStepResponse, Step};
use klamm_protocol::peer::Purpose;

const STEP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Points {
    /// On every node.
    cutting: Ranked<cutting::Cutting, CUT>,
    announced: Ranked<verdict::Announced>,
    has_new_oldest: Notify,
    /// On the controller's node.
    keeper: Ranked<taking::Keeper>,
    requests: Ranked<requests::Requests>,
    has_request: Notify,
}

fn request(step: Step, id: i64) -> BackupStepRequest {
    BackupStepRequest {
        step: step as i8,
        id,
        ..BackupStepRequest::default()
    }
}

/// The nodes that may lead partitions, or report the age of the backup.
fn nodes_of(image: &MetadataImage, own: BrokerId) -> Vec<BrokerId> {
    let nodes = image.brokers().values();
    let nodes = nodes.filter(|it| it.id == own || !it.fenced);
    nodes.map(|it| it.id).collect()
}

impl Tier {
    /// `None` if the node does not answer in time, or refuses.
    async fn ask_step(
        self: &Arc<Self>,
        node: BrokerId,
        request: BackupStepRequest,
        limit: Duration,
    ) -> Option<BackupStepResponse> {
        let asking = async {
            if node == self.broker.id {
                return Some(self.step(request).await);
            }
            let connection = self.broker.peers.connection(node, Purpose::Backup).await;
            connection.ok()?.send_version(&request, 0).await.ok()
        };
        let response = timeout(limit, asking).await.ok().flatten();
        response.filter(|response| response.error_code == 0)
    }

    /// The responses of the nodes that have answered.
    async fn ask_all(
        self: &Arc<Self>,
        nodes: &[BrokerId],
        request: &BackupStepRequest,
        limit: Duration,
    ) -> Vec<(BrokerId, BackupStepResponse)> {
        let answers = nodes.iter().map(|node| async move {
            Some((*node, self.ask_step(*node, request.clone(), limit).await?))
        });
        join_all(answers).await.into_iter().flatten().collect()
    }
}
