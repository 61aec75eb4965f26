//! Which registrations are accepted, and what happens to the replicas of the previous incarnation.

use kafka_protocol::messages::broker_registration_request::Listener;
use kafka_protocol::messages::{BrokerRegistrationRequest, UnregisterBrokerRequest};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::brokers::registration::Origin;
use crate::testing::{World, registration};
use klamm_base::ErrorCode;
use klamm_base::metadata::METADATA_VERSION;
use klamm_base::time::Mono;

/// Registers a broker over the network. Returns the error code and the epoch.
fn register(world: &mut World, request: &BrokerRegistrationRequest) -> (i16, i64) {
    let response = world.register(request, Origin::Network);
    (response.error_code, response.broker_epoch)
}

#[test]
fn errors_match_kafka() {
    let mut world = World::new(&[1]);
    let cluster_id = world.cluster_id();
    let good = registration(2, &cluster_id, 9);
    let dir = Uuid::from_u128(600);
    let without = |feature: &str| {
        let mut features = good.features.clone();
        features.retain(|f| *f.name != *feature);
        good.clone().with_features(features)
    };
    let mut old = good.clone();
    old.features[0].max_supported_version = 29;
    for (request, code) in [
        (
            good.clone()
                .with_cluster_id(StrBytes::from_static_str("another")),
            ErrorCode::InconsistentClusterId,
        ),
        (
            registration(1, &cluster_id, 9),
            ErrorCode::DuplicateBrokerRegistration,
        ),
        (
            good.clone().with_is_migrating_zk_broker(true),
            ErrorCode::BrokerIdNotRegistered,
        ),
        (
            good.clone().with_log_dirs(vec![]),
            ErrorCode::InvalidRegistration,
        ),
        (
            good.clone().with_log_dirs(vec![dir, Uuid::from_u128(1)]),
            ErrorCode::InvalidRegistration,
        ),
        (
            good.clone().with_log_dirs(vec![dir, dir]),
            ErrorCode::InvalidRegistration,
        ),
        (
            good.clone().with_log_dirs(vec![Uuid::from_u128(501)]),
            ErrorCode::InvalidRegistration,
        ),
        (without(METADATA_VERSION), ErrorCode::InvalidRegistration),
        (
            without("eligible.leader.replicas.version"),
            ErrorCode::UnsupportedVersion,
        ),
        (old, ErrorCode::UnsupportedVersion),
    ] {
        assert_eq!(
            register(&mut world, &request),
            (code.code(), -1),
            "{request:?}"
        );
    }
    assert_eq!(register(&mut world, &good).0, 0);
}

#[test]
fn new_incarnation_gets_a_new_epoch_and_starts_fenced() {
    let mut world = World::new(&[1]);
    let request = registration(2, &world.cluster_id(), 9);
    let (_, first) = register(&mut world, &request);
    assert!(world.image.broker(2).unwrap().fenced);
    world.beat(2, false, false);
    assert!(!world.image.broker(2).unwrap().fenced);

    let amended = request
        .clone()
        .with_rack(Some(StrBytes::from_static_str("r")));
    assert_eq!(
        register(&mut world, &amended),
        (0, first),
        "the same incarnation keeps its epoch"
    );
    let broker = world.image.broker(2).unwrap();
    assert!(!broker.fenced && broker.rack.as_deref() == Some("r"));

    let again = request.with_incarnation_id(Uuid::from_u128(10));
    assert_eq!(
        register(&mut world, &again).0,
        ErrorCode::DuplicateBrokerRegistration.code()
    );
    world.now = Mono::from_millis(9_001);
    let (code, second) = register(&mut world, &again);
    assert!(
        code == 0 && second > first && world.image.broker(2).unwrap().fenced,
        "the session has expired"
    );
}

#[test]
fn restarted_broker_registers_before_its_old_session_expires() {
    let mut world = World::new(&[1]);
    let listener = |port| {
        let listener = Listener::default().with_host(StrBytes::from_static_str("n2"));
        vec![listener.with_port(port)]
    };
    let first = registration(2, &world.cluster_id(), 9).with_listeners(listener(9092));
    let (code, epoch) = register(&mut world, &first);
    assert_eq!(code, 0);
    world.beat(2, false, false);
    let of_older_process = first.with_incarnation_id(Uuid::from_u128(10));
    let again = of_older_process.clone().with_previous_broker_epoch(epoch);
    for (request, code) in [
        (of_older_process, 101),
        (again.clone().with_listeners(listener(9093)), 101),
        (again.clone().with_log_dirs(vec![Uuid::from_u128(900)]), 101),
        (again, 0),
    ] {
        assert_eq!(register(&mut world, &request).0, code, "{request:?}");
    }
}

#[test]
fn local_broker_registers_immediately() {
    let mut world = World::new(&[1]);
    let request = registration(1, &world.cluster_id(), 77);
    let response = world.register(&request, Origin::SameProcess);
    assert_eq!(response.error_code, 0);
}

#[test]
fn previous_shutdown_decides_whether_replicas_stay_in_the_elr() {
    for (min_isr, clean, expected) in [
        ("1", true, "2@1 [2] []/[] 1"),
        ("2", true, "2@1 [2] [1]/[] 1"),
        ("2", false, "2@1 [2] []/[1] 1"),
    ] {
        let mut world = World::new(&[1, 2]);
        world.create_on("t", &[&[1, 2]]);
        world.set(
            klamm_base::metadata::ResourceType::Topic,
            "t",
            "min.insync.replicas",
            min_isr,
        );
        let epoch = world.epoch_of(1);
        let request = registration(1, &world.cluster_id(), 5)
            .with_previous_broker_epoch(if clean { epoch } else { epoch - 1 });
        world.register(&request, Origin::SameProcess);
        assert_eq!(
            world.state("t", 0),
            expected,
            "min.insync.replicas {min_isr}, clean: {clean}"
        );
    }
}

#[test]
fn an_older_epoch_proves_a_clean_shutdown_until_a_later_process_has_served() {
    let mut world = World::new(&[1]);
    world.create_on("t", &[&[1]]);
    let stored = world.epoch_of(1);
    let is_eligible_after_start = |world: &mut World, incarnation| {
        let request = registration(1, &world.cluster_id(), incarnation);
        world.register(
            &request.with_previous_broker_epoch(stored),
            Origin::SameProcess,
        );
        world.image.topic("t").unwrap().partitions[0].elr() == [1]
    };
    for incarnation in 5..8 {
        assert!(is_eligible_after_start(&mut world, incarnation));
    }
    world.beat(1, false, false);
    assert!(
        !is_eligible_after_start(&mut world, 8),
        "this directory is an old copy"
    );
}

#[test]
fn sole_replica_is_recovering_after_an_unclean_shutdown_only() {
    for (clean, restarted) in [
        (true, "1@2 [1] []/[] 2"),
        (false, "1@2 [1] []/[] 2 recovering"),
    ] {
        let mut world = World::new(&[1]);
        world.create_on("t", &[&[1]]);
        let previous = if clean { world.epoch_of(1) } else { -1 };
        let request = registration(1, &world.cluster_id(), 5).with_previous_broker_epoch(previous);
        world.register(&request, Origin::SameProcess);
        let down = if clean {
            "-1@1 [] [1]/[] 1"
        } else {
            "-1@1 [] []/[1] 1"
        };
        assert_eq!(world.state("t", 0), down);
        world.beat(1, false, false);
        assert_eq!(world.state("t", 0), restarted);
    }
}

#[test]
fn unregistering_removes_the_broker_from_isr_and_elr() {
    let mut world = World::new(&[1, 2]);
    world.create_on("t", &[&[1, 2]]);
    let request = UnregisterBrokerRequest::default().with_broker_id(1.into());
    let decision = world.controller.unregister_broker(&world.image, &request);
    assert_eq!(world.take(decision).error_code, 0);
    assert!(world.image.broker(1).is_none());
    assert_eq!(world.state("t", 0), "2@1 [2] []/[] 1");
    let decision = world.controller.unregister_broker(&world.image, &request);
    assert_eq!(
        decision.response.error_code,
        ErrorCode::BrokerIdNotRegistered.code()
    );
    assert_eq!(
        decision.response.error_message.as_deref(),
        Some("Broker ID 1 is not currently registered")
    );
}
