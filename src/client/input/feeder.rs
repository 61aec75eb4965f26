//! Reads inputs and passes their records to a producer. It blocks, so it needs a thread of its own.

use std::io::{self, BufRead, BufReader, Read};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use encoding_rs::UTF_8;

use super::encoder::Encoder;
use super::encoding::{decoded, encoding_of};
use super::pieces::{Piece, Pieces};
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
    pace: Pace,
}

impl Feeder {
    /// `rate` is the maximum number of records per second.
    pub fn new(
        producer: Producer,
        template: Template,
        encoder: Encoder,
        rate: Option<f64>,
    ) -> Self {
        Self {
            producer,
            template,
            encoder,
            pace: Pace::new(rate),
        }
    }

    /// Reads one input. Returns `false` as soon as the producer accepts no more records.
    ///
    /// `unconverted` gets the name of an encoding whose bytes go into the records unchanged.
    /// `progress` gets the size of each piece of the input.
    // Not generic, or it would be compiled in the unoptimized caller.
    pub fn feed(
        &mut self,
        input: &mut dyn Read,
        unconverted: &dyn Fn(&str),
        progress: &dyn Fn(u64),
    ) -> Result<bool, InputError> {
        let mut input = BufReader::with_capacity(BUFFER, input);
        if self.template.is_text() || self.encoder.encodes(Part::Value) {
            return self.feed_pieces(decoded(input, BUFFER)?, progress);
        }
        let start = input.fill_buf()?;
        if let (InputForm::Lines, Some((encoding, mark))) = (self.template.form, encoding_of(start))
            && (mark > 0 || !self.template.has_zero_separator())
        {
            unconverted(match encoding == UTF_8 {
                true => "UTF-8 with a byte-order mark",
                false => encoding.name(),
            });
        }
        self.feed_pieces(input, progress)
    }

    fn feed_pieces(
        &mut self,
        input: impl BufRead,
        progress: &dyn Fn(u64),
    ) -> Result<bool, InputError> {
        let clock = Clock::system();
        let partitions = self.producer.topic().partitions.len() as i32;
        let mut pieces = Pieces::new(input, self.template.form);
        pieces.delimiter.clone_from(&self.template.delimiter);
        while let Some(Piece { line, bytes }) = pieces.next()? {
            let invalid = |why| InputError::Invalid { line, why };
            progress(bytes.len() as u64);
            let record = self.record(Bytes::from(bytes), clock.wall_ms());
            let Some((partition, record)) = record.map_err(invalid)? else {
                continue;
            };
            if let Some(partition) = partition.filter(|it| !(0..partitions).contains(it)) {
                return Err(invalid(format!(
                    "the topic has no partition {partition}; its partitions are 0 to {}",
                    partitions - 1
                )));
            }
            self.pace.wait();
            if !self.producer.send_blocking(partition, record) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The record of a piece, and its partition if that is fixed. `None` for a line to skip.
    fn record(
        &mut self,
        piece: Bytes,
        now: TimestampMs,
    ) -> Result<Option<(Option<i32>, NewRecord)>, String> {
        let (template, encoder) = (&self.template, &mut self.encoder);
        if template.form == InputForm::Json {
            let mut made = template.record(piece.clone(), now)?;
            if let Some((_, record)) = &mut made {
                encoder.encode_object(record, &piece, template.key.is_none())?;
            }
            return Ok(made);
        }
        let is_blank = encoder.encodes(Part::Value)
            && template.form == InputForm::Lines
            && piece.trim_ascii().is_empty();
        let mut made = template.record(piece, now)?;
        // An empty line is not JSON, but it can be the marker for null.
        made.take_if(|(_, record)| is_blank && record.value.is_some());
        if let Some((_, record)) = &mut made {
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
