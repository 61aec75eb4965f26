//! The messages of a replication stream (decision 0052).
//!
//! After the handshake for [`Purpose::Stream`](super::peer::Purpose), both sides send frames without
//! waiting for each other. A frame is one message: a byte for its kind, and fixed fields. The follower
//! begins with [`Open`]. A later version may append fields, except to records, which fill their frame.

use std::convert::Infallible;

use bytes::{Buf, BufMut, Bytes, TryGetError};
use uuid::Uuid;

use super::outbox::Outbox;
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs, TopicId};

/// Names a partition within one stream. Each [`ToLeader::Start`] has a new one, so messages about an
/// earlier position or leader epoch are recognized.
pub type Number = u32;

const OPEN: u8 = 0;
const START: u8 = 1;
const CONFIRM: u8 = 2;
const END: u8 = 3;
const HEARTBEAT: u8 = 4;
const RECORDS: u8 = 5;
const DIVERGING: u8 = 6;
const OUT_OF_RANGE: u8 = 7;
const FAILED: u8 = 8;

const HAS_READERS: u8 = 1;
const IS_JOINING: u8 = 2;
const IS_THROTTLED: u8 = 4;
const IS_EXEMPT: u8 = 1;
const HAS_PURGED_TO: u8 = 2;
const HAS_ARRIVAL: u8 = 4;

#[derive(Debug, thiserror::Error)]
pub enum InvalidMessage {
    #[error("a message of the replication stream is incomplete")]
    Incomplete(#[from] TryGetError),
    #[error("a message of the replication stream has the unexpected kind {0}")]
    Kind(u8),
}

/// The first message of the follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Open {
    pub broker_epoch: i64,
    /// A follower has a second stream for partitions whose acknowledgements wait for the disk.
    pub is_durable: bool,
    /// The leader sends no further records while this many bytes are unconfirmed.
    pub window: i32,
    /// The leader sends a message at least this often.
    pub heartbeat_ms: i32,
    /// Which of the follower's `num.replica.fetchers` this is.
    pub fetcher: u8,
    /// The follower can read the arrival time of records. Release 0.6 cannot.
    pub reads_arrival: bool,
}

/// What a follower has of a partition, and how it wants the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The follower has the records before this offset.
    pub offset: Offset,
    pub last_epoch: LeaderEpoch,
    pub log_start: Offset,
    /// Of one [`Part`]. −1 while the follower waits for its throttle.
    pub max_bytes: i32,
    /// Consumers read from the follower.
    pub has_readers: bool,
    /// The follower is outside of the ISR.
    pub is_joining: bool,
    /// The follower has a throttle for this partition.
    pub is_throttled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToLeader {
    /// Confirms a position, and requests everything after it.
    Start {
        number: Number,
        topic_id: TopicId,
        partition: i32,
        leader_epoch: LeaderEpoch,
        position: Position,
    },
    Confirm {
        number: Number,
        position: Position,
        /// The bytes of all records with this number that the follower has handled.
        done_bytes: u64,
    },
    /// The follower ignores further parts with this number.
    End { number: Number },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToFollower {
    Heartbeat,
    Part(Part),
}

/// Applies only to a log that ends at `offset`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub number: Number,
    pub offset: Offset,
    pub content: Content,
}

/// Anything but records is the last part with its number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    Records {
        /// Empty if only the offsets are new.
        records: Bytes,
        high_watermark: Offset,
        log_start: Offset,
        /// Compaction has removed tombstones or markers below this offset.
        purged_to: Option<Offset>,
        /// For a follower outside of the ISR: none of the records arrived at the leader after this time.
        arrival: Option<TimestampMs>,
        /// No throttle applies to these records.
        is_exempt: bool,
    },
    /// The largest common epoch of both logs, and its end at the leader.
    Diverging {
        epoch: LeaderEpoch,
        end_offset: Offset,
    },
    OutOfRange {
        /// Where the follower begins its copy.
        log_start: Offset,
        high_watermark: Offset,
        /// The producers of the uploaded records before it. Empty without such records.
        producers: Bytes,
    },
    /// With an error code.
    Failed(i16),
}

fn put_frame(outbox: &mut Outbox, kind: u8, put_fields: impl FnOnce(&mut Outbox)) {
    let Ok(()) = outbox.frame(|outbox| {
        outbox.put_u8(kind);
        put_fields(outbox);
        Ok::<(), Infallible>(())
    });
}

fn flag(is_set: bool, flag: u8) -> u8 {
    if is_set { flag } else { 0 }
}

impl Open {
    pub fn write(&self, outbox: &mut Outbox) {
        put_frame(outbox, OPEN, |out| {
            out.put_i64(self.broker_epoch);
            out.put_u8(self.is_durable.into());
            out.put_i32(self.window);
            out.put_i32(self.heartbeat_ms);
            out.put_u8(self.fetcher);
            out.put_u8(self.reads_arrival.into());
        });
    }

    pub fn read(mut frame: &[u8]) -> Result<Self, InvalidMessage> {
        match frame.try_get_u8()? {
            OPEN => Ok(Self {
                broker_epoch: frame.try_get_i64()?,
                is_durable: frame.try_get_u8()? != 0,
                window: frame.try_get_i32()?,
                heartbeat_ms: frame.try_get_i32()?,
                fetcher: frame.try_get_u8().unwrap_or(0),
                reads_arrival: frame.try_get_u8().unwrap_or(0) != 0,
            }),
            kind => Err(InvalidMessage::Kind(kind)),
        }
    }
}

impl Position {
    fn write(&self, out: &mut Outbox) {
        out.put_i64(self.offset);
        out.put_i32(self.last_epoch);
        out.put_i64(self.log_start);
        out.put_i32(self.max_bytes);
        out.put_u8(
            flag(self.has_readers, HAS_READERS)
                | flag(self.is_joining, IS_JOINING)
                | flag(self.is_throttled, IS_THROTTLED),
        );
    }

    fn read(frame: &mut &[u8]) -> Result<Self, TryGetError> {
        let offset = frame.try_get_i64()?;
        let last_epoch = frame.try_get_i32()?;
        let log_start = frame.try_get_i64()?;
        let max_bytes = frame.try_get_i32()?;
        let flags = frame.try_get_u8()?;
        Ok(Self {
            offset,
            last_epoch,
            log_start,
            max_bytes,
            has_readers: flags & HAS_READERS != 0,
            is_joining: flags & IS_JOINING != 0,
            is_throttled: flags & IS_THROTTLED != 0,
        })
    }
}

impl ToLeader {
    pub fn write(&self, outbox: &mut Outbox) {
        match *self {
            Self::Start {
                number,
                topic_id,
                partition,
                leader_epoch,
                position,
            } => put_frame(outbox, START, |out| {
                out.put_u32(number);
                out.put_u128(topic_id.as_u128());
                out.put_i32(partition);
                out.put_i32(leader_epoch);
                position.write(out);
            }),
            Self::Confirm {
                number,
                position,
                done_bytes,
            } => put_frame(outbox, CONFIRM, |out| {
                out.put_u32(number);
                position.write(out);
                out.put_u64(done_bytes);
            }),
            Self::End { number } => put_frame(outbox, END, |out| out.put_u32(number)),
        }
    }

    pub fn read(mut frame: &[u8]) -> Result<Self, InvalidMessage> {
        let kind = frame.try_get_u8()?;
        let number = frame.try_get_u32()?;
        match kind {
            START => Ok(Self::Start {
                number,
                topic_id: Uuid::from_u128(frame.try_get_u128()?),
                partition: frame.try_get_i32()?,
                leader_epoch: frame.try_get_i32()?,
                position: Position::read(&mut frame)?,
            }),
            CONFIRM => Ok(Self::Confirm {
                number,
                position: Position::read(&mut frame)?,
                done_bytes: frame.try_get_u64()?,
            }),
            END => Ok(Self::End { number }),
            kind => Err(InvalidMessage::Kind(kind)),
        }
    }
}

impl ToFollower {
    /// Large records are not copied.
    pub fn write(&self, outbox: &mut Outbox) {
        let Self::Part(part) = self else {
            return put_frame(outbox, HEARTBEAT, |_| ());
        };
        let kind = match part.content {
            Content::Records { .. } => RECORDS,
            Content::Diverging { .. } => DIVERGING,
            Content::OutOfRange { .. } => OUT_OF_RANGE,
            Content::Failed(_) => FAILED,
        };
        put_frame(outbox, kind, |out| {
            out.put_u32(part.number);
            out.put_i64(part.offset);
            part.content.write(out);
        });
    }

    /// Records are a slice of the frame.
    pub fn read(mut frame: Bytes) -> Result<Self, InvalidMessage> {
        let kind = frame.try_get_u8()?;
        if kind == HEARTBEAT {
            return Ok(Self::Heartbeat);
        }
        Ok(Self::Part(Part {
            number: frame.try_get_u32()?,
            offset: frame.try_get_i64()?,
            content: Content::read(kind, frame)?,
        }))
    }
}

impl Content {
    /// Bytes of records.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Records { records, .. } => records.len(),
            _ => 0,
        }
    }

    fn write(&self, out: &mut Outbox) {
        match self {
            Self::Records {
                records,
                high_watermark,
                log_start,
                purged_to,
                arrival,
                is_exempt,
            } => {
                out.put_i64(*high_watermark);
                out.put_i64(*log_start);
                out.put_u8(
                    flag(*is_exempt, IS_EXEMPT)
                        | flag(purged_to.is_some(), HAS_PURGED_TO)
                        | flag(arrival.is_some(), HAS_ARRIVAL),
                );
                if let Some(offset) = purged_to {
                    out.put_i64(*offset);
                }
                if let Some(time) = arrival {
                    out.put_i64(*time);
                }
                out.expect(records);
                out.put_slice(records);
            }
            Self::Diverging { epoch, end_offset } => {
                out.put_i32(*epoch);
                out.put_i64(*end_offset);
            }
            Self::OutOfRange {
                log_start,
                high_watermark,
                producers,
            } => {
                out.put_i64(*log_start);
                out.put_i64(*high_watermark);
                out.put_slice(producers);
            }
            Self::Failed(code) => out.put_i16(*code),
        }
    }

    fn read(kind: u8, mut frame: Bytes) -> Result<Self, InvalidMessage> {
        match kind {
            RECORDS => {
                let high_watermark = frame.try_get_i64()?;
                let log_start = frame.try_get_i64()?;
                let flags = frame.try_get_u8()?;
                let purged_to = (flags & HAS_PURGED_TO != 0).then(|| frame.try_get_i64());
                let arrival = (flags & HAS_ARRIVAL != 0).then(|| frame.try_get_i64());
                Ok(Self::Records {
                    high_watermark,
                    log_start,
                    purged_to: purged_to.transpose()?,
                    arrival: arrival.transpose()?,
                    is_exempt: flags & IS_EXEMPT != 0,
                    records: frame,
                })
            }
            DIVERGING => Ok(Self::Diverging {
                epoch: frame.try_get_i32()?,
                end_offset: frame.try_get_i64()?,
            }),
            OUT_OF_RANGE => Ok(Self::OutOfRange {
                log_start: frame.try_get_i64()?,
                high_watermark: frame.try_get_i64()?,
                producers: frame,
            }),
            FAILED => Ok(Self::Failed(frame.try_get_i16()?)),
            kind => Err(InvalidMessage::Kind(kind)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;
    use crate::frame::LENGTH_PREFIX;

    /// The frame of a message, without its length.
    fn frame(write: impl FnOnce(&mut Outbox)) -> Bytes {
        let mut outbox = Outbox::default();
        write(&mut outbox);
        let mut slices = [IoSlice::new(&[]); 4];
        let filled = outbox.fill(&mut slices);
        let bytes = slices[..filled].iter().flat_map(|slice| slice.to_vec());
        bytes.skip(LENGTH_PREFIX).collect()
    }

    #[test]
    fn messages_of_followers_are_read_as_written_and_only_if_complete() {
        let open = Open {
            reads_arrival: true,
            fetcher: 0,
            broker_epoch: 7,
            is_durable: true,
            window: 1000,
            heartbeat_ms: 500,
        };
        assert_eq!(Open::read(&frame(|out| open.write(out))).unwrap(), open);
        for flags in 0..8 {
            let position = Position {
                offset: 1 << 40,
                last_epoch: -1,
                log_start: 3,
                max_bytes: -1,
                has_readers: flags & 1 != 0,
                is_joining: flags & 2 != 0,
                is_throttled: flags & 4 != 0,
            };
            let start = ToLeader::Start {
                number: 1,
                topic_id: Uuid::from_u128(9 << 70),
                partition: 2,
                leader_epoch: 4,
                position,
            };
            let confirm = ToLeader::Confirm {
                number: u32::MAX,
                position,
                done_bytes: 1 << 33,
            };
            for message in [start, confirm, ToLeader::End { number: 5 }] {
                let bytes = frame(|out| message.write(out));
                assert_eq!(ToLeader::read(&bytes).unwrap(), message);
                assert!((0..bytes.len()).all(|end| ToLeader::read(&bytes[..end]).is_err()));
                assert!(Open::read(&bytes).is_err() && ToFollower::read(bytes).is_err());
            }
        }
    }

    #[test]
    fn messages_of_leaders_are_read_as_written() {
        let records = |length, purged_to, is_exempt| Content::Records {
            records: vec![7; length].into(),
            high_watermark: 5,
            log_start: 2,
            purged_to,
            arrival: (length > 0).then_some(1 << 40),
            is_exempt,
        };
        let contents = [
            records(0, None, false),
            records(10, Some(0), false),
            records(100_000, None, true),
            Content::Diverging {
                epoch: 3,
                end_offset: 8,
            },
            Content::OutOfRange {
                log_start: 4,
                high_watermark: 6,
                producers: Bytes::new(),
            },
            Content::Failed(-1),
        ];
        let parts = contents.map(|content| {
            ToFollower::Part(Part {
                number: 9,
                offset: -1,
                content,
            })
        });
        for message in parts.into_iter().chain([ToFollower::Heartbeat]) {
            let bytes = frame(|out| message.write(out));
            assert_eq!(ToFollower::read(bytes).unwrap(), message);
        }
    }
}
