//! Which replica an election would choose, and what it would lose. Pure.

use std::collections::BTreeMap;

use serde::Serialize;

use klamm_base::ids::{BrokerId, LeaderEpoch, Offset};
use klamm_base::metadata::LogEnd;
use klamm_client::metadata::Partition;
use klamm_client::problem::Problem;
use klamm_protocol::node_state::DescribedLog;

/// The logs of one partition on the nodes that run. `None` if a node does not describe its log.
pub type Logs<'a> = BTreeMap<BrokerId, Option<&'a DescribedLog>>;

#[derive(Debug, Serialize)]
pub struct Election {
    pub topic: String,
    pub partition: i32,
    /// The leader before the election.
    pub leader: Option<BrokerId>,
    /// The replica that would be elected; null if none can be, or if the cluster does not tell.
    pub candidate: Option<BrokerId>,
    pub replicas: Vec<Replica>,
    /// Stopped nodes that may have records that the candidate lacks.
    pub loses_records_of: Vec<BrokerId>,
    /// The leader after the election; null if there was none.
    pub elected: Option<BrokerId>,
    pub error: Option<Problem>,
}

#[derive(Debug, Serialize)]
pub struct Replica {
    pub node: BrokerId,
    /// `in sync`, `behind`, `running` (the partition has no leader), `damaged` or `stopped`.
    pub state: &'static str,
    /// Null if unknown, as the offsets are.
    pub last_epoch: Option<LeaderEpoch>,
    pub start_offset: Option<Offset>,
    pub high_watermark: Option<Offset>,
    pub end_offset: Option<Offset>,
}

impl Election {
    /// `None` if the preferred replica leads already.
    pub fn preferred(topic: &str, partition: &Partition, logs: &Logs<'_>) -> Option<Self> {
        let first = *partition.replicas.first()?;
        (partition.leader? != first).then(|| Self {
            candidate: partition.isr.contains(&first).then_some(first),
            ..Self::of(topic, partition, logs)
        })
    }

    /// `None` if the partition has a leader.
    pub fn unclean(topic: &str, partition: &Partition, logs: &Logs<'_>) -> Option<Self> {
        let ends = partition.replicas.iter().filter_map(|id| {
            let log = (*logs.get(id)?)?;
            let end = LogEnd {
                last_epoch: log.last_epoch,
                offset: log.end_offset,
                is_damaged: log.is_damaged,
            };
            Some((*id, end))
        });
        let replicas = partition.replicas.iter().copied();
        let stopped = replicas.filter(|id| !logs.contains_key(id));
        partition.leader.is_none().then(|| Self {
            candidate: LogEnd::best(ends).map(|(id, _)| id),
            loses_records_of: stopped.collect(),
            ..Self::of(topic, partition, logs)
        })
    }

    /// Whether a replica may be elected.
    pub fn is_possible(&self) -> bool {
        match self.leader {
            Some(_) => self.candidate.is_some(),
            None => self.loses_records_of.len() < self.replicas.len(),
        }
    }

    fn of(topic: &str, partition: &Partition, logs: &Logs<'_>) -> Self {
        let replica = |node: &BrokerId| {
            let log = logs.get(node).copied().flatten();
            let state = match partition.leader {
                _ if !logs.contains_key(node) => "stopped",
                Some(_) if partition.isr.contains(node) => "in sync",
                Some(_) => "behind",
                None if log.is_some_and(|log| log.is_damaged) => "damaged",
                None => "running",
            };
            Replica {
                node: *node,
                state,
                last_epoch: log.map(|log| log.last_epoch).filter(|epoch| *epoch >= 0),
                start_offset: log.map(|log| log.start_offset),
                high_watermark: log.map(|log| log.high_watermark),
                end_offset: log.map(|log| log.end_offset),
            }
        };
        Self {
            topic: topic.to_owned(),
            partition: partition.partition,
            leader: partition.leader,
            candidate: None,
            replicas: partition.replicas.iter().map(replica).collect(),
            loses_records_of: Vec::new(),
            elected: None,
            error: None,
        }
    }
}
