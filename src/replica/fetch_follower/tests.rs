//! Fetch sessions of followers, on real logs.

use std::task::{Context, Waker};

use super::*;
use crate::fetch_session::FetchTopic;
use crate::testing::{OWN, Replicas, TOPIC, append, follower, registration};

fn request(session_id: i32, epoch: i32, partitions: &[(i32, Offset)]) -> SessionRequest {
    let topic = FetchTopic {
        id: TOPIC,
        name: None,
    };
    let wanted = partitions.iter().map(|(partition, offset)| FetchPartition {
        topic: topic.clone(),
        partition: *partition,
        current_leader_epoch: 0,
        fetch_offset: *offset,
        last_fetched_epoch: -1,
        log_start_offset: 0,
        max_bytes: 1000,
        has_readers: false,
    });
    SessionRequest {
        session_id,
        epoch,
        uses_topic_ids: true,
        partitions: wanted.collect(),
        forgotten: Vec::new(),
    }
}

fn start(sessions: &FollowerSessions, request: SessionRequest) -> SessionFetch {
    sessions
        .start_fetch(2, Purpose::Fetch, request, || 9)
        .unwrap()
}

/// The returned partitions, with whether they have records.
fn read(fetch: &SessionFetch, replicas: &Replicas, all_offsets: bool) -> Vec<(i32, bool)> {
    let read = fetch.read(
        &replicas.manager,
        follower(2),
        10_000,
        all_offsets,
        Mono::ZERO,
    );
    let partitions = read.partitions.iter();
    partitions
        .map(|(wanted, fetched)| (wanted.partition, !fetched.is_empty()))
        .collect()
}

fn is_raised(fetch: &SessionFetch) -> bool {
    let mut cx = Context::from_waker(Waker::noop());
    fetch.signal.poll_raised(&mut cx).is_ready()
}

#[test]
fn fetch_returns_only_partitions_with_news() {
    let replicas = Replicas::new(vec![registration(OWN, &[1, 2]); 3]);
    let sessions = FollowerSessions::default();
    let fetch = start(&sessions, request(0, 0, &[(0, 0), (1, 0), (2, 0)]));
    assert!(read(&fetch, &replicas, false).is_empty());
    assert!(!is_raised(&fetch));
    append(&replicas.partition(1));
    assert!(is_raised(&fetch));
    append(&replicas.partition(1));
    assert!(!is_raised(&fetch), "one signal until the next read");
    // All partitions are new to the follower, so the others come along with their offsets.
    assert_eq!(
        read(&fetch, &replicas, false),
        [(1, true), (0, false), (2, false)]
    );

    // The progress moves the high watermark, which waits for records.
    let fetch = start(&sessions, request(9, 1, &[(1, 2)]));
    assert!(read(&fetch, &replicas, false).is_empty());
    assert_eq!(read(&fetch, &replicas, true), [(1, false)]);
    assert!(read(&fetch, &replicas, true).is_empty());
    append(&replicas.partition(2));
    assert!(is_raised(&fetch));
    assert_eq!(read(&fetch, &replicas, false), [(2, true)]);
    // Without a new offset, the follower gets the records again.
    let fetch = start(&sessions, request(9, 2, &[]));
    assert_eq!(read(&fetch, &replicas, false), [(2, true)]);
    assert_eq!(sessions.size(), (1, 3));
}

#[test]
fn newer_fetch_replaces_the_waiting_one() {
    let replicas = Replicas::new(vec![registration(OWN, &[1, 2]); 2]);
    let sessions = FollowerSessions::default();
    let waiting = start(&sessions, request(0, 0, &[(0, 0)]));
    read(&waiting, &replicas, false);
    let newer = start(&sessions, request(9, 1, &[(1, 0)]));
    assert!(is_raised(&waiting));
    let read_by =
        |fetch: &SessionFetch| fetch.read(&replicas.manager, follower(2), 100, true, Mono::ZERO);
    assert!(read_by(&waiting).is_replaced);
    append(&replicas.partition(0));
    assert_eq!(read(&newer, &replicas, false).first(), Some(&(0, true)));
    let again = request(9, 1, &[]);
    let refused = sessions.start_fetch(2, Purpose::Fetch, again, || 9);
    assert_eq!(refused.err(), Some(ErrorCode::InvalidFetchSessionEpoch));
    let other = sessions.start_fetch(3, Purpose::Fetch, request(9, 2, &[]), || 9);
    assert_eq!(other.err(), Some(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn limit_leaves_partitions_for_the_next_fetch() {
    let replicas = Replicas::new(vec![registration(OWN, &[1, 2]); 3]);
    for number in 0..3 {
        append(&replicas.partition(number));
    }
    let sessions = FollowerSessions::default();
    let fetch = start(&sessions, request(0, 0, &[(0, 0), (1, 0), (2, 0)]));
    let one = |fetch: &SessionFetch| {
        let read = fetch.read(&replicas.manager, follower(2), 1, false, Mono::ZERO);
        let [(wanted, _)] = &read.partitions[..] else {
            panic!("{} partitions", read.partitions.len())
        };
        wanted.partition
    };
    assert_eq!(one(&fetch), 0);
    assert_eq!(one(&start(&sessions, request(9, 1, &[]))), 1);
    assert_eq!(one(&start(&sessions, request(9, 2, &[]))), 2);
    assert_eq!(one(&start(&sessions, request(9, 3, &[]))), 0);
}

#[test]
fn follower_with_newer_metadata_waits_a_moment() {
    let mut replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
    append(&replicas.partition(0));
    let sessions = FollowerSessions::default();
    let mut newer = request(0, 0, &[(0, 1)]);
    newer.partitions[0].current_leader_epoch = 1;
    let fetch = start(&sessions, newer);
    let waiting = fetch.read(&replicas.manager, follower(2), 100, false, Mono::ZERO);
    assert!(waiting.partitions.is_empty() && waiting.has_offsets_left);
    replicas.change(|partition| partition.leader_epoch = 1);
    assert_eq!(read(&fetch, &replicas, true), [(0, false)]);
    let high_watermark = replicas.partition(0).with_log(|log| log.high_watermark());
    assert_eq!(high_watermark, Some(1), "the progress counts");
}

#[test]
fn errors_are_returned_once_per_named_partition() {
    let replicas = Replicas::new(vec![
        registration(3, &[1, 2, 3]),
        registration(OWN, &[1, 2]),
    ]);
    let sessions = FollowerSessions::default();
    let fetch = start(&sessions, request(0, 0, &[(0, 0), (1, 8)]));
    let read =
        |fetch: &SessionFetch| fetch.read(&replicas.manager, follower(2), 100, false, Mono::ZERO);
    let failures = read(&fetch).partitions;
    assert!(matches!(
        failures[..],
        [
            (_, PartitionFetch::Failed(ErrorCode::NotLeaderOrFollower)),
            (
                _,
                PartitionFetch::OutOfRange {
                    log_start_offset: 0,
                    high_watermark: 0,
                    ..
                }
            )
        ]
    ));
    let fetch = start(&sessions, request(9, 1, &[]));
    assert!(read(&fetch).partitions.is_empty());
    let fetch = start(&sessions, request(9, 2, &[(0, 0)]));
    assert_eq!(read(&fetch).partitions.len(), 1);
}

#[test]
fn follower_with_consumers_gets_a_new_high_watermark_at_once() {
    for has_readers in [false, true] {
        let replicas = Replicas::new(vec![registration(OWN, &[1, 2, 3])]);
        let partition = replicas.partition(0);
        append(&partition);
        let sessions = FollowerSessions::default();
        let mut at_end = request(0, 0, &[(0, 1)]);
        at_end.partitions[0].has_readers = has_readers;
        read(&start(&sessions, at_end), &replicas, true);
        let fetch = start(&sessions, request(9, 1, &[]));
        assert!(read(&fetch, &replicas, false).is_empty());
        crate::testing::fetch(&partition, 3, 1, 0).unwrap();
        assert_eq!(is_raised(&fetch), has_readers);
        assert_eq!(
            read(&fetch, &replicas, false).len(),
            usize::from(has_readers)
        );
    }
}
