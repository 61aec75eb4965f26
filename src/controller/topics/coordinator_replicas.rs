//! Raises the topics of coordinators and of the schema registry to their replication factor, as soon
//! as enough brokers are alive. Pure.
//!
//! The first client creates these topics, often while the cluster has only one broker. All groups
//! and transactions would then end with that broker.
//!
//! Invariants:
//! - one partition is copied at a time, so that clients notice nothing. A copy that cannot make
//!   progress does not hold up the others
//! - a replication factor is only ever raised

use crate::partitions::elr::{clear_elrs, has_isr};
use crate::{Controller, MIN_INSYNC_REPLICAS};
use klamm_base::audit::topic::{AUDIT, is_taken};
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use klamm_base::metadata::{
    ConfigResource, MetadataImage, MetadataRecord, PartitionRegistration, Replicas, ResourceType,
    TopicImage,
};
use klamm_base::planner::{Goal, Node, Partition, plan};

/// A partition that has fewer replicas than its topic should have.
struct Lacking<'a> {
    topic: &'a TopicImage,
    index: i32,
    factor: usize,
    /// All later partitions of the topic have enough replicas.
    is_last: bool,
}

impl Controller {
    /// Whether [`Self::raise_coordinator_topics`] may have something to do. Check this after each
    /// copy, and whenever a broker becomes active.
    pub(crate) fn can_raise_coordinator_topics(&self, draft: &MetadataImage) -> bool {
        self.next_lacking(draft).is_some()
    }

    /// Starts to copy the next partition that has too few replicas.
    pub(crate) fn raise_coordinator_topics(&self, draft: &MetadataImage) -> Vec<MetadataRecord> {
        let Some(lacking) = self.next_lacking(draft) else {
            return Vec::new();
        };
        let Some(mut target) = self.raised_replicas(draft, &lacking) else {
            return Vec::new();
        };
        let Lacking {
            topic,
            index,
            factor,
            is_last,
        } = lacking;
        // The first replica is the preferred leader. Spread the coordinators over the brokers.
        target.rotate_left(index as usize % factor);
        let mut records = match self.start_reassignment(draft, topic, index, &target) {
            Ok(change) => Vec::from_iter(change),
            Err(error) => {
                tracing::warn!(topic = %topic.name, partition = index, %error, "cannot add replicas");
                return Vec::new();
            }
        };
        if is_last {
            tracing::info!(topic = %topic.name, "adding replicas to the last partition; each then has {factor}");
            if let Some(record) = self.min_isr_after_raise(draft, topic) {
                // The ELRs depend on the old value.
                clear_elrs(std::iter::once(topic), has_isr, &mut records);
                records.push(record);
            }
        }
        records
    }

    /// `None` if all partitions have enough replicas, if one is being copied, or if too few brokers
    /// are active.
    fn next_lacking<'a>(&self, draft: &'a MetadataImage) -> Option<Lacking<'a>> {
        let topics = self.raised_topics(draft);
        if topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .any(|partition| is_copied(draft, partition))
        {
            return None;
        }
        let active = draft.staying_brokers().filter(|b| b.is_active()).count();
        topics.into_iter().find_map(|topic| {
            let factor = match &*topic.name {
                TRANSACTION_STATE => self.config.transaction.state_log_replication_factor,
                SHARE_GROUP_STATE => self.config.share.state_topic_replication_factor,
                _ => self.config.group.offsets_topic_replication_factor,
            };
            let factor = usize::try_from(factor).ok().filter(|it| *it <= active)?;
            let mut lacking = topic.iter().filter(|(_, partition)| {
                partition.replicas.len() < factor
                    && partition.has_leader()
                    && !partition.is_reassigning()
            });
            let (index, _) = lacking.next()?;
            Some(Lacking {
                topic,
                index,
                factor,
                is_last: lacking.next().is_none(),
            })
        })
    }

    /// `None` if too few brokers accept replicas. Only the topics of coordinators count as their load.
    fn raised_replicas(&self, draft: &MetadataImage, lacking: &Lacking<'_>) -> Option<Replicas> {
        let nodes = draft.staying_brokers().map(|broker| {
            let is_open = broker.is_active()
                && !draft.is_cordoned(broker.id)
                && !self.fitness.has_full_directory(draft, broker.id);
            Node {
                id: broker.id,
                rack: broker.rack.clone(),
                room: if is_open { u64::MAX } else { 0 },
                directories: 1,
                holds_partitions: true,
            }
        });
        let mut partitions = Vec::new();
        for topic in self.raised_topics(draft) {
            partitions.extend(topic.iter().map(|(index, partition)| Partition {
                replicas: partition.replicas.clone(),
                is_movable: topic.id == lacking.topic.id && index == lacking.index,
                least_replicas: lacking.factor,
                ..Partition::default()
            }));
        }
        let (_, replicas) = plan(&Vec::from_iter(nodes), &partitions, Goal::Required).pop()?;
        (replicas.len() == lacking.factor).then_some(replicas)
    }

    fn raised_topics<'a>(&self, draft: &'a MetadataImage) -> Vec<&'a TopicImage> {
        let http = &self.config.http;
        [CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE]
            .into_iter()
            .chain(http.has_registry.then_some(&*http.registry_topic))
            .chain((!is_taken(draft)).then_some(AUDIT))
            .filter_map(|name| Some(&**draft.topic(name)?))
            .collect()
    }

    /// The `min.insync.replicas` that fits the new number of replicas, if the topic lacks it.
    fn min_isr_after_raise(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
    ) -> Option<MetadataRecord> {
        let configs = draft.configs().get(ResourceType::Topic, &topic.name);
        let current = configs.get(MIN_INSYNC_REPLICAS);
        let wanted = match &*topic.name {
            TRANSACTION_STATE => self.config.transaction.state_log_min_isr.to_string(),
            SHARE_GROUP_STATE => self.config.share.state_topic_min_isr.to_string(),
            _ => return None,
        };
        (current != Some(&wanted)).then(|| MetadataRecord::Config {
            resource: ConfigResource::new(ResourceType::Topic, topic.name.clone()),
            key: MIN_INSYNC_REPLICAS.into(),
            value: Some(wanted.as_str().into()),
        })
    }
}

/// Whether new replicas of a partition are catching up.
fn is_copied(draft: &MetadataImage, partition: &PartitionRegistration) -> bool {
    let adding = partition.adding();
    !adding.is_empty() && partition.has_leader() && adding.iter().all(|id| draft.is_active(*id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;
    use klamm_base::metadata::PartitionChange;

    /// Runs everything that is due. Returns the partitions that are being copied.
    fn copied(world: &mut World) -> Vec<(&'static str, i32)> {
        while world.controller.next_deadline() <= world.now {
            let due = world.controller.on_time(&world.image, world.now);
            world.take(due);
        }
        let mut found = Vec::new();
        for name in [CONSUMER_OFFSETS, TRANSACTION_STATE] {
            let topic = world.image.topic(name);
            let partitions = topic.into_iter().flat_map(|topic| topic.iter());
            found.extend(
                partitions
                    .filter(|(_, partition)| partition.is_reassigning())
                    .map(|(index, _)| (name, index)),
            );
        }
        found
    }

    /// The new replicas of a partition have caught up.
    fn complete(world: &mut World, name: &str, index: i32) {
        let topic = world.image.topic(name).unwrap();
        let partition = topic.partition(index).unwrap();
        let change = PartitionChange {
            topic_id: topic.id,
            partition: index,
            isr: Some(partition.replicas.clone()),
            adding: Some(Default::default()),
            removing: Some(Default::default()),
            ..Default::default()
        };
        let record = MetadataRecord::PartitionChange(Box::new(change));
        world.take(crate::Decision::atomic(vec![record], ()));
    }

    /// Removes all replicas of a partition but the first.
    fn keep_one_replica(world: &mut World, name: &str, index: i32) {
        let topic = world.image.topic(name).unwrap();
        let partition = topic.partition(index).unwrap();
        let change = PartitionChange {
            topic_id: topic.id,
            partition: index,
            isr: Some(partition.replicas[..1].iter().copied().collect()),
            replicas: Some(partition.replicas[..1].iter().copied().collect()),
            directories: Some(partition.directories[..1].iter().copied().collect()),
            ..Default::default()
        };
        let record = MetadataRecord::PartitionChange(Box::new(change));
        world.take(crate::Decision::atomic(vec![record], ()));
    }

    fn min_isr(world: &World, name: &str) -> Option<String> {
        let configs = world.image.configs().get(ResourceType::Topic, name);
        configs.get(MIN_INSYNC_REPLICAS).map(|it| it.to_string())
    }

    #[test]
    fn audit_log_gets_the_replicas_of_nodes_that_its_creator_did_not_know() {
        let mut world = World::new(&[1, 2, 3]);
        copied(&mut world);
        let asked = crate::testing::topic(AUDIT)
            .with_num_partitions(1)
            .with_replication_factor(2)
            .with_unknown_tagged_field(klamm_base::audit::topic::CREATION_TAG, Default::default());
        assert_eq!(world.create(asked).error_code, 0);
        copied(&mut world);
        let log = world.image.topic(AUDIT).unwrap();
        assert_eq!(log.partition(0).unwrap().replicas.len(), 3);
    }

    #[test]
    fn partitions_are_copied_one_after_the_other_when_three_brokers_are_alive() {
        let mut world = World::new(&[1]);
        world.create_on(CONSUMER_OFFSETS, &[&[1], &[1]]);
        world.create_on(TRANSACTION_STATE, &[&[1]]);
        world.create_on("orders", &[&[1]]);
        world.set(
            ResourceType::Topic,
            TRANSACTION_STATE,
            MIN_INSYNC_REPLICAS,
            "1",
        );
        assert_eq!(copied(&mut world), []);
        world.start(2, 1);
        assert_eq!(copied(&mut world), [], "two brokers are not enough");
        world.start(3, 1);
        assert_eq!(copied(&mut world), [(CONSUMER_OFFSETS, 0)]);
        complete(&mut world, CONSUMER_OFFSETS, 0);
        assert_eq!(copied(&mut world), [(CONSUMER_OFFSETS, 1)]);
        let rules = world.controller.topic_rules(&world.image, CONSUMER_OFFSETS);
        assert_eq!(rules.min_insync_replicas.required(3), 2);
        complete(&mut world, CONSUMER_OFFSETS, 1);
        assert_eq!(copied(&mut world), [(TRANSACTION_STATE, 0)]);
        assert_eq!(min_isr(&world, TRANSACTION_STATE).as_deref(), Some("2"));
        complete(&mut world, TRANSACTION_STATE, 0);
        assert_eq!(copied(&mut world), []);

        let offsets = world.image.topic(CONSUMER_OFFSETS).unwrap();
        let preferred: Vec<_> = offsets.partitions.iter().map(|p| p.replicas[0]).collect();
        assert_eq!(preferred[0], 1);
        assert_ne!(preferred[1], 1, "leads are spread");
        assert_eq!(
            world.image.topic("orders").unwrap().partitions[0]
                .replicas
                .len(),
            1
        );
    }

    #[test]
    fn a_copy_to_a_dead_broker_does_not_stop_the_others() {
        let mut world = World::new(&[1, 2, 3, 4]);
        world.create_on(CONSUMER_OFFSETS, &[&[1], &[1]]);
        // The creation of a topic starts nothing.
        assert_eq!(copied(&mut world), []);
        world.start(4, 2);
        assert_eq!(copied(&mut world), [(CONSUMER_OFFSETS, 0)]);
        let added = world.image.topic(CONSUMER_OFFSETS).unwrap().partitions[0].adding()[0];
        world.beat(added, true, false);
        assert_eq!(
            copied(&mut world),
            [(CONSUMER_OFFSETS, 0), (CONSUMER_OFFSETS, 1)]
        );
    }

    #[test]
    fn lower_min_insync_replicas_clears_the_elr() {
        let mut world = World::new(&[1, 2, 3, 4]);
        world.create_on(TRANSACTION_STATE, &[&[1, 2, 3], &[1, 2, 3]]);
        keep_one_replica(&mut world, TRANSACTION_STATE, 1);
        world.set(
            ResourceType::Topic,
            TRANSACTION_STATE,
            MIN_INSYNC_REPLICAS,
            "3",
        );
        world.beat(3, true, false);
        assert_eq!(world.state(TRANSACTION_STATE, 0), "1@0 [1, 2] [3]/[] 1");
        assert_eq!(copied(&mut world), [(TRANSACTION_STATE, 1)]);
        assert_eq!(min_isr(&world, TRANSACTION_STATE).as_deref(), Some("2"));
        assert_eq!(
            world.state(TRANSACTION_STATE, 0),
            "1@0 [1, 2] []/[] 2",
            "broker 3 will lack committed records"
        );
    }

    #[test]
    fn a_configured_replication_factor_is_kept() {
        let mut world = World::with_settings(&[1, 2, 3], "offsets.topic.replication.factor = 1\n");
        world.create_on(CONSUMER_OFFSETS, &[&[1]]);
        world.start(3, 2);
        assert_eq!(copied(&mut world), []);
    }
}
