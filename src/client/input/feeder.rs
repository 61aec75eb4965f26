//! Reads inputs and passes their records to a producer. It blocks, so it needs a thread of its own.

use std::io::{self, BufRead, BufReader, Read};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use encoding_rs::UTF_8;

use super::encoder::Encoder;
use super::encoding::{decoded, encoding_of};
use super::lookup::Lookup;
use super::object::Object;
use super::order::Order;
use super::pieces::{Limit, Piece, Pieces};
use super::template::{InputForm, Template};
use crate::producer::Producer;
use crate::producer::accumulator::NewRecord;
use crate::registry::Part;
use klamm_base::ids::TimestampMs;
use klamm_base::time::Clock;

/// Bytes read at once.
const BUFFER: usize = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub enum InputError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("line {line}: {why}")]
    Invalid { line: u64, why: String },
}

pub struct Feeder {
    producer: Producer,
    template: Template,
    encoder: Encoder,
    lookup: Option<Lookup>,
    pace: Pace,
    limit: Limit,
    /// Given once, when the first key is hashed.
    pub warning_about_keys: Option<String>,
    /// Whether the value of the first record looks like a JSON object. Another thread reads it.
    pub first_value_is_json: Arc<OnceLock<bool>>,
}

impl Feeder {
    /// `lookup` finds the schemas that JSON objects name. `rate` is the maximum number of records per
    /// second.
    pub fn new(
        producer: Producer,
        template: Template,
        encoder: Encoder,
        lookup: Option<Lookup>,
        rate: Option<f64>,
        limit: Limit,
    ) -> Self {
        Self {
            producer,
            template,
            encoder,
            lookup,
            pace: Pace::new(rate),
            limit,
            warning_about_keys: None,
            first_value_is_json: Arc::default(),
        }
    }

    /// Reads one input. Returns `false` as soon as the producer accepts no more records.
    ///
    /// `warn` gets the end of a sentence about the input.
    /// `progress` gets the size of each piece of the input.
    // Not generic, or it would be compiled in the unoptimized caller.
    pub fn feed(
        &mut self,
        input: &mut dyn Read,
        warn: &dyn Fn(&str),
        progress: &dyn Fn(u64),
    ) -> Result<bool, InputError> {
        let mut input = BufReader::with_capacity(BUFFER, input);
        if self.template.is_text() || self.encoder.encodes(Part::Value) {
            return self.feed_pieces(decoded(input, BUFFER)?, warn, progress);
        }
        let start = input.fill_buf()?;
        if let (InputForm::Lines, Some((encoding, mark))) = (self.template.form, encoding_of(start))
            && (mark > 0 || !self.template.has_zero_separator())
        {
            let saved_as = if encoding == UTF_8 {
                "UTF-8 with a byte-order mark"
            } else {
                encoding.name()
            };
            warn(&format!(
                "is saved as {saved_as}, and its bytes go into the records as they are; save it as plain UTF-8 to change that"
            ));
        }
        self.feed_pieces(input, warn, progress)
    }

    fn feed_pieces(
        &mut self,
        input: impl BufRead,
        warn: &dyn Fn(&str),
        progress: &dyn Fn(u64),
    ) -> Result<bool, InputError> {
        let clock = Clock::system();
        let partitions = self.producer.topic().partitions.len() as i32;
        let mut pieces = Pieces::new(input, self.template.form);
        pieces.delimiter.clone_from(&self.template.delimiter);
        let mut order = Order::default();
        while let Some(Piece { line, bytes }) = pieces.next(&mut self.limit)? {
            let invalid = |why| InputError::Invalid { line, why };
            progress(bytes.len() as u64);
            let (partition, record) = if self.template.form == InputForm::Json {
                let mut object = Object::parse(&bytes, pieces.in_array).map_err(invalid)?;
                if pieces.in_array && order.first_descends_at(&object) {
                    warn(
                        "has newer records before older ones, and they are written in this order; to keep the order of the topic, list the oldest first",
                    );
                }
                self.template.complete(&mut object, clock.wall_ms());
                self.encode_object(&mut object, warn).map_err(invalid)?;
                (object.partition, object.record)
            } else {
                let record = self.record(Bytes::from(bytes), clock.wall_ms());
                let Some(record) = record.map_err(invalid)? else {
                    continue;
                };
                (self.template.partition, record)
            };
            if let Some(partition) = partition.filter(|it| !(0..partitions).contains(it)) {
                return Err(invalid(format!(
                    "the topic has no partition {partition}; its partitions are 0 to {}",
                    partitions - 1
                )));
            }
            let is_hashed = partition.is_none() && record.key.is_some();
            if let Some(warning) = self.warning_about_keys.take_if(|_| is_hashed) {
                warn(&format!("has keys, but {warning}"));
            }
            self.first_value_is_json.get_or_init(|| {
                let value = record.value.as_deref().unwrap_or_default();
                value.trim_ascii_start().starts_with(b"{")
            });
            self.pace.wait();
            if !self.producer.send_blocking(partition, record) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn encode_object(
        &mut self,
        object: &mut Object<'_>,
        warn: &dyn Fn(&str),
    ) -> Result<(), String> {
        for part in Part::BOTH {
            let named = match &mut self.lookup {
                Some(lookup) if self.encoder.follows_input(part) => {
                    lookup.schema_of(object, part, warn)?
                }
                _ => None,
            };
            self.encoder.encode_part(object, part, named)?;
        }
        Ok(())
    }

    /// The record of a line or of a whole input. `None` for a line to skip.
    fn record(&mut self, piece: Bytes, now: TimestampMs) -> Result<Option<NewRecord>, String> {
        let (template, encoder) = (&self.template, &mut self.encoder);
        let is_blank = encoder.encodes(Part::Value)
            && template.form == InputForm::Lines
            && piece.trim_ascii().is_empty();
        let mut made = template.record(piece, now)?;
        // An empty line is not JSON, but it can be the marker for null.
        made.take_if(|record| is_blank && record.value.is_some());
        if let Some(record) = &mut made {
            encoder.encode_text(record)?;
        }
        Ok(made)
    }
}

/// Limits the records per second, evenly spaced.
struct Pace {
    interval: Option<Duration>,
    next: Instant,
}

impl Pace {
    fn new(rate: Option<f64>) -> Self {
        Self {
            interval: rate.map(|rate| Duration::from_secs_f64(1.0 / rate)),
            next: Instant::now(),
        }
    }

    fn wait(&mut self) {
        let Some(interval) = self.interval else {
            return;
        };
        thread::sleep(self.next.saturating_duration_since(Instant::now()));
        self.next += interval;
    }
}
