//! The decisions of a fetcher, without logs. The tests play the leader's end of the stream.

mod copying;

use uuid::Uuid;

use self::Told::{Confirm, End, Start};
use super::*;
use crate::partition::FollowError;
use klamm_base::ErrorCode;
use klamm_protocol::replication::{Content, Open, Part, ToFollower, ToLeader};
use klamm_storage::{AppendError, LogError};

const OPTIONS: FetchOptions = FetchOptions {
    replica_epoch: 7,
    max_wait: Duration::from_millis(500),
    max_bytes: 10_000,
    partition_max_bytes: 1000,
    max_pause: Duration::from_millis(100),
};

fn id(number: i32) -> PartitionId {
    (Uuid::from_u128(1), number)
}

fn key(leader: BrokerId, is_durable: bool) -> FetcherKey {
    FetcherKey {
        leader,
        is_durable,
        number: 0,
    }
}

/// A fetcher with the positions of its partitions.
#[derive(Default)]
struct Bench {
    fetcher: Fetcher,
    positions: BTreeMap<PartitionId, FetchPosition>,
    /// The partition of each number in the stream.
    started: BTreeMap<Number, i32>,
    now_ms: u64,
}

/// A message to the leader, with its partition and its offset.
#[derive(Debug, PartialEq)]
enum Told {
    Start(i32, Offset),
    Confirm(i32, Offset),
    End(i32),
}

impl Bench {
    /// Follows partitions 0 to `count`, which are empty, in epoch 3.
    fn new(count: i32) -> Self {
        let mut bench = Self::default();
        (0..count).for_each(|number| {
            bench.follow(number, 3);
        });
        bench
    }

    /// The same, after all partitions have been started in a stream.
    fn open(count: i32) -> Self {
        let mut bench = Self::new(count);
        bench.connect().unwrap();
        assert_eq!(bench.next().len(), count as usize);
        bench
    }

    fn now(&self) -> Mono {
        Mono::from_millis(self.now_ms)
    }

    fn follow(&mut self, number: i32, leader_epoch: LeaderEpoch) -> bool {
        self.positions.entry(id(number)).or_insert(FetchPosition {
            offset: 0,
            last_epoch: -1,
            log_start: 0,
            log_end: 0,
            is_joining: false,
            read_to: None,
        });
        let name = TopicPartition::new("t", number);
        self.fetcher.follow(id(number), &name, leader_epoch)
    }

    /// Opens a stream, if the fetcher wants one now.
    fn connect(&mut self) -> Option<Open> {
        if !self.fetcher.may_connect(self.now()) {
            return None;
        }
        self.started.clear();
        Some(self.fetcher.open_stream(&OPTIONS, key(1, false)))
    }

    fn messages(&mut self) -> Vec<ToLeader> {
        let (now, positions) = (self.now(), &self.positions);
        let position = |id: &PartitionId, _| positions.get(id).copied();
        let messages = self.fetcher.next_messages(&OPTIONS, now, position);
        for message in &messages {
            if let ToLeader::Start {
                number, partition, ..
            } = message
            {
                let earlier = self.started.insert(*number, *partition);
                assert_eq!(earlier, None, "a number is used once");
            }
        }
        messages
    }

    fn next(&mut self) -> Vec<Told> {
        let messages = self.messages().into_iter();
        let told = messages.map(|message| match message {
            ToLeader::Start {
                partition,
                position,
                ..
            } => Start(partition, position.offset),
            ToLeader::Confirm {
                number, position, ..
            } => Confirm(self.started[&number], position.offset),
            ToLeader::End { number } => End(self.started[&number]),
        });
        told.collect()
    }

    /// The number with which a partition was started last.
    fn number(&self, partition: i32) -> Number {
        let mut started = self.started.iter();
        *started.rfind(|(_, it)| **it == partition).unwrap().0
    }

    fn receive(&mut self, number: Number, offset: Offset, content: Content) {
        self.fetcher.received(ToFollower::Part(Part {
            number,
            offset,
            content,
        }));
    }

    /// Sends a part for the end of a partition's log. Returns the work that is due then.
    fn send(&mut self, partition: i32, content: Content) -> Vec<Work> {
        let offset = self.positions[&id(partition)].offset;
        self.receive(self.number(partition), offset, content);
        self.work()
    }

    fn work(&mut self) -> Vec<Work> {
        self.fetcher.take_work(self.now())
    }

    /// Reports that the work of a partition ended with `result`.
    fn done(&mut self, number: i32, result: Result<(), FollowError>) {
        let performed = Performed {
            partition: id(number),
            leader_epoch: 3,
            result,
        };
        self.fetcher.performed(vec![performed], self.now());
    }

    /// Appends up to `offset` to a partition.
    fn append(&mut self, number: i32, offset: Offset) {
        let position = self.positions.get_mut(&id(number)).unwrap();
        (position.offset, position.log_end) = (offset, offset);
        self.done(number, Ok(()));
    }

    fn append_unflushed(&mut self, number: i32, log_end: Offset) {
        self.positions.get_mut(&id(number)).unwrap().log_end = log_end;
        self.done(number, Ok(()));
    }

    fn flush(&mut self, number: i32, offset: Offset) {
        self.positions.get_mut(&id(number)).unwrap().offset = offset;
        self.fetcher.flushed(id(number));
    }

    /// Milliseconds until the next deadline.
    fn pause_ms(&self) -> Option<u64> {
        let resumes = self.fetcher.next_deadline()?;
        Some(resumes.since(self.now()).as_millis() as u64)
    }

    /// Lets the check for slow writes pass, which all work schedules.
    fn pass_stall_check(&mut self) -> Vec<Told> {
        self.now_ms += 250;
        self.next()
    }
}

fn part(records: &'static [u8], high_watermark: Offset) -> Content {
    Content::Records {
        arrival: None,
        records: Bytes::from_static(records),
        high_watermark,
        log_start: 0,
        purged_to: None,
        is_exempt: false,
    }
}

fn records() -> Content {
    part(b"records", 4)
}

fn failed(code: ErrorCode) -> Content {
    Content::Failed(code.code())
}

#[test]
fn stream_starts_all_partitions_once_and_then_confirms_only_changed_ones() {
    let mut bench = Bench::new(3);
    let open = bench.connect().unwrap();
    assert_eq!(
        (open.broker_epoch, open.window, open.heartbeat_ms),
        (7, 10_000, 500)
    );
    let first = bench.messages();
    let is_start = |it: &ToLeader| matches!(it, ToLeader::Start { leader_epoch: 3, position, .. } if position.max_bytes == 1000);
    assert!(first.len() == 3 && first.iter().all(is_start), "{first:?}");
    assert_eq!(bench.next(), []);
    assert_eq!(bench.send(0, part(b"", 0)).len(), 1);
    assert_eq!(bench.send(1, records()).len(), 1);
    bench.append(0, 0);
    bench.append(1, 5);
    assert_eq!(bench.next(), [Confirm(1, 5)]);
    assert_eq!(bench.next(), []);
}

#[test]
fn new_partition_is_started_at_once() {
    let mut bench = Bench::open(1);
    assert_eq!(bench.next(), [], "nothing is new");
    assert!(bench.follow(1, 0));
    assert_eq!(bench.next(), [Start(1, 0)]);
    assert!(bench.follow(2, 0));
    assert_eq!(bench.next(), [Start(2, 0)]);
}

#[test]
fn part_for_an_earlier_start_is_ignored() {
    let mut bench = Bench::open(1);
    let earlier = bench.number(0);
    assert!(bench.follow(0, 4));
    bench.receive(earlier, 0, records());
    assert!(bench.work().is_empty(), "the new epoch is not named yet");
    assert_eq!(bench.next(), [End(0), Start(0, 0)]);
    bench.receive(earlier, 0, records());
    assert!(bench.work().is_empty());
    let work = bench.send(0, records());
    assert_eq!((work.len(), work[0].leader_epoch), (1, 4));
}

#[test]
fn each_kind_of_part_has_its_step() {
    let mut bench = Bench::open(4);
    let work = bench.send(0, records());
    assert!(
        matches!(&work[0].step, Step::Append(fetched) if fetched.records == "records" && fetched.high_watermark == 4)
    );
    let diverging = Content::Diverging {
        epoch: 2,
        end_offset: 8,
    };
    assert!(matches!(
        bench.send(1, diverging)[0].step,
        Step::Truncate(EpochEnd {
            epoch: 2,
            end_offset: 8
        })
    ));
    let out_of_range = Content::OutOfRange {
        log_start: 9,
        high_watermark: 20,
        producers: Bytes::from_static(b"producers"),
    };
    assert!(
        matches!(&bench.send(2, out_of_range)[0].step, Step::RestartAt(9, producers) if producers == "producers")
    );
    assert!(bench.send(3, Content::Failed(i16::MAX)).is_empty());

    bench.append(0, 4);
    bench.append(1, 8);
    bench.append(2, 9);
    assert_eq!(
        bench.next(),
        [
            End(1),
            End(2),
            End(3),
            Confirm(0, 4),
            Start(1, 8),
            Start(2, 9)
        ],
        "after anything but an append, a partition starts again"
    );
}

#[test]
fn partition_with_an_error_leaves_the_stream_and_returns_after_a_pause() {
    for code in [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::UnknownLeaderEpoch,
        ErrorCode::UnknownTopicId,
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::KafkaStorageError,
        ErrorCode::OffsetOutOfRange,
    ] {
        let mut bench = Bench::open(2);
        assert!(bench.send(1, failed(code)).is_empty());
        assert_eq!(bench.next(), [End(1)], "{code}");
        // The pauses double up to the longest one.
        for pause_ms in [10, 20, 40, 80, 100, 100] {
            assert_eq!(bench.pause_ms(), Some(pause_ms), "{code}");
            bench.now_ms += pause_ms - 1;
            assert_eq!(bench.next(), []);
            bench.now_ms += 1;
            assert_eq!(bench.next(), [Start(1, 0)]);
            bench.send(1, failed(code));
            assert_eq!(bench.next(), [End(1)]);
        }
        assert!(!bench.follow(1, 3), "the same epoch does not end a pause");
        assert!(bench.follow(1, 4), "a new epoch ends it");
        assert_eq!(bench.next(), [Start(1, 0)]);
    }
}

#[test]
fn failed_work_pauses_or_stops_the_partition() {
    let full = FollowError::Append(AppendError::Refused {
        path: "/data".into(),
        source: std::io::ErrorKind::StorageFull.into(),
    });
    let lacks = FollowError::LacksCommitted {
        diverges_at: 3,
        high_watermark: 5,
    };
    let log = FollowError::Log(LogError::AboveHighWatermark {
        offset: 1,
        high_watermark: 0,
    });
    for (error, resumes) in [(full, true), (log, true), (lacks, false)] {
        let text = error.to_string();
        let mut bench = Bench::open(2);
        bench.send(0, records());
        bench.done(0, Err(error));
        assert_eq!(bench.next(), [End(0)], "{text}");
        let expected = Vec::from_iter(resumes.then_some(Start(0, 0)));
        assert_eq!(bench.pass_stall_check(), expected, "{text}");
        assert_eq!(bench.follow(0, 3), !resumes, "{text}");
    }
    let mut bench = Bench::open(1);
    bench.send(0, records());
    bench.positions.get_mut(&id(0)).unwrap().offset = 2;
    bench.done(0, Err(FollowError::Outdated));
    assert_eq!(bench.next(), [End(0), Start(0, 2)]);
}

#[test]
fn partition_that_cannot_follow_waits_for_newer_metadata() {
    let mut bench = Bench::open(2);
    bench.send(1, records());
    let position = bench.positions.remove(&id(1)).unwrap();
    bench.done(1, Ok(()));
    assert_eq!(bench.next(), [End(1)]);
    bench.positions.insert(id(1), position);
    assert_eq!((bench.pass_stall_check(), bench.pause_ms()), (vec![], None));
    assert!(bench.follow(1, 3));
    assert_eq!(bench.next(), [Start(1, 0)]);
}

#[test]
fn partition_that_moves_away_is_forgotten_and_may_come_back() {
    let mut bench = Bench::open(2);
    assert!(bench.fetcher.forget(id(1)) && !bench.fetcher.forget(id(1)));
    assert_eq!(bench.next(), [End(1)]);
    assert!(bench.send(1, records()).is_empty());
    bench.follow(1, 5);
    assert_eq!(bench.next(), [Start(1, 0)]);
    bench.fetcher.forget(id(1));
    bench.follow(1, 6);
    assert_eq!(bench.next(), [End(1), Start(1, 0)]);
    // A result for the previous epoch changes nothing.
    bench.done(1, Err(FollowError::Unusable("")));
    assert_eq!(bench.pause_ms(), None);
}

#[test]
fn new_stream_starts_all_partitions_at_their_positions() {
    let mut bench = Bench::open(3);
    bench.send(0, records());
    bench.append(0, 5);
    bench.send(1, records());
    bench.receive(bench.number(2), 0, records());
    bench.fetcher.disconnected(bench.now());
    assert!(bench.work().is_empty(), "waiting parts end with the stream");
    bench.now_ms += 10;
    bench.connect().unwrap();
    assert_eq!(bench.next(), [Start(0, 5), Start(2, 0)]);
    bench.append(1, 7);
    assert_eq!(bench.next(), [Start(1, 7)], "after its write has ended");
}

#[test]
fn lost_connections_are_retried_after_a_pause() {
    let mut bench = Bench::open(1);
    for pause_ms in [10, 20, 40, 80, 100, 100] {
        bench.fetcher.disconnected(bench.now());
        assert_eq!(bench.pause_ms(), Some(pause_ms));
        bench.now_ms += pause_ms - 1;
        assert!(bench.connect().is_none());
        bench.now_ms += 1;
        bench.connect().unwrap();
        assert_eq!(bench.next(), [Start(0, 0)]);
    }
    bench.fetcher.received(ToFollower::Heartbeat);
    bench.fetcher.disconnected(bench.now());
    assert_eq!(bench.pause_ms(), Some(10), "a message ends the series");
}

#[test]
fn lag_counts_committed_records_of_the_partition_furthest_behind() {
    let mut bench = Bench::open(2);
    assert_eq!(bench.fetcher.max_lag(), 0);
    bench.send(0, records());
    bench.send(1, part(b"records", 90));
    bench.append(0, 4);
    bench.append(1, 20);
    bench.next();
    assert_eq!(bench.fetcher.max_lag(), 70);
    bench.fetcher.forget(id(1));
    assert_eq!(bench.fetcher.max_lag(), 0);
}

#[test]
fn parts_that_arrive_during_a_write_are_applied_together_after_its_confirmation() {
    let mut bench = Bench::open(1);
    bench.send(0, records());
    let number = bench.number(0);
    bench.receive(number, 5, records());
    bench.receive(number, 10, records());
    bench.receive(number, 15, failed(ErrorCode::NotLeaderOrFollower));
    assert!(bench.work().is_empty());
    bench.append(0, 5);
    assert!(bench.work().is_empty(), "the confirmation comes first");
    assert_eq!(bench.next(), [Confirm(0, 5)]);
    let work = bench.work();
    let later = Vec::from_iter(work[0].later.iter().map(|(offset, _)| *offset));
    assert_eq!((work.len(), work[0].offset, later), (1, 5, vec![10]));
    bench.append(0, 15);
    let confirmed = bench.messages();
    assert!(
        matches!(confirmed[..], [ToLeader::Confirm { done_bytes: 21, .. }]),
        "{confirmed:?}"
    );
    assert!(bench.work().is_empty());
    assert_eq!(bench.next(), [End(0)]);
}

#[test]
fn fetcher_is_idle_without_partitions() {
    let mut bench = Bench::default();
    assert!(bench.connect().is_none() && bench.pause_ms().is_none());
    let mut bench = Bench::open(1);
    bench.send(0, failed(ErrorCode::NotLeaderOrFollower));
    assert!(bench.pause_ms().is_some());
    bench.fetcher.forget(id(0));
    assert_eq!((bench.next(), bench.pause_ms()), (vec![End(0)], None));
    assert!(bench.connect().is_none());
}

#[test]
fn other_partitions_are_copied_while_records_are_written() {
    let mut bench = Bench::open(3);
    assert_eq!(bench.send(0, records()).len(), 1);
    assert_eq!(bench.send(1, records()).len(), 1);
    assert_eq!(bench.next(), []);
    bench.append(1, 5);
    assert_eq!(bench.next(), [Confirm(1, 5)]);
    assert_eq!(bench.pass_stall_check(), [End(0)], "its write is slow");
    assert_eq!(bench.send(2, records()).len(), 1);
    bench.append(0, 7);
    assert_eq!(bench.next(), [Start(0, 7)]);
}

#[test]
fn partition_starts_only_after_its_flush() {
    let mut bench = Bench::new(2);
    bench.append_unflushed(1, 5);
    bench.connect().unwrap();
    assert_eq!(bench.next(), [Start(0, 0)]);
    assert_eq!(
        bench.fetcher.hindered(bench.now())[0].obstacle,
        Obstacle::SlowDisk
    );
    bench.flush(1, 5);
    assert_eq!(bench.next(), [Start(1, 5)]);
    assert!(bench.fetcher.hindered(bench.now()).is_empty());
}

#[test]
fn follower_appends_while_it_flushes_and_confirms_each_durable_end() {
    let mut bench = Bench::open(1);
    for offset in 0..3 {
        bench.receive(bench.number(0), offset, part(b"ten bytes.", 0));
        assert_eq!(bench.work().len(), 1);
        bench.append_unflushed(0, offset + 1);
        assert_eq!(bench.next(), []);
    }
    for (durable_end, bytes) in [(2, 20), (3, 30)] {
        bench.flush(0, durable_end);
        let [
            ToLeader::Confirm {
                position,
                done_bytes,
                ..
            },
        ] = bench.messages()[..]
        else {
            panic!("no confirmation of {durable_end}");
        };
        assert_eq!((position.offset, done_bytes), (durable_end, bytes));
    }
}

#[test]
fn partition_without_progress_reports_its_obstacle_until_it_copies_again() {
    let mut bench = Bench::open(1);
    let hindered = |bench: &Bench| {
        let all = bench.fetcher.hindered(bench.now()).into_iter();
        all.map(|it| (it.obstacle, it.since)).collect::<Vec<_>>()
    };
    assert_eq!(hindered(&bench), []);
    for _ in 0..20 {
        bench.send(0, failed(ErrorCode::CorruptMessage));
        bench.now_ms += 1000;
        assert_eq!(hindered(&bench), [(Obstacle::DamagedLeader, Mono::ZERO)]);
        assert_eq!(bench.next(), [End(0), Start(0, 0)]);
    }
    bench.send(0, records());
    bench.done(0, Ok(()));
    assert_eq!(hindered(&bench), []);

    bench.next();
    bench.send(0, records());
    assert_eq!(hindered(&bench), [(Obstacle::SlowDisk, bench.now())]);
    bench.done(0, Err(AppendError::Closed.into()));
    let stopped = bench.now();
    bench.now_ms += 3_600_000;
    assert_eq!(hindered(&bench), [(Obstacle::UnusableLog, stopped)]);
    bench.fetcher.disconnected(bench.now());
    assert_eq!(hindered(&bench), [(Obstacle::Unreachable, bench.now())]);
}
