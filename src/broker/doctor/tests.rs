//! The rules about the progress of groups, over hours of made-up time.

use super::track::{Now, TrackedGroup};
use klamm_base::findings::{Finding, Kind, Kind::*};
use klamm_base::ids::{Offset, TopicId};
use klamm_base::lag::Age;
use klamm_base::metrics::groups::GroupState;
use klamm_base::time::Mono;
use klamm_coordinator::group::facts::{GroupFacts, Position, Readers, TopicPositions};
use klamm_protocol::doctor::{LogFacts, NextRecord};

/// A group with one partition. It is surveyed once a second.
struct World {
    second: i64,
    readers: Readers,
    members: usize,
    committed: Offset,
    /// The second of each record; `None` is a marker.
    records: Vec<Option<i64>>,
    log: LogFacts,
    group: Option<TrackedGroup>,
    findings: Vec<Finding>,
}

impl World {
    fn new(readers: Readers, members: usize) -> Self {
        Self {
            second: 100_000,
            readers,
            members,
            committed: 0,
            records: Vec::new(),
            log: LogFacts::default(),
            group: None,
            findings: Vec::new(),
        }
    }

    fn produce(&mut self) {
        self.records.push(Some(self.second));
    }

    fn commit_every(&mut self, seconds: i64, behind: i64) {
        if self.second % seconds == 0 {
            self.committed = (self.records.len() as i64 - behind).max(0);
        }
    }

    /// Returns all kinds that were found meanwhile.
    fn run(&mut self, seconds: i64, each_second: impl Fn(&mut Self)) -> Vec<Kind> {
        let mut kinds = Vec::new();
        for _ in 0..seconds {
            self.second += 1;
            each_second(self);
            self.survey();
            kinds.extend(self.findings.iter().map(|it| it.kind));
        }
        kinds.sort();
        kinds.dedup();
        kinds
    }

    fn survey(&mut self) {
        let now = Now {
            mono: Mono::from_millis(self.second as u64 * 1000),
            wall_ms: self.second * 1000,
        };
        let position = Position {
            offset: Some(self.committed),
            ..Position::default()
        };
        let facts = GroupFacts {
            id: "g".into(),
            state: GroupState::Stable,
            members: self.members,
            readers: self.readers,
            topics: vec![TopicPositions {
                id: TopicId::nil(),
                name: "t".into(),
                is_wanted: true,
                positions: vec![position],
            }],
            subscribed: Vec::new(),
            findings: Vec::new(),
        };
        let mut group = TrackedGroup::new(&facts, self.group.take(), now.mono);
        self.log.high_watermark = self.records.len() as i64;
        self.log.last_stable_offset = self.log.high_watermark;
        let topic = &mut group.topics[0];
        let found = topic.tracks[0]
            .wanted_offset()
            .map(|it| self.next_record(it));
        topic.observe(0, &self.log, found.as_ref(), self.members > 0, now);
        self.findings = group.findings(now.mono).collect();
        self.group = Some(group);
    }

    fn next_record(&self, wanted: Offset) -> NextRecord {
        let mut offset = wanted.max(self.log.start_offset);
        while self.records.get(offset as usize) == Some(&None) {
            offset += 1;
        }
        let second = self.records.get(offset as usize).copied().flatten();
        let second = second.filter(|_| offset >= self.log.local_start_offset);
        NextRecord {
            offset,
            timestamp: second.map(|it| it * 1000),
        }
    }
}

#[test]
fn groups_that_commit_as_usual_get_no_finding_even_for_old_events() {
    for (readers, interval) in [
        (Readers::Consumers, 5),
        (Readers::Framework, 30),
        (Readers::Framework, 60),
    ] {
        let kinds = World::new(readers, 1).run(3600, |world| {
            world.records.push(Some(1));
            world.commit_every(interval, 2);
        });
        assert_eq!(kinds, [], "{interval}");
    }
}

#[test]
fn group_that_commits_at_rare_checkpoints_is_healthy_once_its_pace_is_known() {
    let mut world = World::new(Readers::Unmanaged, 0);
    let work = |world: &mut World| {
        world.produce();
        world.commit_every(300, 1);
    };
    world.run(600, work);
    assert_eq!(world.run(3600, work), []);
    assert_eq!(world.run(3600, World::produce), [Stuck, Lagging]);
}

#[test]
fn group_is_stuck_only_while_a_record_waits_for_its_members() {
    let mut world = World::new(Readers::Consumers, 1);
    world.records = vec![None; 3];
    assert_eq!(world.run(600, |_| {}), []);
    assert_eq!(world.run(29, World::produce), []);
    assert_eq!(world.run(3, |_| {}), [Stuck]);
    assert!(world.findings[0].cause.contains("at offset 3 "));
    world.members = 0;
    assert_eq!(world.run(600, |_| {}), [Lagging]);
    world.members = 1;
    assert_eq!(world.run(29, |_| {}), []);
}

#[test]
fn group_that_stays_behind_is_reported_without_interruption() {
    let mut world = World::new(Readers::Consumers, 1);
    world.records = vec![Some(0); 80];
    let work = |world: &mut World| {
        world.produce();
        world.commit_every(5, 80);
    };
    world.run(100, work);
    assert!((0..600).all(|_| world.run(1, work) == [Lagging]));
}

#[test]
fn loss_is_announced_counted_once_and_remembered_for_a_day() {
    let mut world = World::new(Readers::Consumers, 0);
    world.log.retention_ms = 3_000_000;
    world.committed = 100;
    assert_eq!(world.run(1000, World::produce), [Lagging]);
    assert_eq!(world.run(1000, |_| {}), [ExpiresUnread, Lagging]);
    for start in [400, 1000] {
        world.run(5, |world| world.log.start_offset = start);
    }
    assert_eq!(
        world.run(5, |world| world.committed = 1000),
        [DeletedUnread]
    );
    assert_eq!(world.findings[0].count, 900);
    assert_eq!(world.run(1, |world| world.second += 86_400), []);
}

#[test]
fn deleted_markers_and_records_that_are_committed_soon_are_no_loss() {
    let mut world = World::new(Readers::Consumers, 1);
    world.records = vec![Some(0), Some(0), None, None];
    world.run(5, |world| world.log.start_offset = 2);
    world.run(5, |world| world.committed = 2);
    assert_eq!(world.run(60, |world| world.log.start_offset = 4), []);
}

#[test]
fn age_of_an_uploaded_record_is_a_lower_bound() {
    let mut world = World::new(Readers::Consumers, 0);
    world.records = vec![Some(0); 10];
    world.log.local_start_offset = 8;
    world.log.uploaded_times = vec![NextRecord {
        offset: 5,
        timestamp: Some(world.second * 1000 - 7000),
    }];
    world.survey();
    assert_eq!(
        world.group.unwrap().topics[0].tracks[0].age,
        Age::AtLeast(7000)
    );
}
