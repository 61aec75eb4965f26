//! The rules about the progress of groups, over hours of made-up time.

use std::sync::Arc;
use std::time::Duration;

use super::track::{Now, TrackedGroup};
use klamm_base::events::{self, Event};
use klamm_base::findings::{ClientName, Finding, Kind, Kind::*, Severity};
use klamm_base::ids::{Offset, TopicId};
use klamm_base::lag::Age;
use klamm_base::metrics::groups::GroupState;
use klamm_base::time::Mono;
use klamm_base::unaccepted::Reason;
use klamm_coordinator::group::facts::{
    GroupFacts, Position, Readers, SharePosition, TopicPositions,
};
use klamm_protocol::doctor::{LogFacts, NextRecord, QueueFacts, ReaderFacts};
use klamm_protocol::share_state::{QueueSummary, Unaccepted};

/// A group with one partition. It is surveyed once a second.
struct World {
    second: i64,
    readers: Readers,
    members: usize,
    /// −1 without a commit.
    committed: Offset,
    is_restarting: bool,
    is_inherited: bool,
    /// The committed offset in a second partition with the same records.
    other_committed: Option<Offset>,
    is_other_paused: bool,
    queue: Option<QueueSummary>,
    unaccepted: Vec<Unaccepted>,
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
            is_restarting: false,
            is_inherited: false,
            other_committed: None,
            is_other_paused: false,
            queue: None,
            unaccepted: Vec::new(),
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
        self.collect(seconds, each_second, |_| true)
    }

    /// Like `run`, without the notes.
    fn problems(&mut self, seconds: i64, each_second: impl Fn(&mut Self)) -> Vec<Kind> {
        self.collect(seconds, each_second, |it| it.severity == Severity::Problem)
    }

    /// The member has a connection that fetches like this.
    fn fetches(&mut self, reader: ReaderFacts) {
        let client_id = "app".into();
        self.log.readers = Some(vec![ReaderFacts {
            client_id,
            ..reader
        }]);
    }

    fn works(&mut self, work: QueueFacts) {
        let group = "g".into();
        self.log.queues = vec![QueueFacts { group, ..work }];
    }

    #[track_caller]
    fn assert_says(&self, words: &str) {
        let [finding] = &self.findings[..] else {
            panic!("{:?}", self.findings)
        };
        let text = format!("{} {}", finding.cause, finding.advice);
        assert!(text.contains(words), "{text}");
    }

    fn collect(
        &mut self,
        seconds: i64,
        each_second: impl Fn(&mut Self),
        is_wanted: fn(&&Finding) -> bool,
    ) -> Vec<Kind> {
        let mut kinds = Vec::new();
        for _ in 0..seconds {
            self.second += 1;
            each_second(self);
            self.survey();
            kinds.extend(self.findings.iter().filter(is_wanted).map(|it| it.kind));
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
            offset: Some(self.committed).filter(|it| *it >= 0),
            is_uncommitted: self.committed < 0,
            queue: self.queue.clone().map(Box::new),
            share: (self.readers == Readers::Share).then(|| {
                Box::new(SharePosition {
                    start_offset: self.committed,
                    unaccepted: self.unaccepted.clone(),
                })
            }),
            ..Position::default()
        };
        let mut facts = GroupFacts {
            id: "g".into(),
            state: GroupState::Stable,
            members: self.members,
            readers: self.readers,
            is_restarting: self.is_restarting,
            is_inherited: self.is_inherited,
            clients: vec![ClientName {
                id: "app".into(),
                address: String::new(),
                principal: None,
            }],
            topics: vec![TopicPositions {
                id: TopicId::nil(),
                name: "t".into(),
                is_wanted: true,
                positions: vec![position],
            }],
            subscribed: Vec::new(),
            findings: Vec::new(),
        };
        let other = self.other_committed.map(|offset| Position {
            partition: 1,
            offset: Some(offset),
            ..Position::default()
        });
        facts.topics[0].positions.extend(other);
        if self.members == 0 && self.committed < 0 {
            facts.topics.clear();
        }
        if let Some(group) = &self.group {
            group.remind(&mut facts, now.mono);
        }
        let tracks = self.group.iter().flat_map(|it| it.tracks());
        let asked = Vec::from_iter(tracks.filter_map(|it| it.wanted_successor(now.mono)));
        let mut group = TrackedGroup::new(&facts, self.group.take(), now.mono);
        self.log.high_watermark = self.records.len() as i64;
        self.log.last_stable_offset = self.log.high_watermark;
        for topic in &mut group.topics {
            for index in 0..topic.tracks.len() {
                topic.tracks[index].note_successor(|offset| {
                    asked
                        .contains(&offset)
                        .then(|| self.next_record(offset).offset)
                });
                let wanted = topic.tracks[index].wanted_offset();
                let found = wanted.map(|it| self.next_record(it));
                let mut log = self.log.clone();
                if index == 1 && self.is_other_paused {
                    log.readers = Some(Vec::new());
                }
                topic.observe(index, &log, found.as_ref(), &facts, now);
            }
        }
        self.findings = group.findings(false, now);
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
    (world.records, world.committed) = (vec![Some(0); 100], 100);
    assert_eq!(world.run(900, World::produce), [Lagging]);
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

fn following() -> ReaderFacts {
    ReaderFacts {
        is_fetching: true,
        ..ReaderFacts::default()
    }
}

#[test]
fn batch_job_is_a_problem_only_when_it_misses_its_runs() {
    for period in [25, 300, 3600] {
        let mut world = World::new(Readers::Consumers, 0);
        let work = |world: &mut World| {
            world.produce();
            world.members = usize::from(world.second % period < 3);
            world.commit_every(period, 0);
        };
        assert_eq!(world.problems(4 * period, work), [], "{period}");
        assert_eq!(world.run(8 * period, work), [], "{period}");
        world.members = 0;
        assert_eq!(world.problems(3 * period, World::produce), [Lagging]);
        world.assert_says("longer than usual");
    }
}

#[test]
fn stopped_group_is_a_problem_until_it_is_abandoned() {
    let mut world = World::new(Readers::Consumers, 1);
    let work = |world: &mut World| {
        world.produce();
        world.commit_every(5, 0);
    };
    world.run(600, work);
    world.members = 0;
    assert_eq!(world.run(25, World::produce), []);
    assert_eq!(world.problems(3100, World::produce), [Lagging]);
    assert_eq!(world.problems(600, World::produce), []);
    world.assert_says("klamm group delete g");

    // An outage is no habit.
    world.members = 1;
    assert_eq!(world.run(60, work), []);
    assert_eq!(world.problems(40, World::produce), [Stuck]);
}

#[test]
fn group_that_has_run_once_is_only_a_note() {
    for (readers, members) in [(Readers::Consumers, 1), (Readers::Unmanaged, 0)] {
        let mut world = World::new(readers, members);
        world.log.retention_ms = 100_000;
        world.run(10, |world| {
            world.produce();
            world.commit_every(1, 0);
        });
        world.members = 0;
        assert_eq!(world.problems(200, World::produce), []);
        assert_eq!(world.problems(9, |world| world.log.start_offset = 50), []);
        assert_eq!(
            world.run(1, |_| {}),
            [DeletedUnread, ExpiresUnread, Lagging]
        );
    }
}

#[test]
fn group_that_commits_every_hundred_records_is_a_note_until_more_wait() {
    let mut world = World::new(Readers::Consumers, 1);
    world.run(3, |world| {
        world.records.extend([Some(world.second); 110]);
        world.committed += 100;
    });
    assert_eq!(world.problems(600, |_| {}), []);
    world.assert_says("after every 100 records");
    assert_eq!(world.problems(100, World::produce), [Stuck]);
}

#[test]
fn static_member_has_its_session_to_restart() {
    let mut world = World::new(Readers::Consumers, 2);
    world.is_restarting = true;
    assert_eq!(world.run(300, World::produce), []);
    world.is_restarting = false;
    assert_eq!(world.run(25, World::produce), []);
    assert_eq!(world.run(10, World::produce), [Stuck]);
}

#[test]
fn partition_without_a_commit_is_judged_by_the_fetches_of_its_member() {
    let repeating = ReaderFacts {
        repeated_offset: Some(0),
        ..following()
    };
    for (reader, kind, words) in [
        (following(), NeverCommits, "has never committed"),
        (repeating, Stuck, "at offset 0 of partition 0"),
        (ReaderFacts::default(), Stuck, "has paused the partition"),
    ] {
        let mut world = World::new(Readers::Consumers, 1);
        world.committed = -1;
        world.fetches(reader);
        assert_eq!(world.run(100, |_| {}), []);
        assert_eq!(world.run(40, World::produce), [kind]);
        world.assert_says(words);
        assert!(world.group.unwrap().gauges().topics.is_empty());
    }
}

#[test]
fn group_that_began_at_the_end_is_a_problem_until_it_gets_records() {
    let mut world = World::new(Readers::Consumers, 1);
    world.committed = -1;
    world.records = vec![Some(0); 40];
    world.fetches(ReaderFacts {
        first_offset: 40,
        skipped: 40,
        ..following()
    });
    assert_eq!(world.problems(20, |_| {}), [BeganAtEnd]);
    world.assert_says("auto.offset.reset sets where");
    let work = |world: &mut World| {
        world.produce();
        world.commit_every(5, 0);
    };
    assert_eq!(world.problems(3600, work), []);
    assert_eq!(world.run(1, work), []);
}

#[test]
fn commit_of_the_last_offset_is_not_called_stuck() {
    let mut world = World::new(Readers::Consumers, 1);
    world.run(5, |world| {
        world.produce();
        world.commit_every(1, 1);
    });
    assert_eq!(world.problems(60, |_| {}), [CommitsLastOffset]);
    world.commit_every(1, 0);
    assert_eq!(world.run(4000, |_| {}), []);
    world.produce();
    assert_eq!(world.problems(60, |_| {}), [Stuck]);
}

#[test]
fn share_group_is_stuck_only_if_its_jobs_need_somebody() {
    let locked = QueueFacts {
        has_locks: true,
        ..QueueFacts::default()
    };
    let unfetched = QueueFacts {
        can_deliver: true,
        ..QueueFacts::default()
    };
    let backoff = QueueFacts::default();
    for (work, expected) in [(locked, &[][..]), (backoff, &[]), (unfetched, &[Stuck])] {
        let mut world = World::new(Readers::Share, 1);
        world.produce();
        world.works(work);
        assert_eq!(world.run(600, |_| {}), expected);
    }
}

#[test]
fn dead_letters_that_cannot_be_written_are_a_problem_without_workers() {
    let mut world = World::new(Readers::Share, 0);
    world.produce();
    world.unaccepted = vec![Unaccepted {
        reason: Reason::Rejected as i8,
        total: 1,
        recent: 1,
        last_offset: 0,
        last_time: world.second * 1000,
    }];
    world.works(QueueFacts {
        archiving: 1,
        can_deliver: true,
        ..QueueFacts::default()
    });
    assert_eq!(world.problems(90, |_| {}), [Stuck]);
    world.findings.retain(|it| it.kind == Stuck);
    world.assert_says("Dead letters cannot be written");
}

#[test]
fn busy_key_is_named_as_the_cause_of_a_lag() {
    let mut world = World::new(Readers::Share, 3);
    world.records = vec![Some(world.second); 25_000];
    world.queue = Some(QueueSummary {
        waiting_for_key: 19_999,
        ..QueueSummary::default()
    });
    world.works(QueueFacts {
        has_locks: true,
        is_full: true,
        ..QueueFacts::default()
    });
    assert_eq!(world.run(80, |world| world.committed += 20), [Lagging]);
    world.assert_says("more workers do not help");
}

#[test]
fn jobs_that_were_given_up_are_a_note_for_a_day() {
    let mut world = World::new(Readers::Share, 1);
    world.unaccepted = vec![Unaccepted {
        reason: Reason::DeliveryLimit as i8,
        total: 70,
        recent: 50,
        last_time: world.second * 1000,
        last_offset: 0,
    }];
    assert_eq!(world.problems(3600, |_| {}), []);
    world.assert_says("50 jobs were archived");
    assert_eq!(world.run(1, |world| world.second += 86_400), []);
}

#[test]
fn consumer_that_crashes_at_a_record_is_stuck_although_it_is_rarely_a_member() {
    for committed in [-1, 10] {
        let mut world = World::new(Readers::Consumers, 1);
        world.committed = committed;
        world.records = vec![Some(world.second); 20];
        world.fetches(following());
        let crash = |world: &mut World| world.members = usize::from(world.second % 15 < 4);
        world.run(50, crash);
        assert!((0..600).all(|_| world.problems(1, crash) == [Stuck]));
        world.assert_says(&format!("at offset {} ", committed.max(0)));
    }
}

#[test]
fn partition_that_waits_for_the_backlog_of_another_is_not_stuck() {
    let mut world = World::new(Readers::Consumers, 1);
    world.records = vec![Some(world.second); 2000];
    world.other_committed = Some(0);
    let work = |world: &mut World| world.committed = 2000.min(world.committed + 10);
    assert_eq!(world.run(220, work), [Lagging]);
    assert!(world.run(20, work).contains(&Stuck));
}

#[test]
fn partition_that_waits_for_a_hot_one_does_not_make_its_lag_normal() {
    let mut world = World::new(Readers::Consumers, 1);
    world.other_committed = Some(0);
    let work = |world: &mut World| {
        world.produce();
        world.produce();
        world.committed += 1;
        if world.second % 100 == 0 {
            world.other_committed = Some(world.records.len() as i64);
        }
    };
    world.run(200, work);
    assert!((0..600).all(|_| world.problems(1, work).contains(&Lagging)));
}

#[test]
fn commit_of_the_last_offset_is_found_while_records_arrive() {
    let mut world = World::new(Readers::Consumers, 1);
    let kinds = world.problems(60, |world| {
        world.produce();
        world.commit_every(1, if world.second % 7 == 0 { 2 } else { 1 });
    });
    assert_eq!(kinds, [CommitsLastOffset]);
}

#[test]
fn group_that_stops_soon_after_a_change_of_its_coordinator_is_a_problem() {
    let mut world = World::new(Readers::Consumers, 1);
    world.is_inherited = true;
    world.run(10, |_| {});
    world.members = 0;
    world.run(3600, World::produce);
    assert_eq!(world.problems(1, World::produce), [Lagging]);
}

#[test]
fn stop_is_remembered_until_the_group_runs_again() {
    let event = |kind, group: &str, time| {
        let event = Event::new(kind, "").group(group);
        Arc::new(Event { time, ..event })
    };
    let newest_first = [
        event(events::Kind::GroupStopped, "dead", 5000),
        event(events::Kind::GroupRebalance, "back", 3000),
        event(events::Kind::GroupStopped, "back", 2000),
        event(events::Kind::GroupStopped, "dead", 1000),
    ];
    let stops = super::stops::recorded(&newest_first, 9000);
    assert_eq!(stops, [("dead".to_owned(), Duration::from_secs(4))].into());
}

#[test]
fn jobs_that_wait_for_one_long_job_are_a_note_at_first() {
    let mut world = World::new(Readers::Share, 1);
    world.records = vec![Some(world.second); 3];
    world.works(QueueFacts {
        has_locks: true,
        can_deliver: true,
        ..QueueFacts::default()
    });
    assert_eq!(world.problems(800, |_| {}), []);
    assert_eq!(world.problems(200, |_| {}), [Lagging]);
}

#[test]
fn batch_job_that_returns_after_a_change_of_its_coordinator_is_no_problem() {
    let mut world = World::new(Readers::Consumers, 0);
    world.is_inherited = true;
    world.second += 20 - world.second % 200;
    let work = |world: &mut World| {
        world.produce();
        world.members = usize::from(world.second % 200 < 15);
        world.commit_every(200, 0);
    };
    assert_eq!(world.problems(2000, work), []);
}

#[test]
fn burst_that_the_group_has_worked_off_before_is_no_problem() {
    let mut world = World::new(Readers::Consumers, 1);
    let burst = |world: &mut World, size: usize| {
        world.records.extend(vec![Some(world.second); size]);
        world.problems(size as i64 / 2 + 70, |world| {
            world.committed = (world.committed + 2).min(world.records.len() as i64);
        })
    };
    assert_eq!(burst(&mut world, 200), [Lagging]);
    assert_eq!(burst(&mut world, 200), []);
    assert_eq!(burst(&mut world, 220), []);
    assert_eq!(burst(&mut world, 1000), [Lagging]);
}

#[test]
fn partitions_with_different_causes_get_a_finding_each() {
    let mut world = World::new(Readers::Consumers, 1);
    world.other_committed = Some(0);
    world.is_other_paused = true;
    world.fetches(ReaderFacts {
        repeated_offset: Some(0),
        ..following()
    });
    world.run(40, World::produce);
    let causes = world.findings.iter().map(|it| it.cause_name.as_deref());
    assert_eq!(
        Vec::from_iter(causes),
        [Some("repeats"), Some("not fetched")]
    );
}

#[test]
fn paused_partition_does_not_hide_the_commit_of_the_last_offset() {
    let mut world = World::new(Readers::Consumers, 1);
    world.other_committed = Some(0);
    world.is_other_paused = true;
    world.fetches(following());
    world.run(5, |world| {
        world.produce();
        world.commit_every(1, 1);
    });
    assert_eq!(world.problems(60, |_| {}), [CommitsLastOffset, Stuck]);
    assert!(world.findings[1].cause.contains("of partition 1, with"));
}

#[test]
fn commit_of_the_last_offset_is_found_before_a_marker() {
    let mut world = World::new(Readers::Consumers, 1);
    world.run(5, |world| {
        world.produce();
        world.records.push(None);
        world.commit_every(1, 2);
    });
    world.run(45, |_| {});
    assert_eq!(world.problems(60, |_| {}), [CommitsLastOffset]);
}

#[test]
fn commit_above_the_end_is_a_problem_if_it_lasts() {
    let mut world = World::new(Readers::Consumers, 1);
    let work = |world: &mut World| {
        world.produce();
        world.commit_every(1, -1);
    };
    assert_eq!(world.run(10, work), []);
    assert_eq!(world.problems(10, work), [CommitsAhead]);
    world.assert_says("committed offset 21 in partition 0 of t, which ends at 20");
    assert_eq!(world.run(1, World::produce), []);
}

#[test]
fn share_group_that_began_at_the_end_is_a_problem_until_it_gets_jobs() {
    let mut world = World::new(Readers::Share, 1);
    world.records = vec![Some(0); 40];
    world.committed = 40;
    world.unaccepted = vec![Unaccepted {
        reason: Unaccepted::BEFORE_START,
        total: 40,
        recent: 0,
        last_time: world.second * 1000,
        last_offset: 39,
    }];
    assert_eq!(world.problems(20, |_| {}), [BeganAtEnd]);
    world.assert_says("skipped 40 earlier records. share.auto.offset.reset sets where");
    world.produce();
    assert_eq!(world.problems(3600, |world| world.committed = 41), []);
    assert_eq!(world.run(1, |_| {}), []);
}

#[test]
fn partition_without_a_member_is_not_called_paused() {
    let finding = |kind, topic| Finding::new(kind, "", "").group("g").topic(topic);
    let paused = |topic| finding(Stuck, topic).named(super::standstill::NOT_FETCHED);
    let mut findings = vec![paused("a"), paused("b"), finding(UnreadTopic, "a")];
    super::verdict::drop_effects(&mut findings);
    assert_eq!(findings, [paused("b"), finding(UnreadTopic, "a")]);
}
