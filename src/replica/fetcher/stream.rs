//! The follower's side of a replication stream (decision 0052): what to confirm, and which of the
//! received parts to apply next.
//!
//! Invariants:
//! - the parts of a partition are applied in order. Those that arrive during a write wait, and are then
//!   applied together. No part waits for a flush
//! - a confirmation counts only the bytes of parts that end at or before its position. Otherwise the leader would send
//!   the records after that position again
//! - a partition starts only at its log end, so after its flush
//! - after anything but an append, the partition starts again with a new number, at its own position
//! - a partition whose write is slow leaves the stream, so it does not keep the window of the others. Such partitions hold at
//!   most one more window, so a slow disk slows the leader down
//!
//! The walk: [`Fetcher::received`] → [`Fetcher::take_work`] → [`perform`](super::perform()) → [`Fetcher::performed`] →
//! [`Fetcher::flushed`], if commits wait for the disk → [`Fetcher::next_messages`] → send.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use super::{FetchOptions, Fetcher, FetcherKey, Named, PartitionId, State, Step, Work};
use crate::partition::FetchPosition;
use klamm_base::hash::RandomState;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::time::Mono;
use klamm_protocol::replication::{Content, Number, Open, Part, Position, ToFollower, ToLeader};

/// A partition leaves the stream after a write has taken between this and twice this time.
const STALLED_AFTER: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Stream {
    /// Boxed, because half of a table can be empty.
    partitions: HashMap<Number, Box<Streamed>, RandomState>,
    next_number: Number,
    /// Numbers that the leader may still use.
    ended: Vec<Number>,
    /// Partitions that may have parts to apply.
    ready: Vec<Number>,
    pub(super) stall_check: Option<Mono>,
}

#[derive(Debug)]
struct Streamed {
    id: PartitionId,
    waiting: Vec<Part>,
    /// The bytes of all parts that were taken from `waiting`.
    done_bytes: u64,
    /// `done_bytes` at the last confirmation.
    confirmed_bytes: u64,
    /// The log end offsets that wait for a flush, each with `done_bytes` at that time.
    unflushed: VecDeque<(Offset, u64)>,
}

impl Streamed {
    /// The bytes that a confirmation of this position covers.
    fn bytes_before(&mut self, at: FetchPosition) -> u64 {
        if !at.awaits_flush() {
            self.unflushed.clear();
            return self.done_bytes;
        }
        if self
            .unflushed
            .back()
            .is_none_or(|(end, _)| *end < at.log_end)
        {
            self.unflushed.push_back((at.log_end, self.done_bytes));
        }
        let mut bytes = self.confirmed_bytes;
        while let Some((_, done)) = self.unflushed.pop_front_if(|(end, _)| *end <= at.offset) {
            bytes = done;
        }
        bytes
    }
}

impl Stream {
    pub(super) fn end(&mut self, number: &mut Option<Number>) {
        if let Some(number) = number.take()
            && self.partitions.remove(&number).is_some()
        {
            self.ended.push(number);
        }
    }

    fn start(&mut self, id: PartitionId) -> Number {
        let streamed = Streamed {
            id,
            waiting: Vec::new(),
            done_bytes: 0,
            confirmed_bytes: 0,
            unflushed: VecDeque::new(),
        };
        let number = self.next_number;
        self.next_number = number.wrapping_add(1);
        self.partitions.insert(number, Box::new(streamed));
        number
    }
}

impl Fetcher {
    /// Whether to open a stream now, if there is none.
    pub fn may_connect(&mut self, now: Mono) -> bool {
        self.retry_at.take_if(|at| *at <= now);
        self.retry_at.is_none() && !self.is_empty()
    }

    /// Begins a stream on a new connection. Returns its first message.
    pub fn open_stream(&mut self, options: &FetchOptions, key: FetcherKey) -> Open {
        self.stream = Stream::default();
        for followed in self.followed.values_mut() {
            (followed.named, followed.number) = (None, None);
        }
        self.changed = self.followed.keys().copied().collect();
        Open {
            broker_epoch: options.replica_epoch,
            is_durable: key.is_durable,
            window: options.max_bytes,
            fetcher: key.number,
            reads_arrival: true,
            heartbeat_ms: i32::try_from(options.max_wait.as_millis()).unwrap_or(i32::MAX),
        }
    }

    /// Takes a message of the leader.
    pub fn received(&mut self, message: ToFollower) {
        (self.failures, self.failing_since) = (0, None);
        if let ToFollower::Part(part) = message
            && let Some(streamed) = self.stream.partitions.get_mut(&part.number)
        {
            if streamed.waiting.is_empty() {
                self.stream.ready.push(part.number);
            }
            streamed.waiting.push(part);
        }
    }

    /// What to do now, for each partition at most one piece. Pass the results to [`Self::performed`].
    pub fn take_work(&mut self, now: Mono) -> Vec<Work> {
        let mut work = Vec::new();
        while let Some(number) = self.stream.ready.pop() {
            work.extend(self.work_of(number, now));
        }
        if !work.is_empty() {
            self.stream.stall_check.get_or_insert(now + STALLED_AFTER);
        }
        work
    }

    fn work_of(&mut self, number: Number, now: Mono) -> Option<Work> {
        let streamed = self.stream.partitions.get_mut(&number)?;
        let id = streamed.id;
        let followed = self.followed.get_mut(&id)?;
        // Otherwise its next confirmation makes it ready again.
        let is_free = followed.state == State::Fetching && !self.changed.contains(&id);
        let named = followed.named.filter(|_| is_free)?;
        let has_records = |part: &Part| matches!(part.content, Content::Records { .. });
        let is_last = !has_records(streamed.waiting.first()?);
        let records = streamed.waiting.iter().take_while(|it| has_records(it));
        let later = streamed.waiting.split_off(records.count().max(1));
        let parts = std::mem::replace(&mut streamed.waiting, later);
        let bytes = parts.iter().map(|part| part.content.bytes() as u64);
        let bytes: u64 = bytes.sum();
        streamed.done_bytes += bytes;
        followed.busy_bytes = bytes as usize;
        if is_last {
            self.stream.end(&mut followed.number);
            followed.named = None;
        }
        let mut parts = parts.into_iter();
        let first = parts.next()?;
        let step = self.step(id, first.content, now)?;
        let mut work = self.begin(id, first.offset, step, named.position.is_joining, now);
        for part in parts {
            if let Some(Step::Append(fetched)) = self.step(id, part.content, now) {
                work.later.push((part.offset, fetched));
            }
        }
        Some(work)
    }

    /// What to tell the leader now. `position` returns where the log of a partition continues, or `None`
    /// if it does not follow in this epoch.
    pub fn next_messages(
        &mut self,
        options: &FetchOptions,
        now: Mono,
        mut position: impl FnMut(&PartitionId, LeaderEpoch) -> Option<FetchPosition>,
    ) -> Vec<ToLeader> {
        self.on_time(options, now);
        self.end_stalled(options.max_bytes.max(1) as usize, now);
        let mut messages = Vec::new();
        while let Some(id) = self.changed.pop_first() {
            // The end of its work changes it again.
            if self.busy.contains(&id) {
                continue;
            }
            let wanted = self.wanted(id, options, now, &mut position);
            let Some(followed) = self.followed.get_mut(&id) else {
                continue;
            };
            if followed.named.is_none() {
                self.stream.end(&mut followed.number);
            }
            if let Some((at, max_bytes)) = wanted {
                messages.extend(self.confirmation(id, at, max_bytes));
            }
        }
        // First, because they make room in the window.
        let ended = self.stream.ended.drain(..);
        messages.splice(..0, ended.map(|number| ToLeader::End { number }));
        messages
    }

    /// `None` if the leader knows all of it.
    fn confirmation(
        &mut self,
        id: PartitionId,
        mut at: FetchPosition,
        max_bytes: i32,
    ) -> Option<ToLeader> {
        let followed = self.followed.get_mut(&id)?;
        if at.awaits_flush() {
            let known = followed.named.filter(|_| followed.number.is_some())?;
            // A replica that catches up may have confirmed more than is durable.
            if at.offset <= known.position.offset {
                (at.offset, at.last_epoch) = (known.position.offset, known.position.last_epoch);
            }
        }
        let position = Position {
            offset: at.offset,
            last_epoch: at.last_epoch,
            log_start: at.log_start,
            max_bytes,
            has_readers: at.read_to.is_some(),
            is_joining: at.is_joining,
            is_throttled: self.lines.throttles().limit_of(followed.marks).is_some(),
        };
        let named = Named::new(at, max_bytes);
        let is_known = followed.named.replace(named) == Some(named);
        followed.offset = at.offset;
        let Some(number) = followed.number else {
            return Some(ToLeader::Start {
                number: *followed.number.insert(self.stream.start(id)),
                topic_id: id.0,
                partition: id.1,
                leader_epoch: followed.leader_epoch,
                position,
            });
        };
        let streamed = self.stream.partitions.get_mut(&number)?;
        if !streamed.waiting.is_empty() {
            self.stream.ready.push(number);
        }
        let done_bytes = streamed.bytes_before(at);
        let confirmed_bytes = std::mem::replace(&mut streamed.confirmed_bytes, done_bytes);
        (!is_known || confirmed_bytes != done_bytes).then_some(ToLeader::Confirm {
            number,
            position,
            done_bytes,
        })
    }

    fn end_stalled(&mut self, window: usize, now: Mono) {
        if self.stream.stall_check.take_if(|at| *at <= now).is_none() {
            return;
        }
        let busy = self.busy.iter().map(|id| &self.followed[id]);
        let mut outside: usize = busy
            .filter(|it| it.number.is_none())
            .map(|it| it.busy_bytes)
            .sum();
        for id in &self.busy {
            let followed = self.followed.get_mut(id);
            let followed = followed.expect("only followed partitions are busy");
            if followed.number.is_none() {
                continue;
            }
            if now.since(followed.busy_since) >= STALLED_AFTER && outside < window {
                outside += followed.busy_bytes;
                self.stream.end(&mut followed.number);
                followed.named = None;
            } else {
                self.stream.stall_check = Some(now + STALLED_AFTER);
            }
        }
    }
}
