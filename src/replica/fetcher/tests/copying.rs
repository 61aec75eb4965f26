//! Followers that copy real logs on a simulated disk, over a stream from a real leader.

use std::sync::Arc;

use bytes::Bytes;

use super::*;
use crate::manager::ReplicaManager;
use crate::sender::tests::link::{FETCHER, Link};
use crate::testing::{NOW, from_memory, replica_manager, replica_manager_without_flushers};
use klamm_base::config::replicas::MinIsr;
use klamm_base::config::topic::{Flush, TopicConfig};
use klamm_base::ids::NO_LEADER;
use klamm_base::metadata::{DIRECTORY_UNASSIGNED, PartitionRegistration, TopicImage};
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_storage::Log;
use klamm_storage::producer_state::AppendOrigin;

const LEADER: BrokerId = 1;
const FOLLOWER: BrokerId = 2;
/// The epoch in which the follower copies. All others are earlier.
const EPOCH: LeaderEpoch = 9;

/// The leader epoch of each record. Each record is a batch.
type History = Vec<LeaderEpoch>;

/// A topic with `count` partitions on both brokers.
fn topic(
    count: usize,
    leader: BrokerId,
    epoch: LeaderEpoch,
    change: impl Fn(&mut PartitionRegistration),
) -> TopicImage {
    let partition = |_| {
        let mut partition = PartitionRegistration::new(
            [LEADER, FOLLOWER].into(),
            [DIRECTORY_UNASSIGNED; 2].into(),
            [LEADER].into(),
        );
        (partition.leader, partition.leader_epoch) = (leader, epoch);
        change(&mut partition);
        Arc::new(partition)
    };
    TopicImage {
        id: id(0).0,
        name: "t".into(),
        partitions: (0..count).map(partition).collect(),
    }
}

fn apply(replicas: &ReplicaManager, topic: &TopicImage) {
    // The high watermark must not wait for a second replica.
    let config = TopicConfig {
        min_insync_replicas: MinIsr::Set(1),
        ..from_memory()
    };
    replicas.apply(topic, false, config, true, NOW);
}

fn with_log<T>(replicas: &ReplicaManager, number: usize, work: impl FnOnce(&mut Log) -> T) -> T {
    let partition = replicas.partition("t", number as i32).unwrap();
    partition.with_log(work).unwrap()
}

fn append(replicas: &ReplicaManager, number: usize, epoch: LeaderEpoch, records: usize) {
    with_log(replicas, number, |log| {
        let mut batch = BatchBuilder::new(Codec::None);
        for n in 0..records as i64 {
            let value = format!("{} in epoch {epoch}", log.log_end_offset() + n);
            batch.push_plain(NOW, None, Some(value.as_bytes()));
        }
        let origin = AppendOrigin::Coordinator {
            transaction_version: 0,
        };
        log.append_built(&batch.build(), epoch, origin, None, NOW)
            .unwrap();
    });
}

/// All records from `from` on.
fn bytes(log: &Log, mut from: Offset) -> Vec<u8> {
    let mut all = Vec::new();
    while from < log.log_end_offset() {
        let end = log.log_end_offset();
        let mut plan = log.read(from, 1000, true, end).unwrap();
        if !plan.is_resident() {
            plan.load().unwrap();
        }
        let records = plan.finish().unwrap().records;
        let batches = klamm_protocol::record::batches::batches(&records);
        from = batches.last().unwrap().unwrap().header.next_offset();
        all.extend_from_slice(&records);
    }
    all
}

/// Copies over a new stream until nothing is left to do. `observe` sees the follower after each round trip.
fn copy(
    leader: &ReplicaManager,
    follower: &ReplicaManager,
    topic: &TopicImage,
    mut observe: impl FnMut(),
) {
    let mut fetchers = Fetchers::default();
    fetchers.follow(FOLLOWER, topic, &from_memory());
    let options = FetchOptions {
        // Two records.
        partition_max_bytes: 170,
        max_wait: Duration::from_secs(3600),
        ..OPTIONS
    };
    let mut link = Link::open(fetchers.get(FETCHER).unwrap().clone(), options);
    // Each step is longer than all pauses, so a step that wakes neither side is the last.
    for now in (0..200).map(|seconds| Mono::from_millis(1000 * seconds)) {
        let wake_ups = link.wake_ups;
        link.follow(follower, now);
        link.lead(leader, now);
        observe();
        if link.wake_ups == wake_ups {
            return;
        }
    }
    panic!("the follower still copies after 200 round trips");
}

/// All histories up to this length.
fn histories(longest: usize) -> Vec<History> {
    let mut all = vec![vec![]];
    let mut at = 0;
    while at < all.len() {
        let last = all[at].last().copied().unwrap_or(1);
        if all[at].len() < longest {
            for epoch in last..=3 {
                let mut longer = all[at].clone();
                longer.push(epoch);
                all.push(longer);
            }
        }
        at += 1;
    }
    all
}

/// Whether both can exist in one cluster: an epoch has one leader, which has one log.
fn can_coexist(a: &History, b: &History) -> bool {
    (1..=3).all(|epoch| {
        let start = |history: &History| history.iter().position(|e| *e == epoch);
        match (start(a), start(b)) {
            (Some(in_a), Some(in_b)) => a[..=in_a] == b[..=in_b],
            _ => true,
        }
    })
}

/// For every pair of short logs, the follower ends with the leader's log and keeps everything that
/// both have.
#[test]
fn follower_converges_from_any_history() {
    let all = histories(4);
    let pairs: Vec<(&History, &History)> = all
        .iter()
        .flat_map(|a| all.iter().map(move |b| (a, b)))
        .filter(|(a, b)| can_coexist(a, b))
        .collect();
    assert!(pairs.len() > 300, "{}", pairs.len());
    // The simulated disk is slow with many files.
    pairs.chunks(20).for_each(assert_followers_converge);
}

/// Each pair has the histories of a leader and of its follower.
fn assert_followers_converge(pairs: &[(&History, &History)]) {
    // Also with an epoch without records at the end of the follower's log, or of the leader's.
    for empty_epochs in [
        (None, None),
        (Some(5), None),
        (None, Some(6)),
        (Some(5), Some(5)),
    ] {
        let (leader, follower) = (replica_manager(LEADER), replica_manager(FOLLOWER));
        let before = topic(pairs.len(), NO_LEADER, 0, |_| ());
        for (replicas, empty_epoch) in [(&leader, empty_epochs.0), (&follower, empty_epochs.1)] {
            apply(replicas, &before);
            for (number, (leading, following)) in pairs.iter().enumerate() {
                let history = match std::ptr::eq(replicas, &leader) {
                    true => leading,
                    false => following,
                };
                history
                    .iter()
                    .for_each(|epoch| append(replicas, number, *epoch, 1));
                with_log(replicas, number, |log| {
                    log.set_high_watermark(log.log_end_offset());
                    if let Some(epoch) = empty_epoch {
                        log.assign_epoch(epoch, log.log_end_offset());
                    }
                });
            }
        }
        let now = topic(pairs.len(), LEADER, EPOCH, |_| ());
        apply(&leader, &now);
        apply(&follower, &now);
        (0..pairs.len())
            .step_by(2)
            .for_each(|number| append(&leader, number, EPOCH, 1));
        copy(&leader, &follower, &now, || {
            for (number, (leading, following)) in pairs.iter().enumerate() {
                let common = leading.iter().zip(*following).take_while(|(a, b)| a == b);
                let end = with_log(&follower, number, |log| log.log_end_offset());
                assert!(
                    end >= common.count() as Offset,
                    "{leading:?} {following:?}: removed common records"
                );
            }
        });
        for (number, pair) in pairs.iter().enumerate() {
            let state = |replicas| {
                with_log(replicas, number, |log| {
                    let epochs = log.epochs().iter().copied();
                    let with_records = epochs.filter(|e| e.start_offset < log.log_end_offset());
                    (bytes(log, 0), with_records.collect::<Vec<_>>())
                })
            };
            assert_eq!(
                state(&follower),
                state(&leader),
                "{pair:?} {empty_epochs:?}"
            );
            with_log(&follower, number, |log| {
                assert_eq!(log.high_watermark(), log.log_end_offset(), "{pair:?}")
            });
        }
    }
}

#[test]
fn follower_below_the_log_start_restarts_even_within_a_batch() {
    let (leader, follower) = (replica_manager(LEADER), replica_manager(FOLLOWER));
    let now = topic(1, LEADER, EPOCH, |_| ());
    apply(&leader, &now);
    apply(&follower, &now);
    append(&leader, 0, EPOCH, 3);
    copy(&leader, &follower, &now, || ());
    (0..3).for_each(|_| append(&leader, 0, EPOCH, 10));
    with_log(&leader, 0, |log| {
        log.set_high_watermark(33);
        log.maybe_increment_log_start_offset(17).unwrap();
    });
    copy(&leader, &follower, &now, || ());
    with_log(&follower, 0, |log| {
        assert_eq!(
            (
                log.log_start_offset(),
                log.high_watermark(),
                log.log_end_offset()
            ),
            (17, 33, 33)
        );
        let copied = bytes(log, 17);
        with_log(&leader, 0, |log| assert_eq!(bytes(log, 17), copied));
    });
    // Records that the leader deletes later are deleted here, too.
    with_log(&leader, 0, |log| {
        log.maybe_increment_log_start_offset(30).unwrap()
    });
    copy(&leader, &follower, &now, || ());
    assert_eq!(with_log(&follower, 0, |log| log.log_start_offset()), 30);
}

#[test]
fn in_sync_follower_keeps_committed_records_that_its_leader_lacks() {
    let (leader, follower) = (replica_manager(LEADER), replica_manager(FOLLOWER));
    let before = topic(1, NO_LEADER, 0, |_| ());
    apply(&leader, &before);
    apply(&follower, &before);
    append(&leader, 0, 1, 1);
    append(&follower, 0, 1, 1);
    append(&follower, 0, 1, 1);
    with_log(&follower, 0, |log| log.set_high_watermark(2));
    let end = || with_log(&follower, 0, |log| log.log_end_offset());
    let both = |partition: &mut PartitionRegistration| partition.isr = [LEADER, FOLLOWER].into();
    let in_sync = topic(1, LEADER, 2, both);
    apply(&leader, &in_sync);
    apply(&follower, &in_sync);
    copy(&leader, &follower, &in_sync, || ());
    assert_eq!(end(), 2);
    let partition = follower.partition("t", 0).unwrap();
    assert_eq!(partition.fetch_position(2, &Default::default()), None);
    // Once it is out of sync, it still does not throw the records away.
    let out_of_sync = topic(1, LEADER, 3, |_| ());
    apply(&follower, &out_of_sync);
    assert_eq!(partition.fetch_position(3, &Default::default()), None);
    // An unclean election decides which log is right.
    let recovering = topic(1, LEADER, 4, |partition| partition.recovering = true);
    apply(&leader, &recovering);
    apply(&follower, &recovering);
    append(&leader, 0, 4, 1);
    copy(&leader, &follower, &recovering, || ());
    let copied = with_log(&follower, 0, |log| bytes(log, 0));
    with_log(&leader, 0, |log| assert_eq!(bytes(log, 0), copied));
}

#[test]
fn part_for_another_epoch_or_position_changes_nothing() {
    let (leader, follower) = (replica_manager(LEADER), replica_manager(FOLLOWER));
    let now = topic(1, LEADER, EPOCH, |_| ());
    apply(&leader, &now);
    apply(&follower, &now);
    append(&leader, 0, EPOCH, 2);
    let records = with_log(&leader, 0, |log| bytes(log, 0)).into();
    let fetched = FetchedRecords {
        arrival: None,
        records,
        high_watermark: 2,
        log_start: 0,
        purged_to: None,
    };
    let partition = follower.partition("t", 0).unwrap();
    let outdated = |result| matches!(result, Err(FollowError::Outdated));
    for (epoch, offset) in [(EPOCH - 1, 0), (EPOCH + 1, 0), (EPOCH, 1)] {
        assert!(outdated(
            partition.append_as_follower(epoch, offset, &fetched, NOW)
        ));
        let end = EpochEnd {
            epoch: 0,
            end_offset: 0,
        };
        assert!(outdated(
            partition.truncate_as_follower(epoch, offset, end, NOW)
        ));
        assert!(outdated(partition.restart_as_follower_at(
            epoch,
            offset,
            5,
            &[],
            NOW
        )));
    }
    let earlier = topic(1, LEADER, EPOCH - 1, |_| ());
    apply(&follower, &earlier);
    assert!(
        matches!(
            partition.append_as_follower(EPOCH - 1, 0, &fetched, NOW),
            Err(FollowError::Unusable(_))
        ),
        "batches of an epoch that this broker does not follow yet"
    );
    assert_eq!(with_log(&follower, 0, |log| log.log_end_offset()), 0);
}

#[test]
fn partitions_follow_their_leader_and_their_class_of_durability() {
    let config = from_memory();
    let durable = TopicConfig::default();
    let mut fetchers = Fetchers::default();
    let places = |fetchers: &Fetchers| -> Vec<(FetcherKey, usize)> {
        let all = fetchers.iter();
        all.map(|(key, fetcher)| (key, fetcher.lock().len()))
            .filter(|(_, followed)| *followed > 0)
            .collect()
    };
    let (near, far) = (key(1, false), key(3, false));
    let on_disk = key(3, true);
    let led_by = |leader, epoch| topic(2, leader, epoch, |_| ());
    let changed = fetchers.follow(FOLLOWER, &led_by(1, 0), &config);
    assert_eq!(changed, [near].into());
    assert_eq!(places(&fetchers), [(near, 2)]);
    assert!(fetchers.follow(FOLLOWER, &led_by(1, 0), &config).is_empty());
    let changed = fetchers.follow(FOLLOWER, &led_by(3, 1), &config);
    assert_eq!(changed, [near, far].into());
    assert_eq!(places(&fetchers), [(far, 2)]);
    let changed = fetchers.follow(FOLLOWER, &led_by(3, 1), &durable);
    assert_eq!(changed, [far, on_disk].into());
    assert_eq!(places(&fetchers), [(on_disk, 2)]);
    for leader in [FOLLOWER, NO_LEADER] {
        fetchers.follow(FOLLOWER, &led_by(1, 2), &config);
        let changed = fetchers.follow(FOLLOWER, &led_by(leader, 3), &config);
        assert_eq!(changed, [near].into());
        assert!(places(&fetchers).is_empty());
    }
    fetchers.follow(FOLLOWER, &led_by(1, 4), &config);
    let moved = topic(2, 1, 5, |p| p.replicas = [1, 3].into());
    fetchers.follow(FOLLOWER, &moved, &config);
    assert!(places(&fetchers).is_empty());
    fetchers.follow(FOLLOWER, &led_by(1, 6), &config);
    assert_eq!(fetchers.forget(id(0).0), [near].into());
    assert!(places(&fetchers).is_empty());
}

#[test]
fn fetcher_without_partitions_is_retired_and_created_again() {
    let config = from_memory();
    let mut fetchers = Fetchers::default();
    let key = FETCHER;
    for epoch in 0..3 {
        let followed = topic(2, LEADER, epoch, |_| ());
        fetchers.follow(FOLLOWER, &followed, &config);
        let new = fetchers.without_task();
        assert_eq!(new.iter().map(|(key, _)| *key).collect::<Vec<_>>(), [key]);
        assert!(fetchers.without_task().is_empty(), "the fetcher has a task");
        assert!(!fetchers.retire(key), "the fetcher has partitions");
        fetchers.forget(followed.id);
        assert!(fetchers.retire(key));
        assert!(fetchers.get(key).is_none());
    }
}

#[test]
fn follower_that_waits_for_its_disk_is_woken_after_a_change_of_the_metadata() {
    let leader = replica_manager(LEADER);
    let follower = replica_manager_without_flushers(FOLLOWER);
    let now = topic(1, LEADER, EPOCH, |_| ());
    let config = TopicConfig {
        flush: Flush::OnAck,
        ..TopicConfig::default()
    };
    apply(&leader, &now);
    follower.apply(&now, false, config.clone(), true, NOW);
    append(&leader, 0, EPOCH, 2);
    let work = Work {
        later: Vec::new(),
        partition: id(0),
        leader_epoch: EPOCH,
        offset: 0,
        is_joining: false,
        step: Step::Append(FetchedRecords {
            arrival: None,
            records: with_log(&leader, 0, |log| bytes(log, 0)).into(),
            high_watermark: 0,
            log_start: 0,
            purged_to: None,
        }),
    };
    perform(&follower, vec![work], NOW);
    let (partition, flushes) = (follower.partition("t", 0).unwrap(), Default::default());
    let position = || partition.fetch_position(EPOCH, &flushes).unwrap();
    for _ in 0..2 {
        assert_eq!((position().offset, position().log_end), (0, 2));
        follower.apply(&now, false, config.clone(), true, NOW);
        assert!(flushes.signal.take());
    }
    assert!(position().awaits_flush() && !flushes.signal.take());
    follower.logs.flush_pending();
    assert!(flushes.signal.take());
    assert_eq!(position().offset, 2);
}

#[test]
fn follower_that_may_lack_removed_tombstones_copies_the_log_again() {
    let (leader, follower) = (replica_manager(LEADER), replica_manager(FOLLOWER));
    let now = topic(1, LEADER, EPOCH, |_| ());
    apply(&leader, &now);
    apply(&follower, &now);
    (0..3).for_each(|_| append(&leader, 0, EPOCH, 1));
    let all = with_log(&leader, 0, |log| bytes(log, 0));
    let partition = follower.partition("t", 0).unwrap();
    let copy_next = |purged_to| {
        let offset = partition
            .fetch_position(EPOCH, &Default::default())
            .unwrap()
            .offset;
        let batch = all.chunks(all.len() / 3).nth(offset as usize).unwrap();
        let fetched = FetchedRecords {
            arrival: None,
            records: Bytes::copy_from_slice(batch),
            high_watermark: 3,
            log_start: 0,
            purged_to,
        };
        let copied = partition.append_as_follower(EPOCH, offset, &fetched, NOW);
        copied.unwrap();
        with_log(&follower, 0, |log| log.log_end_offset())
    };
    assert_eq!(copy_next(None), 1);
    assert_eq!(copy_next(Some(2)), 0, "the first record is from before");
    assert_eq!(copy_next(Some(2)), 1);
    assert_eq!(copy_next(Some(3)), 0, "the leader has removed more");
    assert_eq!([(); 3].map(|()| copy_next(Some(3))), [1, 2, 3]);
    assert_eq!(with_log(&follower, 0, |log| log.purged_to()), 3);
}
