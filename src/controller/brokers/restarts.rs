//! Which replicas a node waits for after a clean stop, before it may lead. Soft state.
//!
//! An eligible replica has every committed record, but its leader may have acknowledged more with
//! `acks=1`. The last nodes of a cluster stop without a quorum, so the metadata does not say whether that
//! leader has failed or was only stopped. It therefore gets some time to return.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::{DIRECTORY_LOST, MetadataImage, PartitionRegistration, Replicas};
use klamm_base::time::Mono;

/// A leader that is not back within this many times `broker.session.timeout.ms` has failed.
const SESSIONS: u32 = 20;

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restarts {
    timeout: Duration,
    /// The brokers that have started after a clean stop, and until when they wait.
    waiting: Arc<BTreeMap<BrokerId, Mono>>,
    inherited: Option<Arc<Inherited>>,
}

/// The metadata when this controller became active. Later leaders may never have run: a failover
/// elects brokers that are not fenced yet.
#[derive(Clone, Debug)]
struct Inherited {
    image: MetadataImage,
    /// The brokers whose processes of that time have sent a heartbeat since.
    survivors: BTreeSet<BrokerId>,
    until: Mono,
}

impl Restarts {
    pub fn new(image: &MetadataImage, session_timeout: Duration, now: Mono) -> Self {
        let timeout = session_timeout * SESSIONS;
        let inherited = (image.brokers().len() > 1).then(|| Inherited {
            image: image.clone(),
            survivors: BTreeSet::new(),
            until: now + timeout,
        });
        Self {
            timeout,
            waiting: Arc::default(),
            inherited: inherited.map(Arc::new),
        }
    }

    pub fn started_cleanly(&mut self, id: BrokerId, now: Mono) {
        Arc::make_mut(&mut self.waiting).insert(id, now + self.timeout);
    }

    /// After a failure, records with `acks=1` are not worth a longer outage.
    pub fn crashed(&mut self, id: BrokerId) {
        Arc::make_mut(&mut self.waiting).remove(&id);
    }

    pub fn heard(&mut self, id: BrokerId, epoch: i64) {
        if let Some(inherited) = &mut self.inherited
            && !inherited.survivors.contains(&id)
            && inherited.image.broker(id).is_some_and(|b| b.epoch == epoch)
        {
            Arc::make_mut(inherited).survivors.insert(id);
        }
    }

    /// When [`Self::expire`] has something to do.
    pub fn deadline(&self) -> Option<Mono> {
        let inherited = self.inherited.as_ref().map(|it| it.until);
        self.waiting.values().copied().chain(inherited).min()
    }

    /// Returns whether a wait has ended.
    pub fn expire(&mut self, now: Mono) -> bool {
        let is_due = self.deadline().is_some_and(|at| at <= now);
        if is_due {
            Arc::make_mut(&mut self.waiting).retain(|_, until| now < *until);
            self.inherited.take_if(|it| it.until <= now);
        }
        is_due
    }

    /// The other replicas that may have led after the one on broker `id` had stopped.
    pub fn awaited_by(
        &self,
        id: BrokerId,
        key: (TopicId, i32),
        partition: &PartitionRegistration,
    ) -> Replicas {
        if !self.waiting.contains_key(&id) {
            return Replicas::new();
        }
        let last_leader = self.inherited.as_ref().and_then(|it| it.last_leader(key));
        let may_have_led = |other: &BrokerId| match last_leader {
            Some(leader) => *other == leader,
            None => [&partition.isr, partition.elr(), partition.last_known_elr()]
                .iter()
                .any(|list| list.contains(other)),
        };
        let exists = |other: &BrokerId| partition.directory_of(*other) != Some(DIRECTORY_LOST);
        let others = partition.replicas.iter().copied().filter(|it| *it != id);
        others.filter(may_have_led).filter(exists).collect()
    }
}

impl Inherited {
    /// `None` if the partition had no leader, or if that one has continued.
    fn last_leader(&self, (topic, index): (TopicId, i32)) -> Option<BrokerId> {
        let partition = self.image.topic_by_id(topic)?.partition(index)?;
        let has_ended = partition.has_leader() && !self.survivors.contains(&partition.leader);
        has_ended.then_some(partition.leader)
    }
}
