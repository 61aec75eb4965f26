//! Elections after stops that may have lost records.

use std::time::Duration;

use kafka_protocol::messages::ElectLeadersRequest;

use crate::cluster::own_level::level_record;
use crate::testing::{Origin, World, registration, settings};
use crate::{Controller, Decision, UNCLEAN_LEADER_ELECTION};
use klamm_base::metadata::PartitionChange;
use klamm_base::metadata::features::KLAMM_VERSION;
use klamm_base::metadata::{MetadataRecord, PartitionRegistration, ResourceType};
use klamm_protocol::fields::ByTopic;
use klamm_protocol::replicas::{EpochStart, ReportReplicasRequest, ReportedLog};

const COMPLETE: bool = true;
const INCOMPLETE: bool = false;

/// Partition `t-0` on brokers 1, 2 and 3, which are fenced in this order: 3, 2, 1.
fn stopped() -> World {
    let mut world = running();
    for id in [3, 2, 1] {
        world.beat(id, true, false);
    }
    assert_eq!(partition(&world).elr(), [1, 2]);
    world
}

fn running() -> World {
    let mut world = World::new(&[1, 2, 3]);
    world.create_on("t", &[&[1, 2, 3]]);
    world.set(ResourceType::Topic, "t", "min.insync.replicas", "2");
    world
}

fn partition(world: &World) -> PartitionRegistration {
    PartitionRegistration::clone(world.image.topic("t").unwrap().partition(0).unwrap())
}

/// The leader, and whether it was elected uncleanly.
fn leader(world: &World) -> Option<(i32, bool)> {
    let partition = partition(world);
    partition
        .has_leader()
        .then_some((partition.leader, partition.recovering))
}

/// Registers a new process. `is_clean`: it claims a clean stop.
fn register(world: &mut World, id: i32, is_clean: bool) -> i16 {
    let epoch = world.epoch_of(id);
    let request = registration(id, &world.cluster_id(), 100 + epoch as u128)
        .with_previous_broker_epoch(if is_clean { epoch } else { -1 });
    world.register(&request, Origin::SameProcess).error_code
}

/// Reports a log that ends in this epoch and at this offset, and lets the broker serve.
fn serve(world: &mut World, id: i32, is_complete: bool, (last_epoch, end_offset): (i32, i64)) {
    let log = ReportedLog {
        last_epoch,
        end_offset,
        ..ReportedLog::default()
    };
    serve_log(world, id, is_complete, log);
}

fn serve_log(world: &mut World, id: i32, is_complete: bool, mut log: ReportedLog) {
    let topic = world.image.topic("t").unwrap().id;
    log.leader_epoch = partition(world).leader_epoch;
    let report = ReportReplicasRequest {
        incomplete: ByTopic::group((!is_complete).then_some((topic, 0))),
        leaderless: ByTopic::group([(topic, log)]),
        ..Default::default()
    };
    world.report(id, report);
    world.beat(id, false, false);
    world.settle();
}

fn return_after_power_failure(world: &mut World, id: i32, is_complete: bool, end: (i32, i64)) {
    assert_eq!(register(world, id, false), 0);
    serve(world, id, is_complete, end);
}

/// Lets time pass while these brokers send heartbeats.
fn pass(world: &mut World, seconds: u64, running: &[i32]) {
    for _ in 0..seconds {
        world.now = world.now + Duration::from_secs(1);
        for id in running {
            world.beat(*id, false, false);
        }
        world.settle();
    }
}

fn request_unclean_election(world: &mut World) {
    let request = ElectLeadersRequest::default()
        .with_election_type(1)
        .with_topic_partitions(None);
    let decision = world
        .controller
        .elect_leaders(&world.image, world.now, &request);
    world.take(decision.unwrap());
}

#[test]
fn without_proof_the_best_log_leads_when_all_replicas_have_reported() {
    let mut world = stopped();
    return_after_power_failure(&mut world, 1, INCOMPLETE, (0, 10));
    return_after_power_failure(&mut world, 2, INCOMPLETE, (0, 900));
    pass(&mut world, 600, &[1, 2]);
    assert_eq!(leader(&world), None);
    return_after_power_failure(&mut world, 3, INCOMPLETE, (0, 800));
    assert_eq!(leader(&world), Some((2, true)));
}

#[test]
fn replica_that_flushed_before_it_acknowledged_leads_although_a_node_stays_away() {
    let mut world = stopped();
    return_after_power_failure(&mut world, 2, COMPLETE, (0, 1000));
    return_after_power_failure(&mut world, 3, COMPLETE, (0, 990));
    assert_eq!(leader(&world), Some((2, false)));
    assert_eq!(partition(&world).elr(), [1]);
}

#[test]
fn complete_replica_that_left_the_isr_early_proves_nothing() {
    let mut world = stopped();
    return_after_power_failure(&mut world, 3, COMPLETE, (0, 990));
    return_after_power_failure(&mut world, 2, INCOMPLETE, (0, 0));
    pass(&mut world, 60, &[2, 3]);
    assert_eq!(leader(&world), None);
    request_unclean_election(&mut world);
    assert_eq!(leader(&world), Some((3, true)));
}

#[test]
fn log_of_a_later_epoch_does_not_replace_committed_records() {
    // Replica 1 has a proof, and ten records of epoch 2. Replica 3 has 20 records.
    for (epochs, high_watermark, winner) in [
        (&[(2, 0), (3, 5)][..], 5, 1),
        (&[(1, 0), (3, 12)], 0, 1),
        (&[], 0, 1),
        // It has all ten, too.
        (&[(2, 0), (3, 10)], 0, 3),
        // It has other committed records, so the disk of replica 1 was set back.
        (&[(2, 0), (3, 5)], 6, 3),
        (&[(3, 15)], 15, 3),
    ] {
        let mut world = stopped();
        let log = ReportedLog {
            last_epoch: 3,
            end_offset: 20,
            high_watermark,
            epochs: Vec::from_iter(
                epochs
                    .iter()
                    .map(|&(epoch, offset)| EpochStart { epoch, offset }),
            ),
            ..ReportedLog::default()
        };
        assert_eq!(register(&mut world, 3, false), 0);
        serve_log(&mut world, 3, COMPLETE, log);
        return_after_power_failure(&mut world, 1, COMPLETE, (2, 10));
        assert_eq!(leader(&world), Some((winner, false)), "{epochs:?}");
    }
}

fn return_after_clean_stop(world: &mut World, id: i32, end_offset: i64) {
    assert_eq!(register(world, id, true), 0);
    serve(world, id, COMPLETE, (0, end_offset));
}

#[test]
fn replica_waits_a_minute_for_its_last_leader_after_a_clean_stop() {
    for (leader_returns, expected) in [(true, 1), (false, 2)] {
        let mut world = stopped();
        return_after_clean_stop(&mut world, 2, 900);
        return_after_clean_stop(&mut world, 3, 800);
        let timeout = 20
            * world
                .controller
                .config
                .replication
                .broker_session_timeout_ms
            / 1000;
        pass(&mut world, timeout as u64 - 1, &[2, 3]);
        assert_eq!(leader(&world), None);
        match leader_returns {
            true => return_after_clean_stop(&mut world, 1, 1000),
            false => pass(&mut world, 1, &[2, 3]),
        }
        assert_eq!(leader(&world), Some((expected, false)));
    }
}

#[test]
fn leader_that_stopped_without_a_quorum_is_awaited_although_it_left_the_isr_first() {
    let mut world = running();
    let settings = world.controller.started_with.clone();
    world.controller = Controller::new(settings, 1, &world.image, world.now);
    // Broker 1 is absent. The others ask to register until it is fenced.
    for _ in 0..100 {
        if world.image.broker(1).unwrap().fenced {
            break;
        }
        assert_ne!(register(&mut world, 2, true), 0);
        pass(&mut world, 1, &[]);
    }
    return_after_clean_stop(&mut world, 2, 900);
    return_after_clean_stop(&mut world, 3, 800);
    pass(&mut world, 10, &[2, 3]);
    assert_eq!(leader(&world), None);
    return_after_clean_stop(&mut world, 1, 1000);
    assert_eq!(leader(&world), Some((1, false)));
}

#[test]
fn disk_from_a_snapshot_loses_to_a_longer_log() {
    let mut world = stopped();
    return_after_power_failure(&mut world, 1, COMPLETE, (0, 500));
    assert_eq!(leader(&world), None);
    return_after_power_failure(&mut world, 2, COMPLETE, (0, 1000));
    assert_eq!(leader(&world), Some((2, false)));
}

#[test]
fn log_that_was_shortened_after_a_kill_loses_to_a_longer_one() {
    let mut world = stopped();
    for (id, end) in [(1, 997), (2, 1000)] {
        assert_eq!(register(&mut world, id, true), 0);
        let report = ReportReplicasRequest {
            has_crashed: true,
            ..Default::default()
        };
        world.report(id, report);
        serve(&mut world, id, COMPLETE, (0, end));
    }
    assert_eq!(leader(&world), Some((2, false)));
}

#[test]
fn single_proven_replica_leads_after_a_short_wait() {
    let mut world = stopped();
    return_after_power_failure(&mut world, 1, COMPLETE, (0, 1000));
    pass(&mut world, 6, &[1]);
    assert_eq!(leader(&world), Some((1, false)));
}

#[test]
fn incomplete_replica_is_not_eligible_after_a_clean_stop_or_a_further_restart() {
    let mut world = stopped();
    for is_complete in [INCOMPLETE, COMPLETE] {
        assert_eq!(register(&mut world, 1, true), 0);
        serve(&mut world, 1, is_complete, (-1, 0));
        pass(&mut world, 60, &[1]);
        assert_eq!(leader(&world), None);
    }
    assert_eq!(register(&mut world, 2, true), 0);
    serve(&mut world, 2, COMPLETE, (0, 1000));
    assert_eq!(leader(&world), Some((2, false)));
}

#[test]
fn report_of_an_earlier_process_does_not_count() {
    let mut world = stopped();
    return_after_power_failure(&mut world, 1, INCOMPLETE, (0, 1000));
    return_after_power_failure(&mut world, 2, INCOMPLETE, (0, 900));
    assert_eq!(register(&mut world, 1, false), 0);
    return_after_power_failure(&mut world, 3, INCOMPLETE, (0, 800));
    assert_eq!(leader(&world), None);
    serve(&mut world, 1, INCOMPLETE, (-1, 0));
    assert_eq!(leader(&world), Some((2, true)));
}

#[test]
fn configured_unclean_election_chooses_the_best_log() {
    let mut world = stopped();
    return_after_power_failure(&mut world, 2, INCOMPLETE, (1, 900));
    return_after_power_failure(&mut world, 3, INCOMPLETE, (2, 300));
    world.set(ResourceType::Topic, "t", UNCLEAN_LEADER_ELECTION, "true");
    world.settle();
    assert_eq!(leader(&world), Some((3, true)));
}

#[test]
fn node_that_stays_away_leaves_the_isr_before_those_that_return() {
    let mut world = running();
    world.set(ResourceType::Topic, "t", "min.insync.replicas", "1");
    // All machines lose power. The new controller finds three unfenced brokers.
    world.controller = Controller::new(settings(""), 1, &world.image, world.now);
    for id in [1, 2] {
        assert_ne!(register(&mut world, id, false), 0);
    }
    pass(&mut world, 4, &[]);
    return_after_power_failure(&mut world, 1, COMPLETE, (0, 1000));
    return_after_power_failure(&mut world, 2, COMPLETE, (0, 1000));
    assert_eq!(leader(&world), Some((1, false)));
}

#[test]
fn conversion_waits_for_no_old_node_and_forgets_the_last_leader() {
    let mut world = World::new(&[1, 2]);
    world.take(Decision::atomic(vec![level_record(0)], ()));
    let mut old = registration(3, &world.cluster_id(), 1);
    old.features
        .retain(|feature| *feature.name != *KLAMM_VERSION);
    assert_eq!(world.register(&old, Origin::Network).error_code, 0);
    world.create_on("t", &[&[1, 2, 3]]);
    let offline = MetadataRecord::PartitionChange(Box::new(PartitionChange {
        topic_id: world.image.topic("t").unwrap().id,
        leader: Some(-1),
        isr: Some([].into_iter().collect()),
        last_known_elr: Some([1].into_iter().collect()),
        ..Default::default()
    }));
    world.take(Decision::atomic(vec![offline], ()));

    let conversion = world.controller.convert_metadata(&world.image);
    world.take(conversion);
    assert_eq!(world.image.klamm_version(), 4);
    let partition = &world.image.topic("t").unwrap().partitions[0];
    assert!(partition.last_known_elr().is_empty());
    let old = old.with_incarnation_id(uuid::Uuid::from_u128(3));
    let refused = world.register(&old, Origin::SameProcess).error_code;
    assert_eq!(refused, klamm_base::ErrorCode::UnsupportedVersion.code());
}
