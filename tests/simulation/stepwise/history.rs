//! What the cluster has promised, and the checks after each step.
//!
//! A record is committed once it is below a high watermark, because a consumer may have read it and
//! its producer may have got an acknowledgement. Committed records must be the same on all replicas
//! forever, and every new leader must have them.
//!
//! The only exception: if all replicas that could lead are damaged, or have lost power with `flush=background`,
//! records that were not durable on each of them may be lost.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use uuid::Uuid;

use super::broker::{Broker, Stage, TOPIC};
use klamm_base::ids::{BrokerId, LeaderEpoch, Offset};
use klamm_base::metadata::{MetadataImage, PartitionRegistration};
use klamm_coordinator::group::record::Record;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::records::records;
use klamm_replica::isolation::Isolation;
use klamm_replica::partition::{ListOffset, OffsetQuestion, Partition};
use klamm_storage::Log;

/// A broken promise, in words.
pub type Violation = String;

pub struct History {
    partitions: Vec<Committed>,
}

#[derive(Default)]
struct Committed {
    /// Committed batches by their first offset.
    batches: BTreeMap<Offset, Bytes>,
    /// The offset after the last committed record.
    end: Offset,
    /// Committed batches that were lost legally. Replicas may still have them.
    lost: Vec<Bytes>,
    /// Records from here on may be lost, because all replicas that could lead have lost power.
    may_be_lost_from: Option<Offset>,
    /// Replicas that have lost power while they could lead, with what they certainly kept.
    power_lost: BTreeMap<BrokerId, Offset>,
    /// The replicas that could lead, by the latest metadata.
    could_lead: Vec<BrokerId>,
    /// Those of them that have left the ELR with all their records, because they were killed.
    awaits_comparison: Vec<BrokerId>,
    leaders: BTreeMap<LeaderEpoch, BrokerId>,
    seen: BTreeMap<BrokerId, Seen>,
    /// The highest end that a leader of each epoch has told a consumer.
    told_ends: BTreeMap<LeaderEpoch, Offset>,
    /// From where records were lost legally, by the epoch of the leader that lacked them.
    losses: BTreeMap<LeaderEpoch, Offset>,
}

/// What was last seen of a replica.
#[derive(Clone, Copy)]
struct Seen {
    incarnation: Uuid,
    leads_in: Option<LeaderEpoch>,
    high_watermark: Offset,
    log_end: Offset,
}

impl History {
    pub fn new(partitions: i32) -> Self {
        Self {
            partitions: (0..partitions).map(|_| Committed::default()).collect(),
        }
    }

    /// Number of committed records.
    pub fn committed(&self) -> usize {
        self.partitions.iter().map(|p| p.batches.len()).sum()
    }

    /// Number of batches that were lost legally.
    pub fn lost(&self) -> usize {
        self.partitions.iter().map(|p| p.lost.len()).sum()
    }

    /// Checks the replicas of a broker. `newest` is the committed metadata.
    pub fn observe(&mut self, broker: &Broker, newest: &MetadataImage) -> Result<(), Violation> {
        for (number, history) in (0..).zip(&mut self.partitions) {
            let registration = newest.topic(TOPIC).and_then(|t| t.partition(number));
            let (Some(partition), Some(registration)) = (broker.partition(number), registration)
            else {
                continue;
            };
            history
                .observe(broker, &partition, registration)
                .map_err(|why| format!("partition {number} on broker {}: {why}", broker.id))?;
        }
        Ok(())
    }

    /// Checks an acknowledged record.
    pub fn acknowledged(
        &mut self,
        number: i32,
        offset: Offset,
        value: u64,
    ) -> Result<(), Violation> {
        let committed = &self.partitions[number as usize];
        let found = committed.batches.get(&offset).and_then(value_of);
        if found == Some(value) {
            return Ok(());
        }
        Err(format!(
            "partition {number}: record {value} was acknowledged at offset {offset}, where the committed record is {found:?}"
        ))
    }

    /// Asks a leader for the end of a partition, as a consumer does. It must not go back.
    pub fn ask_end(&mut self, broker: &Broker, number: i32) -> Result<(), Violation> {
        let Some(partition) = broker.partition(number) else {
            return Ok(());
        };
        let question = ListOffset {
            question: OffsetQuestion::Latest,
            isolation: Isolation::ReadUncommitted,
            current_leader_epoch: -1,
        };
        let (Some(epoch), Ok(Some(found))) =
            (partition.leads_in(), partition.list_offset(&question))
        else {
            return Ok(());
        };
        let committed = &mut self.partitions[number as usize];
        // A replaced leader may tell its end even after the records were lost.
        let remaining = |(told_in, end): (&LeaderEpoch, &Offset)| {
            let later = committed.losses.range(told_in + 1..);
            later.fold(*end, |end, (_, lost_from)| end.min(*lost_from))
        };
        let told = committed.told_ends.range(..=epoch).map(remaining).max();
        if let Some(told) = told.filter(|told| *told > found.offset) {
            return Err(format!(
                "partition {number}: broker {} tells the end {} in epoch {epoch}, after {told} was told",
                broker.id, found.offset
            ));
        }
        committed.told_ends.insert(epoch, found.offset);
        Ok(())
    }

    /// The machine of a broker has lost power, or the controller must assume it. `kept` returns up to
    /// which offset the log of a partition certainly remained.
    pub fn power_lost(
        &mut self,
        id: BrokerId,
        newest: &MetadataImage,
        kept: impl Fn(i32) -> Offset,
    ) {
        for (number, history) in (0..).zip(&mut self.partitions) {
            let kept = kept(number);
            let known = history.power_lost.entry(id).or_insert(kept);
            *known = kept.min(*known);
        }
        self.metadata_changed(newest);
    }

    /// Finds partitions of which all replicas that could lead have lost power.
    pub fn metadata_changed(&mut self, newest: &MetadataImage) {
        let Some(topic) = newest.topic(TOPIC) else {
            return;
        };
        for (number, registration) in topic.iter() {
            self.partitions[number as usize].review(registration);
        }
    }
}

impl Committed {
    fn review(&mut self, registration: &PartitionRegistration) {
        let is_complete = |id: &&BrokerId| {
            self.awaits_comparison.contains(id)
                || (self.could_lead.contains(id) && !self.power_lost.contains_key(*id))
        };
        let last_known = registration.last_known_elr().iter();
        let last_known = last_known.filter(|id| !registration.elr().contains(id));
        self.awaits_comparison = last_known.filter(is_complete).copied().collect();
        let could_lead: Vec<BrokerId> = registration
            .isr
            .iter()
            .chain(registration.elr())
            .chain(&self.awaits_comparison)
            .copied()
            .collect();
        self.power_lost.retain(|id, _| could_lead.contains(id));
        if !could_lead.is_empty() && self.power_lost.len() == could_lead.len() {
            let kept = self.power_lost.values().min().copied();
            self.may_be_lost_from = self.may_be_lost_from.or(kept).min(kept);
        }
        self.could_lead = could_lead;
    }

    fn observe(
        &mut self,
        broker: &Broker,
        partition: &Partition,
        registration: &PartitionRegistration,
    ) -> Result<(), Violation> {
        let leads_in = partition.leads_in();
        let offsets = |log: &mut Log| {
            (
                log.log_start_offset(),
                log.high_watermark(),
                log.log_end_offset(),
            )
        };
        let Some((log_start, high_watermark, log_end)) = partition.with_log(offsets) else {
            return Ok(());
        };
        let is_intact = self.may_be_lost_from.is_none() && self.lost.is_empty();
        let is_in_sync = broker.stage == Stage::Serving && registration.isr.contains(&broker.id);
        if is_intact && is_in_sync && log_end < self.end {
            return Err(format!(
                "it is in the ISR, but its log ends at {log_end}, and records are committed up to {}",
                self.end
            ));
        }
        let before = self.seen.get(&broker.id).copied();
        let before = before.filter(|seen| seen.incarnation == broker.incarnation);
        if let Some(epoch) = leads_in {
            let leader = *self.leaders.entry(epoch).or_insert(broker.id);
            if leader != broker.id {
                return Err(format!(
                    "it leads in epoch {epoch}, as broker {leader} does"
                ));
            }
            for batch in read(partition, before.map_or(log_end, |it| it.log_end), log_end)? {
                if header_of(&batch).leader_epoch != epoch {
                    return Err(format!("in epoch {epoch}, it appends {}", describe(&batch)));
                }
            }
            // An election that newer metadata has replaced may come too late.
            let is_new = before.and_then(|seen| seen.leads_in) != leads_in;
            if is_new && registration.leader_epoch == epoch {
                self.check_new_leader(broker.id, epoch, partition, log_start)?;
            }
        }
        let verified = match before {
            Some(seen) if seen.high_watermark > high_watermark => {
                if !(high_watermark..seen.high_watermark).all(|offset| self.was_lost(offset)) {
                    return Err(format!(
                        "the high watermark went back from {} to {high_watermark}",
                        seen.high_watermark
                    ));
                }
                high_watermark
            }
            Some(seen) => seen.high_watermark,
            None => log_start,
        };
        if verified < high_watermark {
            for batch in read(partition, verified, high_watermark)? {
                self.commit(batch)?;
            }
        }
        self.seen.insert(
            broker.id,
            Seen {
                incarnation: broker.incarnation,
                leads_in,
                log_end,
                high_watermark,
            },
        );
        Ok(())
    }

    /// Whether a committed record at this offset was lost legally.
    fn was_lost(&self, offset: Offset) -> bool {
        let mut headers = self.lost.iter().map(header_of);
        headers.any(|header| (header.base_offset..header.next_offset()).contains(&offset))
    }

    /// Compares a batch below a high watermark with the committed ones.
    fn commit(&mut self, batch: Bytes) -> Result<(), Violation> {
        let header = header_of(&batch);
        let (base, next) = (header.base_offset, header.next_offset());
        match self.batches.get(&base) {
            Some(known) if *known == batch => Ok(()),
            _ if self.lost.contains(&batch) => Ok(()),
            None if base >= self.end => {
                self.batches.insert(base, batch);
                self.end = next;
                Ok(())
            }
            known => Err(format!(
                "below its high watermark, it has {}; the committed one is {:?}",
                describe(&batch),
                known.map(describe)
            )),
        }
    }

    /// A new leader must have every committed record.
    fn check_new_leader(
        &mut self,
        id: BrokerId,
        epoch: LeaderEpoch,
        partition: &Partition,
        log_start: Offset,
    ) -> Result<(), Violation> {
        let end = partition.with_log(|log| log.log_end_offset()).unwrap_or(0);
        let found: HashSet<Bytes> = read(partition, log_start, end)?.into_iter().collect();
        let mut expected = self.batches.range(log_start..);
        let differs = expected.find(|(_, batch)| !found.contains(*batch));
        let Some(missing) = differs.map(|(offset, _)| *offset) else {
            self.may_be_lost_from = None;
            self.power_lost.remove(&id);
            return Ok(());
        };
        if self.may_be_lost_from.is_none_or(|from| missing < from) {
            return Err(format!(
                "the new leader lacks the committed record at offset {missing}; its log ends at {end}, and records before offset {} are safe",
                self.may_be_lost_from.unwrap_or(self.end)
            ));
        }
        let lost = self.batches.split_off(&missing);
        self.lost.extend(lost.into_values());
        self.end = missing;
        self.may_be_lost_from = None;
        self.power_lost.remove(&id);
        self.losses.insert(epoch, missing);
        Ok(())
    }
}

fn header_of(batch: &Bytes) -> klamm_protocol::record::batch::BatchHeader {
    let first = batches(batch).next().expect("a batch");
    first.expect("a whole batch").header
}

/// A batch with a single record, in words.
pub fn describe(batch: &Bytes) -> String {
    let header = header_of(batch);
    let (offset, epoch, size) = (header.base_offset, header.leader_epoch, batch.len());
    format!(
        "record {:?} at {offset} of epoch {epoch}, {size} bytes",
        value_of(batch)
    )
}

fn value_of(batch: &Bytes) -> Option<u64> {
    let batch = batches(batch).next()?.ok()?;
    let record = records(&batch.header, batch.body()).next()?.ok()?;
    match record.key.map(|key| Record::decode(key, record.value)) {
        Some(Ok(Record::OffsetCommit { value, .. })) => Some(value?.offset as u64),
        _ => std::str::from_utf8(record.value?).ok()?.parse().ok(),
    }
}

/// The batches of a log between two offsets.
pub fn read(partition: &Partition, from: Offset, to: Offset) -> Result<Vec<Bytes>, Violation> {
    let (mut next, mut found) = (from, Vec::new());
    while next < to {
        let read = partition.with_log(|log| log.read(next, 1 << 20, true, to)?.finish());
        let read = match read {
            Some(Ok(read)) => read,
            Some(Err(error)) => return Err(format!("cannot read from offset {next}: {error}")),
            None => return Err(format!("no log to read from offset {next}")),
        };
        let before = next;
        for batch in batches(&read.records).map_while(Result::ok) {
            next = batch.header.next_offset();
            found.push(Bytes::copy_from_slice(batch.bytes()));
        }
        if next == before {
            return Err(format!("no batch at offset {next} of {to}"));
        }
    }
    Ok(found)
}
