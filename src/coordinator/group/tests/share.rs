//! The members of share groups, with lost responses, failed state changes and restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ShareGroupHeartbeatRequest;

use super::text;
use super::world::World;
use crate::base::random::Random;
use crate::config::{Overrides, Settings, ShareGroupConfig};
use crate::controller::ApiError;
use crate::coordinator::group::config::GroupConfig;
use crate::coordinator::group::consumer::member::Partition;
use crate::coordinator::group::request::{Client, GroupRequest};
use crate::coordinator::group::share::heartbeat::{ShareBeat, ShareHeartbeat};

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
    /// The partitions that the share coordinator knows.
    with_state: BTreeSet<Partition>,
}

impl Fleet {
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
            assert!(member.assigned.is_subset(&self.with_state));
        }
        if let Some(change) = change {
            let is_done = !fails();
            self.with_state
                .extend(change.initialize.keys().filter(|_| is_done));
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
    let config = Arc::new(ShareGroupConfig::resolve(
        &Settings::default(),
        &Overrides::new(),
    ));
    let (names, topics) = (["a", "b", "c", "d", "e"], ["t", "u"]);
    for seed in 0..100 {
        let mut random = Random(seed);
        let mut fleet = Fleet {
            world: World::new(GroupConfig::default()),
            config: config.clone(),
            members: BTreeMap::new(),
            with_state: BTreeSet::new(),
        };
        for _ in 0..80 {
            let (name, topic) = (random.pick(&names), random.pick(&topics));
            match random.below(24) {
                0..3 => drop(fleet.members.insert(
                    name,
                    Member {
                        topic,
                        ..Member::default()
                    },
                )),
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
