//! The decisions of a fetcher, without logs.

mod copying;

use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use uuid::Uuid;

use super::*;
use crate::partition::FollowError;
use klamm_base::ErrorCode;
use klamm_storage::{AppendError, LogError};

const OPTIONS: FetchOptions = FetchOptions {
    replica_id: 2,
    replica_epoch: 7,
    max_wait: Duration::from_millis(500),
    min_bytes: 1,
    max_bytes: 10_000,
    partition_max_bytes: 1000,
    max_pause: Duration::from_millis(100),
};

const SESSION: i32 = 55;

fn id(number: i32) -> PartitionId {
    (Uuid::from_u128(1), number)
}

/// A fetcher with the positions of its partitions.
#[derive(Default)]
struct Bench {
    fetcher: Fetcher,
    positions: BTreeMap<PartitionId, FetchPosition>,
    now_ms: u64,
}

/// What a request says, in short.
#[derive(Debug, PartialEq)]
struct Asked {
    session: (i32, i32),
    /// Partition number and offset.
    named: Vec<(i32, Offset)>,
    forgotten: Vec<i32>,
}

fn asked(session: (i32, i32), named: &[(i32, Offset)], forgotten: &[i32]) -> Option<Asked> {
    Some(Asked {
        session,
        named: named.to_vec(),
        forgotten: forgotten.to_vec(),
    })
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

    /// The same, after the first answer.
    fn open(count: i32) -> Self {
        let mut bench = Self::new(count);
        bench.next().unwrap();
        bench.answer(vec![]);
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
            awaits_flush: false,
            is_joining: false,
            read_to: None,
        });
        let name = TopicPartition::new("t", number);
        self.fetcher.follow(id(number), &name, leader_epoch)
    }

    fn request(&mut self) -> Option<FetchRequest> {
        let (now, positions) = (self.now(), &self.positions);
        self.fetcher
            .next_request(&OPTIONS, now, |id, _| positions.get(id).copied())
    }

    fn next(&mut self) -> Option<Asked> {
        let request = self.request()?;
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        let forgotten = request.forgotten_topics_data.iter();
        Some(Asked {
            session: (request.session_id, request.session_epoch),
            named: partitions.map(|p| (p.partition, p.fetch_offset)).collect(),
            forgotten: forgotten.flat_map(|t| t.partitions.clone()).collect(),
        })
    }

    fn answer(&mut self, parts: Vec<PartitionData>) -> Vec<Work> {
        let topic = kafka_protocol::messages::fetch_response::FetchableTopicResponse::default()
            .with_topic_id(id(0).0)
            .with_partitions(parts);
        let response = FetchResponse::default()
            .with_session_id(SESSION)
            .with_responses(vec![topic]);
        self.fetcher.answered(response, self.now())
    }

    fn refuse(&mut self, code: ErrorCode) {
        let response = FetchResponse::default().with_error_code(code.code());
        assert!(self.fetcher.answered(response, self.now()).is_empty());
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
        self.positions.get_mut(&id(number)).unwrap().offset = offset;
        self.done(number, Ok(()));
    }
}

fn part(number: i32) -> PartitionData {
    PartitionData::default()
        .with_partition_index(number)
        .with_high_watermark(4)
        .with_log_start_offset(0)
}

fn failed(number: i32, code: ErrorCode) -> PartitionData {
    part(number)
        .with_error_code(code.code())
        .with_high_watermark(-1)
        .with_log_start_offset(-1)
}

#[test]
fn requests_name_all_partitions_once_and_then_only_changed_ones() {
    let mut bench = Bench::new(3);
    let first = bench.request().unwrap();
    assert_eq!((first.session_id, first.session_epoch), (0, 0));
    assert_eq!(first.max_wait_ms, 0, "the answer opens the session");
    assert_eq!(
        (
            first.replica_state.replica_id.0,
            first.replica_state.replica_epoch
        ),
        (2, 7)
    );
    assert_eq!(first.topics[0].partitions.len(), 3);
    assert_eq!(first.topics[0].partitions[0].current_leader_epoch, 3);
    assert_eq!(bench.next(), None, "the session is not open yet");
    let work = bench.answer(vec![part(0), part(1)]);
    assert_eq!(work.len(), 2);
    bench.append(0, 0);
    bench.append(1, 5);
    assert_eq!(bench.next(), asked((SESSION, 1), &[(1, 5)], &[]));
    bench.answer(vec![]);
    assert_eq!(bench.next(), asked((SESSION, 2), &[], &[]));
}

#[test]
fn new_partition_does_not_wait_for_the_request_in_flight() {
    let mut bench = Bench::open(1);
    assert_eq!(bench.next(), asked((SESSION, 1), &[], &[]));
    assert_eq!(bench.next(), None, "nothing is new");
    assert!(bench.follow(1, 0));
    assert_eq!(bench.next(), asked((SESSION, 2), &[(1, 0)], &[]));
    assert!(bench.follow(2, 0));
    assert_eq!(bench.next(), None, "two requests are in flight");
    bench.answer(vec![]);
    assert_eq!(bench.next(), asked((SESSION, 3), &[(2, 0)], &[]));
}

#[test]
fn answer_for_an_earlier_position_is_ignored() {
    let mut bench = Bench::open(1);
    bench.next().unwrap();
    bench.follow(1, 0);
    bench.next().unwrap();
    assert_eq!(bench.answer(vec![part(0)]).len(), 1);
    bench.append(0, 5);
    assert_eq!(bench.next(), asked((SESSION, 3), &[(0, 5)], &[]));
    // The second request was sent before the log has grown.
    assert!(bench.answer(vec![part(0)]).is_empty());
    let work = bench.answer(vec![part(0)]);
    assert_eq!((work.len(), work[0].offset), (1, 5));
}

#[test]
fn each_part_of_an_answer_has_its_step() {
    let diverging = kafka_protocol::messages::fetch_response::EpochEndOffset::default()
        .with_epoch(2)
        .with_end_offset(8);
    let mut bench = Bench::open(4);
    bench.next().unwrap();
    let out_of_range = part(2).with_error_code(ErrorCode::OffsetOutOfRange.code());
    let work = bench.answer(vec![
        part(0).with_records(Some(bytes::Bytes::from_static(b"records"))),
        part(1).with_diverging_epoch(diverging),
        out_of_range.with_log_start_offset(9),
        failed(3, ErrorCode::OffsetOutOfRange),
    ]);
    assert_eq!(
        work.len(),
        3,
        "an answer without the leader's log start offset is asked again"
    );
    assert!(
        matches!(&work[0].step, Step::Append(fetched) if fetched.records == "records" && fetched.high_watermark == 4)
    );
    assert!(matches!(
        work[1].step,
        Step::Truncate(EpochEnd {
            epoch: 2,
            end_offset: 8
        })
    ));
    assert!(matches!(work[2].step, Step::RestartAt(9, _)));
}

#[test]
fn partition_with_an_error_leaves_the_session_and_returns_after_a_pause() {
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
        bench.next().unwrap();
        assert!(bench.answer(vec![failed(1, code)]).is_empty());
        assert_eq!(bench.next(), asked((SESSION, 2), &[], &[1]), "{code}");
        // The pauses double up to the longest one.
        let mut epoch = 3;
        for pause_ms in [10, 20, 40, 80, 100, 100] {
            let resumes = bench.fetcher.next_deadline().unwrap();
            assert_eq!(resumes.since(bench.now()).as_millis(), pause_ms, "{code}");
            bench.now_ms += pause_ms as u64 - 1;
            assert_eq!(bench.next(), None);
            bench.now_ms += 1;
            assert_eq!(bench.next(), asked((SESSION, epoch), &[(1, 0)], &[]));
            bench.answer(vec![]);
            bench.answer(vec![failed(1, code)]);
            assert_eq!(bench.next(), asked((SESSION, epoch + 1), &[], &[1]));
            epoch += 2;
        }
        assert!(!bench.follow(1, 3), "the same epoch does not end a pause");
        assert!(bench.follow(1, 4), "a new epoch ends it");
        assert_eq!(bench.next(), asked((SESSION, epoch), &[(1, 0)], &[]));
    }
}

#[test]
fn failed_work_pauses_or_stops_the_partition() {
    let full = || {
        FollowError::Append(AppendError::Refused {
            path: "/data".into(),
            source: std::io::ErrorKind::StorageFull.into(),
        })
    };
    let lacks = || FollowError::LacksCommitted {
        diverges_at: 3,
        high_watermark: 5,
    };
    let log = || {
        FollowError::Log(LogError::AboveHighWatermark {
            offset: 1,
            high_watermark: 0,
        })
    };
    for (error, resumes) in [(full(), true), (log(), true), (lacks(), false)] {
        let text = error.to_string();
        let mut bench = Bench::open(2);
        bench.next().unwrap();
        bench.answer(vec![part(0)]);
        bench.done(0, Err(error));
        assert_eq!(bench.next(), asked((SESSION, 2), &[], &[0]), "{text}");
        assert_eq!(bench.fetcher.next_deadline().is_some(), resumes, "{text}");
        assert_eq!(bench.follow(0, 3), !resumes, "{text}");
    }
    let mut bench = Bench::open(1);
    bench.next().unwrap();
    bench.answer(vec![part(0)]);
    bench.positions.get_mut(&id(0)).unwrap().offset = 2;
    bench.done(0, Err(FollowError::Outdated));
    assert_eq!(bench.next(), asked((SESSION, 2), &[(0, 2)], &[]));
}

#[test]
fn partition_that_cannot_follow_waits_for_newer_metadata() {
    let mut bench = Bench::open(2);
    bench.next().unwrap();
    let position = bench.positions.remove(&id(1)).unwrap();
    bench.answer(vec![part(1)]);
    bench.done(1, Ok(()));
    assert_eq!(bench.next(), asked((SESSION, 2), &[], &[1]));
    assert_eq!(bench.fetcher.next_deadline(), None);
    bench.positions.insert(id(1), position);
    assert!(bench.follow(1, 3));
    assert_eq!(bench.next(), asked((SESSION, 3), &[(1, 0)], &[]));
}

#[test]
fn partition_that_moves_away_is_forgotten_and_may_come_back() {
    let mut bench = Bench::open(2);
    assert!(bench.fetcher.forget(id(1)) && !bench.fetcher.forget(id(1)));
    assert_eq!(bench.next(), asked((SESSION, 1), &[], &[1]));
    assert!(bench.answer(vec![part(1)]).is_empty());
    bench.follow(1, 5);
    assert_eq!(bench.next(), asked((SESSION, 2), &[(1, 0)], &[]));
    bench.answer(vec![]);
    bench.fetcher.forget(id(1));
    bench.follow(1, 6);
    assert_eq!(
        bench.next(),
        asked((SESSION, 3), &[(1, 0)], &[]),
        "forgetting it would remove what is named"
    );
    // A result for the previous epoch changes nothing.
    bench.done(1, Err(FollowError::Unusable("")));
    assert_eq!(bench.fetcher.next_deadline(), None);
}

#[test]
fn lost_session_is_opened_again_at_once_and_then_more_slowly() {
    for code in [
        ErrorCode::FetchSessionIdNotFound,
        ErrorCode::InvalidFetchSessionEpoch,
        ErrorCode::FetchSessionTopicIdError,
    ] {
        let mut bench = Bench::open(2);
        bench.next().unwrap();
        bench.follow(2, 0);
        bench.next().unwrap();
        bench.refuse(code);
        assert_eq!(
            bench.next(),
            None,
            "the second request has no answer yet: {code}"
        );
        bench.refuse(code);
        let all = [(0, 0), (1, 0), (2, 0)];
        assert_eq!(bench.next(), asked((SESSION, 0), &all, &[]), "{code}");
        bench.refuse(code);
        assert_eq!(bench.next(), None);
        bench.now_ms += 20;
        assert_eq!(bench.next(), asked((0, 0), &all, &[]), "{code}");
    }
}

#[test]
fn other_errors_and_lost_connections_are_retried_after_a_pause() {
    let mut bench = Bench::open(1);
    bench.next().unwrap();
    bench.refuse(ErrorCode::ClusterAuthorizationFailed);
    for pause_ms in [10, 20, 40, 80, 100] {
        let resumes = bench.fetcher.next_deadline().unwrap();
        assert_eq!(resumes.since(bench.now()).as_millis(), pause_ms);
        bench.now_ms += pause_ms as u64 - 1;
        assert_eq!(bench.next(), None);
        bench.now_ms += 1;
        bench.next().unwrap();
        bench.fetcher.disconnected(bench.now());
        assert_eq!(bench.fetcher.in_flight(), 0);
    }
    bench.now_ms += 100;
    assert_eq!(bench.next(), asked((0, 0), &[(0, 0)], &[]));
    bench.answer(vec![]);
    bench.next().unwrap();
    bench.fetcher.disconnected(bench.now());
    let resumes = bench.fetcher.next_deadline().unwrap();
    assert_eq!(
        resumes.since(bench.now()).as_millis(),
        10,
        "an answer ends the series"
    );
}

#[test]
fn lag_counts_committed_records_of_the_partition_furthest_behind() {
    let mut bench = Bench::open(2);
    bench.next().unwrap();
    assert_eq!(bench.fetcher.max_lag(), 0);
    bench.answer(vec![part(0), part(1).with_high_watermark(90)]);
    bench.append(0, 4);
    bench.append(1, 20);
    bench.next().unwrap();
    assert_eq!(bench.fetcher.max_lag(), 70);
    bench.fetcher.forget(id(1));
    assert_eq!(bench.fetcher.max_lag(), 0);
}

#[test]
fn without_a_session_every_request_names_all_partitions() {
    let mut bench = Bench::new(2);
    bench.next().unwrap();
    let refused = FetchResponse::default();
    bench.fetcher.answered(refused.clone(), bench.now());
    for _ in 0..3 {
        let request = bench.request().unwrap();
        assert_eq!((request.session_id, request.session_epoch), (0, -1));
        assert_eq!(
            (request.topics[0].partitions.len(), request.max_wait_ms),
            (2, 500)
        );
        bench.follow(0, 3);
        assert_eq!(bench.next(), None);
        bench.fetcher.answered(refused.clone(), bench.now());
    }
}

#[test]
fn fetcher_rests_without_partitions() {
    let mut bench = Bench::default();
    assert_eq!((bench.next(), bench.fetcher.next_deadline()), (None, None));
    let mut bench = Bench::open(1);
    bench.fetcher.forget(id(0));
    assert_eq!((bench.next(), bench.fetcher.next_deadline()), (None, None));
    bench.follow(1, 4);
    assert_eq!(bench.next(), asked((SESSION, 1), &[(1, 0)], &[0]));
    bench.answer(vec![failed(1, ErrorCode::NotLeaderOrFollower)]);
    assert_eq!(bench.next(), None);
    assert!(bench.fetcher.next_deadline().is_some());
}

#[test]
fn other_partitions_are_fetched_while_records_are_written() {
    let mut bench = Bench::open(3);
    bench.next().unwrap();
    assert_eq!(bench.answer(vec![part(0), part(1)]).len(), 2);
    assert_eq!(bench.next(), asked((SESSION, 2), &[], &[0, 1]));
    assert_eq!(bench.next(), None);
    bench.append(1, 5);
    assert_eq!(bench.next(), asked((SESSION, 3), &[(1, 5)], &[]));
    bench.append(0, 7);
    assert_eq!(bench.next(), None, "two requests are in flight");
    bench.answer(vec![]);
    assert_eq!(bench.next(), asked((SESSION, 4), &[(0, 7)], &[]));

    let mut bench = Bench::open(1);
    bench.next().unwrap();
    bench.answer(vec![part(0)]);
    assert_eq!(bench.next(), None, "nothing else can be fetched");
    bench.append(0, 5);
    assert_eq!(bench.next(), asked((SESSION, 2), &[(0, 5)], &[]));
}

#[test]
fn position_is_named_only_after_it_is_durable() {
    let mut bench = Bench::new(2);
    bench.positions.get_mut(&id(1)).unwrap().awaits_flush = true;
    assert_eq!(bench.next(), asked((0, 0), &[(0, 0)], &[]));
    bench.answer(vec![]);
    bench.positions.get_mut(&id(1)).unwrap().awaits_flush = false;
    assert_eq!(bench.fetcher.next_deadline(), Some(Mono::from_millis(10)));
    bench.now_ms = 10;
    assert_eq!(bench.next(), asked((SESSION, 1), &[(1, 0)], &[]));
}

#[test]
fn partition_without_progress_reports_its_obstacle_until_it_copies_again() {
    let mut bench = Bench::open(1);
    let hindered = |bench: &Bench| {
        let all = bench.fetcher.hindered(bench.now()).into_iter();
        all.map(|it| (it.obstacle, it.since)).collect::<Vec<_>>()
    };
    assert_eq!(hindered(&bench), []);
    let corrupt = PartitionData::default().with_error_code(ErrorCode::CorruptMessage.code());
    for _ in 0..20 {
        bench.next().unwrap();
        bench.answer(vec![corrupt.clone()]);
        bench.now_ms += 1000;
        assert_eq!(hindered(&bench), [(Obstacle::DamagedLeader, Mono::ZERO)]);
    }
    bench.next().unwrap();
    bench.answer(vec![PartitionData::default()]);
    bench.done(0, Ok(()));
    assert_eq!(hindered(&bench), []);

    bench.next().unwrap();
    bench.answer(vec![PartitionData::default()]);
    assert_eq!(hindered(&bench), [(Obstacle::SlowDisk, bench.now())]);
    bench.done(0, Err(AppendError::Closed.into()));
    let stopped = bench.now();
    bench.now_ms += 3_600_000;
    assert_eq!(hindered(&bench), [(Obstacle::UnusableLog, stopped)]);
    bench.fetcher.disconnected(bench.now());
    assert_eq!(hindered(&bench), [(Obstacle::Unreachable, bench.now())]);
}
