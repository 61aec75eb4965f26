//! The members of share groups, with lost responses, failed state changes and restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ShareGroupHeartbeatRequest;

use super::text;
use super::world::World;
use crate::group::client::Client;
use crate::group::config::GroupConfig;
use crate::group::pace::SMALL_GROUP;
use crate::group::record::member::Partition;
use crate::group::request::GroupRequest;
use crate::group::share::heartbeat::{ShareBeat, ShareHeartbeat};
use crate::group::share::state_change::{OffsetChange, StateChange};
use klamm_base::ApiError;
use klamm_base::config::{Overrides, Settings, ShareGroupConfig};
use klamm_base::random::Random;

#[derive(Default)]
struct Member {
    topic: &'static str,
    epoch: i32,
    assigned: BTreeSet<Partition>,
}

struct Fleet {
    world: World,
    config: Arc<ShareGroupConfig>,
    members: BTreeMap<&'static str, Member>,
    /// The partitions that the share coordinator knows, with their start offsets.
    with_state: BTreeMap<Partition, i64>,
}

impl Fleet {
    fn new() -> Self {
        let config = ShareGroupConfig::resolve(&Settings::default(), &Overrides::new());
        Self {
            world: World::new(GroupConfig::default()),
            config: Arc::new(config),
            members: BTreeMap::new(),
            with_state: BTreeMap::new(),
        }
    }

    fn join(&mut self, name: &'static str, topic: &'static str) {
        self.members.insert(
            name,
            Member {
                topic,
                ..Member::default()
            },
        );
    }

    /// The start offsets of a topic's partitions, after a failed change and a restart.
    fn starts(&mut self, member: &str, topic: &str) -> Vec<i64> {
        let mut failures = [false, true].into_iter();
        self.beat(member, || failures.next().unwrap());
        self.world.compact();
        self.world.restart();
        for _ in 0..2 {
            self.beat(member, || false);
        }
        let topic = self.world.metadata.topic(topic).unwrap();
        topic
            .iter()
            .map(|(n, _)| self.with_state[&(topic.id, n)])
            .collect()
    }

    fn beat(&mut self, name: &str, mut fails: impl FnMut() -> bool) {
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(text("g").into())
            .with_member_id(text(name))
            .with_member_epoch(member.epoch)
            .with_subscribed_topic_names(
                (member.epoch == 0).then(|| vec![text(member.topic).into()]),
            );
        let heartbeat = ShareHeartbeat {
            request,
            client: Client::default(),
            metadata: self.world.metadata.clone(),
            config: self.config.clone(),
            width: Default::default(),
        };
        let beat: Result<ShareBeat, ApiError> = self
            .world
            .call(GroupRequest::ShareHeartbeat(heartbeat.into()));
        let Ok((response, change)) = beat else {
            member.epoch = 0;
            return;
        };
        if fails() {
            return;
        }
        member.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            member.assigned = topics
                .flat_map(|it| it.partitions.iter().map(|n| (it.topic_id, *n)))
                .collect();
            assert!(
                member
                    .assigned
                    .iter()
                    .all(|it| self.with_state.contains_key(it))
            );
        }
        if let Some(change) = change {
            let is_done = !fails();
            self.with_state
                .extend(change.initialize.iter().filter(|_| is_done));
            self.world
                .ask(name, GroupRequest::EndStateChange { change, is_done });
        }
    }

    fn assert_all_have_work(&self, name: &str) {
        let members = self.members.values().filter(|it| it.topic == name);
        let topic = self
            .world
            .metadata
            .topic(name)
            .filter(|_| members.clone().count() > 0);
        let expected: BTreeSet<_> = topic
            .iter()
            .flat_map(|it| it.iter().map(|(n, _)| (it.id, n)))
            .collect();
        assert!(
            members
                .clone()
                .all(|it| it.assigned.is_empty() == expected.is_empty())
        );
        assert_eq!(
            expected,
            members.flat_map(|it| it.assigned.clone()).collect()
        );
    }
}

#[test]
fn every_partition_gets_a_state_and_then_members() {
    let (names, topics) = (["a", "b", "c", "d", "e"], ["t", "u"]);
    for seed in 0..100 {
        let mut random = Random(seed);
        let mut fleet = Fleet::new();
        for _ in 0..80 {
            let (name, topic) = (random.pick(&names), random.pick(&topics));
            match random.below(24) {
                0..3 => fleet.join(name, topic),
                3 => drop(fleet.members.remove(name)),
                4 | 5 => fleet.world.grow(topic, 2),
                6 => fleet.world.delete_topic(topic),
                7 => fleet.world.wait(Duration::from_secs(30)),
                8 => {
                    fleet.world.compact();
                    fleet.world.assert_durable();
                    fleet.world.restart();
                }
                _ => fleet.beat(name, || random.chance(5)),
            }
        }
        for _ in 0..8 {
            fleet.world.wait(Duration::from_secs(10));
            for name in names {
                fleet.beat(name, || false);
            }
        }
        for topic in topics {
            fleet.assert_all_have_work(topic);
        }
        fleet.world.assert_durable();
    }
}

#[test]
fn partitions_that_are_newer_than_the_group_begin_at_offset_0() {
    let mut fleet = Fleet::new();
    fleet.world.grow("t", 1);
    fleet.join("a", "t");
    assert_eq!(fleet.starts("a", "t"), [-1]);
    fleet.world.grow("t", 2);
    assert_eq!(fleet.starts("a", "t"), [-1, 0, 0]);
    for sees_deletion in [false, true] {
        fleet.world.delete_topic("t");
        if sees_deletion {
            fleet.beat("a", || false);
        }
        fleet.world.grow("t", 1);
        assert_eq!(fleet.starts("a", "t"), [0]);
    }
    fleet.join("b", "later");
    fleet.beat("b", || false);
    fleet.world.grow("later", 2);
    assert_eq!(fleet.starts("b", "later"), [0, 0]);
}

#[test]
fn group_awaits_the_topics_of_workers_that_are_stopped() {
    let mut fleet = Fleet::new();
    fleet.world.grow("t", 1);
    fleet.join("a", "later");
    fleet.beat("a", || false);
    // No member has the first subscription any more.
    fleet.join("a", "t");
    assert_eq!(fleet.starts("a", "t"), [-1]);
    fleet.world.grow("later", 1);
    fleet.join("a", "later");
    assert_eq!(fleet.starts("a", "later"), [0]);
}

#[test]
fn offsets_for_one_partition_do_not_make_the_others_look_added() {
    let mut fleet = Fleet::new();
    fleet.world.grow("t", 2);
    let id = fleet.world.metadata.topic("t").unwrap().id;
    let change: Result<StateChange, ApiError> =
        fleet.world.call(GroupRequest::ChangeShareOffsets {
            group: text("g"),
            change: OffsetChange::Set([((id, 0), 5)].into()),
            metadata: fleet.world.metadata.clone(),
        });
    assert_eq!(
        change.unwrap().initialize,
        [((id, 0), 5), ((id, 1), -1)].into()
    );
}

#[test]
fn rebalances_name_the_member_that_joined_or_expired() {
    let mut fleet = Fleet::new();
    fleet.world.grow("t", 1);
    fleet.join("a", "t");
    fleet.beat("a", || false);
    fleet.world.wait(Duration::from_secs(100));
    let events = fleet.world.events();
    assert!(
        events[0].contains("because member a ") && events[0].ends_with(" joined."),
        "{events:?}"
    );
    assert!(
        events[1].ends_with("was removed: its session expired."),
        "{events:?}"
    );
}

#[test]
fn large_group_is_assigned_at_most_once_a_second() {
    let mut fleet = Fleet::new();
    fleet.world.grow("t", 4);
    let names = Vec::from_iter((0..SMALL_GROUP + 10).map(|n| &*format!("m{n}").leak()));
    names.iter().for_each(|name| fleet.join(name, "t"));
    let without_partition = |fleet: &mut Fleet| {
        for name in names.iter().chain(&names) {
            fleet.beat(name, || false);
        }
        fleet.world.assert_durable();
        let members = fleet.members.values();
        members.filter(|it| it.assigned.is_empty()).count()
    };
    assert_eq!(without_partition(&mut fleet), 10);
    fleet.world.wait(Duration::from_secs(1));
    assert_eq!(without_partition(&mut fleet), 0);
}
