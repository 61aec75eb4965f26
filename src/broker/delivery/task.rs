//! The task of a share partition: loads its state, stores its changes, and ends its locks and delays.
//!
//! One write is under way at a time. Everything that members acknowledge meanwhile shares the next one.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tracing::warn;
use uuid::Uuid;

use super::deliveries::Deliveries;
use super::deliveries::admission::Scan;
use super::losses::{forget_lost_records, read_or_begin_again};
use super::partition::{SharePartition, Work, isolation_of};
use super::{dead_letters, scan, tally};
use crate::Broker;
use crate::bucket::{SEARCH_TIMEOUT, Search};
use klamm_base::ErrorCode;
use klamm_base::config::ShareGroupConfig;
use klamm_base::config::def::share::OffsetReset;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::tasks::{blocking, catching};
use klamm_coordinator::share_state::shard::NO_START;
use klamm_protocol::share_state::{PartitionState, WRITE};
use klamm_replica::isolation::Isolation;
use klamm_replica::partition::{ListOffset, OffsetQuestion, Partition};
use klamm_replica::uploaded::UploadedRange;

/// A partition without requests leaves the memory after this time.
const IDLE: Duration = Duration::from_secs(60);

/// Clients repeat a failed fetch at once, so a load that has failed reports it only after this time.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

pub async fn run(
    broker: Arc<Broker>,
    partition: Arc<SharePartition>,
    config: Arc<ShareGroupConfig>,
) {
    let serving = async {
        match load(&broker, &partition, config).await {
            Ok(epochs) => tokio::select! {
                result = store_changes(&broker, &partition, epochs) => result,
                () = dead_letters::send_all(&broker, &partition) => Ok(()),
                result = scan::run(&broker, &partition, Scan::Ahead) => result,
                result = scan::run(&broker, &partition, Scan::Refill) => result,
            },
            Err(error) => {
                tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                Err(error)
            }
        }
    };
    // The next fetch loads the state again.
    let result = catching(Box::pin(serving))
        .await
        .unwrap_or(Err(ErrorCode::UnknownServerError));
    let expected = [
        ErrorCode::FencedStateEpoch,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::InvalidRequest,
    ];
    if let Err(error) = result
        && !expected.contains(&error)
    {
        warn!(
            group = %partition.key.group, partition = %partition.log.name(), ?error,
            "the share coordinator or the bucket is not available; incomplete records will be delivered again"
        );
    }
    // Clients know only some errors. With these two, they refresh their metadata and try again.
    partition.close(match result {
        Err(ErrorCode::InvalidRequest) => ErrorCode::UnknownTopicOrPartition,
        _ => ErrorCode::NotLeaderOrFollower,
    });
    let mut partitions = broker.shares.partitions.lock();
    if partitions
        .get(&partition.key)
        .is_some_and(|it| Arc::ptr_eq(it, &partition))
    {
        partitions.remove(&partition.key);
    }
    partition.wakeup.wake();
}

fn is_being_copied(broker: &Broker, partition: &SharePartition) -> bool {
    let image = broker.metadata.image();
    let key = &partition.key;
    let goal = image.links().recopied_end(key.topic_id, key.partition);
    image.is_being_restored(key.topic_id)
        || goal.is_some_and(|goal| {
            partition
                .log
                .mirror_offsets()
                .is_some_and(|it| it.log_end < goal)
        })
}

/// Returns the epochs that writes must have, the stored counts, and the offset from which the first write removes
/// the state.
async fn load(
    broker: &Arc<Broker>,
    partition: &SharePartition,
    config: Arc<ShareGroupConfig>,
) -> Result<PartitionState, ErrorCode> {
    // The state may be above the log end, and would be rewound.
    if is_being_copied(broker, partition) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let asked = PartitionState {
        leader_epoch: partition.led_since,
        ..PartitionState::default()
    };
    let mut stored = read_or_begin_again(broker, partition, &asked).await?;
    let lost_from = forget_lost_records(broker, partition, &mut stored).await?;
    stored.start_offset = match stored.start_offset {
        NO_START => {
            // The config that was set just before the first fetch may have reached this node during the read.
            let config = broker
                .effective
                .share_group(&broker.metadata.image(), &partition.key.group);
            let reset = match config.auto_offset_reset {
                Some(reset) => reset,
                None => default_reset(broker, partition).await?,
            };
            let (log, now) = (partition.log.clone(), broker.record_time());
            let isolation = isolation_of(&config);
            let found = blocking(move || first_offset(&log, reset, isolation, now)).await;
            let (local, in_bucket) = found.ok_or(ErrorCode::NotLeaderOrFollower)?;
            if reset == OffsetReset::Latest {
                let log_start = partition.log.readable().map_or(local, |it| it.start);
                let skipped = tally::before_start(log_start..local, broker.clock.wall_ms());
                stored.unaccepted.extend(skipped);
            }
            match in_bucket {
                Some((range, search)) => {
                    let found = broker
                        .search_uploads(range, search, Instant::now() + SEARCH_TIMEOUT)
                        .await?;
                    found.map_or(local, |found| found.offset)
                }
                None => local,
            }
        }
        start => start,
    };
    let now = broker.delivery_now();
    let mut deliveries = Deliveries::load(config, &stored, now.mono);
    let version = Uuid::new_v4().as_u128() as i64;
    let budget = broker.shares.schedules.clone();
    deliveries.apply_rules(
        partition.rules,
        *stored.queue.unwrap_or_default(),
        version,
        budget,
        now,
    );
    partition.loaded(deliveries);
    Ok(PartitionState {
        state_epoch: stored.state_epoch,
        lost_from,
        unaccepted: stored.unaccepted,
        ..asked
    })
}

/// Records that no other group has read are jobs that wait for their first worker. Otherwise they are history.
async fn default_reset(
    broker: &Arc<Broker>,
    partition: &SharePartition,
) -> Result<OffsetReset, ErrorCode> {
    let offsets = (partition.log).with_log(|log| log.visible_start()..log.high_watermark());
    let offsets = offsets.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let id = (partition.key.topic_id, partition.key.partition);
    match !offsets.is_empty() && broker.was_read(id, offsets.start).await? {
        true => Ok(OffsetReset::Latest),
        false => Ok(OffsetReset::Earliest),
    }
}

/// Where a group begins, unless the search in the bucket finds an earlier record. May block on the disk.
fn first_offset(
    log: &Partition,
    reset: OffsetReset,
    isolation: Isolation,
    now: TimestampMs,
) -> Option<(Offset, Option<(UploadedRange, Search)>)> {
    let find = |question| {
        log.list_offset(&ListOffset {
            question,
            isolation,
            current_leader_epoch: -1,
        })
        .ok()
    };
    // Before the search, so that no record falls between the two.
    let latest = find(OffsetQuestion::Latest)?;
    let (found, in_bucket) = match reset {
        OffsetReset::Latest => (None, None),
        OffsetReset::Earliest => (find(OffsetQuestion::Earliest)?, None),
        OffsetReset::ByDuration(age) => {
            let target = (now - age.as_millis() as i64).max(0);
            let found = find(OffsetQuestion::AtOrAfter(target))?;
            (
                found,
                log.only_uploaded()
                    .map(|range| (range, Search::AtOrAfter(target))),
            )
        }
    };
    Some((found.or(latest)?.offset, in_bucket))
}

async fn store_changes(
    broker: &Broker,
    partition: &SharePartition,
    mut epochs: PartitionState,
) -> Result<(), ErrorCode> {
    while partition.log.led_since() == Ok(partition.led_since) {
        // A write that truncates the stored state must add nothing to it.
        let now = broker.delivery_now();
        if epochs.lost_from.is_none() {
            let log_start = partition.log.readable().map_or(0, |it| it.start);
            partition.change(|deliveries| deliveries.review(now, log_start));
        }
        match partition.next_work(now, IDLE) {
            Work::Write(changes) => {
                let counts = changes.unaccepted.clone();
                let log_epoch = partition.log.with_log(|log| log.latest_epoch()).flatten();
                // Checked after the epoch was read, which must not be that of another leader.
                if partition.log.led_since() != Ok(partition.led_since) {
                    break;
                }
                let asked = PartitionState {
                    state_epoch: epochs.state_epoch,
                    leader_epoch: epochs.leader_epoch,
                    log_epoch: log_epoch.max(Some(partition.led_since)),
                    lost_from: epochs.lost_from.take(),
                    ..changes
                };
                broker
                    .ask_share_coordinator::<WRITE>(&partition.key, asked)
                    .await?;
                for (reason, ended) in tally::growth(&epochs.unaccepted, &counts) {
                    broker.note_given_up(partition, reason, ended);
                }
                epochs.unaccepted = counts;
                partition.written();
            }
            Work::SleepUntil(at) => {
                let _ = timeout_at(
                    broker.clock.instant_of(at).into(),
                    partition.work.notified(),
                )
                .await;
            }
            Work::End => break,
        }
    }
    Ok(())
}
