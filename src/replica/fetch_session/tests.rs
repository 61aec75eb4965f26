//! Tests of fetch sessions.

use super::*;
use crate::fetch::{self, FetchLimits, PartitionFetch};
use crate::testing::{OWN, Replicas, append, registration};
use klamm_base::config::topic::Flush;
use klamm_base::ids::TopicId;

fn plan_of(
    cache: &FetchSessionCache,
    now: Mono,
    request: SessionRequest,
) -> Result<FetchPlan, ErrorCode> {
    cache.plan(now, request, Circumstances::default())
}

fn partition(n: i32) -> FetchPartition {
    FetchPartition {
        topic: FetchTopic {
            id: TopicId::nil(),
            name: Some("t".into()),
        },
        partition: n,
        current_leader_epoch: -1,
        fetch_offset: 0,
        last_fetched_epoch: -1,
        max_bytes: 100,
    }
}

fn request(session_id: i32, epoch: i32, partitions: &[i32]) -> SessionRequest {
    SessionRequest {
        session_id,
        epoch,
        uses_topic_ids: false,
        partitions: partitions.iter().map(|n| partition(*n)).collect(),
        forgotten: vec![],
    }
}

fn quiet(high_watermark: Offset) -> PartitionResult {
    PartitionResult {
        high_watermark,
        log_start_offset: 0,
        has_records: false,
        has_error: false,
        has_direction: false,
    }
}

fn records(high_watermark: Offset) -> PartitionResult {
    PartitionResult {
        has_records: true,
        ..quiet(high_watermark)
    }
}

fn open(cache: &FetchSessionCache, now: Mono, id: i32, partitions: &[i32]) -> i32 {
    let plan = plan_of(cache, now, request(0, 0, partitions)).unwrap();
    let outcomes = vec![quiet(5); partitions.len()];
    cache
        .select(now, &plan, &outcomes, || id)
        .unwrap()
        .session_id
}

fn numbers(plan: &FetchPlan) -> Vec<i32> {
    plan.partitions.iter().map(|p| p.partition).collect()
}

#[test]
fn session_returns_only_changes_and_rotates_partitions() {
    let cache = FetchSessionCache::new(10);
    let now = Mono::ZERO;
    assert_eq!(open(&cache, now, 7, &[0, 1, 2]), 7);
    let plan = plan_of(&cache, now, request(7, 1, &[])).unwrap();
    assert_eq!(numbers(&plan), [0, 1, 2]);
    let selection = cache
        .select(now, &plan, &[records(6), quiet(5), quiet(5)], || 0)
        .unwrap();
    assert_eq!(
        selection,
        Selection {
            session_id: 7,
            included: vec![0]
        }
    );

    let plan = plan_of(&cache, now, request(7, 2, &[3])).unwrap();
    assert_eq!(
        numbers(&plan),
        [1, 2, 0, 3],
        "0 returned records and moved to the end; 3 is new"
    );
    let failed = PartitionResult {
        has_error: true,
        ..quiet(5)
    };
    let selection = cache
        .select(now, &plan, &[failed, quiet(5), quiet(6), quiet(9)], || 0)
        .unwrap();
    assert_eq!(selection.included, [0, 3]);

    let mut forgetting = request(7, 3, &[]);
    forgetting.forgotten = vec![(partition(2).topic, 2), (partition(3).topic, 3)];
    let plan = plan_of(&cache, now, forgetting).unwrap();
    assert_eq!(numbers(&plan), [1, 0]);
    let selection = cache
        .select(now, &plan, &[quiet(5), quiet(6)], || 0)
        .unwrap();
    assert_eq!(
        selection.included,
        [0],
        "the partition is included again after an error"
    );
}

#[test]
fn invalid_sessions_return_kafkas_error_codes() {
    let cache = FetchSessionCache::new(10);
    let now = Mono::ZERO;
    open(&cache, now, 7, &[0]);
    let code = |cache: &FetchSessionCache, r| plan_of(cache, now, r).err().unwrap();
    assert_eq!(
        code(&cache, request(8, 1, &[])),
        ErrorCode::FetchSessionIdNotFound
    );
    assert_eq!(
        code(&cache, request(7, 2, &[])),
        ErrorCode::InvalidFetchSessionEpoch
    );
    let by_id = SessionRequest {
        uses_topic_ids: true,
        ..request(7, 1, &[])
    };
    assert_eq!(code(&cache, by_id), ErrorCode::FetchSessionTopicIdError);
    plan_of(&cache, now, request(7, -1, &[0])).unwrap();
    assert!(cache.count() == 0, "epoch −1 closes the session");
}

#[test]
fn outdated_waiting_fetch_is_rejected() {
    let cache = FetchSessionCache::new(10);
    let now = Mono::ZERO;
    open(&cache, now, 7, &[0]);
    let waiting = plan_of(&cache, now, request(7, 1, &[])).unwrap();
    plan_of(&cache, now, request(7, 2, &[])).unwrap();
    assert_eq!(
        cache.select(now, &waiting, &[quiet(5)], || 0).unwrap_err(),
        ErrorCode::InvalidFetchSessionEpoch
    );
}

#[test]
fn session_without_partitions_ends() {
    let cache = FetchSessionCache::new(10);
    open(&cache, Mono::ZERO, 7, &[0]);
    let mut forgetting = request(7, 1, &[]);
    forgetting.forgotten = vec![(partition(0).topic, 0)];
    let plan = plan_of(&cache, Mono::ZERO, forgetting).unwrap();
    assert!(cache.count() == 0 && plan.partitions.is_empty());
}

#[test]
fn only_less_valuable_sessions_are_evicted() {
    let cache = FetchSessionCache::new(1);
    let at = Mono::from_millis;
    assert_eq!(open(&cache, at(0), 1, &[0, 1]), 1);
    assert_eq!(
        open(&cache, at(1), 2, &[0, 1, 2]),
        0,
        "the old one is too young to go"
    );
    plan_of(&cache, at(100_000), request(1, 1, &[])).unwrap();
    assert_eq!(
        open(&cache, at(121_000), 3, &[0]),
        0,
        "smaller than the old one"
    );
    assert_eq!(
        open(&cache, at(121_000), 4, &[0, 1, 2]),
        4,
        "larger, and the old one is old enough"
    );
    assert_eq!(
        open(&cache, at(300_000), 5, &[0]),
        5,
        "stale sessions are evicted whatever their size"
    );
    assert_eq!(cache.evictions(), 2);
}

#[test]
fn epochs_wrap_to_one() {
    assert_eq!(
        [next_epoch(0), next_epoch(i32::MAX), next_epoch(-1)],
        [1, 1, -1]
    );
}

#[test]
fn idle_partitions_are_read_only_after_progress_new_metadata_or_some_seconds() {
    let mut alone = registration(OWN, &[OWN]);
    alone.replicas.truncate(1);
    let mut replicas = Replicas::new(vec![alone; 100]);
    replicas.config.flush = Flush::Background;
    replicas.apply();
    let cache = FetchSessionCache::new(1);
    open(&cache, Mono::ZERO, 7, &Vec::from_iter(0..100));
    let limits = FetchLimits {
        isolation: Isolation::ReadUncommitted,
        min_bytes: 1,
        max_bytes: 1000,
    };
    let mut epochs = 1..;
    let mut read = |ms, metadata_offset| {
        let circumstances = Circumstances {
            metadata_offset,
            ..Circumstances::default()
        };
        let plan = cache
            .plan(
                Mono::from_millis(ms),
                request(7, epochs.next().unwrap(), &[]),
                circumstances,
            )
            .unwrap();
        let fetched = fetch::read(&replicas.manager, &plan, None, limits, None);
        plan.set_idle(
            fetched.iter().map(PartitionFetch::as_read),
            limits.isolation,
        );
        plan
    };
    assert_eq!(read(0, 0).partitions.len(), 100);
    let mut waiting = read(1, 0);
    assert!(waiting.partitions.is_empty() && !fetch::is_enough(&waiting, &[], limits));
    let signal = waiting.signal();
    append(&replicas.partition(42));
    assert!(signal.take());
    waiting.add_idle(false, &|_| true);
    assert_eq!(numbers(&waiting), [42]);
    append(&replicas.partition(43));
    waiting.add_idle(false, &|_| false);
    assert_eq!(numbers(&waiting), [42]);
    assert_eq!(numbers(&read(2, 0)), [42, 43], "both have unread records");
    assert_eq!(read(3, 1).partitions.len(), 100);
    assert_eq!(read(4, 1).partitions.len(), 2);
    assert_eq!(read(6000, 1).partitions.len(), 100);
}
