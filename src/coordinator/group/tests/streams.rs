//! Streams groups with members that behave like the threads of Kafka Streams.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::text;
use super::world::World;
use crate::base::ErrorCode;
use crate::base::random::Random;
use crate::config::{Overrides, Settings, StreamsGroupConfig};
use crate::controller::ApiError;
use crate::coordinator::group::config::GroupConfig;
use crate::coordinator::group::request::{Client, GroupRequest};
use crate::coordinator::group::shard::Group;
use crate::coordinator::group::streams::heartbeat::{StreamsBeat, StreamsHeartbeat};
use crate::coordinator::group::streams::tasks::{Role, Task, assignment, tasks};
use crate::protocol::streams::{
    CopartitionGroup, StreamsGroupHeartbeatRequest, Subtopology, TopicInfo, Topology,
};

/// The letter is the process.
const NAMES: [&str; 5] = ["a1", "a2", "b1", "b2", "c1"];

#[derive(Default)]
struct Member {
    epoch: i32,
    assigned: BTreeSet<Task>,
    running: BTreeSet<Task>,
}

struct Fleet {
    world: World,
    config: StreamsGroupConfig,
    topology: Topology,
    members: BTreeMap<&'static str, Member>,
}

/// Joins two topics, and counts the result by another key.
fn topology() -> Topology {
    let internal = |name| {
        vec![TopicInfo {
            name: text(name),
            ..TopicInfo::default()
        }]
    };
    let join = Subtopology {
        subtopology_id: text("0"),
        source_topics: vec![text("t"), text("u")],
        repartition_sink_topics: vec![text("by-key")],
        copartition_groups: vec![CopartitionGroup {
            source_topics: vec![0, 1],
            ..CopartitionGroup::default()
        }],
        ..Subtopology::default()
    };
    let count = Subtopology {
        subtopology_id: text("1"),
        repartition_source_topics: internal("by-key"),
        state_changelog_topics: internal("counts"),
        ..Subtopology::default()
    };
    Topology {
        epoch: 0,
        subtopologies: vec![join, count],
    }
}

impl Fleet {
    fn new() -> Self {
        let config = StreamsGroupConfig {
            num_standby_replicas: 1,
            initial_rebalance_delay_ms: 0,
            ..StreamsGroupConfig::resolve(&Settings::default(), &Overrides::new())
        };
        Self {
            world: World::new(GroupConfig::default()),
            config,
            topology: topology(),
            members: BTreeMap::new(),
        }
    }

    /// Returns the status codes of the response.
    fn beat(&mut self, name: &'static str, is_answered: bool) -> Result<Vec<i8>, ErrorCode> {
        let member = self.members.entry(name).or_default();
        let running = assignment(&member.running);
        let request = StreamsGroupHeartbeatRequest {
            group_id: text("g"),
            member_id: text(name),
            member_epoch: member.epoch,
            rebalance_timeout_ms: 60_000,
            topology: (member.epoch == 0).then(|| self.topology.clone()),
            process_id: Some(text(&name[..1])),
            active_tasks: Some(running.active_tasks),
            standby_tasks: Some(running.standby_tasks),
            ..Default::default()
        };
        let heartbeat = StreamsHeartbeat {
            request,
            client: Client::default(),
            metadata: self.world.metadata.clone(),
            config: self.config.clone(),
        };
        let beat: Result<StreamsBeat, ApiError> = self
            .world
            .call(GroupRequest::StreamsHeartbeat(heartbeat.into()));
        let (response, missing) = beat.map_err(|error| {
            *member = Member::default();
            error.code
        })?;
        for topic in missing {
            self.world.grow(&topic.name, topic.partitions);
        }
        if is_answered {
            member.epoch = response.member_epoch;
            member.assigned = tasks(
                &response.active_tasks.unwrap(),
                &response.standby_tasks.unwrap(),
            );
            member.running.extend(member.assigned.clone());
        }
        Ok(response
            .status
            .iter()
            .flatten()
            .map(|it| it.status_code)
            .collect())
    }

    fn revoke(&mut self, name: &str) {
        if let Some(member) = self.members.get_mut(name) {
            member.running.clone_from(&member.assigned);
        }
    }

    fn assert_exclusive(&self) {
        let Some(Group::Streams(group)) = self.world.shard.group(&text("g")) else {
            return;
        };
        let (mut active, mut by_process) = (BTreeSet::new(), BTreeSet::new());
        for (name, member) in self
            .members
            .iter()
            .filter(|(name, _)| group.member(&text(name)).is_ok())
        {
            for (role, task) in &member.running {
                assert!(*role != Role::Active || active.insert(task), "{task:?}");
                assert!(by_process.insert((&name[..1], task)), "{task:?}");
            }
        }
    }

    fn counts(&self, role: Role) -> Vec<usize> {
        self.members
            .values()
            .map(|it| it.running.iter().filter(|task| task.0 == role).count())
            .collect()
    }
}

#[test]
fn tasks_are_assigned_when_the_topics_fit_the_topology() {
    let mut fleet = Fleet::new();
    assert_eq!(fleet.beat("a1", true), Ok(vec![1]), "missing source topics");
    fleet.world.grow("t", 3);
    fleet.world.grow("u", 2);
    assert_eq!(fleet.beat("a1", true), Ok(vec![2]), "unequal partitions");
    fleet.world.grow("u", 1);
    assert_eq!(
        fleet.beat("a1", true),
        Ok(vec![3]),
        "missing internal topics"
    );
    assert_eq!(fleet.counts(Role::Active), [0]);
    assert_eq!(fleet.beat("a1", true), Ok(vec![]));
    assert_eq!(fleet.counts(Role::Active), [6]);
    fleet.topology.subtopologies[1]
        .state_changelog_topics
        .clear();
    assert_eq!(fleet.beat("b1", true), Err(ErrorCode::InvalidRequest));
}

#[test]
fn tasks_are_active_on_one_member_whatever_happens() {
    for seed in 0..40 {
        let (mut random, mut fleet) = (Random(seed), Fleet::new());
        fleet.world.grow("t", 5);
        fleet.world.grow("u", 5);
        for _ in 0..120 {
            let name = random.pick(&NAMES);
            match random.below(20) {
                0 => drop(fleet.members.remove(name)),
                1 | 2 => fleet.world.wait(Duration::from_secs(25)),
                3 => {
                    fleet.world.compact();
                    fleet.world.assert_durable();
                    fleet.world.restart();
                }
                4..10 => fleet.revoke(name),
                _ => drop(fleet.beat(name, !random.chance(5))),
            }
            fleet.assert_exclusive();
        }
        for name in NAMES.repeat(8) {
            fleet.beat(name, true).ok();
            fleet.revoke(name);
        }
        assert_eq!(fleet.world.state(), "streams Stable", "seed {seed}");
        assert_eq!(fleet.counts(Role::Active), [2; 5], "seed {seed}");
        assert_eq!(fleet.counts(Role::Standby).iter().sum::<usize>(), 5);
    }
}
