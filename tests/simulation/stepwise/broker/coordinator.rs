//! The real group coordinator on a partition of the simulated cluster.
//!
//! Each commit of an offset is one record, and each fetch returns the last record. So both responses
//! are checked like the acknowledgements of a producer.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use klamm_base::ErrorCode;
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::time::Clock;
use klamm_coordinator::active::{Active, Place};
use klamm_coordinator::group::request::{GroupRequest, GroupResponse};
use klamm_coordinator::group::shard::GroupShard;
use klamm_coordinator::loader::load;
use klamm_coordinator::partition_log::PartitionLog;
use klamm_replica::partition::Partition;

/// The partition that only the coordinator writes to.
pub const PARTITION: i32 = 1;

pub struct Coordinator {
    pub led_since: LeaderEpoch,
    active: Active<GroupShard, PartitionLog>,
    waiting: Vec<Waiting>,
}

struct Waiting {
    response: oneshot::Receiver<Result<GroupResponse, ErrorCode>>,
    /// The last offset of the log after the request.
    offset: Offset,
    value: u64,
}

impl Coordinator {
    /// `None` unless this broker leads the partition.
    pub fn load(partition: Arc<Partition>) -> Option<Self> {
        let led_since = partition.led_since().ok()?;
        let (log, mut shard) = (
            Arc::new(PartitionLog(partition)),
            GroupShard::new(Arc::default()),
        );
        let loaded = load(
            &*log,
            &mut shard,
            &CancellationToken::new(),
            &Default::default(),
        )
        .ok()??;
        // Nothing expires, so every request must get its response from a commit or an election.
        let place = Place {
            growth: Default::default(),
            log,
            leader_epoch: led_since,
            clock: ClusterClock::new(Clock::manual(0).0),
            write_timeout: Duration::from_secs(5),
            events: Default::default(),
        };
        let mut active = Active::new(place, shard, loaded);
        active.loaded().ok()?;
        Some(Self {
            led_since,
            active,
            waiting: Vec::new(),
        })
    }

    /// Fetches the committed offset, and then commits `value`.
    pub fn fetch_and_commit(&mut self, value: u64) -> Result<(), ErrorCode> {
        if self.active.at().next_offset > 0 {
            let request = OffsetFetchRequestGroup::default().with_topics(None);
            self.ask(
                GroupRequest::OffsetFetch {
                    metadata: Default::default(),
                    request,
                    require_stable: false,
                },
                value,
            )?;
        }
        if self.active.can_append()? {
            let partition =
                OffsetCommitRequestPartition::default().with_committed_offset(value as i64);
            let topic = OffsetCommitRequestTopic::default().with_partitions(vec![partition]);
            let request = OffsetCommitRequest::default().with_topics(vec![topic]);
            self.ask(
                GroupRequest::OffsetCommit {
                    request,
                    version: 8,
                },
                value,
            )?;
        }
        Ok(())
    }

    fn ask(&mut self, request: GroupRequest, value: u64) -> Result<(), ErrorCode> {
        let (reply, response) = oneshot::channel();
        self.active
            .decide(&self.active.at(), request, Some(reply))?;
        self.active.flush()?;
        self.waiting.push(Waiting {
            response,
            offset: self.active.at().next_offset - 1,
            value,
        });
        Ok(())
    }

    pub fn respond(&mut self, acknowledged: &mut Vec<(i32, Offset, u64)>) -> Result<(), ErrorCode> {
        self.active.release()?;
        self.waiting.retain_mut(|waiting| {
            let Ok(response) = waiting.response.try_recv() else {
                return true;
            };
            let value = match response.expect("nothing expires") {
                GroupResponse::OffsetFetch(group) => {
                    group.topics[0].partitions[0].committed_offset as u64
                }
                _ => waiting.value,
            };
            acknowledged.push((PARTITION, waiting.offset, value));
            false
        });
        Ok(())
    }

    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }
}
