//! Random requests, with the invariants checked after each of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionReassignmentsRequest, AlterPartitionRequest,
    CreatePartitionsRequest, DeleteTopicsRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
};
use proptest::prelude::*;

use crate::brokers::registration::Origin;
use crate::testing::{World, registration, text, topic};
use crate::*;
use klamm_base::metadata::snapshot::{SnapshotHeader, SnapshotLoader, encode_some, records};
use klamm_base::metadata::testing::replay_all;
use klamm_base::metadata::{ELIGIBLE_LEADER_REPLICAS_VERSION, RecordBatch, unify};

#[derive(Clone, Debug)]
enum Step {
    LeadershipTransfer,
    CreateTopic {
        name: usize,
        partitions: i32,
        factor: i16,
    },
    DeleteTopic {
        name: usize,
    },
    Grow {
        name: usize,
        by: i32,
    },
    Configure {
        name: usize,
        min_isr: i32,
        unclean: bool,
    },
    Restart {
        broker: i32,
        clean: bool,
    },
    Beat {
        broker: i32,
        fence: bool,
        shut_down: bool,
    },
    Silence {
        seconds: u64,
    },
    AlterIsr {
        name: usize,
        members: u8,
    },
    /// Members of a set as in `AlterIsr`; an empty one cancels.
    Reassign {
        name: usize,
        members: u8,
    },
    Elect {
        unclean: bool,
    },
    Elr {
        on: bool,
    },
    Unregister {
        broker: i32,
    },
    ProducerIds {
        broker: i32,
    },
}

const NAMES: [&str; 5] = ["a.b", "a_b", "c", "d-e", "f"];

fn any_step() -> impl Strategy<Value = Step> {
    let name = 0..NAMES.len();
    let broker = 1..5i32;
    prop_oneof![
        4 => (name.clone(), 1..4i32, 1..4i16).prop_map(|(name, partitions, factor)| Step::CreateTopic { name, partitions, factor }),
        1 => name.clone().prop_map(|name| Step::DeleteTopic { name }),
        1 => (name.clone(), 1..3i32).prop_map(|(name, by)| Step::Grow { name, by }),
        2 => (name.clone(), 1..4i32, any::<bool>()).prop_map(|(name, min_isr, unclean)| Step::Configure { name, min_isr, unclean }),
        4 => (broker.clone(), any::<bool>()).prop_map(|(broker, clean)| Step::Restart { broker, clean }),
        6 => (broker.clone(), prop::bool::weighted(0.2), prop::bool::weighted(0.3))
            .prop_map(|(broker, fence, shut_down)| Step::Beat { broker, fence, shut_down }),
        2 => (1..12u64).prop_map(|seconds| Step::Silence { seconds }),
        5 => (name.clone(), any::<u8>()).prop_map(|(name, members)| Step::AlterIsr { name, members }),
        4 => (name.clone(), any::<u8>()).prop_map(|(name, members)| Step::Reassign { name, members }),
        2 => any::<bool>().prop_map(|unclean| Step::Elect { unclean }),
        1 => any::<bool>().prop_map(|on| Step::Elr { on }),
        3 => Just(Step::LeadershipTransfer),
        1 => broker.clone().prop_map(|broker| Step::Unregister { broker }),
        1 => broker.prop_map(|broker| Step::ProducerIds { broker }),
    ]
}

fn run(world: &mut World, step: &Step) {
    match step.clone() {
        Step::CreateTopic {
            name,
            partitions,
            factor,
        } => {
            let topic = topic(NAMES[name])
                .with_num_partitions(partitions)
                .with_replication_factor(factor);
            world.create(topic);
        }
        Step::DeleteTopic { name } => {
            let request =
                DeleteTopicsRequest::default().with_topic_names(vec![text(NAMES[name]).into()]);
            let decision = world
                .controller
                .delete_topics(&world.image, &request, 5, 0)
                .unwrap();
            world.take(decision);
        }
        Step::Grow { name, by } => {
            let count = world
                .image
                .topic(NAMES[name])
                .map_or(0, |t| t.partitions.len()) as i32
                + by;
            let topic = CreatePartitionsTopic::default()
                .with_name(text(NAMES[name]).into())
                .with_count(count)
                .with_assignments(None);
            let decision = world
                .controller
                .create_partitions(
                    &world.image,
                    &CreatePartitionsRequest::default().with_topics(vec![topic]),
                )
                .unwrap();
            world.take(decision);
        }
        Step::Configure {
            name,
            min_isr,
            unclean,
        } => {
            if world.image.topic(NAMES[name]).is_some() {
                set_min_isr(world, NAMES[name], min_isr);
                world.set(
                    ResourceType::Topic,
                    NAMES[name],
                    UNCLEAN_LEADER_ELECTION,
                    &unclean.to_string(),
                );
            }
        }
        Step::Restart { broker, clean } => {
            let previous = world
                .image
                .broker(broker)
                .map_or(-1, |b| b.epoch)
                .wrapping_sub(i64::from(!clean));
            let incarnation = world.image.next_broker_epoch() as u128;
            let request = registration(broker, &world.cluster_id(), incarnation)
                .with_previous_broker_epoch(previous);
            world.register(&request, Origin::SameProcess);
        }
        Step::Beat {
            broker,
            fence,
            shut_down,
        } => {
            if world.image.broker(broker).is_some() {
                world.beat(broker, fence, shut_down);
            }
        }
        Step::Silence { seconds } => {
            world.now = world.now + Duration::from_secs(seconds);
            while world.controller.next_deadline() <= world.now {
                let decision = world.controller.on_time(&world.image, world.now);
                world.take(decision);
            }
        }
        Step::AlterIsr { name, members } => alter_isr(world, NAMES[name], members),
        Step::Reassign { name, members } => reassign(world, NAMES[name], members),
        Step::Elect { unclean } => {
            let request = ElectLeadersRequest::default()
                .with_election_type(i8::from(unclean))
                .with_topic_partitions(None);
            let decision = world
                .controller
                .elect_leaders(&world.image, world.now, &request)
                .unwrap();
            world.take(decision);
        }
        Step::Elr { on } => {
            let update =
                kafka_protocol::messages::update_features_request::FeatureUpdateKey::default()
                    .with_feature(text(ELIGIBLE_LEADER_REPLICAS_VERSION))
                    .with_max_version_level(i16::from(on))
                    .with_upgrade_type(if on { 1 } else { 2 });
            let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
            let decision = world.controller.update_features(&world.image, &request, 1);
            world.take(decision);
        }
        Step::LeadershipTransfer => world.transfer_leadership(),
        Step::Unregister { broker } => {
            let request = UnregisterBrokerRequest::default().with_broker_id(broker.into());
            let decision = world.controller.unregister_broker(&world.image, &request);
            world.take(decision);
        }
        Step::ProducerIds { broker } => {
            let epoch = world.image.broker(broker).map_or(-1, |b| b.epoch);
            let request = AllocateProducerIdsRequest::default()
                .with_broker_id(broker.into())
                .with_broker_epoch(epoch);
            let decision = world
                .controller
                .allocate_producer_ids(&world.image, &request);
            world.take(decision);
        }
    }
}

/// Requests an ISR for partition 0 from its leader. `members` selects from all brokers, so the ISR
/// may be invalid.
fn alter_isr(world: &mut World, name: &str, members: u8) {
    let Some(topic) = world.image.topic(name).cloned() else {
        return;
    };
    let partition = topic.partitions[0].clone();
    let Some(leader) = world.image.broker(partition.leader) else {
        return;
    };
    let isr = (1..5).filter(|id| members & (1 << id) != 0 || *id == partition.leader);
    let isr = isr
        .map(|id| {
            BrokerState::default()
                .with_broker_id(id.into())
                .with_broker_epoch(-1)
        })
        .collect();
    let data = PartitionData::default()
        .with_leader_epoch(partition.leader_epoch)
        .with_partition_epoch(partition.partition_epoch)
        .with_new_isr_with_epochs(isr);
    let request = AlterPartitionRequest::default()
        .with_broker_id(leader.id.into())
        .with_broker_epoch(leader.epoch)
        .with_topics(vec![
            TopicData::default()
                .with_topic_id(topic.id)
                .with_partitions(vec![data]),
        ]);
    let decision = world.controller.alter_partition(&world.image, &request, 3);
    world.take(decision);
}

fn set_min_isr(world: &mut World, name: &str, min_isr: i32) {
    let config = AlterableConfig::default()
        .with_name(text(MIN_INSYNC_REPLICAS))
        .with_value(Some(text(&min_isr.to_string())));
    let resource = AlterConfigsResource::default()
        .with_resource_type(ResourceType::Topic as i8)
        .with_resource_name(text(name))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let decision = world
        .controller
        .incremental_alter_configs(&world.image, &request)
        .unwrap();
    assert_eq!(world.take(decision).responses[0].error_code, 0);
}

/// A member of an ELR must have every committed record, so no leader may commit without it.
fn check_elrs(world: &World) {
    for topic in world.image.topics().iter() {
        let rules = world.controller.topic_rules(&world.image, &topic.name);
        for (index, p) in topic.iter().filter(|(_, p)| !p.elr().is_empty()) {
            let needed = rules.min_insync_replicas.required(p.settled_replicas());
            assert!(
                p.isr.len() < needed,
                "{}-{index} commits records that its ELR does not get: {p:?}",
                topic.name
            );
        }
    }
}

/// Moves partition 0 to the selected brokers, or cancels its reassignment.
fn reassign(world: &mut World, name: &str, members: u8) {
    let target: Vec<_> = (1..5)
        .filter(|id| members & (1 << id) != 0)
        .map(Into::into)
        .collect();
    let partition = ReassignablePartition::default()
        .with_replicas(Some(target).filter(|target| !target.is_empty()));
    let topic = ReassignableTopic::default()
        .with_name(text(name).into())
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let decision = world
        .controller
        .alter_partition_reassignments(&world.image, &request);
    world.take(decision);
}

/// Compares the images before and after a step.
fn check(step: &Step, before: &MetadataImage, after: &MetadataImage, elr_was_never_on: bool) {
    let mut names = BTreeSet::new();
    let mut unified = BTreeSet::new();
    for topic in after.topics().iter() {
        assert_eq!(
            after.topics().id_of(&topic.name),
            Some(topic.id),
            "names and ids are a bijection"
        );
        assert!(
            names.insert(&topic.name) && unified.insert(unify(&topic.name)),
            "no two names collide"
        );
        for (index, p) in topic.iter() {
            assert_eq!(p.broken_invariant(), None);
            let transfers_leadership =
                !p.successors().is_empty() && after.broker(p.leader).is_some_and(|it| !it.fenced);
            assert!(
                p.successors().iter().all(|id| after.is_active(*id)),
                "{}-{index} waits for a successor that does not run",
                topic.name
            );
            assert!(
                p.leader == -1 || after.is_active(p.leader) || transfers_leadership,
                "{}-{index} is led by an unregistered broker",
                topic.name
            );
            assert!(
                p.adding()
                    .iter()
                    .chain(p.removing())
                    .chain(p.elr())
                    .all(|id| p.replicas.contains(id)),
                "{}-{index}: a broker without a replica is listed",
                topic.name
            );
            assert!(
                !p.isr.is_empty() || !elr_was_never_on,
                "without ELR the ISR is never empty"
            );
            let runs = |id: &BrokerId| after.is_active(*id) || *id == p.leader;
            assert!(
                p.isr.len() <= 1 || p.isr.iter().all(runs),
                "a broker that has stopped stays only as the last member of an ISR: {p:?}"
            );
            assert_eq!(
                p.replicas.iter().collect::<BTreeSet<_>>().len(),
                p.replicas.len(),
                "a broker holds at most one replica of a partition"
            );
            let Some(old) = before
                .topic_by_id(topic.id)
                .and_then(|t| t.partition(index))
            else {
                continue;
            };
            assert!(
                p.leader_epoch >= old.leader_epoch && p.partition_epoch >= old.partition_epoch,
                "epochs never decrease"
            );
            assert!(
                p == old || p.partition_epoch > old.partition_epoch,
                "every change raises the partition epoch"
            );
            assert!(
                p.leader == old.leader || p.leader_epoch > old.leader_epoch,
                "a new leader has a new leader epoch"
            );
            // The old leader may report the last missing replica of a reassignment. The reassignment
            // is then complete, and that replica can lead at once.
            let is_reported = |id: &BrokerId| match step {
                Step::AlterIsr { name, members } => {
                    *topic.name == *NAMES[*name] && index == 0 && members & (1 << id) != 0
                }
                _ => false,
            };
            let was_in_sync =
                |id: &BrokerId| old.isr.contains(id) || old.elr().contains(id) || is_reported(id);
            assert!(
                p.leader == -1 || p.leader == old.leader || p.recovering || was_in_sync(&p.leader),
                "a cleanly elected leader was in the ISR or ELR"
            );
        }
    }
    assert_eq!(after.topics().len(), names.len());
    assert_eq!(
        after.topics().partition_count(),
        after
            .topics()
            .iter_with_trash()
            .map(|t| t.partitions.len())
            .sum::<usize>()
    );
    assert!(
        after.next_producer_id() >= before.next_producer_id()
            && after.next_broker_epoch() >= before.next_broker_epoch()
    );
    let mut dirs = BTreeMap::new();
    for broker in after.brokers().values() {
        for dir in &broker.log_dirs {
            assert_eq!(
                dirs.insert(dir, broker.id),
                None,
                "a directory id belongs to one broker"
            );
        }
    }
}

/// Checks that another node would get the same image: from the bytes of the log, and from a
/// snapshot in the middle of it.
fn check_replay(world: &World) {
    let log: Vec<RecordBatch> = world
        .log
        .iter()
        .map(|batch| {
            let mut bytes = Vec::new();
            batch.encode(&mut bytes);
            RecordBatch::decode(&bytes).unwrap()
        })
        .collect();
    assert_eq!(replay_all(MetadataImage::default(), &log), world.image);
    let (head, tail) = log.split_at(log.len() / 2);
    let half = replay_all(MetadataImage::default(), head);
    let mut bytes = Vec::new();
    encode_some(&mut records(&half), usize::MAX, &mut bytes);
    let mut loader = SnapshotLoader::new(SnapshotHeader::of(&half));
    loader.load(&bytes).unwrap();
    assert_eq!(replay_all(loader.finish(), tail), world.image);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(klamm_base::skip::repetitions(256)))]

    #[test]
    fn invariants_hold_after_random_requests(steps in proptest::collection::vec(any_step(), 1..60)) {
        let mut world = World::new(&[1, 2, 3]);
        for step in &steps {
            let before = world.image.clone();
            run(&mut world, step);
            check(step, &before, &world.image, false);
            check_elrs(&world);
        }
        check_replay(&world);
    }

    #[test]
    fn isr_never_becomes_empty_without_elr(steps in proptest::collection::vec(any_step(), 1..60)) {
        let mut world = World::new(&[1, 2, 3]);
        run(&mut world, &Step::Elr { on: false });
        for step in steps.iter().filter(|step| !matches!(step, Step::Elr { .. })) {
            let before = world.image.clone();
            run(&mut world, step);
            check(step, &before, &world.image, true);
        }
        check_replay(&world);
    }
}
