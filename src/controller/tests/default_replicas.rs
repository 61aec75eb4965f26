//! The defaults of `default.replication.factor` and `min.insync.replicas` (decision 0006).

use kafka_protocol::messages::UnregisterBrokerRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use crate::cluster::own_level::level_record;
use crate::decision::Decision;
use crate::testing::{World, config, topic};
use crate::{ClusterSettings, MIN_INSYNC_REPLICAS, overrides};
use klamm_base::ErrorCode;
use klamm_base::config::describe::{describe, describe_topic};
use klamm_base::config::settings::Source;
use klamm_base::config::{Overrides, Resource, Settings};
use klamm_base::metadata::{MetadataRecord, ResourceType};

fn default_topic(name: &str) -> CreatableTopic {
    topic(name).with_replication_factor(-1)
}

fn with_replicas(name: &str, replicas: i16) -> CreatableTopic {
    topic(name).with_replication_factor(replicas)
}

/// What a broker describes for the topic. The controller must apply the same.
fn min_isr(world: &World, name: &str) -> (usize, Source) {
    let started_with = &world.controller.started_with;
    let settings = ClusterSettings::of(1, started_with, &world.image).settings;
    let own = overrides(world.image.configs().get(ResourceType::Topic, name));
    let replicas = world.image.topic(name).unwrap().partitions[0].settled_replicas();
    let key = describe_topic(&settings, &own, replicas, |key| key == MIN_INSYNC_REPLICAS).remove(0);
    let value = key.value.unwrap().parse().unwrap();
    let rules = world.controller.topic_rules(&world.image, name);
    assert_eq!(rules.min_insync_replicas.value(replicas), value);
    (value, key.source)
}

fn remove(world: &mut World, id: i32) {
    let request = UnregisterBrokerRequest::default().with_broker_id(id.into());
    let removal = world.controller.unregister_broker(&world.image, &request);
    world.take(removal);
}

fn commit(world: &mut World, record: MetadataRecord) {
    world.take(Decision::atomic(vec![record], ()));
}

/// Three brokers as release 0.3 has left them.
fn released() -> World {
    let mut world = World::new(&[1, 2, 3]);
    commit(&mut world, level_record(1));
    world.set(ResourceType::Broker, "", MIN_INSYNC_REPLICAS, "1");
    world
}

fn convert(world: &mut World) {
    let conversion = world.controller.convert_metadata(&world.image);
    world.take(conversion);
    assert_eq!(world.image.klamm_version(), 4);
}

#[test]
fn topics_are_protected_by_default_in_a_cluster_of_three() {
    use Source::{Default, StaticBroker, Topic};
    let default = || default_topic("t");
    let one = vec![config(MIN_INSYNC_REPLICAS, Some("1"))];
    for (brokers, file, topic, expected) in [
        (2, "", default(), (1, (1, Default))),
        (3, "", default(), (3, (2, Default))),
        (4, "", default(), (3, (2, Default))),
        (4, "", with_replicas("t", 4), (4, (2, Default))),
        (3, "", with_replicas("t", 2), (2, (1, Default))),
        (3, "", default().with_configs(one), (3, (1, Topic))),
        (
            3,
            "default.replication.factor = 1",
            default(),
            (1, (1, Default)),
        ),
        (
            3,
            "default.replication.factor = 3",
            default(),
            (3, (2, Default)),
        ),
        (
            3,
            "min.insync.replicas = 1",
            default(),
            (3, (1, StaticBroker)),
        ),
        (
            3,
            "min.insync.replicas = 3",
            default(),
            (3, (3, StaticBroker)),
        ),
    ] {
        let ids: Vec<i32> = (1..=brokers).collect();
        let mut world = World::with_settings(&ids, file);
        let asked = format!("{brokers} brokers, {file}, {topic:?}");
        let result = world.create(topic);
        let found = min_isr(&world, "t");
        assert_eq!((result.replication_factor, found), expected, "{asked}");
        let mut configs = result.configs.into_iter().flatten();
        let told = configs
            .find(|key| *key.name == *MIN_INSYNC_REPLICAS)
            .unwrap();
        let told = (told.value.unwrap().parse().unwrap(), told.config_source);
        assert_eq!(told, (found.0, found.1 as i8), "{asked}");
    }
}

#[test]
fn broker_describes_the_defaults_that_a_new_topic_gets() {
    for (brokers, expected) in [(&[1, 2][..], ["1", "1"]), (&[1, 2, 3], ["3", "2"])] {
        let world = World::new(brokers);
        let settings = ClusterSettings::of(1, &Settings::default(), &world.image).settings;
        let names = ["default.replication.factor", MIN_INSYNC_REPLICAS];
        for (name, value) in names.into_iter().zip(expected) {
            let none = Overrides::new();
            let key = describe(Resource::Broker, &settings, &none, |key| key == name).remove(0);
            assert_eq!(
                (key.value.as_deref(), key.source),
                (Some(value), Source::Default)
            );
        }
    }
}

#[test]
fn replica_that_leaves_the_derived_minimum_stays_eligible() {
    let mut world = World::new(&[1, 2, 3]);
    world.create_on("t", &[&[1, 2, 3]]);
    world.beat(3, true, false);
    world.beat(2, true, false);
    assert_eq!(world.state("t", 0), "1@0 [1] [2]/[] 2");
}

#[test]
fn minimum_in_the_files_of_a_running_cluster_applies() {
    let mut world = World::new(&[1, 2, 3]);
    world.create(with_replicas("t", 2));
    for id in [1, 2, 3] {
        world.publish(id, &[(MIN_INSYNC_REPLICAS, "2")]);
    }
    assert_eq!(min_isr(&world, "t"), (2, Source::StaticBroker));
}

#[test]
fn minimum_falls_only_when_all_nodes_have_published_it_and_then_the_elr_is_cleared() {
    let last_steps: [fn(&mut World); 2] = [
        |world| world.publish(4, &[(MIN_INSYNC_REPLICAS, "1")]),
        |world| remove(world, 4),
    ];
    for last_step in last_steps {
        let mut world = World::new(&[1, 2, 3, 4]);
        world.create_on("t", &[&[1, 2, 3]]);
        world.publish(4, &[]);
        for id in [1, 2, 3] {
            world.publish(id, &[(MIN_INSYNC_REPLICAS, "1")]);
        }
        for id in [4, 3, 2] {
            world.beat(id, true, false);
        }
        assert_eq!(min_isr(&world, "t").0, 2);
        assert_eq!(world.state("t", 0), "1@0 [1] [2]/[] 2");
        last_step(&mut world);
        assert_eq!(min_isr(&world, "t").0, 1);
        assert_eq!(world.state("t", 0), "1@0 [1] []/[] 3");
    }
}

#[test]
fn node_applies_its_own_lower_minimum_only_after_it_has_published_it() {
    let mut world = World::with_settings(&[1, 2, 3], "min.insync.replicas = 1");
    world.create(default_topic("t"));
    world.publish(1, &[(MIN_INSYNC_REPLICAS, "3")]);
    assert_eq!(min_isr(&world, "t").0, 3);
}

#[test]
fn conversion_keeps_the_minimum_of_each_topic() {
    let mut world = released();
    let two = vec![config(MIN_INSYNC_REPLICAS, Some("2"))];
    world.create(default_topic("stored").with_configs(two));
    world.create(with_replicas("two", 2));
    world.create(default_topic("lowered"));
    let deletion = MetadataRecord::Config {
        resource: klamm_base::metadata::ConfigResource::topic("lowered"),
        key: MIN_INSYNC_REPLICAS.into(),
        value: None,
    };
    convert(&mut world);
    assert_eq!(min_isr(&world, "stored"), (2, Source::Topic));
    assert_eq!(min_isr(&world, "two"), (1, Source::Default));
    assert_eq!(min_isr(&world, "lowered"), (1, Source::Topic));

    world.create(default_topic("new"));
    assert_eq!(min_isr(&world, "new"), (2, Source::Default));
    commit(&mut world, deletion);
    assert_eq!(min_isr(&world, "lowered"), (2, Source::Default));
}

#[test]
fn conversion_lets_the_files_apply_to_new_topics_only() {
    let mut world = released();
    for id in [1, 2, 3] {
        world.publish(id, &[(MIN_INSYNC_REPLICAS, "2")]);
    }
    world.create(with_replicas("old", 2));
    convert(&mut world);
    world.create(with_replicas("new", 2));
    assert_eq!(min_isr(&world, "old"), (1, Source::Topic));
    assert_eq!(min_isr(&world, "new"), (2, Source::StaticBroker));
}

#[test]
fn conversion_keeps_a_chosen_default() {
    let mut world = released();
    world.set(ResourceType::Broker, "", MIN_INSYNC_REPLICAS, "3");
    world.create(default_topic("t"));
    convert(&mut world);
    assert_eq!(min_isr(&world, "t"), (3, Source::DynamicDefaultBroker));
}

#[test]
fn interrupted_conversion_has_the_same_result() {
    let with_topic = || {
        let mut world = released();
        world.create(default_topic("t"));
        world
    };
    let mut whole = with_topic();
    let records = whole.controller.convert_metadata(&whole.image).records;
    assert!(records.len() > 2, "{records:?}");
    for committed in 0..records.len() {
        let mut world = with_topic();
        world.take(Decision::divisible(records[..committed].to_vec(), ()));
        convert(&mut world);
        assert_eq!(min_isr(&world, "t"), (1, Source::Topic), "{committed}");
        world.create(default_topic("new"));
        assert_eq!(min_isr(&world, "new"), (2, Source::Default), "{committed}");
    }
}

#[test]
fn listed_nodes_count_before_they_have_registered() {
    let mut world = World::new(&[]);
    commit(&mut world, MetadataRecord::AwaitedNodes { count: 3 });
    for id in [1, 2] {
        world.start(id, 1);
        let refused = world.create(default_topic("t"));
        assert_eq!(
            refused.error_code,
            ErrorCode::InvalidReplicationFactor.code()
        );
        let waits = format!("waits for {} of the nodes", 3 - id);
        assert!(refused.error_message.unwrap().contains(&waits));
    }
    assert_eq!(world.create(with_replicas("asked", 1)).error_code, 0);
    world.start(3, 1);
    assert_eq!(world.create(default_topic("t")).replication_factor, 3);

    world.beat(3, true, false);
    remove(&mut world, 3);
    assert_eq!(world.create(default_topic("smaller")).error_code, 0);
}
