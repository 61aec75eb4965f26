//! The records of one request. They share one buffer, so that a record needs no allocation. Pure.

use std::ops::Range;
use std::sync::Arc;

use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::record::builder::BatchBuilder;
use klamm_web::Error;

/// Most bytes that the lengths, the timestamp and the offset of a record take in a batch.
const RECORD_OVERHEAD: usize = 36;
/// Most bytes that the two lengths of a header take.
const HEADER_OVERHEAD: usize = 10;

/// A part of [`Records::bytes`]; `None` is null.
pub type Span = Option<Range<usize>>;

#[derive(Default)]
pub struct Records {
    pub bytes: Vec<u8>,
    /// Names and values.
    pub headers: Vec<(Range<usize>, Span)>,
    pub all: Vec<Record>,
}

pub struct Record {
    pub partition: Option<i32>,
    pub timestamp: TimestampMs,
    pub key: Span,
    pub value: Span,
    /// A part of [`Records::headers`].
    pub headers: Range<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    pub partition: i32,
    pub offset: Offset,
    pub timestamp: TimestampMs,
}

/// The records of a failed batch share their error.
pub type Outcome = Result<Written, Arc<Error>>;

impl Records {
    pub fn get(&self, span: &Span) -> Option<&[u8]> {
        span.clone().map(|span| &self.bytes[span])
    }

    /// An upper bound of what a record adds to a batch.
    pub fn size_at_most(&self, record: &Record) -> usize {
        let length = |span: &Span| span.as_ref().map_or(0, Range::len);
        let headers = self.headers[record.headers.clone()].iter();
        let headers = headers.map(|(name, value)| HEADER_OVERHEAD + name.len() + length(value));
        RECORD_OVERHEAD + length(&record.key) + length(&record.value) + headers.sum::<usize>()
    }

    pub fn copy(&self, record: &Record, batch: &mut BatchBuilder) {
        let headers = self.headers[record.headers.clone()].iter();
        let headers = headers.map(|(name, value)| (&self.bytes[name.clone()], self.get(value)));
        let (key, value) = (self.get(&record.key), self.get(&record.value));
        batch.push(record.timestamp, key, value, headers);
    }
}
