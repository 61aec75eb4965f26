//! Updates the leaders and ISRs of partitions when brokers start, stop or fail
//! (`ReplicationControlManager.generateLeaderAndIsrUpdates`).
//!
//! Finds the partitions by scanning the image. An index from brokers to partitions would have to be
//! updated with every change, and would save only about a millisecond per 10,000 partitions in rare
//! events.

use std::borrow::Cow;

use uuid::Uuid;

use super::fitness::Fitness;
use super::partition_change::{Election, LeaderState, PartitionChangeBuilder};
use crate::Controller;
use crate::brokers::restarts::Restarts;
use klamm_base::config::replicas::MinIsr;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{
    BrokerRegistration, DIRECTORY_UNASSIGNED, ELIGIBLE_LEADER_REPLICAS_VERSION, MetadataImage,
    MetadataRecord, PartitionRegistration, Replicas, TopicImage,
};

/// The brokers that change, and how. Their new state counts, not the one in the image.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Move {
    /// Leaves every ISR and leads no partition.
    pub remove: Option<BrokerId>,
    /// Begins a controlled shutdown. Like `remove`, but it keeps its leads until it has handed them over.
    pub stop: Option<BrokerId>,
    /// May lead, although the image still has it as fenced.
    pub add: Option<BrokerId>,
    /// Leaves every ISR and ELR: after an unclean shutdown, it may have lost unflushed records.
    pub unclean: Option<BrokerId>,
}

/// The settings that apply to changes of one topic's partitions.
pub(crate) struct TopicScope<'a> {
    pub draft: &'a MetadataImage,
    pub topic: &'a TopicImage,
    min_isr: MinIsr,
    unclean_leader_election: bool,
    elr_enabled: bool,
    has_follower_reads: bool,
    fitness: Fitness,
    restarts: Restarts,
}

impl<'a> TopicScope<'a> {
    pub fn is_unclean_allowed(&self) -> bool {
        self.unclean_leader_election
    }

    /// The replicas that the leader needs in the ISR to commit records.
    pub fn min_isr(&self, partition: &PartitionRegistration) -> usize {
        self.min_isr.required(partition.settled_replicas())
    }

    /// Whether the broker is active, and the directory of its replica online.
    pub fn is_usable(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        self.draft.is_active(id) && self.has_online_dir(partition, id)
    }

    /// False if the broker has reported that its replica takes no records.
    pub fn can_append(&self, index: i32, partition: &PartitionRegistration, id: BrokerId) -> bool {
        !self.fitness.is_full(self.draft, partition, id)
            && !self
                .fitness
                .is_failing(self.draft, (self.topic.id, index), id)
    }

    /// False if the broker has reported a reason why it could not commit as the leader.
    pub fn is_fit(&self, index: i32, partition: &PartitionRegistration, id: BrokerId) -> bool {
        let min_isr = self.min_isr(partition);
        self.can_append(index, partition, id)
            && !self
                .fitness
                .cannot_replicate(self.draft, partition, min_isr, id)
    }

    /// The replicas that may have records with `acks=1` that the one on broker `id` lacks, if it waits for them.
    pub fn awaited_by(
        &self,
        index: i32,
        partition: &PartitionRegistration,
        id: BrokerId,
    ) -> Replicas {
        if self.unclean_leader_election {
            return Replicas::new();
        }
        let mut awaited = self
            .restarts
            .awaited_by(id, (self.topic.id, index), partition);
        awaited.retain(|other| self.draft.broker(*other).is_some());
        awaited
    }

    pub fn leader_state(&self, partition: &PartitionRegistration) -> LeaderState {
        if has_bug(Bug::EarlyLeadershipTransfer) {
            return LeaderState::Replaceable;
        }
        match self.draft.broker(partition.leader) {
            Some(broker) if !broker.fenced && self.has_online_dir(partition, broker.id) => {
                if broker.in_controlled_shutdown {
                    LeaderState::Stopping
                } else {
                    LeaderState::Running
                }
            }
            _ => LeaderState::Replaceable,
        }
    }

    /// The election for changes that keep the leader if possible.
    pub fn election(&self) -> Election {
        match self.unclean_leader_election {
            true => Election::Unclean,
            false => Election::Online,
        }
    }

    /// Builds the change of one partition. `active` returns whether a broker may lead, judged by
    /// its registration only.
    pub fn change(
        &self,
        index: i32,
        partition: &PartitionRegistration,
        active: impl Fn(BrokerId) -> bool,
        shape: impl FnOnce(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_>,
    ) -> Option<MetadataRecord> {
        let acceptable = |id: BrokerId| active(id) && self.has_online_dir(partition, id);
        let default_dir = |id: BrokerId| default_dir(self.draft, id);
        let builder = PartitionChangeBuilder::new(
            partition,
            self.topic.id,
            index,
            &acceptable,
            &default_dir,
            self.min_isr,
            self.elr_enabled,
        );
        let mut avoided = Cow::Borrowed(&self.draft.balance().state().drained);
        // The leads of a drained broker must not pass to replicas that cannot commit.
        for id in &partition.replicas {
            if !avoided.is_empty() && !self.is_fit(index, partition, *id) {
                avoided.to_mut().insert(*id);
            }
        }
        let builder = builder.drained(&avoided);
        let eligible = partition.elr().iter().copied();
        let waiting = eligible.filter(|id| !self.awaited_by(index, partition, *id).is_empty());
        let builder = builder.uncompared(waiting.collect());
        let builder = builder.leader_state(self.leader_state(partition));
        let builder = builder.follower_reads(self.has_follower_reads);
        shape(builder)
            .build()
            .map(|change| MetadataRecord::PartitionChange(Box::new(change)))
    }

    pub fn has_online_dir(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        match (self.draft.broker(id), partition.directory_of(id)) {
            (Some(broker), Some(directory)) => broker.has_online_dir(directory),
            _ => false,
        }
    }
}

/// The directory id for a new replica on this broker.
pub(crate) fn default_dir(draft: &MetadataImage, id: BrokerId) -> Uuid {
    draft
        .broker(id)
        .map_or(DIRECTORY_UNASSIGNED, |broker| broker.default_dir())
}

impl Controller {
    pub(crate) fn scope<'a>(
        &self,
        draft: &'a MetadataImage,
        topic: &'a TopicImage,
    ) -> TopicScope<'a> {
        let rules = self.topic_rules(draft, &topic.name);
        TopicScope {
            draft,
            topic,
            min_isr: rules.min_insync_replicas,
            unclean_leader_election: rules.unclean_leader_election,
            elr_enabled: draft.feature_level(ELIGIBLE_LEADER_REPLICAS_VERSION) > 0,
            has_follower_reads: self.config.replication.replica_selector.is_some(),
            fitness: self.fitness.clone(),
            restarts: self.restarts.clone(),
        }
    }

    /// Appends the changes of all partitions for which `concerns` returns true.
    pub(crate) fn leader_and_isr_updates(
        &self,
        draft: &MetadataImage,
        moved: Move,
        concerns: impl Fn(&PartitionRegistration) -> bool,
        records: &mut Vec<MetadataRecord>,
    ) {
        let Move {
            remove,
            stop,
            add,
            unclean,
        } = moved;
        let leaves = |id: BrokerId| [remove, stop, unclean].contains(&Some(id));
        let active = |id: BrokerId| !leaves(id) && (Some(id) == add || draft.is_active(id));
        for topic in draft.topics().iter_by_id() {
            let mut scope = None;
            for (index, partition) in topic.iter().filter(|(_, p)| concerns(p)) {
                let scope = scope.get_or_insert_with(|| self.scope(draft, topic));
                let election = scope.election();
                let transfers_leadership = stop == Some(partition.leader)
                    && scope.leader_state(partition) != LeaderState::Replaceable;
                let mut isr = partition.isr.clone();
                isr.retain(|id| !leaves(*id) || (transfers_leadership && *id == partition.leader));
                records.extend(scope.change(index, partition, active, |b| {
                    let b = if transfers_leadership {
                        b.leader_state(LeaderState::Stopping)
                    } else {
                        b
                    };
                    b.election(election).unclean_shutdown(unclean).isr(isr)
                }));
            }
        }
    }

    /// Fences a broker that lost contact. It leaves the ISRs first.
    pub(crate) fn fence(
        &self,
        draft: &MetadataImage,
        id: BrokerId,
        records: &mut Vec<MetadataRecord>,
    ) {
        let Some(broker) = draft.broker(id) else {
            return;
        };
        self.leave_isrs(draft, id, records);
        records.push(flags(broker, Some(true), None));
    }

    /// Unfences a broker, then elects it for partitions without a leader if it may lead them.
    ///
    /// If the broker was fenced during a controlled shutdown, this also ends the shutdown. Kafka
    /// has no record for that and lets the broker lead with the shutdown flag set.
    pub(crate) fn unfence(
        &self,
        draft: &MetadataImage,
        broker: &BrokerRegistration,
        records: &mut Vec<MetadataRecord>,
    ) {
        records.push(flags(
            broker,
            Some(false),
            broker.in_controlled_shutdown.then_some(false),
        ));
        let moved = Move {
            add: Some(broker.id),
            ..Default::default()
        };
        self.leader_and_isr_updates(draft, moved, |p| !p.has_leader(), records);
    }

    /// Starts a controlled shutdown: the broker stops following, and is asked to hand over its leads.
    pub(crate) fn begin_controlled_shutdown(
        &self,
        draft: &MetadataImage,
        broker: &BrokerRegistration,
        records: &mut Vec<MetadataRecord>,
    ) {
        if !broker.in_controlled_shutdown {
            records.push(flags(broker, None, Some(true)));
        }
        let moved = Move {
            stop: Some(broker.id),
            ..Default::default()
        };
        self.leader_and_isr_updates(draft, moved, |p| relies_on(p, broker.id), records);
    }

    /// Removes an ended incarnation of a broker from its partitions. `clean`: it had a clean
    /// shutdown.
    pub(crate) fn end_incarnation(
        &self,
        draft: &MetadataImage,
        id: BrokerId,
        clean: bool,
        records: &mut Vec<MetadataRecord>,
    ) {
        let clean = clean || has_bug(Bug::UncleanReplicaInSync);
        if clean || draft.feature_level(ELIGIBLE_LEADER_REPLICAS_VERSION) == 0 {
            self.leave_isrs(draft, id, records);
        } else {
            let moved = Move {
                unclean: Some(id),
                ..Default::default()
            };
            self.leader_and_isr_updates(
                draft,
                moved,
                |p| p.isr.contains(&id) || p.elr().contains(&id),
                records,
            );
        }
    }

    /// Marks log directories of the broker as offline and removes their replicas from the ISRs.
    pub(crate) fn directories_offline(
        &self,
        draft: &MetadataImage,
        broker: &BrokerRegistration,
        offline: &[Uuid],
        records: &mut Vec<MetadataRecord>,
    ) {
        let (gone, remaining): (Vec<Uuid>, Vec<Uuid>) = broker
            .log_dirs
            .iter()
            .partition(|dir| offline.contains(dir));
        if gone.is_empty() {
            return;
        }
        tracing::warn!(
            broker = broker.id,
            ?gone,
            ?remaining,
            "log directories are offline"
        );
        let moved = Move {
            remove: Some(broker.id),
            ..Default::default()
        };
        self.leader_and_isr_updates(
            draft,
            moved,
            |p| {
                p.isr.contains(&broker.id)
                    && p.directory_of(broker.id)
                        .is_some_and(|dir| gone.contains(&dir))
            },
            records,
        );
        records.push(MetadataRecord::BrokerRegistrationChange {
            broker_id: broker.id,
            broker_epoch: broker.epoch,
            fenced: None,
            in_controlled_shutdown: None,
            log_dirs: Some(remaining),
        });
    }

    fn leave_isrs(&self, draft: &MetadataImage, id: BrokerId, records: &mut Vec<MetadataRecord>) {
        let moved = Move {
            remove: Some(id),
            ..Default::default()
        };
        self.leader_and_isr_updates(draft, moved, |p| relies_on(p, id), records);
    }
}

fn relies_on(partition: &PartitionRegistration, id: BrokerId) -> bool {
    partition.isr.contains(&id) || partition.successors().contains(&id)
}

fn flags(
    broker: &BrokerRegistration,
    fenced: Option<bool>,
    in_controlled_shutdown: Option<bool>,
) -> MetadataRecord {
    MetadataRecord::BrokerRegistrationChange {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        fenced,
        in_controlled_shutdown,
        log_dirs: None,
    }
}
