//! Results of ElectLeaders, and the periodic elections.

use kafka_protocol::messages::ElectLeadersRequest;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;

use crate::UNCLEAN_LEADER_ELECTION;
use crate::decision::Decision;
use crate::testing::{World, code_and_message, text};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::{MetadataRecord, ResourceType};
use klamm_base::time::Mono;

fn elect(world: &mut World, kind: i8, asked: Option<&[(&str, i32)]>) -> Vec<String> {
    let topics = asked.map(|asked| {
        let one = |(name, index): &(&str, i32)| {
            TopicPartitions::default()
                .with_topic(text(name).into())
                .with_partitions(vec![*index])
        };
        asked.iter().map(one).collect()
    });
    let request = ElectLeadersRequest::default()
        .with_election_type(kind)
        .with_topic_partitions(topics);
    let decision = world
        .controller
        .elect_leaders(&world.image, world.now, &request)
        .unwrap();
    let results = world.take(decision).replica_election_results;
    let lines = results.iter().flat_map(|t| {
        t.partition_result.iter().map(|p| {
            format!(
                "{}-{} {}",
                &*t.topic.0,
                p.partition_id,
                code_and_message(p.error_code, &p.error_message)
            )
        })
    });
    lines.collect()
}

/// Topic `t`: partition 0 is led by its second replica, 1 by its first. 2 has no leader: its
/// replica, broker 3, is fenced and ELR is off.
fn world() -> World {
    let mut world = World::new(&[1, 2, 3]);
    let off = MetadataRecord::FeatureLevel {
        name: "eligible.leader.replicas.version".into(),
        level: 0,
    };
    world.take(Decision::atomic(vec![off], ()));
    let id = world.create_on("t", &[&[1, 2], &[2, 1], &[3, 2]]);
    for partition in [0, 2] {
        let change = klamm_base::metadata::PartitionChange {
            topic_id: id,
            partition,
            isr: (partition == 2).then(|| [3][..].into()),
            leader: (partition == 0).then_some(2),
            ..Default::default()
        };
        world.take(Decision::atomic(
            vec![MetadataRecord::PartitionChange(Box::new(change))],
            (),
        ));
    }
    world.beat(3, true, false);
    assert_eq!(world.state("t", 2), "-1@1 [3] []/[] 2");
    world
}

#[test]
fn preferred_elections() {
    let mut world = world();
    let asked = [("t", 0), ("t", 1), ("t", 2), ("t", 9), ("nix", 0)];
    let expected = [
        "t-0 0",
        "t-1 84: Leader election not needed for topic partition.",
        "t-2 80: The preferred leader was not available.",
        "t-9 3: No such partition as t-9",
        "nix-0 3: No such topic as nix",
    ];
    assert_eq!(elect(&mut world, 0, Some(&asked)), expected);
    world.transfer_leadership();
    assert_eq!(world.state("t", 0), "1@2 [1, 2] []/[] 3");
}

#[test]
fn unclean_elections() {
    let mut world = world();
    let expected = [
        "t-0 84: Leader election not needed for topic partition.",
        "t-2 0",
    ];
    assert_eq!(elect(&mut world, 1, Some(&[("t", 0), ("t", 2)])), expected);
    assert_eq!(world.state("t", 2), "2@2 [2] []/[] 3 recovering");
    world.beat(2, true, false);
    world.beat(1, true, false);
    assert_eq!(
        elect(&mut world, 1, Some(&[("t", 1)])),
        ["t-1 83: Eligible topic partition leaders are not available."]
    );
}

#[test]
fn request_for_all_partitions_omits_those_without_an_election() {
    let mut world = world();
    assert_eq!(
        elect(&mut world, 0, None),
        ["t-0 0", "t-2 80: The preferred leader was not available."]
    );
}

#[test]
fn unknown_election_types_are_rejected() {
    let mut world = world();
    let error = world
        .controller
        .elect_leaders(
            &world.image,
            world.now,
            &ElectLeadersRequest::default().with_election_type(7),
        )
        .unwrap_err();
    assert_eq!(
        error,
        ApiError::new(ErrorCode::InvalidRequest, "Unknown election type 7")
    );
}

#[test]
fn periodic_elections_restore_preferred_leaders() {
    let mut world = world();
    world.now = Mono::from_millis(300_000);
    for id in [1, 2] {
        world.beat(id, false, false);
    }
    let decision = world.controller.on_time(&world.image, world.now);
    world.take(decision);
    world.transfer_leadership();
    assert_eq!(world.state("t", 0), "1@2 [1, 2] []/[] 3");
    assert_eq!(
        world.state("t", 2),
        "-1@1 [3] []/[] 2",
        "no eligible replica is active"
    );
    assert!(world.controller.next_deadline() > world.now);
}

#[test]
fn enabling_unclean_elections_runs_them_immediately() {
    let mut world = world();
    world.set(ResourceType::Topic, "t", UNCLEAN_LEADER_ELECTION, "true");
    assert_eq!(world.controller.next_deadline(), world.now);
    let decision = world.controller.on_time(&world.image, world.now);
    world.take(decision);
    assert_eq!(world.state("t", 2), "2@2 [2] []/[] 3 recovering");
}

#[test]
fn broker_that_fails_again_and_again_leads_only_when_it_is_steady() {
    let file = "\"leader.imbalance.check.interval.seconds\" = 1";
    let mut world = World::with_settings(&[1, 2], file);
    let topic_id = world.create_on("t", &[&[1, 2]]);
    // Returns the leader after this time.
    let pass = |world: &mut World, seconds, running: &[i32]| {
        for _ in 0..seconds {
            world.now = world.now + std::time::Duration::from_secs(1);
            for id in running {
                world.beat(*id, false, false);
            }
            world.settle();
            world.transfer_leadership();
        }
        world.image.topic("t").unwrap().partitions[0].leader
    };
    for expected in [1, 1, 2] {
        assert_eq!(pass(&mut world, 5, &[2]), 2);
        world.beat(1, false, false);
        let in_sync = klamm_base::metadata::PartitionChange {
            topic_id,
            isr: Some([2, 1][..].into()),
            ..Default::default()
        };
        let record = MetadataRecord::PartitionChange(Box::new(in_sync));
        world.take(Decision::atomic(vec![record], ()));
        assert_eq!(pass(&mut world, 10, &[1, 2]), expected);
    }
    assert_eq!(pass(&mut world, 300, &[1, 2]), 1);
}

/// Broker 2 leads partitions that prefer broker 1. The periodic elections are due.
fn unbalanced(partitions: i32) -> World {
    let mut world = World::new(&[1, 2]);
    let topic_id = world.create_on("t", &vec![&[1, 2][..]; partitions as usize]);
    let moves = (0..partitions).map(|partition| {
        MetadataRecord::PartitionChange(Box::new(klamm_base::metadata::PartitionChange {
            topic_id,
            partition,
            leader: Some(2),
            ..Default::default()
        }))
    });
    world.take(Decision::atomic(moves.collect(), ()));
    world.now = Mono::from_millis(300_000);
    for id in [1, 2] {
        world.beat(id, false, false);
    }
    world
}

#[test]
fn periodic_elections_move_at_most_a_thousand_leaders_in_a_round() {
    let mut world = unbalanced(1001);
    for expected in [1000, 1] {
        assert!(world.controller.next_deadline() <= world.now);
        let decision = world.controller.on_time(&world.image, world.now);
        assert_eq!(decision.records.len(), expected);
        world.take(decision);
    }
}

#[test]
fn stopping_broker_does_not_get_its_partitions_back() {
    let mut world = unbalanced(1);
    // A broker that leads nothing would be fenced at once.
    world.create_on("led", &[&[1, 2]]);
    assert!(!world.beat(1, false, true).is_fenced);
    world.settle();
    world.transfer_leadership();
    for name in ["t", "led"] {
        assert_eq!(world.image.topic(name).unwrap().partitions[0].leader, 2);
    }
}
