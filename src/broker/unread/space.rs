//! Gives up held records when a replica's disk has no spare space for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::warn;

use super::holds::give_up;
use crate::Broker;
use crate::upkeep::periodic::delete_old_segments;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::{blocking, join_all};
use klamm_protocol::fields::ByTopic;
use klamm_protocol::peer::{Purpose, VERSION};
use klamm_protocol::readers::{CheckSpaceRequest, CheckSpaceResponse, Shortage};
use klamm_replica::fetcher::PartitionId;

/// A replica that does not answer takes no records either.
const TIMEOUT: Duration = Duration::from_secs(5);
const REPLICATION: Duration = Duration::from_millis(200);

impl Broker {
    /// Sends nothing unless this broker holds expired records.
    pub async fn make_room_for_replicas(self: &Arc<Self>) {
        let image = self.metadata.image().clone();
        let mut by_node = BTreeMap::<BrokerId, Vec<PartitionId>>::new();
        for id in self.holds.all.lock().keys() {
            let partition = image.topic_by_id(id.0).and_then(|it| it.partition(id.1));
            let led = partition.filter(|it| it.leader == self.id);
            for replica in led.iter().flat_map(|it| it.replicas.iter()) {
                by_node.entry(*replica).or_default().push(*id);
            }
        }
        let shortages = self.ask_for_shortages(&by_node).await;
        let clearances = {
            let mut holds = self.holds.all.lock();
            let changed = give_up(&mut holds, &shortages).into_iter();
            let clearances = Vec::from_iter(changed.map(|id| (id, holds[&id].clearance())));
            holds.retain(|_, hold| hold.keeps_records());
            clearances
        };
        if clearances.is_empty() {
            return;
        }
        warn!(
            partitions = clearances.len(),
            "deleting expired records that groups have not read, because a disk has less free space than log.retention.unread.min.free.percent"
        );
        let broker = self.clone();
        blocking(move || broker.clear(clearances.into_iter())).await;
        // The question makes the followers delete at once, as soon as they know the new log start offsets.
        sleep(REPLICATION).await;
        self.ask_for_shortages(&by_node).await;
    }

    /// The missing bytes of each disk that has too few, with its partitions.
    async fn ask_for_shortages(
        self: &Arc<Self>,
        by_node: &BTreeMap<BrokerId, Vec<PartitionId>>,
    ) -> Vec<(u64, Vec<PartitionId>)> {
        let asking = by_node.iter().map(|(node, partitions)| {
            let topics = ByTopic::group(partitions.iter().copied());
            timeout(
                TIMEOUT,
                self.ask_for_space(*node, CheckSpaceRequest { topics }),
            )
        });
        let responses = join_all(asking).await.into_iter().flatten().flatten();
        let shortages = responses.flat_map(|it| it.shortages).map(|it| {
            let partitions = ByTopic::each(&it.topics).map(|(topic, number)| (topic, *number));
            (it.missing_bytes.max(0) as u64, partitions.collect())
        });
        shortages.collect()
    }

    async fn ask_for_space(
        self: &Arc<Self>,
        node: BrokerId,
        request: CheckSpaceRequest,
    ) -> Option<CheckSpaceResponse> {
        if node == self.id {
            return Some(self.own_shortages(request).await);
        }
        let connection = self.peers.connection(node, Purpose::Lag).await.ok()?;
        connection.send_version(&request, VERSION).await.ok()
    }

    pub(crate) async fn own_shortages(
        self: &Arc<Self>,
        request: CheckSpaceRequest,
    ) -> CheckSpaceResponse {
        let broker = self.clone();
        let shortages = blocking(move || {
            if broker.shortages(&request).is_empty() {
                return Vec::new();
            }
            // A follower may still have the segments that its leader has given up.
            delete_old_segments(&broker);
            broker.shortages(&request)
        });
        let shortages = shortages.await;
        CheckSpaceResponse { shortages }
    }

    /// Blocks on the disks.
    fn shortages(&self, request: &CheckSpaceRequest) -> Vec<Shortage> {
        let logs = &self.replicas.logs;
        let percent = self.config().log_upkeep.unread_min_free_percent as u64;
        let online = logs.directories().filter(|it| it.offline().is_none());
        let shortages = online.filter_map(|directory| {
            let asked = ByTopic::each(&request.topics).map(|(topic, number)| (topic, *number));
            let is_here = |id: &PartitionId| self.hosted(*id).is_some_and(|it| it.is_in(directory));
            let topics = ByTopic::group(asked.filter(is_here));
            // The trash goes first.
            let is_short = !topics.is_empty() && !self.can_empty_trash_in(directory);
            let missing = is_short.then(|| logs.missing_space(directory, percent));
            Some(Shortage {
                missing_bytes: missing.filter(|bytes| *bytes > 0)? as i64,
                topics,
            })
        });
        shortages.collect()
    }
}
