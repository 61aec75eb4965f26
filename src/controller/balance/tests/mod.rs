//! The queue of moves, the share of new nodes and drained nodes, on a controller without a quorum.

mod growth;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, ElectLeadersRequest,
    UnregisterBrokerRequest,
};

use super::{describe, share_requests, waiting_moves};
use crate::testing::{World, settings, text, topic};
use crate::{ClusterSettings, Controller};
use klamm_base::ErrorCode;
use klamm_base::config::BrokerConfig;
use klamm_base::coordinator_topics::CONSUMER_OFFSETS;
use klamm_base::metadata::{MetadataImage, PartitionRegistration, ResourceType, Voting};
use klamm_protocol::agreement::{PublishDefaultsRequest, StartupValue};
use klamm_protocol::balance::{Action, BalanceRequest, RequestedMove};
use klamm_protocol::replicas::ReportReplicasRequest;

const TWO_AT_A_TIME: &str =
    "reassignment.max.moves.per.node = 2\nbroker.session.timeout.ms = 3600000";

impl World {
    fn of(&self, index: usize) -> &PartitionRegistration {
        &self.image.topic("t").unwrap().partitions[index]
    }

    fn send(&mut self, request: &BalanceRequest) -> Result<i32, ErrorCode> {
        let decision = self.controller.balance(&self.image, request);
        Ok(self.take(decision.map_err(|error| error.code)?).cancelled)
    }

    /// Plans these replicas for the partitions of topic `t`.
    fn plan(&mut self, action: Action, rate: i64, targets: &[&[i32]]) -> Result<i32, ErrorCode> {
        let moves = targets
            .iter()
            .zip(0..)
            .map(|(target, partition)| RequestedMove {
                topic_id: self.image.topic("t").unwrap().id,
                partition,
                before: self.of(partition as usize).replicas.to_vec(),
                replicas: target.to_vec(),
                bytes: 100,
            });
        let moves = moves.collect();
        self.send(&BalanceRequest {
            moves,
            rate,
            ..BalanceRequest::of(action)
        })
    }

    fn drain(&mut self, action: Action, node: i32) {
        self.mark(action, &[node]).unwrap();
    }

    fn mark(&mut self, action: Action, nodes: &[i32]) -> Result<i32, ErrorCode> {
        self.send(&BalanceRequest {
            nodes: nodes.to_vec(),
            ..BalanceRequest::of(action)
        })
        .inspect(|_| self.transfer_leadership())
    }

    fn unregister(&mut self, id: i32) {
        let request = UnregisterBrokerRequest::default().with_broker_id(id.into());
        let removal = self.controller.unregister_broker(&self.image, &request);
        self.take(removal);
    }

    /// Lets the controller look at its queue. Returns the partitions that are being copied.
    fn look(&mut self) -> Vec<usize> {
        self.now = self.now + Duration::from_millis(200);
        self.settle();
        self.transfer_leadership();
        let count = self.image.topic("t").map_or(0, |t| t.partitions.len());
        (0..count)
            .filter(|at| self.of(*at).is_reassigning())
            .collect()
    }

    /// The leader reports that all running replicas are in sync.
    fn catch_up(&mut self, index: usize) {
        let p = self.of(index);
        let member = |id: &i32| {
            BrokerState::default()
                .with_broker_id((*id).into())
                .with_broker_epoch(-1)
        };
        let running = p.replicas.iter().filter(|id| self.image.is_active(**id));
        let data = PartitionData::default()
            .with_partition_index(index as i32)
            .with_leader_epoch(p.leader_epoch)
            .with_partition_epoch(p.partition_epoch)
            .with_new_isr_with_epochs(running.map(member).collect());
        let topic = TopicData::default()
            .with_topic_id(self.image.topic("t").unwrap().id)
            .with_partitions(vec![data]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(p.leader.into())
            .with_broker_epoch(self.epoch_of(p.leader))
            .with_topics(vec![topic]);
        let decision = self.controller.alter_partition(&self.image, &request, 3);
        self.take(decision);
        self.transfer_leadership();
        // The next leader confirms its flush.
        if self.of(index).leader != request.broker_id.0 {
            self.catch_up(index);
        }
    }

    /// Completes all moves.
    fn finish(&mut self) {
        for _ in 0..20 {
            self.look()
                .into_iter()
                .for_each(|index| self.catch_up(index));
        }
        assert_eq!(describe(&self.image, &[]).moves_left, 0);
    }

    /// Sends AlterPartitionReassignments, and returns its error code.
    fn by_hand(&mut self, index: i32, target: Option<&[i32]>) -> i16 {
        let ids = target.map(|ids| ids.iter().map(|id| (*id).into()).collect());
        let partition = ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(ids);
        let topic = ReassignableTopic::default()
            .with_name(text("t").into())
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let decision = self
            .controller
            .alter_partition_reassignments(&self.image, &request);
        self.take(decision).responses[0].partitions[0].error_code
    }

    fn share(&mut self) -> Vec<BalanceRequest> {
        let rooms: BTreeMap<_, _> = self.image.brokers().keys().map(|id| (*id, 1)).collect();
        share_requests(&self.image, &HashMap::new(), &rooms)
    }

    fn fill_disk(&mut self, id: i32) {
        let request = ReportReplicasRequest {
            broker_id: id.into(),
            broker_epoch: self.epoch_of(id),
            full_directories: self.image.broker(id).unwrap().log_dirs.to_vec(),
            ..ReportReplicasRequest::default()
        };
        let decision = (self.controller).report_replicas(&self.image, self.now, &request);
        self.take(decision);
    }

    fn replace_controller(&mut self) {
        self.controller = Controller::new(settings(TWO_AT_A_TIME), 2, &self.image, self.now);
    }
}

#[test]
fn move_ends_only_when_its_preferred_leader_leads() {
    let mut world = world(&[1, 2], &[&[1, 2]]);
    world.plan(Action::Reassign, 0, &[&[2, 1]]).unwrap();
    for _ in 0..5 {
        world.now = world.now + Duration::from_millis(200);
        world.settle();
    }
    let state = describe(&world.image, &[]);
    assert_eq!((state.moves_left, state.awaited), (1, vec![2]));
    world.finish();
    assert_eq!(world.of(0).leader, 2);
}

fn world(brokers: &[i32], replicas: &[&[i32]]) -> World {
    let mut world = World::with_settings(brokers, TWO_AT_A_TIME);
    // The partitions of a new topic must have equal numbers of replicas.
    let leaders: Vec<&[i32]> = replicas.iter().map(|ids| &ids[..1]).collect();
    world.create_on("t", &leaders);
    for (index, ids) in replicas.iter().enumerate() {
        assert_eq!(world.by_hand(index as i32, Some(*ids)), 0);
        world.catch_up(index);
    }
    world
}

/// Whether balancing is automatic, and the rate of moves, on node 1 with this file.
fn applied(image: &MetadataImage, file: &str) -> (bool, Option<i64>) {
    let config = BrokerConfig::of(&ClusterSettings::of(1, &settings(file), image).settings);
    (
        config.balance.is_automatic(),
        config.replication.reassignment_rate(),
    )
}

#[test]
fn few_moves_run_at_a_time_and_a_new_controller_continues() {
    let mut world = world(&[1, 2, 3], &[&[1], &[1], &[1], &[1], &[1, 2]]);
    let targets: [&[i32]; 5] = [&[2], &[3], &[2, 1], &[3], &[2, 1]];
    world.plan(Action::Rebalance, 7, &targets).unwrap();
    assert_eq!(
        applied(&world.image, "reassignment.throttled.rate = 5").1,
        Some(7)
    );
    assert_eq!(world.look(), [0, 1], "node 1 sends two at a time");
    assert_eq!(world.look(), [0, 1]);
    assert_eq!(world.of(4).leader, 2, "a new order needs no copy");
    assert_eq!(world.look(), [0, 1]);
    let state = describe(&world.image, &[]);
    assert_eq!(
        (state.moves_left, state.moves_waiting, state.bytes_left),
        (4, 2, 400)
    );
    world.catch_up(1);
    world.replace_controller();
    assert_eq!(world.look(), [0, 2]);
    world.finish();
    for (index, target) in targets.into_iter().enumerate() {
        assert_eq!(
            (&world.of(index).replicas[..], world.of(index).leader),
            (target, target[0])
        );
    }
    assert_eq!(
        applied(&world.image, "reassignment.throttled.rate = 5").1,
        Some(5)
    );
}

#[test]
fn a_node_that_is_down_holds_up_only_its_own_moves() {
    let mut world = world(&[1, 2, 3], &[&[1], &[1], &[1], &[1, 2], &[1]]);
    world
        .plan(Action::Rebalance, 0, &[&[2], &[2], &[2], &[1, 3], &[3]])
        .unwrap();
    assert_eq!(world.look(), [0, 1]);
    world.beat(2, true, false);
    assert_eq!(world.look(), [0, 1, 4]);
    assert_eq!(describe(&world.image, &[]).awaited, [2]);

    world.unregister(2);
    world.finish();
    assert_eq!(world.of(0).replicas[..], [1]);
    assert_eq!(world.of(4).replicas[..], [3]);
}

#[test]
fn a_balancing_move_away_from_a_lost_node_starts_when_the_node_is_leaving() {
    let mut world = world(&[1, 2, 3], &[&[2, 1]]);
    world.plan(Action::Rebalance, 0, &[&[2, 3]]).unwrap();
    world.beat(1, true, false);
    assert_eq!(world.look(), [0; 0]);
    assert_eq!(describe(&world.image, &[]).awaited, [1]);

    world.mark(Action::Leave, &[1]).unwrap();
    world.finish();
    assert_eq!(world.of(0).replicas[..], [2, 3]);
}

#[test]
fn cancellation_restores_the_replicas_and_ends_the_rate() {
    let mut world = world(&[1, 2, 3], &[&[1, 2], &[1, 2], &[1, 2]]);
    world
        .plan(Action::Rebalance, 7, &[&[3, 2], &[3, 2], &[3, 2]])
        .unwrap();
    assert_eq!(world.look(), [0, 1]);
    world.catch_up(0);
    assert_eq!(world.send(&BalanceRequest::of(Action::Cancel)), Ok(2));
    world.finish();
    let replicas = [0, 1, 2].map(|index| world.of(index).replicas.to_vec());
    assert_eq!(replicas, [[3, 2], [1, 2], [1, 2]]);
    assert_eq!(world.image.balance().state().rate, None);
}

#[test]
fn changes_by_hand_replace_planned_moves() {
    let mut world = world(&[1, 2, 3], &[&[1], &[1], &[1], &[1]]);
    world
        .plan(Action::Rebalance, 0, &[&[2], &[2], &[2], &[2]])
        .unwrap();
    assert_eq!(world.look(), [0, 1]);
    let codes = [
        world.by_hand(0, None),
        world.by_hand(2, Some(&[3])),
        world.by_hand(3, Some(&[1])),
    ];
    assert_eq!(codes, [0; 3]);
    world.finish();
    assert_eq!(
        [0, 1, 2, 3].map(|index| world.of(index).leader),
        [1, 2, 3, 1]
    );
}

#[test]
fn invalid_requests_change_nothing() {
    let mut world = world(&[1, 2], &[&[1], &[1]]);
    let before = world.image.clone();
    for action in [Action::Rebalance, Action::Reassign] {
        for wrong in [&[][..], &[9], &[2, 2]] {
            let refused = world.plan(action, 5, &[&[2], wrong]);
            assert_eq!(refused, Err(ErrorCode::InvalidReplicaAssignment));
        }
        assert_eq!(
            world.plan(action, -1, &[&[2]]),
            Err(ErrorCode::InvalidRequest)
        );
    }
    let unknown = BalanceRequest {
        nodes: vec![9],
        ..BalanceRequest::of(Action::Drain)
    };
    assert_eq!(world.send(&unknown), Err(ErrorCode::BrokerIdNotRegistered));
    assert_eq!(world.image, before);
}

#[test]
fn a_new_node_gets_its_share_except_what_was_assigned_by_hand() {
    let mut world = world(&[1], &[&[1], &[1], &[1], &[1]]);
    assert!(world.image.balance().state().newcomers.is_empty());
    world.start(2, 1);
    world.create_on("chosen", &[&[1], &[1]]);
    world.by_hand(0, Some(&[1]));
    world.by_hand(1, Some(&[1]));
    let requests = world.share();
    assert_eq!(requests[0].moves.len(), 2);
    // After the plan was made.
    world.by_hand(2, Some(&[1]));
    for request in &requests {
        world.send(request).unwrap();
    }
    world.finish();
    assert_eq!(
        [0, 1, 2, 3].map(|index| world.of(index).leader),
        [1, 1, 1, 2]
    );
    world.start(2, 2);
    assert!(
        world.image.balance().state().newcomers.is_empty(),
        "a restart is no new node"
    );
}

#[test]
fn cancellation_and_the_key_end_an_automatic_share() {
    let mut world = world(&[1], &[&[1][..]; 8]);
    world.start(2, 1);
    let requests = world.share();
    let mut disabled = World {
        controller: Controller::new(settings(TWO_AT_A_TIME), 1, &world.image, world.now),
        image: world.image.clone(),
        now: world.now,
        log: Vec::new(),
    };
    world.send(&BalanceRequest::of(Action::Cancel)).unwrap();
    for request in &requests {
        world.send(request).unwrap();
        disabled.send(request).unwrap();
    }
    assert_eq!((world.look().len(), disabled.look().len()), (0, 2));
    disabled.set(ResourceType::Broker, "", "auto.balance.enable", "false");
    disabled.finish();
    assert_eq!(
        (0..8)
            .filter(|index| disabled.of(*index).leader == 2)
            .count(),
        2
    );
}

#[test]
fn balancing_is_automatic_in_new_clusters_unless_a_node_says_no() {
    let (on, off) = ((true, Some(100 << 20)), (false, None));
    let older = MetadataImage::default();
    assert_eq!(applied(&older, ""), off);
    assert_eq!(applied(&older, "auto.balance.enable = true"), on);
    let mut world = World::new(&[1, 2]);
    assert_eq!(applied(&world.image, ""), on);
    assert_eq!(applied(&world.image, "auto.balance.enable = false"), off);
    let request = PublishDefaultsRequest {
        broker_id: 2,
        broker_epoch: world.epoch_of(2),
        values: vec![StartupValue {
            key: text("auto.balance.enable"),
            value: text("false"),
        }],
    };
    let published = world.controller.publish_defaults(&world.image, &request);
    world.take(published.unwrap());
    assert_eq!(
        applied(&world.image, ""),
        off,
        "the file of another node counts"
    );
    assert_eq!(
        ClusterSettings::of(1, &settings(""), &world.image).differences,
        []
    );
    world.set(ResourceType::Broker, "", "auto.balance.enable", "true");
    assert_eq!(applied(&world.image, ""), on);
}

#[test]
fn a_drained_node_leads_only_what_no_other_can_until_it_resumes() {
    let mut world = world(&[1, 2, 3], &[&[2, 1], &[2], &[1, 2, 3]]);
    let leaders = |world: &World| [0, 1, 2].map(|index| world.of(index).leader);
    world.drain(Action::Drain, 2);
    assert_eq!(leaders(&world), [1, 2, 1]);
    world.replace_controller();
    [1, 3]
        .into_iter()
        .for_each(|id| drop(world.beat(id, false, false)));
    world.start(2, 2);
    [0, 2].into_iter().for_each(|index| world.catch_up(index));
    let request = ElectLeadersRequest::default().with_topic_partitions(None);
    let elections = world
        .controller
        .elect_leaders(&world.image, world.now, &request);
    world.take(elections.unwrap());
    world.now = world.now + Duration::from_secs(600);
    world.settle();
    assert_eq!(leaders(&world), [1, 2, 1]);

    for (name, factor) in [("one", 1), ("three", 3)] {
        world.create(
            topic(name)
                .with_num_partitions(6)
                .with_replication_factor(factor),
        );
        assert!(
            world
                .image
                .topic(name)
                .unwrap()
                .partitions
                .iter()
                .all(|p| p.leader != 2)
        );
    }
    world.create_on("chosen", &[&[2, 3]]);
    assert_eq!(world.image.topic("chosen").unwrap().partitions[0].leader, 3);

    world.beat(1, true, false);
    assert_eq!(leaders(&world), [2, 2, 3]);
    world.beat(1, false, false);
    world.catch_up(0);
    assert_eq!(
        leaders(&world),
        [1, 2, 3],
        "the lead leaves as soon as it can"
    );
    world.drain(Action::Resume, 2);
    assert_eq!(leaders(&world), [2, 2, 3]);
}

#[test]
fn a_cordoned_node_gets_no_new_replicas() {
    let mut world = world(&[1, 2, 3], &[&[1, 3], &[1, 2]]);
    world.set(ResourceType::Broker, "3", "cordoned.log.dirs", "*");
    world.create(topic("u").with_num_partitions(6).with_replication_factor(2));
    let created = &world.image.topic("u").unwrap().partitions;
    assert!(created.iter().all(|p| !p.replicas.contains(&3)));
    let refused = world
        .create(topic("v").with_replication_factor(3))
        .error_code;
    assert_eq!(refused, ErrorCode::InvalidReplicationFactor.code());
    assert_eq!(world.by_hand(0, Some(&[3, 2])), 0, "its replicas may stay");
    assert_eq!(
        world.by_hand(1, Some(&[1, 3])),
        ErrorCode::InvalidReplicaAssignment.code()
    );
}

#[test]
fn leads_of_a_drained_node_do_not_pass_to_a_full_disk() {
    let mut world = world(&[1, 2, 3], &[&[2, 1, 3], &[2, 1]]);
    world.fill_disk(1);
    world.drain(Action::Drain, 2);
    assert_eq!([0, 1].map(|index| world.of(index).leader), [3, 2]);
}

#[test]
fn a_copy_to_a_disk_that_becomes_full_makes_way_for_others() {
    let mut world = world(&[1, 2, 3], &[&[1], &[1], &[1]]);
    world
        .plan(Action::Rebalance, 0, &[&[2], &[2], &[3]])
        .unwrap();
    let arriving = |world: &World| describe(&world.image, &[]).nodes[2].moves_waiting;
    assert_eq!((world.look(), arriving(&world)), (vec![0, 1], 1));
    world.fill_disk(2);
    world.look();
    assert_eq!((world.look(), arriving(&world)), (vec![2], 0));
    assert_eq!(world.of(0).replicas[..], [1]);
}

#[test]
fn second_removal_is_refused_if_too_few_nodes_would_stay() {
    let mut world = world(&[1, 2, 3, 4], &[&[1, 2, 3]]);
    world.mark(Action::Leave, &[3]).unwrap();
    let second = world.mark(Action::Leave, &[4]);
    assert_eq!(second, Err(ErrorCode::InvalidRequest));
}

#[test]
fn new_topics_use_both_nodes_while_the_third_one_is_leaving() {
    let mut world = world(&[1, 2, 3], &[&[1, 2]]);
    world.mark(Action::Leave, &[3]).unwrap();
    let created = world.create(topic("u").with_replication_factor(-1));
    assert_eq!(created.replication_factor, 2);
}

#[test]
fn a_leaving_node_gets_no_replicas_on_any_path() {
    let mut world = world(&[1, 2], &[&[1], &[1], &[1], &[1]]);
    world.create_on(CONSUMER_OFFSETS, &[&[1]]);
    world
        .plan(Action::Rebalance, 0, &[&[2], &[2], &[2]])
        .unwrap();
    assert_eq!(world.look(), [0, 1]);
    world.mark(Action::Leave, &[2]).unwrap();
    world.start(3, 1);
    world.replace_controller();
    assert_eq!(world.look(), [0; 0], "copies to it are undone");
    assert_eq!(describe(&world.image, &[]).moves_left, 0);

    let invalid = ErrorCode::InvalidReplicaAssignment;
    assert_eq!(world.by_hand(0, Some(&[1, 2])), invalid.code());
    assert_eq!(world.plan(Action::Reassign, 0, &[&[2]]), Err(invalid));
    assert_eq!(world.plan(Action::Replicate, 0, &[&[1, 2]]), Err(invalid));
    world.create(topic("u").with_num_partitions(6).with_replication_factor(2));
    for request in world.share() {
        assert!(request.moves.iter().all(|it| !it.replicas.contains(&2)));
    }
    let topics = world.image.topics().iter_by_id();
    for partition in topics.flat_map(|it| &it.partitions) {
        assert!(!partition.replicas.contains(&2));
    }
    assert_eq!(
        world.mark(Action::Leave, &[1, 3]),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(world.queue_growth(&[]), 0);

    world.mark(Action::Stay, &[2]).unwrap();
    world.queue_growth(&[]);
    world.look();
    let offsets = world.image.topic(CONSUMER_OFFSETS).unwrap();
    assert_eq!(offsets.partitions[0].replicas.len(), 3);
}

#[test]
fn moves_of_all_commands_respect_the_limit_and_can_be_cancelled_while_they_wait() {
    let cases: [(Action, &[i32]); 3] = [
        (Action::Reassign, &[3, 1]),
        (Action::Replicate, &[3, 1, 2]),
        (Action::Remove, &[1, 3]),
    ];
    for (action, target) in cases {
        let mut world = world(&[1, 2, 3], &[&[1, 2][..]; 5]);
        if action == Action::Remove {
            world.mark(Action::Leave, &[2]).unwrap();
        }
        world.plan(action, 0, &[target; 5]).unwrap();
        assert_eq!(world.look(), [0, 1], "{action:?}");
        assert_eq!(waiting_moves(&world.image).len(), 3);
        assert_eq!(world.send(&BalanceRequest::of(Action::Cancel)), Ok(0));
        assert_eq!([world.by_hand(0, None), world.by_hand(4, None)], [0, 0]);
        world.finish();
        let replicas = [0, 1, 3, 4].map(|index| world.of(index).replicas.to_vec());
        assert_eq!(replicas, [&[1, 2][..], target, target, &[1, 2][..]]);
    }
}

#[test]
fn lost_replicas_are_replaced_without_waiting_for_other_moves() {
    let mut world = world(&[1, 2, 3], &[&[1], &[1], &[1, 2], &[1, 2], &[1, 2]]);
    world.plan(Action::Rebalance, 0, &[&[3], &[3]]).unwrap();
    assert_eq!(world.look(), [0, 1]);
    world.beat(2, true, false);
    world.mark(Action::Leave, &[2]).unwrap();
    let targets: [&[i32]; 5] = [&[1], &[1], &[1, 3], &[1, 3], &[1, 3]];
    world.plan(Action::Remove, 0, &targets).unwrap();
    assert_eq!(world.look(), [0, 1, 2, 3]);
    world.catch_up(2);
    assert_eq!(world.look(), [0, 1, 3, 4]);
}

#[test]
fn a_node_that_stays_keeps_its_replicas() {
    let mut world = world(&[1, 2, 3], &[&[2, 1][..]; 3]);
    let targets = [&[3, 1][..]; 3];
    world.mark(Action::Leave, &[2]).unwrap();
    world.plan(Action::Remove, 0, &targets).unwrap();
    assert_eq!(
        world.mark(Action::Retire, &[2]),
        Err(ErrorCode::ReassignmentInProgress)
    );
    assert_eq!(world.mark(Action::Stay, &[2]), Ok(3));
    // The command has not noticed the cancellation yet.
    world.plan(Action::Remove, 0, &targets).unwrap();
    world.finish();
    assert!((0..3).all(|index| world.of(index).replicas[..] == [2, 1]));
    assert_eq!(
        world.mark(Action::Retire, &[2]),
        Err(ErrorCode::InvalidRequest)
    );
}

#[test]
fn a_later_node_inherits_nothing_from_a_removed_one() {
    const THROTTLED: &str = "follower.replication.throttled.replicas";
    let mut world = world(&[1, 2], &[&[1]]);
    world.set(ResourceType::Broker, "2", "cordoned.log.dirs", "*");
    world.set(
        ResourceType::Broker,
        "2",
        "follower.replication.throttled.rate",
        "1",
    );
    world.set(ResourceType::Topic, "t", THROTTLED, "0:1,0:2");
    let voting = |world: &World| world.controller.voter_rules(&world.image).voting(2);
    world.mark(Action::Leave, &[2]).unwrap();
    assert_eq!(voting(&world), Voting::Automatic);
    world.mark(Action::Retire, &[2]).unwrap();
    assert_eq!(voting(&world), Voting::Never);

    world.beat(2, true, false);
    world.unregister(2);
    world.start(2, 9);
    assert_eq!(voting(&world), Voting::Automatic);
    let configs = world.image.configs();
    assert!(configs.get(ResourceType::Broker, "2").is_empty());
    assert_eq!(
        configs.get(ResourceType::Topic, "t").get(THROTTLED),
        Some("0:1")
    );
    assert_eq!(world.by_hand(0, Some(&[1, 2])), 0);
}
