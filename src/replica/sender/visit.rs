//! Reads one partition of a stream, and turns the result into a message.

use std::sync::Arc;

use super::pace::PartEnd;
use super::{JOINING, Round, Sender, recount};
use crate::fetch::PartitionFetch;
use crate::isolation::Isolation;
use crate::isr_tracker::FollowerIdentity;
use crate::manager::ReplicaManager;
use crate::partition::{FollowerRead, Partition, PartitionRead};
use crate::pass::{Bill, Pass, read_throttled};
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::Offset;
use klamm_base::time::Mono;
use klamm_protocol::record::batches::batches;
use klamm_protocol::replication::{Content, Number, Part, ToFollower};

/// Why a partition is read. Every visit records progress, and finds errors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Visit {
    Progress,
    /// The offsets have waited long enough for records.
    Offsets,
    Records,
}

pub(super) struct Reading<'a> {
    pub replicas: &'a ReplicaManager,
    pub from: FollowerIdentity,
    pub now: Mono,
    pub round: Round,
}

/// A read that is not sent yet.
pub struct Read {
    pub(super) number: Number,
    pub(super) offset: Offset,
    log_end: Offset,
    fetched: PartitionFetch,
    bill: Option<Bill>,
}

impl Read {
    /// Loads the records into memory. Blocks on the disk.
    pub fn load(mut self) -> Self {
        self.fetched = self.fetched.load(Isolation::ReadUncommitted);
        self
    }
}

impl Sender {
    pub(super) fn visit(&mut self, number: Number, visit: Visit, reading: &mut Reading<'_>) {
        let limit = match visit {
            Visit::Records => self.part_limit(number) as usize,
            Visit::Progress | Visit::Offsets => 0,
        };
        let Some(slot) = self.slots.get_mut(&number) else {
            return;
        };
        let is_needed = match visit {
            Visit::Progress => slot.has_progress,
            Visit::Offsets => std::mem::take(&mut slot.has_moved),
            Visit::Records => std::mem::take(&mut slot.is_due) && limit > 0,
        };
        if !is_needed {
            return;
        }
        // Parts must leave in order.
        let is_loading = slot.loading.is_some();
        let topic = reading
            .replicas
            .topic_by_id(slot.topic)
            .ok_or(ErrorCode::UnknownTopicId);
        let partition = topic.and_then(|it| it.partition_or_error(slot.partition));
        if partition.as_ref().is_ok_and(|it| it.is_stuck()) {
            // Its disk must not stop the other partitions. It is tried again with the next offsets.
            self.lines.leave(number);
            return self.add_moved(number);
        }
        match partition
            .as_ref()
            .map_err(|code| *code)
            .and_then(|it| self.read_slot(it, number, limit, reading))
        {
            _ if is_loading => {}
            Ok((read, pass)) => self.handle(number, visit, read, pass, reading),
            Err(code) if may_lack_metadata(code) && visit != Visit::Offsets => {
                self.lines.leave(number);
                self.add_moved(number);
            }
            Err(code) => {
                let offset = self.slots[&number].sent_to;
                let content = failure(partition.ok(), code);
                self.send_part(number, offset, content, &mut reading.round.messages);
            }
        }
    }

    /// With a `limit` of 0, it reads no records.
    fn read_slot(
        &mut self,
        partition: &Arc<Partition>,
        number: Number,
        limit: usize,
        reading: &mut Reading<'_>,
    ) -> Result<(FollowerRead, Option<Pass>), ErrorCode> {
        let slot = self.slots.get_mut(&number).expect("it is being visited");
        let fetch = slot.next_read(reading.from, &self.subscription, number, limit);
        let (read, pass) = if limit > 0 {
            read_throttled(partition, fetch, &mut self.lines, reading.now)?
        } else {
            (partition.read_for_follower(&fetch)?, None)
        };
        slot.has_progress = false;
        if read.isr_change_is_due {
            reading.round.joinable.push(Arc::clone(partition));
        }
        Ok((read, pass))
    }

    /// Decides whether a read is worth a message, and when to read again.
    fn handle(
        &mut self,
        number: Number,
        visit: Visit,
        found: FollowerRead,
        pass: Option<Pass>,
        reading: &mut Reading<'_>,
    ) {
        let slot = self.slots.get_mut(&number).expect("it is being visited");
        let FollowerRead { read, log_end, .. } = found;
        let has_offsets = slot.known != Some((read.log_start_offset, read.high_watermark));
        let are_offsets_urgent = visit == Visit::Offsets || slot.position.has_readers;
        if read.len > 0 || read.diverging.is_some() || (has_offsets && are_offsets_urgent) {
            let throttled = pass.zip(found.restriction).filter(|_| read.len > 0);
            let reserved = read.len;
            let read = Read {
                number,
                offset: slot.sent_to,
                log_end,
                fetched: PartitionFetch::Read(Box::new(read)),
                bill: throttled.map(|(pass, it)| Bill::new(it.marks, pass)),
            };
            if read.fetched.is_cold() {
                recount(&mut self.lanes, slot, |it| it.loading = Some(reserved));
                reading.round.cold.push(read);
            } else {
                self.send(read, &mut reading.round.messages);
            }
        } else if has_offsets {
            self.add_moved(number);
        }
        if visit != Visit::Records && !found.is_at_end {
            self.add_due(number);
        }
    }

    /// Sends a read whose records are in memory.
    pub(super) fn send(&mut self, read: Read, messages: &mut Vec<ToFollower>) {
        let Read { number, offset, .. } = read;
        let content = match read.fetched {
            PartitionFetch::Failed(code) => Content::Failed(code.code()),
            PartitionFetch::Read(found) => match found.diverging {
                Some(end) => Content::Diverging {
                    epoch: end.epoch,
                    end_offset: end.end_offset,
                },
                None => self.records(number, *found, read.bill, read.log_end),
            },
        };
        self.send_part(number, offset, content, messages);
    }

    /// Anything but records ends the number.
    fn send_part(
        &mut self,
        number: Number,
        offset: Offset,
        content: Content,
        messages: &mut Vec<ToFollower>,
    ) {
        if !matches!(content, Content::Records { .. }) {
            self.remove(number);
        }
        messages.push(ToFollower::Part(Part {
            number,
            offset,
            content,
        }));
    }

    /// Moves the position of a partition past the complete batches of a read.
    fn records(
        &mut self,
        number: Number,
        mut read: PartitionRead,
        bill: Option<Bill>,
        log_end: Offset,
    ) -> Content {
        let slot = self.slots.get_mut(&number).expect("it was read");
        let offset = slot.sent_to;
        let mut complete = batches(&read.records);
        for batch in &mut complete {
            match batch {
                Ok(batch) => slot.sent_to = batch.header.next_offset(),
                // A malformed batch is sent, so that the follower reports it.
                Err(_) => slot.awaits_confirmation = true,
            }
        }
        if has_bug(Bug::GapInStream) && read.len > 0 {
            slot.sent_to = log_end;
        }
        let length = complete.position();
        slot.awaits_confirmation |= length == 0 && read.len > 0;
        if !slot.awaits_confirmation {
            read.records.truncate(length);
            read.len = length;
        }
        if let Some(bill) = bill.filter(|_| read.len > 0) {
            slot.awaits_confirmation |= bill.is_limited(slot.position.is_throttled);
            bill.settle(&mut read, self.follower, offset, self.lines.throttles());
        }
        slot.known = Some((read.log_start_offset, read.high_watermark));
        recount(&mut self.lanes, slot, |it| it.sent_bytes += read.len as u64);
        if read.len > 0 && slot.lane() == JOINING {
            self.pace.sent(PartEnd {
                number,
                sent_bytes: slot.sent_bytes,
                part_bytes: read.len as u64,
            });
        }
        // A follower confirms a backlog without a flush.
        if read.len > 0 && (slot.lane() != JOINING || slot.sent_to >= log_end) {
            self.delays[slot.lane()].sent(number, slot.sent_bytes);
        }
        // A follower in the ISR gets the records as they arrive, and uses its own clock.
        let is_backlog = read.len > 0 && slot.position.is_joining && self.sends_arrival;
        let sent_to = slot.sent_to;
        let arrival =
            is_backlog.then(|| read.partition.with_log(|log| log.arrival_before(sent_to)));
        if read.len > 0 && sent_to < log_end {
            self.add_due(number);
        }
        Content::Records {
            records: read.records,
            high_watermark: read.high_watermark,
            log_start: read.log_start_offset,
            purged_to: read.purged_to,
            arrival: arrival.flatten(),
            is_exempt: read.is_exempt,
        }
    }
}

/// The part for a failed read. If the offset is out of range, it tells the follower where to start again.
fn failure(partition: Option<Arc<Partition>>, code: ErrorCode) -> Content {
    if code != ErrorCode::OffsetOutOfRange {
        return Content::Failed(code.code());
    }
    let restart = partition.and_then(|partition| {
        partition.with_log(|log| Content::OutOfRange {
            log_start: log.copy_start(),
            high_watermark: log.high_watermark(),
            producers: log.released_producers(log.copy_start()).into(),
        })
    });
    restart.unwrap_or(Content::Failed(code.code()))
}

/// Whether a follower may know newer metadata. Usually this broker gets it within moments.
fn may_lack_metadata(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UnknownLeaderEpoch
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
    )
}
