//! Finds the wanted records in the batches of one fetch, forward or backward. Pure.
//!
//! A search looks at the bytes of a whole batch first. If the text is not in them, only records that
//! are decoded are examined.

use std::collections::VecDeque;
use std::ops::{Bound, Range, RangeBounds};

use bytes::Bytes;

use super::decoder::Decoder;
use super::page::{Found, Lane, Order, Place};
use super::transactions::{State, Transactions};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_client::search::Scratch;
use klamm_client::search::{Filter, Shown};
use klamm_protocol::record::batches::{Batch, batches};
use klamm_protocol::record::compression::{Codec, decompress};
use klamm_protocol::record::records::{RecordRef, records};
use klamm_schema::framing::Part;

/// Largest batch after decompression. One scan also ends after about this many bytes.
const DECOMPRESSED_MAX: usize = 64 << 20;
/// Most records of one batch in one scan. A small compressed batch can have millions.
const RECORDS_MAX: usize = if cfg!(test) { 3 } else { 1 << 17 };
/// One scan ends when its messages have more bytes.
const FOUND_BYTES_MAX: usize = if cfg!(test) { 400 } else { 1 << 20 };

/// The response to a fetch. It is empty only if the partition has no record from `from` on.
pub struct Chunk {
    pub from: Offset,
    pub batches: Bytes,
    pub transactions: Transactions,
}

pub struct Scanner {
    pub order: Order,
    pub times: (Bound<TimestampMs>, Bound<TimestampMs>),
    pub shows_aborted: bool,
    pub filter: Option<Filter>,
    pub decoder: Decoder,
    pub buffers: Buffers,
}

#[derive(Default)]
pub struct Buffers {
    body: Vec<u8>,
    scratch: Scratch,
    key: Vec<u8>,
    value: Vec<u8>,
}

pub struct Scan {
    pub lane: Lane,
    pub found: Vec<Found>,
    /// After decompression.
    pub bytes: usize,
    /// Whether a batch of an aborted transaction was left out.
    pub hides_aborted: bool,
    found_bytes: usize,
    /// The scan ends with this many messages, or at this place.
    room: usize,
    bar: Option<Place>,
}

impl Scanner {
    /// The error describes a damaged batch.
    pub fn scan(
        &mut self,
        lane: &Lane,
        chunk: &Chunk,
        room: usize,
        bar: Option<Place>,
    ) -> Result<Scan, String> {
        let mut scan = Scan {
            lane: lane.clone(),
            found: Vec::new(),
            bytes: 0,
            hides_aborted: false,
            found_bytes: 0,
            room,
            bar,
        };
        let (mut needed, covered) = needed_batches(chunk, &lane.unread)?;
        let offsets = covered.end - covered.start;
        if self.order == Order::Newest && covered.end < lane.unread.end {
            scan.lane.window = offsets
                .min(lane.unread.end - covered.end)
                .clamp(1, (lane.window - 1).max(1));
            return Ok(scan);
        }
        scan.lane
            .adapt(offsets, needed.iter().map(|it| it.0.bytes().len()).sum());
        if self.order == Order::Newest {
            needed.reverse();
        }
        let mut body = std::mem::take(&mut self.buffers.body);
        let mut stop = None;
        for (batch, state) in needed.iter().filter(|it| !it.0.header.is_control()) {
            if *state == Some(State::Aborted) && !self.shows_aborted {
                scan.hides_aborted = true;
                continue;
            }
            let damaged = |why| {
                format!(
                    "the batch at offset {} is unreadable: {why}",
                    batch.header.base_offset
                )
            };
            stop = self
                .scan_batch(batch, *state, &mut body, &mut scan)
                .map_err(damaged)?;
            if stop.is_some() {
                break;
            }
        }
        self.buffers.body = body;
        scan.lane.unread = match (stop, self.order) {
            (Some(offset), order) => order.rest(&lane.unread, offset),
            (None, Order::Newest) => lane.unread.start..covered.start,
            (None, Order::Oldest) => covered.end..lane.unread.end,
        };
        Ok(scan)
    }

    /// Returns the first offset that was not examined, if the scan ends in this batch.
    fn scan_batch(
        &mut self,
        batch: &Batch<'_>,
        state: Option<State>,
        buffer: &mut Vec<u8>,
        scan: &mut Scan,
    ) -> Result<Option<Offset>, String> {
        let is_used_up = scan.bytes > DECOMPRESSED_MAX;
        let body = body_of(batch, buffer)?;
        let (all, beyond) = next_records(batch, body, &scan.lane.unread, self.order)?;
        scan.bytes += body.len();
        let filter = self.filter.as_ref();
        let has_text = filter.is_none_or(|it| it.may_be_in(body, &mut self.buffers.scratch));
        for record in &all {
            if is_used_up || scan.found.len() == scan.room || scan.found_bytes > FOUND_BYTES_MAX {
                return Ok(Some(record.offset));
            }
            scan.lane.rank = scan.lane.rank.max(self.order.turned(record.timestamp));
            if scan
                .bar
                .is_some_and(|bar| scan.lane.place(self.order) >= bar)
            {
                return Ok(Some(record.offset));
            }
            if self.is_wanted(record, has_text) {
                let json = self
                    .decoder
                    .render(scan.lane.partition, &batch.header, state, record);
                scan.found_bytes += json.len();
                scan.found.push(Found {
                    rank: scan.lane.rank,
                    offset: record.offset,
                    json,
                });
            }
        }
        Ok(beyond)
    }

    fn is_wanted(&mut self, record: &RecordRef<'_>, has_text: bool) -> bool {
        if !self.times.contains(&record.timestamp) {
            return false;
        }
        let Some(filter) = &self.filter else {
            return true;
        };
        let (
            Buffers {
                scratch,
                key,
                value,
                ..
            },
            [at_key, at_value],
        ) = (&mut self.buffers, filter.looks_at());
        let has_key = at_key && self.decoder.decode(record, Part::Key, key);
        let has_value = at_value && self.decoder.decode(record, Part::Value, value);
        (has_text || has_key || has_value) && {
            let shown = Shown {
                raw_key: record.key,
                key: if has_key { Some(key) } else { record.key },
                value: if has_value { Some(value) } else { record.value },
                has_schema: has_value,
                headers: record.headers.iter(),
            };
            filter.matches(&shown, scratch)
        }
    }
}

/// A batch, and the state of its transaction.
type Needed<'a> = (Batch<'a>, Option<State>);

/// The batches that begin before the end of `unread`, and the offsets about which the chunk tells
/// everything.
fn needed_batches<'a>(
    chunk: &'a Chunk,
    unread: &Range<Offset>,
) -> Result<(Vec<Needed<'a>>, Range<Offset>), String> {
    // Later batches matter only for their markers, so damage among them is ignored.
    let mut all: Vec<Batch<'a>> = Vec::new();
    for batch in batches(&chunk.batches) {
        let is_beyond = |last: &Batch<'_>| last.header.base_offset >= unread.end;
        match batch {
            Ok(batch) => all.push(batch),
            Err(_) if all.last().is_some_and(is_beyond) => break,
            Err(why) => return Err(format!("after offset {}: {why}", chunk.from)),
        }
    }
    let (mut needed, states) = (Vec::new(), chunk.transactions.states(&all));
    let mut covered = chunk.from..unread.end;
    for (batch, state) in all.into_iter().zip(states) {
        covered.start = covered
            .start
            .min(batch.header.base_offset)
            .max(unread.start);
        covered.end = batch.header.next_offset().min(unread.end);
        if batch.header.base_offset >= unread.end {
            break;
        }
        needed.push((batch, state));
    }
    match covered.end > chunk.from {
        true => Ok((needed, covered)),
        false => Err(format!(
            "a fetch at offset {} returned only earlier records",
            chunk.from
        )),
    }
}

/// The unread records of a batch in the order of reading, and the next offset if some are left out.
fn next_records<'a>(
    batch: &Batch<'_>,
    body: &'a [u8],
    unread: &Range<Offset>,
    order: Order,
) -> Result<(Vec<RecordRef<'a>>, Option<Offset>), String> {
    let count = (batch.header.record_count.max(0) as usize).min(RECORDS_MAX);
    let (mut all, mut beyond) = (VecDeque::with_capacity(count), None);
    for record in records(&batch.header, body) {
        let record = record.map_err(|why| why.to_string())?;
        if !unread.contains(&record.offset) {
            continue;
        }
        match (order, all.len() == RECORDS_MAX) {
            (Order::Oldest, true) => return Ok((all.into(), Some(record.offset))),
            (Order::Oldest, false) => all.push_back(record),
            (Order::Newest, is_full) => {
                beyond = all.pop_back_if(|_| is_full).map(|it| it.offset);
                all.push_front(record);
            }
        }
    }
    Ok((all.into(), beyond))
}

fn body_of<'a>(batch: &Batch<'a>, buffer: &'a mut Vec<u8>) -> Result<&'a [u8], String> {
    batch.verify_checksum().map_err(|why| why.to_string())?;
    match Codec::from_id(batch.header.compression_id()).ok_or("its compression is unknown")? {
        Codec::None => Ok(batch.body()),
        codec => {
            decompress(codec, batch.body(), buffer, DECOMPRESSED_MAX)
                .map_err(|why| why.to_string())?;
            Ok(buffer)
        }
    }
}
