//! The five APIs of the share coordinator (KIP-932). Their messages differ only in which fields of a
//! partition they have, so they share their types. `KEY` is the api key.
//!
//! The kafka-protocol crate has separate types for each of the ten messages. klamm uses one
//! [`PartitionState`] instead, which also has five tagged fields of its own, and whose batches the
//! coordinator stores in its records.

use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{HeaderVersion, StrBytes, VersionRange};

use super::codec::{ApiMessage, ApiRequest, CodecError};
use super::fields::{ByTopic, Field, Tags, fields};
use super::wire::*;
use klamm_base::lag::HeldRecords;
use klamm_base::unaccepted::{Reason, Totals};

pub const INITIALIZE: i16 = 83;
pub const READ: i16 = 84;
pub const WRITE: i16 = 85;
pub const DELETE: i16 = 86;
pub const SUMMARIZE: i16 = 87;

pub type InitializeShareGroupStateRequest = StateRequest<INITIALIZE>;
pub type ReadShareGroupStateRequest = StateRequest<READ>;
pub type WriteShareGroupStateRequest = StateRequest<WRITE>;
pub type DeleteShareGroupStateRequest = StateRequest<DELETE>;
pub type ReadShareGroupStateSummaryRequest = StateRequest<SUMMARIZE>;

fields! {
    /// Consecutive records in the same state.
    StateBatch {
        first_offset: i64,
        last_offset: i64,
        delivery_state: i8,
        delivery_count: i16,
    }

    /// What order by key and delivery times add to the state (decision 0068).
    QueueState {
        /// Differs for each write.
        version: i64,
        /// A write applies only to the state with this version. It is 0 without a `QueueState`.
        previous_version: i64,
        schedule: Option<StoredSchedule>,
        /// Incomplete records that the schedule has released. Writes and updates have only the changes.
        open: Vec<StateBatch>,
        /// The earliest time of a scheduled record that is due and not complete.
        due_since: Option<i64>,
        waiting_for_key: i64,
        /// The record for which most of those wait.
        blocking_offset: Option<i64>,
    }

    /// The scheduled records that are not released: those from the offset `from` on whose time and offset
    /// are above the cursor. The batches of the state call them complete.
    StoredSchedule {
        cursor_time: i64,
        cursor_offset: i64,
        from: i64,
        records: i64,
        /// The log has lost its end, so `records` may be too high.
        is_truncated: bool,
        /// Those of the records that wait for a free lock.
        due: i64,
        /// When the first of the others is due.
        next_time: i64,
    }

    /// The lag is what follows `position`, less `completed`, plus `due`.
    QueueSummary {
        /// The first record that is neither complete nor scheduled.
        position: i64,
        /// Later records that are complete or scheduled.
        completed: i32,
        /// Scheduled records that are due and not complete.
        due: i64,
        due_since: Option<i64>,
        /// Those that are not due.
        scheduled: i64,
        waiting_for_key: i64,
        blocking_offset: Option<i64>,
    }

    /// The records that have ended without being accepted, for one reason.
    Unaccepted {
        /// See [`Reason`].
        reason: i8,
        /// Since the group has begun, or was reset.
        total: i64,
        /// Since the last hour without any.
        recent: i64,
        last_time: i64,
        last_offset: i64,
    }
}

impl QueueState {
    pub fn has_scheduled_records(&self) -> bool {
        self.schedule.is_some() || !self.open.is_empty()
    }
}

impl QueueSummary {
    pub fn held(&self) -> HeldRecords {
        HeldRecords {
            scheduled: self.scheduled,
            waiting_for_key: self.waiting_for_key,
            blocking_offset: self.blocking_offset,
        }
    }
}

impl Unaccepted {
    /// In place of a reason: the records that a new group has skipped. They never were its jobs, so no total has them.
    pub const BEFORE_START: i8 = -1;

    /// Adds up the counts of some partitions.
    pub fn totals<'a>(counts: impl IntoIterator<Item = &'a Self>) -> Totals {
        let mut totals = Totals::default();
        for count in counts {
            if let Some(reason) = Reason::from_code(count.reason) {
                totals[reason as usize] = totals[reason as usize].saturating_add(count.total);
            }
        }
        totals
    }
}

impl StateBatch {
    pub const AVAILABLE: i8 = 0;
    pub const ACKNOWLEDGED: i8 = 2;
    /// On their way to the dead-letter topic (KIP-1191).
    pub const ARCHIVING: i8 = 3;
    pub const ARCHIVED: i8 = 4;
    /// Like `ARCHIVING`, for records that an operator has skipped.
    pub const SKIPPING: i8 = 5;
    /// Only among the open records: a scheduled record that was cancelled. It stays there as long as a new
    /// leader would find it in the schedule.
    pub const CANCELLED: i8 = 6;

    pub fn is_complete(&self) -> bool {
        matches!(self.delivery_state, Self::ACKNOWLEDGED | Self::ARCHIVED)
    }
}

/// What a share group has done with one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    pub partition: i32,
    pub error_code: i16,
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// All earlier records are complete. −1: the group has not read the partition yet.
    pub start_offset: i64,
    /// Complete records after the start offset.
    pub complete_count: i32,
    pub batches: Vec<StateBatch>,
    /// The latest leader epoch of the partition's log when this state was written. Only klamm has it.
    pub log_epoch: Option<i32>,
    /// In a write: the log has lost its records from this offset on. Only klamm has it.
    pub lost_from: Option<i64>,
    pub queue: Option<Box<QueueState>>,
    /// In the summary of a state that has a `queue`.
    pub queue_summary: Option<Box<QueueSummary>>,
    /// Sorted by reason.
    pub unaccepted: Vec<Unaccepted>,
}

impl PartitionState {
    /// Of a summary: the first record that counts as unread, and the number of later ones that do not.
    pub fn position(&self) -> (i64, i32) {
        match &self.queue_summary {
            Some(queue) => (queue.position, queue.completed),
            None => (self.start_offset, self.complete_count.max(0)),
        }
    }
}

/// Tags of the fields that only klamm has, far above those of Kafka.
const LOG_EPOCH_TAG: i32 = 10_000;
const LOST_FROM_TAG: i32 = 10_001;
const QUEUE_TAG: i32 = 10_002;
const QUEUE_SUMMARY_TAG: i32 = 10_003;
const UNACCEPTED_TAG: i32 = 10_004;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateRequest<const KEY: i16> {
    pub group_id: StrBytes,
    pub topics: Vec<ByTopic<PartitionState>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateResponse<const KEY: i16> {
    pub results: Vec<ByTopic<PartitionState>>,
}

#[derive(Clone, Copy)]
enum Part {
    Error,
    StateEpoch,
    LeaderEpoch,
    StartOffset,
    CompleteCount,
    Batches,
}

/// The fields after the partition's number: in the request, and in the response.
fn layout(key: i16, version: i16) -> (&'static [Part], &'static [Part]) {
    use Part::*;
    match (key, version) {
        (INITIALIZE, _) => (&[StateEpoch, StartOffset], &[Error]),
        (READ, _) => (&[LeaderEpoch], &[Error, StateEpoch, StartOffset, Batches]),
        (WRITE, 0) => (&[StateEpoch, LeaderEpoch, StartOffset, Batches], &[Error]),
        (WRITE, _) => (
            &[StateEpoch, LeaderEpoch, StartOffset, CompleteCount, Batches],
            &[Error],
        ),
        (SUMMARIZE, 0) => (
            &[LeaderEpoch],
            &[Error, StateEpoch, LeaderEpoch, StartOffset],
        ),
        (SUMMARIZE, _) => (
            &[LeaderEpoch],
            &[Error, StateEpoch, LeaderEpoch, StartOffset, CompleteCount],
        ),
        _ => (&[], &[Error]),
    }
}

const fn versions(key: i16) -> VersionRange {
    VersionRange {
        min: 0,
        max: matches!(key, WRITE | SUMMARIZE) as i16,
    }
}

fn get_topics<B: ByteBuf>(
    buf: &mut B,
    parts: &[Part],
) -> Result<Vec<ByTopic<PartitionState>>, CodecError> {
    let partition = |buf: &mut B| {
        let mut state = PartitionState {
            partition: get_i32(buf)?,
            ..PartitionState::default()
        };
        for part in parts {
            match part {
                Part::Error => {
                    state.error_code = get_i16(buf)?;
                    get_nullable_string(buf)?;
                }
                Part::StateEpoch => state.state_epoch = get_i32(buf)?,
                Part::LeaderEpoch => state.leader_epoch = get_i32(buf)?,
                Part::StartOffset => state.start_offset = get_i64(buf)?,
                Part::CompleteCount => state.complete_count = get_i32(buf)?,
                Part::Batches => state.batches = Field::get(buf, 0)?,
            }
        }
        let tags = Tags::get(buf)?;
        tags.read(LOG_EPOCH_TAG, &mut state.log_epoch)?;
        tags.read(LOST_FROM_TAG, &mut state.lost_from)?;
        tags.read(QUEUE_TAG, &mut state.queue)?;
        tags.read(QUEUE_SUMMARY_TAG, &mut state.queue_summary)?;
        tags.read(UNACCEPTED_TAG, &mut state.unaccepted)?;
        Ok::<_, CodecError>(state)
    };
    let topics = get_array(buf, |buf| {
        let (topic_id, partitions) = (get_uuid(buf)?, get_array(buf, partition)?);
        get_tagged(buf).map(|_| ByTopic {
            topic_id,
            partitions,
        })
    })?;
    get_tagged(buf).map(|_| topics)
}

fn put_topics<B: ByteBufMut>(buf: &mut B, topics: &[ByTopic<PartitionState>], parts: &[Part]) {
    let no_tags = Tagged::new();
    put_varint(buf, topics.len() as u32 + 1);
    for topic in topics {
        topic.topic_id.put(buf, 0);
        put_varint(buf, topic.partitions.len() as u32 + 1);
        for state in &topic.partitions {
            buf.put_i32(state.partition);
            for part in parts {
                match part {
                    Part::Error => {
                        buf.put_i16(state.error_code);
                        put_nullable_string(buf, None);
                    }
                    Part::StateEpoch => buf.put_i32(state.state_epoch),
                    Part::LeaderEpoch => buf.put_i32(state.leader_epoch),
                    Part::StartOffset => buf.put_i64(state.start_offset),
                    Part::CompleteCount => buf.put_i32(state.complete_count),
                    Part::Batches => state.batches.put(buf, 0),
                }
            }
            Tags::default()
                .with(LOG_EPOCH_TAG, &state.log_epoch, &None)
                .with(LOST_FROM_TAG, &state.lost_from, &None)
                .with(QUEUE_TAG, &state.queue, &None)
                .with(QUEUE_SUMMARY_TAG, &state.queue_summary, &None)
                .with(UNACCEPTED_TAG, &state.unaccepted, &Vec::new())
                .put(buf);
        }
        put_tagged(buf, &no_tags);
    }
    put_tagged(buf, &no_tags);
}

impl<const KEY: i16> ApiRequest for StateRequest<KEY> {
    const KEY: i16 = KEY;
    type Response = StateResponse<KEY>;
}

impl<const KEY: i16> HeaderVersion for StateRequest<KEY> {
    fn header_version(_: i16) -> i16 {
        2
    }
}

impl<const KEY: i16> HeaderVersion for StateResponse<KEY> {
    fn header_version(_: i16) -> i16 {
        1
    }
}

impl<const KEY: i16> ApiMessage for StateRequest<KEY> {
    const VERSIONS: VersionRange = versions(KEY);

    fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        Ok(Self {
            group_id: get_string(buf)?,
            topics: get_topics(buf, layout(KEY, version).0)?,
        })
    }

    fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
        put_string(buf, &self.group_id);
        put_topics(buf, &self.topics, layout(KEY, version).0);
        Ok(())
    }
}

impl<const KEY: i16> ApiMessage for StateResponse<KEY> {
    const VERSIONS: VersionRange = versions(KEY);

    fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        get_topics(buf, layout(KEY, version).1).map(|results| Self { results })
    }

    fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
        put_topics(buf, &self.results, layout(KEY, version).1);
        Ok(())
    }
}
