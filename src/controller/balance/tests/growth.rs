//! Topics get more replicas when the cluster grows (decision 0006).

use std::collections::HashMap;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest};

use super::{TWO_AT_A_TIME, applied};
use crate::balance::{Growth, describe};
use crate::balance_notes::goal_record;
use crate::cluster::own_level::level_record;
use crate::testing::{World, text, topic};
use crate::{Decision, MAX_RECORDS_PER_USER_OP, MIN_INSYNC_REPLICAS};
use klamm_base::audit::topic::{AUDIT, CREATION_TAG};
use klamm_base::config::balance::DEFAULT_RATE;
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::balance::MoveCause;
use klamm_base::metadata::{MetadataRecord, PartitionChange, ReplicaGoal, ResourceType};
use klamm_base::planner::Room;
use klamm_protocol::balance::{Action, BalanceRequest};

/// The size of each partition of topic `t`. Other partitions are empty.
const SIZE: u64 = 100;
/// The total and the free bytes of a disk.
const EMPTY_DISK: (i64, i64) = (1 << 20, 1 << 20);

impl World {
    /// `disks` has the nodes whose disks are not empty.
    fn plan_growth(&self, disks: &[(i32, (i64, i64))]) -> Vec<BalanceRequest> {
        let partitions = self.image.topic("t").into_iter().flat_map(|it| it.iter());
        let sizes = partitions.map(|(index, _)| (TopicPartition::new("t", index), SIZE));
        let running = self.image.brokers().keys();
        let rooms = running.filter(|id| self.image.is_active(**id)).map(|id| {
            let disk = disks.iter().find(|(node, _)| node == id);
            (*id, Room::of(vec![disk.map_or(EMPTY_DISK, |it| it.1)]))
        });
        let controller = &self.controller;
        let growth = Growth::new(&self.image, &controller.settings, &controller.config);
        let requests = growth.requests(&HashMap::from_iter(sizes), rooms.collect());
        assert!(requests.is_empty() || growth.is_due());
        requests
    }

    /// Does what the broker of the active controller does. Returns the number of moves in the queue.
    pub(super) fn queue_growth(&mut self, disks: &[(i32, (i64, i64))]) -> i32 {
        for request in self.plan_growth(disks) {
            self.send(&request).unwrap();
        }
        describe(&self.image, &[]).moves_left
    }

    /// Completes the moves of all topics.
    fn finish_all(&mut self) {
        for _ in 0..20 {
            self.look();
            for topic in self.image.clone().topics().iter() {
                for (index, _) in topic.iter().filter(|(_, it)| it.is_reassigning()) {
                    self.complete(&topic.name, index);
                }
            }
        }
        assert_eq!(describe(&self.image, &[]).moves_left, 0);
    }

    /// The new replicas of a partition have caught up.
    fn complete(&mut self, name: &str, index: i32) {
        let topic = self.image.topic(name).unwrap();
        let change = PartitionChange {
            topic_id: topic.id,
            partition: index,
            isr: Some(topic.partitions[index as usize].replicas.clone()),
            adding: Some(Default::default()),
            removing: Some(Default::default()),
            ..Default::default()
        };
        self.commit(MetadataRecord::PartitionChange(Box::new(change)));
    }

    fn commit(&mut self, record: MetadataRecord) {
        self.take(Decision::atomic(vec![record], ()));
    }

    /// Starts these nodes, and adds all replicas that are due.
    fn join(&mut self, nodes: &[i32]) {
        nodes.iter().for_each(|id| self.start(*id, 1));
        self.queue_growth(&[]);
        self.finish_all();
    }

    /// The number of replicas of each partition.
    fn factors(&self, name: &str) -> Vec<usize> {
        let partitions = self.image.topic(name).unwrap().partitions.iter();
        partitions.map(|it| it.replicas.len()).collect()
    }

    fn stored_min_isr(&self, name: &str) -> Option<&str> {
        let configs = self.image.configs().get(ResourceType::Topic, name);
        configs.get(MIN_INSYNC_REPLICAS)
    }
}

fn unchosen(name: &str, partitions: i32) -> CreatableTopic {
    topic(name)
        .with_num_partitions(partitions)
        .with_replication_factor(-1)
}

/// Topic `t` was created on node 1 without a factor. Nodes 2 and 3 have just joined.
fn grown(partitions: i32) -> World {
    let mut world = World::with_settings(&[1], TWO_AT_A_TIME);
    world.create(unchosen("t", partitions));
    world.start(2, 1);
    world.start(3, 1);
    world
}

#[test]
fn only_topics_without_a_chosen_factor_grow_with_the_third_node() {
    let mut world = World::with_settings(&[1], TWO_AT_A_TIME);
    world.create(unchosen("t", 3));
    world.create(topic("asked"));
    world.create_on("assigned", &[&[1]]);
    world.join(&[2]);
    world.create(unchosen("on-two", 1));
    assert_eq!(world.factors("t"), [1, 1, 1]);
    world.join(&[3]);
    let factors = ["on-two", "asked", "assigned"].map(|name| world.factors(name)[0]);
    assert_eq!((world.factors("t"), factors), (vec![3, 3, 3], [3, 1, 1]));
    let mut preferred = [0, 1, 2].map(|index| world.of(index).preferred_leader());
    preferred.sort();
    assert_eq!(preferred, [1, 2, 3]);
    world.join(&[4, 5]);
    assert_eq!(world.factors("t"), [3, 3, 3]);
}

#[test]
fn configured_factors_are_kept() {
    let file = "default.replication.factor = 1\noffsets.topic.replication.factor = 1";
    let mut world = World::with_settings(&[1], file);
    let id = world.create(unchosen("t", 1)).topic_id;
    world.create(topic(CONSUMER_OFFSETS));
    assert_eq!(world.image.balance().replica_goal(id), None);
    world.start(2, 1);
    world.start(3, 1);
    assert_eq!(world.queue_growth(&[]), 0);
}

#[test]
fn new_controller_continues_and_later_partitions_grow_too() {
    let mut world = grown(4);
    world.replace_controller();
    assert_eq!(world.queue_growth(&[]), 4);
    assert!(
        world.plan_growth(&[]).is_empty(),
        "queued moves are not planned again"
    );
    let more = CreatePartitionsTopic::default()
        .with_name(text("t").into())
        .with_count(5)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![more]);
    let decision = world.controller.create_partitions(&world.image, &request);
    world.take(decision.unwrap());
    assert_eq!(world.look(), [0, 1]);
    world.replace_controller();
    world.queue_growth(&[]);
    world.finish();
    assert_eq!(world.factors("t"), [3; 5]);
}

#[test]
fn copies_are_throttled_without_automatic_balancing() {
    let file = "auto.balance.enable = false";
    let mut world = World::with_settings(&[1], file);
    world.create(unchosen("t", 1));
    world.start(2, 1);
    world.start(3, 1);
    assert_eq!(world.queue_growth(&[]), 1);
    assert_eq!(applied(&world.image, file), (false, Some(DEFAULT_RATE)));
    world.finish();
    assert_eq!(applied(&world.image, file), (false, None));
}

#[test]
fn choice_of_an_operator_ends_the_growth() {
    let choices: [fn(&mut World); 6] = [
        |world| assert_eq!(world.by_hand(0, Some(&[1, 2])), 0),
        |world| assert!(world.plan(Action::Reassign, 0, &[&[1, 2]]).is_ok()),
        |world| assert!(world.plan(Action::Replicate, 0, &[&[1, 2]]).is_ok()),
        |world| assert!(world.plan(Action::Rebalance, 0, &[&[1, 2]]).is_ok()),
        |world| {
            let request = BalanceRequest {
                chosen_topics: vec![world.image.topic("t").unwrap().id],
                ..BalanceRequest::of(Action::Replicate)
            };
            world.send(&request).unwrap();
        },
        |world| {
            world.queue_growth(&[]);
            assert_eq!(world.look(), [0]);
            assert_eq!(world.by_hand(0, None), 0);
        },
    ];
    for (number, choose) in choices.into_iter().enumerate() {
        let mut world = grown(1);
        let outdated = world.plan_growth(&[]).remove(0);
        choose(&mut world);
        world.finish();
        world.send(&outdated).unwrap();
        assert_eq!(world.queue_growth(&[]), 0, "choice {number}");
        assert!(world.factors("t")[0] < 3, "choice {number}");
    }
}

#[test]
fn reassignment_that_keeps_the_number_of_replicas_is_no_choice() {
    let mut world = grown(1);
    world.queue_growth(&[]);
    assert_eq!(world.by_hand(0, Some(&[2])), 0);
    assert_eq!(world.queue_growth(&[]), 0, "the earlier move comes first");
    world.finish();
    world.join(&[]);
    assert_eq!(world.factors("t"), [3]);
}

#[test]
fn growth_waits_for_stopped_and_leaving_nodes_but_not_for_drained_ones() {
    let mut world = grown(1);
    world.beat(3, true, false);
    assert_eq!(world.queue_growth(&[]), 0);
    world.beat(3, false, false);
    world.mark(Action::Leave, &[3]).unwrap();
    assert_eq!(world.queue_growth(&[]), 0);
    world.start(4, 1);
    world.drain(Action::Drain, 4);
    world.join(&[]);
    assert!([1, 2, 4].iter().all(|id| world.of(0).replicas.contains(id)));
}

#[test]
fn node_without_space_gets_its_replicas_later() {
    let mut world = grown(3);
    // Node 3 has room for one partition.
    assert_eq!(world.queue_growth(&[(3, (1000, 250))]), 3);
    world.finish();
    assert_eq!(world.factors("t"), [3, 2, 2]);
    assert_eq!(world.queue_growth(&[(3, (1000, 150))]), 0);
    world.join(&[]);
    assert_eq!(world.factors("t"), [3, 3, 3]);
}

#[test]
fn reserve_of_a_disk_is_used_only_if_all_replicas_fit() {
    for (free, expected) in [(1500, [2, 2]), (2000, [3, 3])] {
        let mut world = grown(2);
        world.queue_growth(&[(3, (1 << 20, free))]);
        world.finish();
        assert_eq!(world.factors("t"), expected);
    }
}

#[test]
fn partition_gets_no_second_replica_alone_if_writes_would_need_both() {
    let mut world = grown(1);
    world.set(ResourceType::Topic, "t", MIN_INSYNC_REPLICAS, "2");
    world.set(ResourceType::Broker, "3", "cordoned.log.dirs", "*");
    assert_eq!(world.queue_growth(&[]), 0);
    world.join(&[4]);
    assert!([1, 2, 4].iter().all(|id| world.of(0).replicas.contains(id)));
}

#[test]
fn restored_topic_gets_its_former_factor_back() {
    let mut world = World::with_settings(&[1], TWO_AT_A_TIME);
    for (name, count) in [("two", 2), ("four", 4)] {
        let id = world.create(topic(name)).topic_id;
        world.commit(goal_record(id, Some(ReplicaGoal::Count(count))));
    }
    for (node, expected) in [(2, [2, 1]), (3, [2, 3]), (4, [2, 4]), (5, [2, 4])] {
        world.join(&[node]);
        assert_eq!(["two", "four"].map(|name| world.factors(name)[0]), expected);
    }
}

#[test]
fn topics_of_an_earlier_release_grow_if_they_have_one_replica() {
    for (file, expected) in [("", [3, 2]), ("default.replication.factor = 3", [1, 2])] {
        let mut world = World::with_settings(&[1, 2, 3], file);
        world.commit(level_record(4));
        world.create(topic("one"));
        world.create(topic("two").with_replication_factor(2));
        world.settle();
        assert_eq!(world.image.klamm_version(), 5);
        world.create(topic("later"));
        world.join(&[]);
        assert_eq!(["one", "two"].map(|name| world.factors(name)[0]), expected);
        assert_eq!(world.factors("later"), [1]);
    }
}

#[test]
fn nothing_new_is_written_below_level_5() {
    let mut world = World::new(&[1]);
    world.commit(level_record(4));
    let id = world.create(unchosen("t", 1)).topic_id;
    world.create(topic(CONSUMER_OFFSETS));
    world.start(2, 1);
    world.start(3, 1);
    world.queue_growth(&[]);
    let balance = world.image.balance();
    let causes = Vec::from_iter(balance.moves().values().map(|it| it.cause));
    assert_eq!(
        (causes, balance.replica_goal(id)),
        (vec![MoveCause::Replicate], None)
    );
    assert_eq!(
        world.image.goal_of_copy(world.image.topic("t").unwrap()),
        None
    );
}

#[test]
fn goals_do_not_count_for_the_limit_of_a_request() {
    let mut world = World::new(&[1]);
    let topics = (0..MAX_RECORDS_PER_USER_OP / 2).map(|n| unchosen(&format!("t{n}"), 1));
    let request = CreateTopicsRequest::default().with_topics(topics.collect());
    assert!(
        world
            .controller
            .create_topics(&world.image, &request)
            .is_ok()
    );
}

#[test]
fn own_topics_grow_whatever_factor_their_creator_has_asked_for() {
    let mut world = World::with_settings(&[1, 2], TWO_AT_A_TIME);
    world.create(topic(AUDIT).with_unknown_tagged_field(CREATION_TAG, Default::default()));
    world.create(topic("_schemas"));
    world.create_on(CONSUMER_OFFSETS, &[&[1], &[1]]);
    assert_eq!(world.queue_growth(&[]), 0, "two nodes are not enough");
    world.join(&[3]);
    for name in [AUDIT, "_schemas", CONSUMER_OFFSETS] {
        assert!(world.factors(name).iter().all(|it| *it == 3), "{name}");
    }
}

#[test]
fn minimum_of_a_coordinator_changes_after_its_last_partition_and_clears_the_elr() {
    let mut world = World::with_settings(&[1, 2, 3, 4], TWO_AT_A_TIME);
    world.create_on(TRANSACTION_STATE, &[&[1, 2], &[1, 2]]);
    world.set(
        ResourceType::Topic,
        TRANSACTION_STATE,
        MIN_INSYNC_REPLICAS,
        "3",
    );
    world.queue_growth(&[(4, (0, 0))]);
    world.look();
    world.complete(TRANSACTION_STATE, 0);
    world.look();
    assert_eq!(world.stored_min_isr(TRANSACTION_STATE), Some("3"));
    world.complete(TRANSACTION_STATE, 1);
    world.beat(3, true, false);
    let elr = |world: &World| {
        world.image.topic(TRANSACTION_STATE).unwrap().partitions[0]
            .elr()
            .to_vec()
    };
    assert_eq!(elr(&world), [3]);
    world.look();
    assert_eq!(world.stored_min_isr(TRANSACTION_STATE), Some("2"));
    assert!(
        elr(&world).is_empty(),
        "broker 3 will lack committed records"
    );
}
