//! Streams groups with members that behave like the threads of Kafka Streams.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::text;
use super::world::World;
use crate::group::client::Client;
use crate::group::config::GroupConfig;
use crate::group::record::member::AWAY;
use crate::group::request::GroupRequest;
use crate::group::shard::group::Group;
use crate::group::streams::heartbeat::{StreamsBeat, StreamsHeartbeat};
use crate::group::streams::tasks::{Role, Task, TaskId, assignment, tasks};
use crate::group::streams::topology::Configured;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::{Overrides, Settings, StreamsGroupConfig};
use klamm_base::random::Random;
use klamm_protocol::streams::{
    Assignment, CopartitionGroup, StreamsGroupHeartbeatRequest, Subtopology, TaskOffset, TopicInfo,
    Topology,
};

/// The letter is the process.
const NAMES: [&str; 5] = ["a1", "a2", "b1", "b2", "c1"];

/// The end offset of each changelog.
const END: i64 = 1_000_000;

#[derive(Default)]
struct Member {
    epoch: i32,
    assigned: BTreeSet<Task>,
    running: BTreeSet<Task>,
    /// The standby and warm-up tasks that have read their whole changelog.
    copied: BTreeSet<TaskId>,
}

impl Member {
    fn offsets(&self, offset_of: impl Fn(&TaskId) -> i64) -> Vec<TaskOffset> {
        let copies = self.running.iter().filter(|task| task.0 != Role::Active);
        let offsets = copies.map(|(_, id)| TaskOffset {
            subtopology_id: id.0.clone(),
            partition: id.1,
            offset: offset_of(id),
        });
        offsets.collect()
    }
}

struct Fleet {
    world: World,
    config: StreamsGroupConfig,
    topology: Topology,
    members: BTreeMap<&'static str, Member>,
    /// Of the heartbeats.
    version: i16,
    /// The end offset that members report.
    end: i64,
    /// Whether the letter of a member is also its instance id.
    is_static: bool,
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
            version: 0,
            end: END,
            is_static: false,
        }
    }

    /// One process has 5 tasks without state and 5 with state. Members report their progress.
    fn alone(num_standby_replicas: i32) -> Self {
        let mut fleet = Self::new();
        (fleet.version, fleet.config.num_standby_replicas) = (1, num_standby_replicas);
        fleet.world.grow("t", 5);
        fleet.world.grow("u", 5);
        fleet.settle(&["a1"]);
        fleet
    }

    /// These members send heartbeats and follow the responses, but copy no state.
    fn settle(&mut self, names: &[&'static str]) {
        for name in names.repeat(5) {
            self.beat(name, true).ok();
            self.revoke(name);
            self.assert_exclusive();
        }
    }

    fn copy_state(&mut self, name: &str) {
        if let Some(member) = self.members.get_mut(name) {
            member.copied = member.running.iter().map(|(_, id)| id.clone()).collect();
        }
    }

    /// The numbers of a member's tasks with state.
    fn with_state(&self, name: &str, role: Role) -> Vec<i32> {
        let tasks = self.members[name].running.iter();
        let tasks = tasks.filter(|(of, (subtopology, _))| *of == role && &**subtopology == "1");
        tasks.map(|(_, (_, number))| *number).collect()
    }

    /// Returns the status codes of the response.
    fn beat(&mut self, name: &'static str, is_answered: bool) -> Result<Vec<i8>, ErrorCode> {
        let member = self.members.entry(name).or_default();
        let running = assignment(&member.running);
        let request = StreamsGroupHeartbeatRequest {
            group_id: text("g"),
            member_id: text(name),
            member_epoch: member.epoch,
            instance_id: self.is_static.then(|| text(&name[..1])),
            rebalance_timeout_ms: 60_000,
            topology: (member.epoch == 0).then(|| self.topology.clone()),
            process_id: Some(text(&name[..1])),
            active_tasks: Some(running.active_tasks),
            standby_tasks: Some(running.standby_tasks),
            warmup_tasks: Some(running.warmup_tasks),
            task_offsets: Some(member.offsets(|id| END * i64::from(member.copied.contains(id)))),
            task_end_offsets: Some(member.offsets(|_| self.end)),
            ..Default::default()
        };
        let heartbeat = StreamsHeartbeat {
            request,
            version: self.version,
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
        if is_answered && response.member_epoch > 0 {
            member.epoch = response.member_epoch;
            member.assigned = tasks(&Assignment {
                active_tasks: response.active_tasks.unwrap(),
                standby_tasks: response.standby_tasks.unwrap(),
                warmup_tasks: response.warmup_tasks.unwrap(),
            });
            // A task in a new role replaces the old one.
            let is_assigned = |id: &TaskId| member.assigned.iter().any(|it| it.1 == *id);
            member
                .running
                .retain(|(role, id)| *role == Role::Active || !is_assigned(id));
            member.running.extend(member.assigned.clone());
        }
        Ok(response
            .status
            .iter()
            .flatten()
            .map(|it| it.status_code)
            .collect())
    }

    /// A static member stops.
    fn go_away(&mut self, name: &'static str) {
        self.members.entry(name).or_default().epoch = AWAY;
        self.beat(name, true).ok();
        self.members.remove(name);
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
    for seed in 0..u64::from(klamm_base::skip::repetitions(120)) {
        let (mut random, mut fleet) = (Random(seed), Fleet::new());
        fleet.version = i16::from(seed % 3 > 0);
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
                4..9 => fleet.revoke(name),
                9 | 10 => fleet.copy_state(name),
                _ => drop(fleet.beat(name, !random.chance(5))),
            }
            fleet.assert_exclusive();
        }
        for _ in 0..5 {
            fleet.settle(&NAMES);
            NAMES.iter().for_each(|name| fleet.copy_state(name));
        }
        assert_eq!(fleet.counts(Role::Warmup), [0; 5], "seed {seed}");
        assert_eq!(fleet.world.state(), "streams Stable", "seed {seed}");
        assert_eq!(fleet.counts(Role::Active), [2; 5], "seed {seed}");
        assert_eq!(fleet.counts(Role::Standby).iter().sum::<usize>(), 5);
    }
}

#[test]
fn a_task_moves_only_after_its_state_was_copied() {
    let mut fleet = Fleet::alone(0);
    fleet.config.num_warmup_replicas = 2;
    fleet.settle(&["a1", "b1"]);
    assert_eq!(fleet.with_state("a1", Role::Active), [0, 1, 2, 3, 4]);
    assert_eq!(
        fleet.with_state("b1", Role::Warmup),
        [2, 3],
        "two at a time"
    );
    assert_eq!(
        fleet.counts(Role::Active),
        [8, 2],
        "other tasks move at once"
    );

    fleet.world.restart();
    fleet.settle(&["a1", "b1"]);
    assert_eq!(fleet.with_state("b1", Role::Warmup), [2, 3]);

    fleet.copy_state("b1");
    for name in ["b1", "a1"].repeat(3) {
        fleet.beat(name, true).unwrap();
        fleet.revoke(name);
        let [active, warming] = [Role::Active, Role::Warmup].map(|it| fleet.with_state("b1", it));
        assert!(active.contains(&2) || warming.contains(&2), "it was closed");
    }
    assert_eq!(fleet.with_state("b1", Role::Active), [2, 3]);
    assert_eq!(fleet.with_state("b1", Role::Warmup), [4]);

    fleet.copy_state("b1");
    fleet.settle(&["a1", "b1"]);
    assert_eq!(fleet.counts(Role::Active), [5, 5]);
    assert_eq!(fleet.counts(Role::Warmup), [0, 0]);
}

#[test]
fn tasks_move_at_once_without_reports_or_without_warm_ups() {
    for (version, warmups) in [(0, 2), (1, 0)] {
        let mut fleet = Fleet::alone(0);
        (fleet.version, fleet.config.num_warmup_replicas) = (version, warmups);
        fleet.settle(&["a1", "b1"]);
        assert_eq!(fleet.counts(Role::Active), [5, 5]);
    }
    let mut fleet = Fleet::alone(0);
    fleet.settle(&["a1", "b1"]);
    fleet.config.num_warmup_replicas = 0;
    fleet.settle(&["a1", "b1"]);
    assert_eq!(fleet.counts(Role::Active), [5, 5], "running warm-ups end");
}

#[test]
fn members_of_one_process_need_no_warm_up() {
    let mut fleet = Fleet::alone(0);
    fleet.settle(&["a1", "a2"]);
    assert_eq!(fleet.counts(Role::Active), [5, 5]);
}

#[test]
fn a_warm_up_that_finds_no_records_ends_after_the_interval_of_reports() {
    let mut fleet = Fleet::alone(0);
    (fleet.end, fleet.config.task_offset_interval_ms) = (i64::MAX, 15_000);
    fleet.settle(&["a1", "b1"]);
    fleet.world.wait(Duration::from_secs(14));
    fleet.settle(&["a1", "b1"]);
    assert_eq!(fleet.with_state("b1", Role::Active), [0; 0]);
    fleet.world.wait(Duration::from_secs(1));
    fleet.settle(&["a1", "b1"]);
    assert_eq!(fleet.with_state("b1", Role::Active), [2, 3]);
}

#[test]
fn a_standby_takes_over_although_another_member_has_fewer_tasks() {
    let mut fleet = Fleet::alone(1);
    for _ in 0..3 {
        fleet.settle(&["a1", "b1"]);
        fleet.copy_state("b1");
    }
    fleet.members.remove("a1");
    for _ in 0..2 {
        fleet.settle(&["b1"]);
        fleet.world.wait(Duration::from_secs(25));
    }
    fleet.settle(&["c1", "b1"]);
    assert_eq!(fleet.with_state("b1", Role::Active), [0, 1, 2, 3, 4]);
    assert_eq!(fleet.with_state("c1", Role::Warmup).len(), 2);
}

#[test]
fn tasks_have_a_limited_number_of_input_topics() {
    let mut world = World::new(GroupConfig::default());
    world.grow("t", 200);
    let tasks = |topics| {
        let part = Subtopology {
            subtopology_id: text("0"),
            source_topics: vec![text("t"); topics],
            ..Subtopology::default()
        };
        let topology = Topology {
            subtopologies: vec![part],
            ..Topology::default()
        };
        Configured::of(&topology, &world.metadata)
            .tasks
            .into_values()
            .sum::<i32>()
    };
    assert_eq!([tasks(5000), tasks(5001)], [200, 0]);
}

#[test]
fn rebalances_name_the_member_and_stable_groups_report_nothing() {
    let mut fleet = Fleet::alone(0);
    let events = fleet.world.events();
    assert!(
        events[0].contains("because member a1 ") && events[0].ends_with(" joined."),
        "{events:?}"
    );
    fleet.settle(&["a1"]);
    assert_eq!(fleet.world.events(), [""; 0]);
}

#[test]
fn static_member_keeps_its_tasks_over_a_restart() {
    let mut fleet = Fleet::new();
    fleet.is_static = true;
    fleet.world.grow("t", 5);
    fleet.world.grow("u", 5);
    fleet.settle(&["a1", "b1"]);
    let (running, epoch) = (
        fleet.members["a1"].running.clone(),
        fleet.members["b1"].epoch,
    );
    assert_eq!(fleet.beat("a2", true), Err(ErrorCode::UnreleasedInstanceId));

    fleet.go_away("a1");
    fleet.settle(&["b1"]);
    fleet.world.restart();
    assert_eq!(fleet.beat("a2", true), Ok(Vec::new()));
    assert_eq!(fleet.members["a2"].running, running);
    fleet.members.entry("a1").or_default().epoch = epoch;
    assert_eq!(fleet.beat("a1", true), Err(ErrorCode::FencedInstanceId));
    fleet.members.remove("a1");
    fleet.settle(&["a2", "b1"]);
    assert_eq!(fleet.members["b1"].epoch, epoch, "no rebalance");
    fleet.world.compact();
    fleet.world.assert_durable();

    fleet.go_away("a2");
    for _ in 0..2 {
        fleet.world.wait(Duration::from_secs(25));
        fleet.settle(&["b1"]);
    }
    assert_eq!(fleet.counts(Role::Active), [10], "the session has expired");

    fleet.topology.subtopologies.pop();
    assert_eq!(fleet.beat("c1", true), Err(ErrorCode::InvalidRequest));
    fleet.go_away("b1");
    fleet.settle(&["c1"]);
    assert_eq!(fleet.counts(Role::Active), [5], "all members had stopped");
}

#[test]
fn tasks_of_static_members_are_active_on_one_member() {
    for seed in 0..40 {
        let (mut random, mut fleet) = (Random(seed), Fleet::new());
        (fleet.version, fleet.is_static) = (1, true);
        fleet.world.grow("t", 5);
        fleet.world.grow("u", 5);
        for _ in 0..100 {
            let name = random.pick(&NAMES);
            match random.below(20) {
                0..3 => fleet.go_away(name),
                3 => fleet.world.wait(Duration::from_secs(25)),
                4 => {
                    fleet.world.compact();
                    fleet.world.assert_durable();
                    fleet.world.restart();
                }
                5..9 => fleet.revoke(name),
                _ => drop(fleet.beat(name, !random.chance(5))),
            }
            fleet.assert_exclusive();
        }
    }
}
