//! Reads all logs from the disk again and again, at `log.scrub.bytes.per.second`.
//!
//! A pause follows each round, so that a node with little data is almost idle.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::Broker;
use klamm_base::tasks::blocking;
use klamm_replica::partition::Partition;
use klamm_storage::scrub::{Place, check_with, mend_indexes};
use klamm_storage::transaction_ledger::Ledger;

/// Bytes between two pauses.
const STEP_BYTES: u64 = 1 << 20;
/// A shorter read counts as this many bytes, because it costs a seek, too.
const LEAST_BYTES: u64 = 64 << 10;
/// The pause after a round is this many times as long as the round.
const PAUSE_FACTOR: u64 = 100;
/// The pause before a round is at least as long as reading these bytes.
const LEAST_PAUSE_BYTES: u64 = 128 << 20;
const LONGEST_PAUSE: Duration = Duration::from_secs(7 * 86_400);
/// A pause notices a new rate within this time.
const RECHECK: Duration = Duration::from_secs(2);

/// A step that takes longer has queued behind other work of the disk.
const UNHINDERED_STEP: Duration = Duration::from_millis(20);

pub(super) async fn run(broker: &Arc<Broker>, stop: &CancellationToken) {
    let mut bytes: u64 = 0;
    loop {
        let earned = std::mem::take(&mut bytes).saturating_mul(PAUSE_FACTOR);
        pause(broker, earned.max(LEAST_PAUSE_BYTES)).await;
        for partition in in_order(broker) {
            let has_records = partition.with_log(|log| log.size() > 0) == Some(true);
            let mut next = has_records.then(|| Place::at(0));
            let (mut ledger, mut doubts_index) = (Some(Ledger::default()), false);
            while let Some(place) = next {
                let owner = partition.clone();
                let step = move || {
                    let checked = check_with(&*owner, &place, STEP_BYTES, &mut ledger);
                    (checked, ledger)
                };
                let checked;
                let begin = broker.clock.mono();
                (checked, ledger) = blocking(step).await;
                give_way(broker.clock.mono().since(begin)).await;
                doubts_index |= checked.doubts_index;
                if let Some(damage) = checked.damage {
                    broker.replication.repair.add(&partition, damage);
                }
                next = checked.next;
                bytes += checked.bytes.max(LEAST_BYTES);
                pause(broker, checked.bytes.max(LEAST_BYTES)).await;
            }
            if doubts_index {
                let (broker, stop) = (broker.clone(), stop.clone());
                blocking(move || rebuild_indexes(&broker, &partition, &stop)).await;
            }
        }
    }
}

/// Leaves a busy disk to the requests.
async fn give_way(step: Duration) {
    if let Some(queued) = step.checked_sub(UNHINDERED_STEP) {
        tokio::time::sleep((4 * queued).min(RECHECK)).await;
    }
}

fn rebuild_indexes(broker: &Broker, partition: &Partition, stop: &CancellationToken) {
    if let Err(error) = mend_indexes(&broker.cleaner, partition, &|| stop.is_cancelled()) {
        warn!(partition = %partition.name(), %error, "cannot verify the transaction indexes; the next round of the scrub tries again");
    }
}

/// The coordinators' logs come first. The others start at a random one, so that all get their turn on
/// a node that restarts often.
fn in_order(broker: &Broker) -> Vec<Arc<Partition>> {
    let (mut first, mut others) = (Vec::new(), Vec::new());
    for topic in broker.replicas.topics() {
        let partitions = topic.partitions().into_iter().flatten();
        match topic.is_internal() {
            true => first.extend(partitions),
            false => others.extend(partitions),
        }
    }
    let start = broker.random_i32().unsigned_abs() as usize % others.len().max(1);
    others.rotate_left(start);
    first.append(&mut others);
    first
}

/// Waits for the time that these bytes take at the configured rate. A rate of 0 stops the time.
async fn pause(broker: &Broker, bytes: u64) {
    let mut left = bytes as f64;
    loop {
        let rate = broker.config().cleaner.scrub_bytes_per_second as f64;
        if rate > 0.0 {
            left = left.min(rate * LONGEST_PAUSE.as_secs_f64());
        }
        if left <= rate * RECHECK.as_secs_f64() {
            return tokio::time::sleep(Duration::from_secs_f64(left / rate)).await;
        }
        left -= rate * RECHECK.as_secs_f64();
        tokio::time::sleep(RECHECK).await;
    }
}
