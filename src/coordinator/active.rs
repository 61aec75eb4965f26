//! A loaded shard: decides, replays, appends, parks replies and releases them. These are the steps
//! of [`super::runtime`] without its waiting.
//!
//! Invariants:
//! - `next_offset = log end`; records in the open batch are replayed already, and nothing is
//!   answered before they are appended;
//! - a request waits in the shard, is decided (until the open batch is appended) or parked (until a
//!   commit). [`Active::end`] answers all remaining requests;
//! - an error from any step means that the shard may differ from its log and must be dropped.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use klamm_base::ErrorCode;
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::events::{Event, Events};
use klamm_base::hash::RandomState;
use klamm_base::ids::{LeaderEpoch, Offset};
use klamm_base::time::Mono;
use klamm_protocol::record::builder::{self, BatchBuilder};
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::control::EndTransactionMarker;

use super::growth::Growth;
use super::loader::Loaded;
use super::log::{Authority, CoordinatorLog};
use super::mailbox::Reply;
use super::parked::ParkedReplies;
use super::shard::{At, Effects, EndOfTransaction, Position, Producer, RequestId, Shard, Write};
use klamm_storage::producer_state::VerificationGuard;

/// Expired timers to handle before other work gets a turn.
const TIMERS_AT_ONCE: usize = 128;
/// Pause before the log is checked again while it accepts no appends.
const CHECK_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// Longest time that an event waits for its commit. A stalled follower leaves the ISR earlier.
const EVENTS_WAIT: Duration = Duration::from_secs(60);

type Answered<R> = (Reply<R>, Result<R, ErrorCode>);

/// The partition of a shard: its log, as the leader of one epoch.
pub struct Place<L> {
    pub log: Arc<L>,
    pub leader_epoch: LeaderEpoch,
    pub clock: ClusterClock,
    /// Longest time that a reply waits for its commit (`offsets.commit.timeout.ms`).
    pub write_timeout: Duration,
    pub events: Arc<Events>,
    pub growth: Arc<Growth>,
}

impl<L> Clone for Place<L> {
    fn clone(&self) -> Self {
        Self {
            log: self.log.clone(),
            leader_epoch: self.leader_epoch,
            clock: self.clock.clone(),
            write_timeout: self.write_timeout,
            events: self.events.clone(),
            growth: self.growth.clone(),
        }
    }
}

/// A loaded shard and everything that is dropped with it.
pub struct Active<S: Shard, L> {
    place: Place<L>,
    shard: S,
    /// Requests that the shard has not answered yet. Notices need no reply.
    held: HashMap<RequestId, Option<Reply<S::Response>>, RandomState>,
    last_id: u64,
    next_offset: Offset,
    /// The part of the shard's growth that was reported.
    grown_by: usize,
    /// Records that were replayed but not appended yet.
    open: BatchBuilder,
    /// Replies to park when the open batch is appended.
    decided: Vec<Answered<S::Response>>,
    parked: ParkedReplies<Answered<S::Response>>,
    /// Events wait for the commit like replies.
    decided_events: Vec<Event>,
    parked_events: ParkedReplies<Event>,
}

impl<S: Shard, L: CoordinatorLog> Active<S, L> {
    pub fn new(place: Place<L>, shard: S, loaded: Loaded) -> Self {
        Self {
            place,
            shard,
            held: HashMap::default(),
            last_id: 0,
            next_offset: loaded.next_offset,
            grown_by: 0,
            open: BatchBuilder::new(Codec::None),
            decided: Vec::new(),
            parked: ParkedReplies::default(),
            decided_events: Vec::new(),
            parked_events: ParkedReplies::default(),
        }
    }

    /// Called once the whole log has been replayed.
    pub fn loaded(&mut self) -> Result<(), ErrorCode> {
        let at = self.at();
        let effects = self.shard.loaded(&at);
        self.take(&at, effects)?;
        self.flush()
    }

    /// The log end whose commit is awaited next.
    pub fn awaits(&self) -> Option<Offset> {
        let ends = [self.parked.next_end(), self.parked_events.next_end()];
        ends.into_iter().flatten().min()
    }

    /// Whether the log accepts appends. If not, only requests that write nothing can be decided:
    /// after a failed append, the whole shard must be loaded again.
    pub fn can_append(&self) -> Result<bool, ErrorCode> {
        match self.place.log.check_append(self.place.leader_epoch) {
            Ok(()) => Ok(true),
            Err(ErrorCode::NotEnoughReplicas) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// When to call [`Active::on_time`] or, if the log accepts no appends, [`Active::expire`].
    pub fn next_deadline(&self, can_append: bool) -> Option<Mono> {
        let timers = match can_append {
            true => self.shard.next_deadline(),
            false => Some(self.place.clock.mono() + CHECK_AGAIN_AFTER),
        };
        [timers, self.parked.next_deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Answers requests that have waited too long for their commit.
    pub fn expire(&mut self) {
        for (reply, _) in self.parked.expire(self.place.clock.mono()) {
            let _ = reply.send(Err(ErrorCode::RequestTimedOut));
        }
    }

    /// Answers all waiting requests: with the decided reply if it is committed, otherwise with
    /// `error`.
    pub fn end(mut self, error: ErrorCode) {
        let _ = self.release();
        let undecided = self.held.into_values().flatten();
        let uncommitted = self
            .parked
            .drain()
            .chain(self.decided)
            .map(|(reply, _)| reply);
        for reply in undecided.chain(uncommitted) {
            let _ = reply.send(Err(error));
        }
    }

    pub fn at(&self) -> At {
        At {
            now: self.place.clock.mono(),
            wall_ms: self.place.clock.record_time(),
            deletion_time: None,
            max_batch_bytes: self.place.log.max_batch_bytes(),
            next_offset: self.next_offset,
        }
    }

    /// The same moment, with the offset after the records decided so far.
    fn behind(&self, at: &At) -> At {
        At {
            next_offset: self.next_offset + self.open.len() as Offset,
            ..*at
        }
    }

    pub fn decide(
        &mut self,
        at: &At,
        request: S::Request,
        reply: Option<Reply<S::Response>>,
    ) -> Result<(), ErrorCode> {
        self.last_id += 1;
        let id = RequestId(self.last_id);
        self.held.insert(id, reply);
        let at = &self.behind(at);
        let effects = self.shard.handle(at, id, request);
        self.take(at, effects)
    }

    pub fn on_time(&mut self) -> Result<(), ErrorCode> {
        self.expire();
        let at = At {
            deletion_time: self.place.clock.deletion_time(),
            ..self.at()
        };
        for _ in 0..TIMERS_AT_ONCE {
            if self
                .shard
                .next_deadline()
                .is_none_or(|deadline| deadline > at.now)
            {
                break;
            }
            let at = self.behind(&at);
            let effects = self.shard.on_time(&at);
            self.take(&at, effects)?;
        }
        self.flush()
    }

    /// Applies one decision: replays its records into the open batch and keeps its replies until
    /// the batch is appended.
    fn take(&mut self, at: &At, effects: Effects<S>) -> Result<(), ErrorCode> {
        self.decided_events.extend(self.shard.take_events());
        match effects.write {
            Write::Records(records) => {
                let encoded: Vec<_> = records
                    .into_iter()
                    .map(|record| (S::encode(&record), record))
                    .collect();
                let size: usize = encoded.iter().map(|(bytes, _)| record_size(bytes)).sum();
                if self.open.uncompressed_size() + size > at.max_batch_bytes {
                    self.append_open()?;
                }
                for (bytes, record) in encoded {
                    if self.open.uncompressed_size() + record_size(&bytes) > at.max_batch_bytes {
                        self.append_open()?;
                    }
                    let (key, value) = bytes;
                    self.open
                        .push_plain(at.wall_ms, Some(&key), value.as_deref());
                    let offset = self.next_offset + self.open.len() as Offset - 1;
                    self.shard.replay(
                        Position {
                            offset,
                            timestamp: at.wall_ms,
                            transaction: None,
                        },
                        record,
                    );
                }
                self.keep(
                    effects
                        .replies
                        .into_iter()
                        .map(|(id, response)| (id, Ok(response))),
                );
            }
            Write::Transactional {
                producer,
                records,
                guard,
            } => {
                self.flush()?;
                let appended = self.append_transactional(at, producer, records, guard)?;
                self.keep(
                    effects
                        .replies
                        .into_iter()
                        .map(|(id, response)| (id, appended.map(|()| response))),
                );
                self.flush()?;
            }
            Write::Marker(EndOfTransaction {
                producer,
                coordinator_epoch,
                transaction_version,
                result,
            }) => {
                self.flush()?;
                let batch = EndTransactionMarker {
                    result,
                    coordinator_epoch,
                }
                .batch(at.wall_ms, producer.id, producer.epoch);
                let appended = refused(self.append(
                    batch,
                    1,
                    Authority::Marker {
                        transaction_version,
                    },
                ))?;
                if appended.is_ok() {
                    self.shard.replay_end_transaction(producer.id, result);
                }
                self.keep(
                    effects
                        .replies
                        .into_iter()
                        .map(|(id, response)| (id, appended.map(|_| response))),
                );
                self.flush()?;
            }
        }
        Ok(())
    }

    fn append_transactional(
        &mut self,
        at: &At,
        producer: Producer,
        records: Vec<S::Record>,
        guard: Option<VerificationGuard>,
    ) -> Result<Result<(), ErrorCode>, ErrorCode> {
        if records.is_empty() {
            return Ok(Ok(()));
        }
        let mut batch = BatchBuilder::new(Codec::None);
        batch.transactional = true;
        // Coordinators use no sequence numbers. Kafka's write 0 too, and logs do not check it.
        batch.producer = builder::Producer {
            id: producer.id,
            epoch: producer.epoch,
            base_sequence: 0,
        };
        for record in &records {
            let (key, value) = S::encode(record);
            batch.push_plain(at.wall_ms, Some(&key), value.as_deref());
        }
        let appended =
            refused(self.append(batch.build(), records.len(), Authority::Records { guard }))?;
        if let Ok(first) = appended {
            for (offset, record) in (first..).zip(records) {
                self.shard.replay(
                    Position {
                        offset,
                        timestamp: at.wall_ms,
                        transaction: Some(producer.id),
                    },
                    record,
                );
            }
        }
        Ok(appended.map(drop))
    }

    /// Appends a batch and returns the offset of its first record.
    fn append(
        &mut self,
        batch: Bytes,
        records: usize,
        authority: Authority,
    ) -> Result<Offset, ErrorCode> {
        let first = self.next_offset;
        let expected = first + records as Offset;
        let end = self.place.log.append_batch(
            batch,
            authority,
            self.place.leader_epoch,
            self.place.clock.record_time(),
        )?;
        if end != expected {
            tracing::error!(partition = %self.place.log.topic_partition(), expected, end, "the state of the coordinator does not match its log");
            return Err(ErrorCode::NotCoordinator);
        }
        self.next_offset = end;
        Ok(first)
    }

    fn append_open(&mut self) -> Result<(), ErrorCode> {
        if self.open.is_empty() {
            return Ok(());
        }
        let batch = std::mem::replace(&mut self.open, BatchBuilder::new(Codec::None));
        let records = batch.len();
        self.append(batch.build(), records, Authority::Records { guard: None })
            .map(drop)
    }

    /// Appends the open batch and parks its replies until the new log end is committed.
    pub fn flush(&mut self) -> Result<(), ErrorCode> {
        self.append_open()?;
        let before = std::mem::replace(&mut self.grown_by, self.shard.grown_by());
        self.place.growth.add(self.grown_by - before);
        let deadline = self.place.clock.mono() + self.place.write_timeout;
        self.parked.park(
            self.next_offset,
            deadline,
            std::mem::take(&mut self.decided),
        );
        if !self.decided_events.is_empty() {
            let (now, events) = (
                self.place.clock.mono(),
                std::mem::take(&mut self.decided_events),
            );
            self.parked_events.expire(now).for_each(drop);
            self.parked_events
                .park(self.next_offset, now + EVENTS_WAIT, events);
        }
        Ok(())
    }

    /// Releases committed replies.
    pub fn release(&mut self) -> Result<(), ErrorCode> {
        if self.awaits().is_none() {
            return Ok(());
        }
        let committed = self.place.log.committed(self.place.leader_epoch)?;
        if self.parked_events.next_end().is_some() {
            let events = self.parked_events.release(committed);
            events.for_each(|event| self.place.events.record(event));
        }
        for (reply, answer) in self.parked.release(committed) {
            let _ = reply.send(answer);
        }
        Ok(())
    }

    fn keep(&mut self, answers: impl Iterator<Item = (RequestId, Result<S::Response, ErrorCode>)>) {
        for (id, answer) in answers {
            if let Some(reply) = self
                .held
                .remove(&id)
                .expect("a shard answers each request once")
            {
                self.decided.push((reply, answer));
            }
        }
    }
}

/// Distinguishes a rejected producer's batch (inner error: the reply) from a failed log (outer
/// error: ends the shard).
fn refused<T>(appended: Result<T, ErrorCode>) -> Result<Result<T, ErrorCode>, ErrorCode> {
    use ErrorCode::{KafkaStorageError, NotCoordinator, NotLeaderOrFollower};
    match appended {
        Err(error @ (NotLeaderOrFollower | KafkaStorageError | NotCoordinator)) => Err(error),
        other => Ok(other),
    }
}

fn record_size((key, value): &(Bytes, Option<Bytes>)) -> usize {
    // Length, attributes, timestamp delta, offset delta, key length, value length, header count: at
    // most 5 bytes each where the size varies.
    5 + 1 + 1 + 5 + 5 + key.len() + 5 + value.as_ref().map_or(0, Bytes::len) + 1
}
