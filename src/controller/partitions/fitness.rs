//! Which replicas could not commit as leaders, as each broker has last reported it. Soft state.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::{DIRECTORY_UNASSIGNED, MetadataImage, PartitionRegistration};
use klamm_base::time::Mono;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::replicas::ReportReplicasRequest;

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fitness(Arc<BTreeMap<BrokerId, Reported>>);

#[derive(Clone, Debug)]
struct Reported {
    broker_epoch: i64,
    sequence: i64,
    full_directories: Vec<Uuid>,
    failing: HashSet<(TopicId, i32)>,
    unreached: Vec<BrokerId>,
    declines_leads: bool,
    /// When a report last had fewer faults than the one before it.
    recovered_at: Option<Mono>,
}

impl Reported {
    fn faults(&self) -> usize {
        self.full_directories.len() + self.failing.len() + self.unreached.len()
    }
}

impl Fitness {
    /// Stores a report of the broker's current epoch. Returns false if a newer one has overtaken it.
    pub(super) fn accept(&mut self, report: &ReportReplicasRequest, now: Mono) -> bool {
        let id = report.broker_id.0;
        let mut new = Reported {
            broker_epoch: report.broker_epoch,
            sequence: report.sequence,
            full_directories: report.full_directories.clone(),
            failing: named(&report.failing),
            unreached: report.unreached.clone(),
            declines_leads: report.declines_leads,
            recovered_at: None,
        };
        if let Some(old) = self
            .0
            .get(&id)
            .filter(|it| it.broker_epoch == new.broker_epoch)
        {
            if new.sequence < old.sequence {
                return false;
            }
            let has_recovered = new.faults() < old.faults();
            new.recovered_at = has_recovered.then_some(now).or(old.recovered_at);
        }
        Arc::make_mut(&mut self.0).insert(id, new);
        true
    }

    fn of(&self, draft: &MetadataImage, id: BrokerId) -> Option<&Reported> {
        let reported = self.0.get(&id)?;
        (draft.broker(id)?.epoch == reported.broker_epoch).then_some(reported)
    }

    pub(crate) fn has_full_directory(&self, draft: &MetadataImage, id: BrokerId) -> bool {
        self.of(draft, id)
            .is_some_and(|it| !it.full_directories.is_empty())
    }

    /// Whether the replica of this broker is in a full directory.
    pub(crate) fn is_full(
        &self,
        draft: &MetadataImage,
        partition: &PartitionRegistration,
        id: BrokerId,
    ) -> bool {
        let Some((reported, broker)) = self.of(draft, id).zip(draft.broker(id)) else {
            return false;
        };
        let full = &reported.full_directories;
        !full.is_empty()
            && match partition.directory_of(id) {
                // The broker may have found no room for the log.
                Some(DIRECTORY_UNASSIGNED) => broker.log_dirs.iter().all(|it| full.contains(it)),
                directory => directory.is_some_and(|it| full.contains(&it)),
            }
    }

    pub(super) fn is_failing(
        &self,
        draft: &MetadataImage,
        partition: (TopicId, i32),
        id: BrokerId,
    ) -> bool {
        self.of(draft, id)
            .is_some_and(|it| it.failing.contains(&partition))
    }

    /// Whether the broker declines leads, or its records would reach too few of the other replicas.
    pub(super) fn cannot_replicate(
        &self,
        draft: &MetadataImage,
        partition: &PartitionRegistration,
        min_isr: usize,
        id: BrokerId,
    ) -> bool {
        self.of(draft, id).is_some_and(|reported| {
            let active = partition.replicas.iter().filter(|it| draft.is_active(**it));
            let unreached = active
                .clone()
                .filter(|it| reported.unreached.contains(it))
                .count();
            reported.declines_leads
                || (unreached > 0 && active.count() - unreached < min_isr.max(2))
        })
    }

    pub(super) fn has_recovered_within(&self, id: BrokerId, time: Duration, now: Mono) -> bool {
        let recovered_at = self.0.get(&id).and_then(|it| it.recovered_at);
        recovered_at.is_some_and(|at| now.since(at) < time)
    }
}

pub(super) fn named(topics: &[ByTopic<i32>]) -> HashSet<(TopicId, i32)> {
    ByTopic::each(topics).map(|(id, n)| (id, *n)).collect()
}
