//! What a replicated state machine is: the trait its runtime drives, and the values that pass
//! between the two. Pure.
//!
//! Invariants:
//! - after any history, `live shard's durable state = state replayed from its records`;
//! - every [`RequestId`] given to [`Shard::handle`] is answered exactly once, in some [`Effects`],
//!   unless the shard is dropped first;
//! - offsets given to [`Shard::replay`] increase.

use bytes::Bytes;

use klamm_base::events::Event;
use klamm_base::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use klamm_base::time::Mono;
use klamm_storage::producer_state::VerificationGuard;

/// Identifies a request until its reply; unique within one runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// The circumstances of a decision.
#[derive(Clone, Copy, Debug)]
pub struct At {
    /// For timeouts and sessions.
    pub now: Mono,
    /// For timestamps in records.
    pub wall_ms: TimestampMs,
    /// For retention. Only timers get it, and only while this node may delete by time.
    pub deletion_time: Option<TimestampMs>,
    /// Most bytes of an appended batch (`max.message.bytes` of the topic). Records that must be
    /// written together have to fit.
    pub max_batch_bytes: usize,
    /// The offset that the first record of this decision would get.
    pub next_offset: Offset,
}

/// Bytes of a batch header and of the framing of one record, rounded up.
const BATCH_OVERHEAD: usize = 64;
const RECORD_OVERHEAD: usize = 32;

impl At {
    /// Whether records of these sizes (key and value together) fit into one batch, which a crash
    /// keeps or loses as a whole.
    pub fn fits(&self, sizes: impl Iterator<Item = usize>) -> bool {
        BATCH_OVERHEAD + sizes.map(|size| RECORD_OVERHEAD + size).sum::<usize>()
            <= self.max_batch_bytes
    }
}

/// The producer of a transactional write (KIP-98).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// The outcome of a transaction.
pub use klamm_protocol::record::control::TransactionResult;

/// The end of a transaction, as its marker says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndOfTransaction {
    pub producer: Producer,
    /// The epoch of the transaction coordinator that decided it, which fences older ones.
    pub coordinator_epoch: i32,
    /// The `transaction.version` it was decided under. From version 2 on, `producer.epoch` is
    /// higher than that of the records (KIP-890).
    pub transaction_version: i16,
    pub result: TransactionResult,
}

/// The records that a decision appends.
#[derive(Clone, Debug, PartialEq)]
pub enum Write<R> {
    /// Ordinary records, or none. They are replayed at once, before the next decision. If the
    /// append fails, the shard is loaded again. A shard that writes more than
    /// [`At::max_batch_bytes`] must tolerate a partial write.
    Records(Vec<R>),
    /// Records of a transaction, in their own batch. The log may reject the producer, so these
    /// records are replayed only after the append, and a rejection becomes the reply. `guard`
    /// proves that the transaction includes this partition, unless it already has records here.
    Transactional {
        producer: Producer,
        records: Vec<R>,
        guard: Option<VerificationGuard>,
    },
    /// The end of a transaction, also replayed only after the append.
    Marker(EndOfTransaction),
}

impl<R> Default for Write<R> {
    fn default() -> Self {
        Write::Records(Vec::new())
    }
}

/// The result of one decision: records to append, and replies to send once they and all earlier
/// ones are committed.
#[derive(Debug)]
pub struct Effects<S: Shard + ?Sized> {
    pub write: Write<S::Record>,
    pub replies: Vec<(RequestId, S::Response)>,
}

impl<S: Shard + ?Sized> Default for Effects<S> {
    fn default() -> Self {
        Self {
            write: Write::default(),
            replies: Vec::new(),
        }
    }
}

impl<S: Shard + ?Sized> Effects<S> {
    /// Answers `id` without writing anything.
    pub fn reply(id: RequestId, response: S::Response) -> Self {
        Self {
            write: Write::default(),
            replies: vec![(id, response)],
        }
    }
}

/// The position of a replayed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    /// The producer of the record's transaction. The record takes effect only when a marker commits
    /// it.
    pub transaction: Option<ProducerId>,
}

/// Why a record could not be decoded. The loader logs a warning and continues, because an unknown
/// record must not block a whole partition of groups.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undecodable {
    #[error("unknown record type {0}")]
    UnknownType(i16),
    #[error("unknown version {version} of {record}")]
    UnknownVersion { record: &'static str, version: i16 },
    #[error("{0} is truncated or malformed")]
    Malformed(&'static str),
}

/// A replicated state machine whose log is one partition.
pub trait Shard: Send + 'static {
    type Record: Send + 'static;
    type Request: Send + 'static;
    type Response: Send + 'static;

    /// Encodes key and value of a record. No value means a tombstone.
    fn encode(record: &Self::Record) -> (Bytes, Option<Bytes>);
    /// The reverse of [`Shard::encode`], for any bytes.
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self::Record, Undecodable>;

    /// Applies a record of the log. Only this method and [`Shard::replay_end_transaction`] change
    /// durable state.
    fn replay(&mut self, position: Position, record: Self::Record);
    /// Applies the end marker of a transaction.
    fn replay_end_transaction(&mut self, producer_id: ProducerId, result: TransactionResult);
    /// Called after the whole log was replayed, to derive volatile state (sessions, timers).
    fn loaded(&mut self, at: &At) -> Effects<Self>;

    /// Whether a request may write records. The others are answered even while the log accepts no
    /// appends.
    fn may_write(request: &Self::Request) -> bool;
    /// Decides one request from state and time alone. May change volatile state, such as waiting
    /// requests.
    fn handle(&mut self, at: &At, id: RequestId, request: Self::Request) -> Effects<Self>;
    /// The next moment at which [`Shard::on_time`] has work; `None` costs nothing.
    fn next_deadline(&self) -> Option<Mono>;
    /// Handles expired timers. Called again while [`Shard::next_deadline`] has passed.
    fn on_time(&mut self, at: &At) -> Effects<Self>;

    /// About the bytes that records have added to the state. Removals do not lower it.
    fn grown_by(&self) -> usize {
        0
    }

    /// The events of the latest decision. They are recorded when its records are committed.
    fn take_events(&mut self) -> Vec<Event> {
        Vec::new()
    }
}

/// Declares the responses of a shard: an enum that converts from and to the types of its variants.
macro_rules! responses {
    ($name:ident { $($variant:ident($type:ty),)* }) => {
        #[derive(Clone, Debug, PartialEq)]
        pub enum $name {
            $($variant($type),)*
        }

        $(
            impl From<$type> for $name {
                fn from(response: $type) -> Self {
                    $name::$variant(response)
                }
            }

            impl From<$name> for $type {
                /// # Panics
                /// If the shard returned another kind of response. Each request has exactly one.
                fn from(response: $name) -> Self {
                    match response {
                        $name::$variant(response) => response,
                        other => unreachable!("asked for {}, answered {other:?}", stringify!($variant)),
                    }
                }
            }
        )*
    };
}
pub(crate) use responses;
