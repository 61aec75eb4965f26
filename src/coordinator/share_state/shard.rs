//! The states in one partition of `__share_group_state`. Pure.
//!
//! Invariant: only the leader that has read a state last can change it. A new leader fences the old one
//! with its read, and a reset fences all of them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::batches::{below, combine, complete_count};
use super::queue::{self, open_of};
use super::record::{Record, ShareKey, Snapshot, Update};
use crate::positions::GroupPosition;
use crate::shard::{
    At, Effects, Position, RequestId, Shard, TransactionResult, Undecodable, Write, responses,
};
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, ProducerId, TopicId};
use klamm_base::time::Mono;
use klamm_base::unaccepted::Reason;
use klamm_protocol::share_state::{
    DELETE, INITIALIZE, PartitionState, READ, SUMMARIZE, StateBatch, Unaccepted, WRITE,
};

/// The start offset of a partition that its group has not read yet.
pub const NO_START: Offset = -1;

#[derive(Clone, Debug)]
pub enum ShareRequest {
    /// The part of a request for one partition. `api` is its api key.
    State {
        api: i16,
        key: ShareKey,
        asked: PartitionState,
    },
    TopicsDeleted(Vec<TopicId>),
}

responses! {
    ShareResponse {
        State(Result<PartitionState, ErrorCode>),
        Done(()),
    }
}

impl ShareKey {
    pub fn position(&self, start_offset: Offset) -> GroupPosition {
        GroupPosition {
            group: self.group.to_string(),
            is_share: true,
            partition: self.partition,
            offset: start_offset,
            metadata: String::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
struct State {
    /// The last snapshot with its update applied.
    current: Snapshot,
    /// The batches of that update.
    changed: Vec<StateBatch>,
    /// Its changes of open records.
    changed_open: Vec<StateBatch>,
}

#[derive(Debug, Default, PartialEq)]
pub struct ShareShard {
    states: BTreeMap<ShareKey, State>,
}

fn tombstones(key: &ShareKey) -> [Record; 2] {
    [
        Record::Update(key.clone(), None),
        Record::Snapshot(key.clone(), None),
    ]
}

/// The record that makes `state` the next snapshot.
fn snapshot(at: &At, key: ShareKey, state: Snapshot) -> Record {
    Record::Snapshot(
        key,
        Some(Snapshot {
            snapshot_epoch: state.snapshot_epoch.wrapping_add(1),
            delivery_complete_count: complete_count(&state.state_batches),
            create_timestamp: at.wall_ms,
            write_timestamp: at.wall_ms,
            ..state
        }),
    )
}

/// Counts only grow, so a late or repeated write changes none.
fn highest(stored: &[Unaccepted], written: &[Unaccepted]) -> Vec<Unaccepted> {
    let of_reason = |reason: i8| {
        let all = written.iter().chain(stored);
        let counts = all.filter(|count| count.reason == reason);
        counts.max_by_key(|count| count.total).cloned()
    };
    let reasons = Reason::ALL.map(|reason| reason as i8);
    let codes = [Unaccepted::BEFORE_START].into_iter().chain(reasons);
    codes.filter_map(of_reason).collect()
}

impl State {
    fn summary(&self) -> PartitionState {
        PartitionState {
            state_epoch: self.current.state_epoch,
            leader_epoch: self.current.leader_epoch.max(0),
            start_offset: self.current.start_offset,
            complete_count: self.current.delivery_complete_count,
            unaccepted: self.current.unaccepted.clone(),
            ..PartitionState::default()
        }
    }

    /// The record for a change; `None` if it changes nothing.
    fn write(
        &self,
        at: &At,
        key: ShareKey,
        asked: &PartitionState,
    ) -> Result<Option<Record>, ErrorCode> {
        /// Bytes of an encoded batch, and of all other fields.
        const BATCH_BYTES: usize = 20;
        const OTHER_BYTES: usize = 400;
        let current = &self.current;
        if asked.leader_epoch < current.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if (asked.state_epoch, asked.leader_epoch) != (current.state_epoch, current.leader_epoch) {
            return Err(ErrorCode::FencedStateEpoch);
        }
        let stored_queue = current.queue.as_deref();
        let new_queue = asked.queue.as_deref();
        if stored_queue
            .zip(new_queue)
            .is_some_and(|(stored, new)| stored.version == new.version)
        {
            return Ok(None);
        }
        if !queue::follows(stored_queue, new_queue) {
            return Err(ErrorCode::FencedStateEpoch);
        }
        // A request in Kafka's form has no epoch, and the stored one would become outdated.
        let log_epoch = asked.log_epoch.max(asked.log_epoch.and(current.log_epoch));
        // A late copy of the write that has truncated the state must not do so again.
        let lost_from = asked.lost_from.filter(|_| log_epoch > current.log_epoch);
        let kept = lost_from.map(|end| below(end, &current.state_batches));
        let kept = kept.as_ref().unwrap_or(&current.state_batches);
        let start_offset = current.start_offset.min(lost_from.unwrap_or(Offset::MAX));
        let start_offset = start_offset.max(asked.start_offset);
        let all = combine(start_offset, kept.iter().chain(&asked.batches));
        let is_same_log = log_epoch == current.log_epoch;
        let open = below(lost_from.unwrap_or(Offset::MAX), open_of(stored_queue));
        let queue = new_queue.map(|it| queue::apply(&open, it));
        let unaccepted = highest(&current.unaccepted, &asked.unaccepted);
        if is_same_log
            && unaccepted == current.unaccepted
            && start_offset == current.start_offset
            && all == current.state_batches
            && queue == current.queue
        {
            return Ok(None);
        }
        let batches = all.len() + open_of(queue.as_deref()).len();
        if !at.fits([key.group.len() + OTHER_BYTES + BATCH_BYTES * batches].into_iter()) {
            return Err(ErrorCode::MessageTooLarge);
        }
        // Updates grow with each write. At this size, they have cost as much as a snapshot.
        let changed = combine(start_offset, self.changed.iter().chain(&asked.batches));
        let changed_queue = new_queue.map(|it| queue::with_changes(&self.changed_open, it));
        let changes = changed.len() + open_of(changed_queue.as_deref()).len();
        let is_same_kind = stored_queue.is_some() == new_queue.is_some();
        if !is_same_log || !is_same_kind || changes.pow(2) / 2 >= batches {
            return Ok(Some(snapshot(
                at,
                key,
                Snapshot {
                    start_offset,
                    state_batches: all,
                    log_epoch,
                    queue,
                    unaccepted,
                    ..*current
                },
            )));
        }
        let update = Update {
            snapshot_epoch: current.snapshot_epoch,
            leader_epoch: current.leader_epoch,
            start_offset,
            delivery_complete_count: complete_count(&all),
            state_batches: changed,
            queue: changed_queue,
            unaccepted,
        };
        Ok(Some(Record::Update(key, Some(update))))
    }
}

impl ShareShard {
    /// Of the partitions that their groups have begun to read.
    pub fn start_offsets(&self) -> impl Iterator<Item = (&ShareKey, Offset)> {
        let all = self
            .states
            .iter()
            .map(|(key, it)| (key, it.current.start_offset));
        all.filter(|(_, offset)| *offset != NO_START)
    }

    /// The records that remove all state at or above the ends of restored partitions.
    pub fn lowered(&self, end_of: impl Fn(&ShareKey) -> Option<Offset>) -> Vec<Record> {
        let lowered = self.states.iter().filter_map(|(key, state)| {
            let end = end_of(key)?;
            let current = &state.current;
            let state_batches = below(end, &current.state_batches);
            if current.start_offset <= end && state_batches == current.state_batches {
                return None;
            }
            let mut queue = current.queue.clone();
            if let Some(queue) = &mut queue {
                queue::truncate(queue, end);
            }
            let snapshot = Snapshot {
                queue,
                snapshot_epoch: current.snapshot_epoch.wrapping_add(1),
                start_offset: current.start_offset.min(end),
                delivery_complete_count: complete_count(&state_batches),
                state_batches,
                unaccepted: current.unaccepted.clone(),
                ..*current
            };
            Some(Record::Snapshot(key.clone(), Some(snapshot)))
        });
        lowered.collect()
    }

    fn decide(
        &self,
        at: &At,
        api: i16,
        key: ShareKey,
        asked: &PartitionState,
        records: &mut Vec<Record>,
    ) -> Result<PartitionState, ErrorCode> {
        match (api, self.states.get(&key)) {
            (INITIALIZE, Some(_)) if asked.start_offset == NO_START => {}
            // A late copy of a request must not reset a partition that the group has begun to read.
            (INITIALIZE, Some(state)) if asked.state_epoch == state.current.state_epoch => {}
            (INITIALIZE, Some(state)) if asked.state_epoch < state.current.state_epoch => {
                return Err(ErrorCode::FencedStateEpoch);
            }
            (INITIALIZE, before) => {
                let new = Snapshot {
                    snapshot_epoch: before.map_or(-1, |it| it.current.snapshot_epoch),
                    state_epoch: asked.state_epoch,
                    leader_epoch: -1,
                    start_offset: asked.start_offset.max(NO_START),
                    log_epoch: asked.log_epoch,
                    ..Snapshot::default()
                };
                records.push(snapshot(at, key, new));
            }
            (READ, Some(state)) => {
                let leader_epoch = asked.leader_epoch;
                if (0..state.current.leader_epoch).contains(&leader_epoch) {
                    return Err(ErrorCode::FencedLeaderEpoch);
                }
                if leader_epoch > state.current.leader_epoch {
                    records.push(snapshot(
                        at,
                        key,
                        Snapshot {
                            leader_epoch,
                            ..state.current.clone()
                        },
                    ));
                }
                return Ok(PartitionState {
                    batches: state.current.state_batches.clone(),
                    log_epoch: state.current.log_epoch,
                    queue: state.current.queue.clone(),
                    ..state.summary()
                });
            }
            (WRITE, Some(state)) => records.extend(state.write(at, key, asked)?),
            (DELETE, state) => records.extend(state.iter().flat_map(|_| tombstones(&key))),
            (SUMMARIZE, Some(state)) => {
                return Ok(PartitionState {
                    queue_summary: queue::summarize(&state.current, at.wall_ms),
                    ..state.summary()
                });
            }
            (SUMMARIZE, None) => {
                return Ok(PartitionState {
                    start_offset: NO_START,
                    complete_count: -1,
                    ..PartitionState::default()
                });
            }
            // The group coordinator has not initialized this partition.
            _ => return Err(ErrorCode::InvalidRequest),
        }
        Ok(PartitionState::default())
    }
}

impl Shard for ShareShard {
    type Record = Record;
    type Request = ShareRequest;
    type Response = ShareResponse;

    fn encode(record: &Record) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, Undecodable> {
        Record::decode(key, value)
    }

    fn replay(&mut self, _: Position, record: Record) {
        match record {
            Record::Snapshot(key, Some(current)) => {
                self.states.insert(
                    key,
                    State {
                        current,
                        changed: Vec::new(),
                        changed_open: Vec::new(),
                    },
                );
            }
            Record::Snapshot(key, None) => drop(self.states.remove(&key)),
            Record::Update(key, Some(update)) => {
                if let Some(State {
                    current,
                    changed,
                    changed_open,
                }) = self.states.get_mut(&key)
                    && current.snapshot_epoch == update.snapshot_epoch
                {
                    current.start_offset = update.start_offset;
                    current.delivery_complete_count = update.delivery_complete_count;
                    current.state_batches = combine(
                        update.start_offset,
                        current.state_batches.iter().chain(&update.state_batches),
                    );
                    current.unaccepted = update.unaccepted;
                    *changed = update.state_batches;
                    if let Some(write) = update.queue {
                        current.queue =
                            Some(queue::apply(open_of(current.queue.as_deref()), &write));
                        *changed_open = write.open;
                    }
                }
            }
            Record::Update(_, None) => {}
        }
    }

    /// No transaction writes to this topic.
    fn replay_end_transaction(&mut self, _: ProducerId, _: TransactionResult) {}

    fn loaded(&mut self, _: &At) -> Effects<Self> {
        Effects::default()
    }

    fn may_write(request: &ShareRequest) -> bool {
        !matches!(request, ShareRequest::State { api: SUMMARIZE, .. })
    }

    fn handle(&mut self, at: &At, id: RequestId, request: ShareRequest) -> Effects<Self> {
        let mut records = Vec::new();
        let response = match request {
            ShareRequest::State { api, key, asked } => {
                self.decide(at, api, key, &asked, &mut records).into()
            }
            ShareRequest::TopicsDeleted(topics) => {
                let topics = topics.into_iter().collect::<BTreeSet<_>>();
                let gone = self
                    .states
                    .keys()
                    .filter(|key| topics.contains(&key.topic_id));
                records.extend(gone.flat_map(tombstones));
                ShareResponse::Done(())
            }
        };
        Effects {
            write: Write::Records(records),
            replies: vec![(id, response)],
        }
    }

    fn next_deadline(&self) -> Option<Mono> {
        None
    }

    fn on_time(&mut self, _: &At) -> Effects<Self> {
        Effects::default()
    }
}
