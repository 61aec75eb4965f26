//! Reaches the replicas on other nodes, and the disk of this one.

use std::time::Duration;

use tracing::debug;

use crate::Broker;
use klamm_base::ids::{BrokerId, Offset};
use klamm_protocol::peer::Purpose;
use klamm_protocol::repair::{ReadReplicaRequest, ReadReplicaResponse, ReplicaOffset};
use klamm_replica::fetcher::PartitionId;
use klamm_replica::partition::Partition;

const TIMEOUT: Duration = Duration::from_secs(10);

/// The response of another node; `None` if there is none.
pub(super) async fn ask(
    broker: &Broker,
    node: BrokerId,
    request: &ReadReplicaRequest,
) -> Option<ReadReplicaResponse> {
    if broker
        .metadata
        .image()
        .broker(node)
        .is_none_or(|it| it.fenced)
    {
        return None;
    }
    let connecting = broker.peers.connection(node, Purpose::Repair);
    let connection = tokio::time::timeout(TIMEOUT, connecting).await.ok()?.ok()?;
    let response = connection.send_within(request, 0, TIMEOUT).await;
    response
        .inspect_err(|error| debug!(node, %error, "cannot ask another replica"))
        .ok()
}

pub(super) fn id_of(partition: &Partition) -> PartitionId {
    (partition.topic_id(), partition.name().partition)
}

pub(super) fn offset_in(partition: &Partition, offset: Offset) -> ReplicaOffset {
    ReplicaOffset {
        topic_id: partition.topic_id(),
        partition: partition.name().partition,
        offset,
    }
}
