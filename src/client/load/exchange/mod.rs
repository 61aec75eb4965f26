//! The requests of a connection and the check of their responses: one implementation per API. The
//! engine knows only frames and times.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Instant;

use kafka_protocol::messages::ApiKey;

use super::answer;
use super::batch;
use super::error::{BenchError, Result};
use super::frame::{FetchFrame, ProduceFrame};
use klamm_base::ids::Offset;
use klamm_protocol::record::batch::{self as record_batch, BatchHeader};

/// The result of one response.
#[derive(Default)]
pub struct Worth {
    pub records: u64,
    /// Bytes of payload: values of sent records, or fetched batches.
    pub bytes: u64,
    /// Starting times of the operations that this response completes; each gives one latency.
    pub since: Vec<Instant>,
}

impl Worth {
    pub fn clear(&mut self) {
        self.records = 0;
        self.bytes = 0;
        self.since.clear();
    }
}

/// One side of the exchange on a connection.
pub trait Exchange {
    /// The initial frame of each slot.
    fn template(&self) -> &[u8];
    /// Whether another request may be sent when it is due.
    fn may_send(&self) -> bool {
        true
    }
    /// Whether the broker responds; without acks it does not.
    fn is_answered(&self) -> bool {
        true
    }
    /// Patches a frame that is about to be sent and was due at `intended`.
    fn prepare(&mut self, frame: &mut [u8], intended: Instant);
    /// Checks the response to the request that was due at `intended`. An error code ends the run.
    fn accept(&mut self, body: &[u8], intended: Instant, worth: &mut Worth) -> Result<()>;
    /// Whether everything that this side waits for has arrived.
    fn is_caught_up(&self) -> bool {
        true
    }
}

// A box that the unoptimized caller creates would use that crate's copies of the default methods.
macro_rules! boxed_here {
    ($($kind:ty),*) => {$(
        impl From<$kind> for Box<dyn Exchange> {
            #[inline(never)]
            fn from(exchange: $kind) -> Self {
                Box::new(exchange)
            }
        }
    )*};
}
boxed_here!(ApiVersionsExchange, ProduceExchange, FetchExchange);

pub struct ApiVersionsExchange {
    pub template: Vec<u8>,
}

impl Exchange for ApiVersionsExchange {
    fn template(&self) -> &[u8] {
        &self.template
    }

    fn prepare(&mut self, _frame: &mut [u8], _intended: Instant) {}

    fn accept(&mut self, body: &[u8], intended: Instant, worth: &mut Worth) -> Result<()> {
        worth.since.push(intended);
        answer::api_versions(body)
    }
}

/// Batches on their way from a producer to the consumer of the same partition, oldest first.
/// Offsets of a new topic start at zero and only one connection writes to the partition, so an
/// offset identifies a batch.
#[derive(Default)]
pub struct Journey {
    under_way: VecDeque<Instant>,
    /// Offset of the first record on its way.
    next_offset: Offset,
}

pub type SharedJourney = Rc<RefCell<Journey>>;

/// Sends the same batch to each of its partitions in turn.
pub struct ProduceExchange {
    pub frame: ProduceFrame,
    pub partitions: Vec<i32>,
    pub acks: i16,
    pub records: u32,
    pub record_size: usize,
    /// Next sequence of each partition, for an idempotent producer.
    pub sequences: Option<Vec<i32>>,
    /// One for each partition with a waiting consumer.
    pub journeys: Vec<SharedJourney>,
    /// Sends only after everything sent before was consumed.
    pub lockstep: bool,
    pub turn: usize,
}

impl Exchange for ProduceExchange {
    fn template(&self) -> &[u8] {
        &self.frame.bytes
    }

    fn may_send(&self) -> bool {
        !self.lockstep
            || self
                .journeys
                .iter()
                .all(|journey| journey.borrow().under_way.is_empty())
    }

    fn is_answered(&self) -> bool {
        self.acks != 0
    }

    fn prepare(&mut self, frame: &mut [u8], intended: Instant) {
        let turn = self.turn;
        self.turn = (turn + 1) % self.partitions.len();
        self.frame.set_partition(frame, self.partitions[turn]);
        if let Some(sequences) = &mut self.sequences {
            batch::set_sequence(self.frame.batch_mut(frame), sequences[turn]);
            // A sequence wraps from 2³¹−1 to 0; the batch at the wrap does not matter for a load.
            sequences[turn] =
                record_batch::increment_sequence(sequences[turn], self.records as i32);
        }
        if let Some(journey) = self.journeys.get(turn) {
            journey.borrow_mut().under_way.push_back(intended);
        }
    }

    fn accept(&mut self, body: &[u8], intended: Instant, worth: &mut Worth) -> Result<()> {
        if self.is_answered() {
            answer::produced(body)?;
        }
        worth.records = u64::from(self.records);
        worth.bytes = u64::from(self.records) * self.record_size as u64;
        worth.since.push(intended);
        Ok(())
    }
}

/// What a consumer does at the end of the log.
pub enum AtEnd {
    /// Starts again at the beginning, as long as the run lasts.
    Rewind,
    /// Waits for new records of `journey`, which come in batches of `records`.
    Wait {
        journey: SharedJourney,
        records: u32,
    },
}

/// Reads one partition from its start.
pub struct FetchExchange {
    pub frame: FetchFrame,
    pub offset: Offset,
    pub at_end: AtEnd,
    pub check_crc: bool,
}

impl FetchExchange {
    /// Counts the bytes of the whole batches in a response. A partial batch at the end is fetched
    /// again.
    fn walk(&mut self, mut records: &[u8], worth: &mut Worth) -> Result<()> {
        let malformed = |what: String| BenchError::Malformed {
            api: ApiKey::Fetch,
            what,
        };
        while let Some(header) = BatchHeader::parse(records) {
            let size = header.size();
            if size > records.len() {
                break;
            }
            let (batch, rest) = records.split_at(size);
            if header.next_offset() <= self.offset {
                return Err(malformed(format!(
                    "a batch up to {} instead of {}",
                    header.last_offset(),
                    self.offset
                )));
            }
            if self.check_crc && record_batch::checksum(batch) != header.crc {
                return Err(malformed(format!(
                    "the batch at {} does not match its CRC",
                    header.base_offset
                )));
            }
            self.offset = header.next_offset();
            worth.records += header.record_count.max(0) as u64;
            worth.bytes += size as u64;
            records = rest;
        }
        Ok(())
    }
}

impl Exchange for FetchExchange {
    fn template(&self) -> &[u8] {
        &self.frame.bytes
    }

    fn prepare(&mut self, frame: &mut [u8], _intended: Instant) {
        self.frame.set_offset(frame, self.offset);
    }

    fn accept(&mut self, body: &[u8], intended: Instant, worth: &mut Worth) -> Result<()> {
        let fetched = answer::fetched(body)?;
        let (from, records) = (self.offset, fetched.records);
        self.walk(records, worth)?;
        match &self.at_end {
            AtEnd::Rewind => {
                worth.since.push(intended);
                if worth.records == 0 && from < fetched.high_watermark {
                    let what = format!(
                        "no complete batch in {} bytes at offset {from}",
                        records.len()
                    );
                    return Err(BenchError::Malformed {
                        api: ApiKey::Fetch,
                        what,
                    });
                }
                if self.offset >= fetched.high_watermark {
                    self.offset = fetched.log_start;
                }
            }
            AtEnd::Wait { journey, records } => {
                let mut journey = journey.borrow_mut();
                while journey.next_offset < self.offset {
                    let sent = journey.under_way.pop_front();
                    worth.since.push(sent.ok_or_else(|| BenchError::Malformed {
                        api: ApiKey::Fetch,
                        what: format!("a batch at {} that was never sent", journey.next_offset),
                    })?);
                    journey.next_offset += Offset::from(*records);
                }
            }
        }
        Ok(())
    }

    fn is_caught_up(&self) -> bool {
        match &self.at_end {
            AtEnd::Rewind => true,
            AtEnd::Wait { journey, .. } => journey.borrow().under_way.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests;
