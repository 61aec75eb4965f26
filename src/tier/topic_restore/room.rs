//! Asks the nodes whether a restore fits on their disks.

use std::time::Duration;

use tokio::time::timeout;

use super::rules::refused;
use crate::Tier;
use crate::restore::check_room;
use klamm_base::ApiError;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::{blocking, join_all};
use klamm_protocol::peer::{Purpose, VERSION};
use klamm_protocol::restores::{DescribeRestoreRequest, DescribeRestoreResponse};

/// A node that takes longer is left out, so that it does not delay the others.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(2);
const MORE_ROOM: &str = "free some space, choose fewer replicas with --replicas, or keep the records in the bucket with --config local.retention.ms=1h";

impl Tier {
    /// `bytes` are those of one replica.
    pub(super) async fn check_room(&self, bytes: u64, replicas: i32) -> Result<(), ApiError> {
        let request = DescribeRestoreRequest {
            is_local: true,
            is_before: true,
            ..DescribeRestoreRequest::default()
        };
        let image = self.broker.metadata.image().clone();
        let nodes = image
            .brokers()
            .values()
            .filter(|it| !it.fenced && it.holds_partitions());
        let answers = join_all(nodes.map(async |node| match node.id == self.broker.id {
            true => Some(self.own_room().await),
            false => self.ask_about_restore(node.id, &request).await,
        }));
        let rooms = answers
            .await
            .into_iter()
            .map(|answer| u64::try_from(answer?.room).ok());
        let rooms = Vec::from_iter(rooms.map(|room| room.unwrap_or(u64::MAX)));
        check_room(bytes, replicas as usize, &rooms, MORE_ROOM)
            .map_err(|error| refused(error.with_advice()))
    }

    pub(super) async fn own_room(&self) -> DescribeRestoreResponse {
        let broker = self.broker.clone();
        let room = blocking(move || broker.replicas.logs.background_room()).await;
        DescribeRestoreResponse {
            room: room.map_or(-1, |room| room as i64),
            ..DescribeRestoreResponse::default()
        }
    }

    pub(super) async fn ask_about_restore(
        &self,
        node: BrokerId,
        request: &DescribeRestoreRequest,
    ) -> Option<DescribeRestoreResponse> {
        let asking = async {
            let connection = self
                .broker
                .peers
                .connection(node, Purpose::Repair)
                .await
                .ok()?;
            connection.send_version(request, VERSION).await.ok()
        };
        let response = timeout(NODE_TIMEOUT, asking).await.ok().flatten();
        response.filter(|response| response.error_code == 0)
    }
}
