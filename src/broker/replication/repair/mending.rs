//! Verifies the places where reads have met damage, and repairs damaged segments one after the other.
//! Damage that remains is a concern, and is tried again.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use super::audits::Audits;
use super::bucket::BucketSource;
use super::rebuilding::{Rebuilds, copy_again};
use super::replicas::{ask, id_of, offset_in};
use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::concerns::Concern;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::events::{Event, Kind};
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::tasks::{blocking, wait_for_task};
use klamm_base::time::Mono;
use klamm_protocol::repair::ReadReplicaRequest;
use klamm_replica::fetcher::PartitionId;
use klamm_replica::partition::Partition;
use klamm_storage::cleaner::CleanError;
use klamm_storage::scrub::{Copied, Damage, MendError, Place, ReadFrom, Source, check, mend};
use klamm_storage::transaction_index::AbortedTxn;
use klamm_storage::{Log, ReadError};

const INTERVAL: Duration = Duration::from_secs(1);
/// Each round visits all partitions, and consumers may retry a failed read without a pause.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);
/// Bytes to verify after an offset at which a read has met damage: more than a fetch returns.
const SUSPECT_BYTES: u64 = 64 << 20;
/// Longest pause before the next attempt, and before the same place is verified again.
const LONGEST_PAUSE: Duration = Duration::from_secs(15);
/// A failed attempt adds a pause of this many times its own duration.
const PAUSE_FACTOR: u32 = 10;
/// Most damaged segments that are remembered. The scrub finds further ones again.
const MAX_DAMAGED: usize = 1000;

/// The known damage on this broker, by partition and segment.
#[derive(Default)]
pub struct Repair {
    damaged: Mutex<BTreeMap<(PartitionId, Offset), Damaged>>,
    pub(super) audits: Audits,
}

#[derive(Clone)]
struct Damaged {
    partition: Arc<Partition>,
    damage: Damage,
    from: ReadFrom,
    attempts: u32,
    retry_at: Mono,
    concern: Option<Concern>,
}

impl Repair {
    /// Adds damage that the scrub has found.
    pub(super) fn add(&self, partition: &Arc<Partition>, damage: Damage) {
        self.add_from(partition, damage, ReadFrom::Disk);
    }

    fn add_from(&self, partition: &Arc<Partition>, damage: Damage, from: ReadFrom) {
        let key = (id_of(partition), damage.segment);
        let mut damaged = self.damaged.lock();
        let is_known = |known: &Damaged| known.damage.is_certain || !damage.is_certain;
        if damaged.len() >= MAX_DAMAGED || damaged.get(&key).is_some_and(is_known) {
            return;
        }
        if damage.is_certain {
            error!(partition = %partition.name(), path = %damage.path.display(), offset = damage.place.offset(), reason = damage.reason, "found damaged records");
        }
        let new = Damaged {
            partition: partition.clone(),
            damage,
            from,
            attempts: 0,
            retry_at: Mono::ZERO,
            concern: None,
        };
        damaged.insert(key, new);
    }
}

pub(super) async fn run(broker: &Arc<Broker>, stop: &CancellationToken) {
    let own = broker.clone();
    blocking(move || find_holes(&own)).await;
    let (mut verified, mut rebuilds) = (HashMap::new(), Rebuilds::default());
    while stop.run_until_cancelled(next_round(broker)).await.is_some() {
        if has_bug(Bug::DamageStays) {
            continue;
        }
        let now = broker.clock.mono();
        verified.retain(|_, at| now.since(*at) < LONGEST_PAUSE);
        for (partition, offset) in broker.replicas.take_suspicions() {
            rebuilds.add_if_incomplete(&partition);
            if !stop.is_cancelled() && !verified.contains_key(&(id_of(&partition), offset)) {
                verified.insert((id_of(&partition), offset), now);
                let broker = broker.clone();
                blocking(move || verify(&broker, &partition, offset)).await;
            }
        }
        let due: Vec<_> = {
            let damaged = broker.replication.repair.damaged.lock();
            let due = damaged.iter().filter(|(_, it)| it.retry_at <= now);
            due.map(|(key, it)| (*key, it.clone())).collect()
        };
        for (key, damaged) in due {
            if stop.is_cancelled() {
                return;
            }
            let (own, stop) = (broker.clone(), stop.clone());
            let left = blocking(move || attempt(&own, damaged, &stop)).await;
            let mut all = broker.replication.repair.damaged.lock();
            match left {
                Some(left) => drop(all.insert(key, left)),
                None => drop(all.remove(&key)),
            }
            let concerns = all.values().filter_map(|it| {
                let concern = it.concern.clone()?;
                Some((it.partition.name().to_string(), concern))
            });
            broker.concerns().replace("damaged-records", concerns);
        }
        let awaits_repair = |id, segment| {
            let damaged = broker.replication.repair.damaged.lock();
            damaged.contains_key(&(id, segment))
        };
        rebuilds.run_due(broker, awaits_repair, stop).await;
    }
}

/// Waits for the interval, or until a read has met damage.
async fn next_round(broker: &Broker) {
    tokio::time::sleep(SHORTEST_INTERVAL).await;
    let failed = broker.replicas.read_has_failed.raised();
    let _ = tokio::time::timeout(INTERVAL - SHORTEST_INTERVAL, failed).await;
}

/// Verifies the end of each segment in logs that have lost records while the broker was stopped. The
/// scrub would come too late: such a replica rejoins the ISR at once.
fn find_holes(broker: &Broker) {
    let topics = broker.replicas.topics().into_iter();
    for partition in topics.flat_map(|topic| topic.partitions()).flatten() {
        let segments = partition.with_log(|log| log.is_damaged().then(|| log.segments().clone()));
        for next in segments.flatten().unwrap_or_default().iter().skip(1) {
            let place = Place::at(next.base_offset() - 1);
            if let Some(damage) = check(&*partition, &place, 1, ReadFrom::Disk).damage {
                broker.replication.repair.add(&partition, damage);
            }
        }
    }
}

/// Looks for the damage that a read at `offset` has met.
fn verify(broker: &Broker, partition: &Arc<Partition>, offset: Offset) {
    let (mut next, mut left) = (Some(Place::at(offset)), SUSPECT_BYTES);
    let mut is_intact = true;
    while let Some(place) = next.filter(|_| left > 0) {
        let checked = check(&**partition, &place, left, ReadFrom::Cache);
        if let Some(damage) = checked.damage {
            broker
                .replication
                .repair
                .add_from(partition, damage, ReadFrom::Cache);
            is_intact = false;
        }
        (next, left) = (checked.next, left.saturating_sub(checked.bytes));
    }
    // The read has met a gap of an earlier compaction.
    if is_intact && has_gap_at(partition, offset) {
        partition.with_log(Log::accept_gaps);
    }
}

fn has_gap_at(partition: &Partition, offset: Offset) -> bool {
    let plan = partition.with_log(|log| log.read(offset, 1, false, Offset::MAX));
    let read = plan.map(|plan| plan.and_then(|mut plan| plan.finish()));
    matches!(read, Some(Err(ReadError::Gap { .. })))
}

/// Records the outcome of a repair.
fn report(broker: &Broker, partition: &Partition, damage: &Damage, kind: Kind) {
    let (id, name, offset) = (broker.id, partition.name(), damage.place.offset());
    let outcome = match kind {
        Kind::Repaired => "replaced them with an intact copy",
        _ => "cannot repair them yet",
    };
    let message = format!(
        "Node {id} found damaged records at offset {offset} ({}), and {outcome}.",
        damage.reason
    );
    let event = Event::new(kind, message).node(id);
    broker
        .events()
        .record(event.partition(&name.topic, name.partition));
}

/// Tries to repair a segment. Returns what is left to do.
fn attempt(
    broker: &Arc<Broker>,
    mut damaged: Damaged,
    stop: &CancellationToken,
) -> Option<Damaged> {
    let (partition, began) = (damaged.partition.clone(), broker.clock.mono());
    // The records may have been deleted, truncated or compacted since.
    let place = &damaged.damage.place;
    damaged.damage = check(&*partition, place, SUSPECT_BYTES, damaged.from).damage?;
    let (damage, others) = (&damaged.damage, partition.other_replicas());
    let answers = RefCell::new(BTreeMap::new());
    let sources = others
        .iter()
        .map(|node| source(broker, *node, &partition, stop, &answers));
    let sources: Vec<_> = sources.collect();
    let bucket = BucketSource::new(broker, &partition, stop);
    let from_bucket = |offset| bucket.copy(offset);
    let mut sources: Vec<Source<'_>> = sources.iter().map(|it| it as Source<'_>).collect();
    sources.push(&from_bucket);
    let (is_stopped, now) = (|| stop.is_cancelled(), broker.record_time());
    let mended = mend(
        &broker.cleaner,
        &*partition,
        damage,
        &sources,
        &is_stopped,
        now,
    );
    // Consumers must not wait for ever for records that the other replicas lack, too.
    let have_answered = (others.is_empty() || !answers.borrow().is_empty()) && !bucket.has_failed();
    let is_final = have_answered || damage.may_be_compacted;
    // The node has no damage there, although its answer was of no use.
    let is_intact = |node| {
        let code = answers.borrow().get(&node).copied();
        code.is_some_and(|code| code == 0 || code == ErrorCode::OffsetOutOfRange.code())
    };
    match mended {
        Ok(()) => {
            info!(partition = %partition.name(), path = %damage.path.display(), offset = damage.place.offset(), "repaired damaged records from another replica or the bucket");
            report(broker, &partition, damage, Kind::Repaired);
            partition.set_repair_has_failed(false);
            broker.replication.repair.audits.add(&partition);
            return None;
        }
        Err(MendError::Rewrite(CleanError::Aborted)) => {}
        Err(_) if stop.is_cancelled() => {}
        Err(_) if !damage.is_certain && (is_final || !damage.is_gap) => {
            partition.with_log(Log::accept_gaps);
            // A gap that other replicas have, too, comes from an earlier compaction.
            // A link and a restore copy such gaps.
            let was_mirror = partition.with_log(|log| log.config().mirror.is_some()) == Some(true)
                || broker
                    .metadata
                    .image()
                    .restore_of(partition.topic_id())
                    .is_some();
            if damage.is_gap && !damage.may_be_compacted && others.is_empty() && !was_mirror {
                let (offset, now) = (damage.place.offset(), broker.clock.wall_ms());
                broker.replicas.note_loss(partition.name(), offset, now);
            }
            return None;
        }
        Err(MendError::NoCopy(_) | MendError::Differs)
            if copy_again(broker, &partition, damage.segment, is_intact) =>
        {
            partition.set_repair_has_failed(false);
            return None;
        }
        Err(error) => {
            if is_final {
                partition.with_log(Log::accept_gaps);
            }
            partition.set_repair_has_failed(true);
            let mut concern = concern(broker.id, &partition, damage, !others.is_empty(), &error);
            if bucket.has_failed() {
                concern.advice = format!(
                    "The repair continues by itself when the bucket can be read; `klamm backup status` shows its state. Otherwise: {}",
                    concern.advice
                );
            }
            if damaged.concern.replace(concern).is_none() {
                error!(partition = %partition.name(), %error, "cannot repair damaged records; retrying");
                report(broker, &partition, damage, Kind::RepairFailed);
            }
        }
    }
    let (now, pause) = (
        broker.clock.mono(),
        INTERVAL * (1 << damaged.attempts.min(8)),
    );
    damaged.retry_at = now + pause.min(LONGEST_PAUSE) + now.since(began) * PAUSE_FACTOR;
    damaged.attempts = damaged.attempts.saturating_add(1);
    Some(damaged)
}

/// Reads the replica on `node`, from a thread that may block. `answers` gets the error code of its last
/// response.
fn source(
    broker: &Arc<Broker>,
    node: BrokerId,
    partition: &Partition,
    stop: &CancellationToken,
    answers: &RefCell<BTreeMap<BrokerId, i16>>,
) -> impl Fn(Offset) -> Option<Copied> {
    let is_silent = Cell::new(false);
    move |offset| {
        if is_silent.get() {
            return None;
        }
        let request = ReadReplicaRequest {
            read: Some(offset_in(partition, offset)),
            ..ReadReplicaRequest::default()
        };
        let (broker, stop) = (broker.clone(), stop.clone());
        let asking = async move { stop.run_until_cancelled(ask(&broker, node, &request)).await };
        let response = wait_for_task(asking).flatten().flatten();
        is_silent.set(response.is_none());
        let code = response
            .as_ref()
            .map(|response| (node, response.error_code));
        answers.borrow_mut().extend(code);
        let response = response.filter(|response| response.error_code == 0)?;
        let aborted = response.aborted.iter().map(|txn| AbortedTxn {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
            last_offset: txn.last_offset,
            last_stable_offset: txn.last_stable_offset,
        });
        Some(Copied {
            aborted: aborted.collect(),
            records: response.records,
            log_end: response.log_end,
            purged_to: response.purged_to,
        })
    }
}

fn concern(
    own: BrokerId,
    partition: &Partition,
    damage: &Damage,
    has_others: bool,
    error: &MendError,
) -> Concern {
    let (name, path) = (partition.name(), damage.path.display());
    let dir = damage.path.parent().unwrap_or(&damage.path).display();
    let cause = match has_others {
        true => format!("The repair failed: {error}."),
        false => "The partition has no other replica.".into(),
    };
    let problem = format!(
        "Node {own} has damaged records of {name} at offset {}, in {path}: {}. {cause}",
        damage.place.offset(),
        damage.reason
    );
    let restore = format!(
        "`klamm dump --verify {dir}` on node {own} shows the damage. Check the disk, and restore the file from a backup."
    );
    let advice = match error {
        _ if !has_others => restore,
        MendError::NoCopy(_) => format!(
            "Start the other nodes with replicas of {name}; the repair then continues by itself. If no node has an intact copy: {restore} Without a backup, `klamm topic delete-records` can discard the records up to the end of the damage."
        ),
        MendError::Rewrite(CleanError::Refused { .. }) => format!(
            "Make room for a copy of the file on node {own}; the repair then continues by itself."
        ),
        _ => format!(
            "Wait until `klamm cluster status --can-stop {own}` permits it. Then stop node {own}, move {dir} out of its data directory, and start the node. It copies the partition from the leader."
        ),
    };
    Concern { problem, advice }
}
