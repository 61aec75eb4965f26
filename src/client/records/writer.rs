//! Writes records as text or JSON, and counts them.

use std::io::{self, Write};

use super::decoder::{Decoder, Outcome, names_schema};
use super::format::{RecordFormat, Style};
use super::json::OutputRecord;
use crate::share::Jobs;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::visible;
use klamm_protocol::record::owned::Record;

/// Size of the output buffer.
const WRITE_AT: usize = 64 << 10;

/// The output format.
pub enum Form {
    Text(RecordFormat),
    Json,
}

/// Writes at most `limit` records.
pub struct RecordWriter {
    form: Form,
    style: Style,
    buffer: Vec<u8>,
    written: u64,
    limit: Option<u64>,
    /// Without it, keys and values are written as they are.
    pub decoder: Option<Decoder>,
    /// Called before the first record that seems to have a schema.
    pub on_schema: Option<fn()>,
    /// Whether the caller wants [`Self::take_ends`].
    pub notes_ends: bool,
    ends: Vec<RecordEnd>,
}

/// Where a record ends in the output.
#[derive(Clone, Copy, Debug)]
pub struct RecordEnd {
    /// Counted from the first byte of the call that has written the record.
    pub bytes: u64,
    pub offset: Offset,
}

impl RecordWriter {
    pub fn new(form: Form, style: Style, limit: Option<u64>) -> Self {
        Self {
            form,
            style,
            buffer: Vec::new(),
            written: 0,
            limit,
            decoder: None,
            on_schema: None,
            notes_ends: false,
            ends: Vec::new(),
        }
    }

    /// The ends of the records of the last call that has written any.
    pub fn take_ends(&mut self) -> Vec<RecordEnd> {
        std::mem::take(&mut self.ends)
    }

    pub fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    /// How many more records it writes.
    pub fn room(&self) -> u64 {
        self.limit.map_or(u64::MAX, |limit| limit - self.written)
    }

    pub fn is_full(&self) -> bool {
        self.room() == 0
    }

    /// Writes records and flushes `out`. Returns the offset of the first record beyond the limit.
    pub fn write(
        &mut self,
        partition: &TopicPartition,
        records: Vec<Record>,
        out: &mut dyn Write,
    ) -> io::Result<Option<Offset>> {
        let mut unwritten = None;
        for record in records {
            if !self.add(partition, &record)? {
                unwritten = Some(record.offset);
                break;
            }
            self.flush_from(WRITE_AT, out)?;
        }
        self.flush_from(0, out)?;
        Ok(unwritten)
    }

    /// Writes the latest records, oldest first, and flushes `out`.
    pub fn write_latest(
        &mut self,
        latest: Vec<(TopicPartition, Record)>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        for (partition, record) in latest {
            self.add(&partition, &record)?;
            self.flush_from(WRITE_AT, out)?;
        }
        self.flush_from(0, out)
    }

    /// Returns the output for the records of a share group.
    pub fn output_of(&mut self, jobs: &[Jobs]) -> io::Result<Vec<u8>> {
        for of_partition in jobs {
            for record in &of_partition.records {
                self.add(&of_partition.partition, record)?;
            }
        }
        Ok(std::mem::take(&mut self.buffer))
    }

    /// Adds a record to the buffer; `false` if the limit was reached.
    fn add(&mut self, from: &TopicPartition, record: &Record) -> io::Result<bool> {
        if self.is_full() {
            return Ok(false);
        }
        self.written += 1;
        let start = self.buffer.len();
        if let Some(on_schema) = self.on_schema.take_if(|_| names_schema(record)) {
            on_schema();
        }
        match &mut self.decoder {
            None => self.append(from, record, &Default::default(), [None; 2])?,
            Some(decoder) => {
                let decoded = decoder.decode(&from.topic, record);
                decoder.report(from, record.offset, &decoded.outcomes);
                let originals = match self.form {
                    Form::Json => decoder.originals(&from.topic, record, &decoded),
                    Form::Text(_) => [None; 2],
                };
                self.append(from, &decoded.record, &decoded.outcomes, originals)?;
            }
        }
        if self.notes_ends {
            let before = self.ends.last().map_or(0, |it| it.bytes);
            self.ends.push(RecordEnd {
                bytes: before + (self.buffer.len() - start) as u64,
                offset: record.offset,
            });
        }
        Ok(true)
    }

    fn append(
        &mut self,
        from: &TopicPartition,
        record: &Record,
        outcomes: &[Outcome; 2],
        originals: [Option<&[u8]>; 2],
    ) -> io::Result<()> {
        let (topic, partition) = (&*from.topic, from.partition);
        match &self.form {
            Form::Text(format) => {
                format.write(&mut self.buffer, &self.style, topic, partition, record)
            }
            Form::Json => {
                let mut record = OutputRecord::new(topic, partition, record, outcomes, originals);
                record.schema_context = self.decoder.as_ref().and_then(Decoder::context);
                if self.style.escape {
                    let json = serde_json::to_string(&record)?;
                    self.buffer.extend(visible::json(&json).bytes());
                } else {
                    serde_json::to_writer(&mut self.buffer, &record)?;
                }
                self.buffer.push(b'\n');
            }
        }
        Ok(())
    }

    /// Writes the buffer if it has at least `size` bytes.
    fn flush_from(&mut self, size: usize, out: &mut dyn Write) -> io::Result<()> {
        if self.buffer.len() < size {
            return Ok(());
        }
        let written = out.write_all(&self.buffer).and_then(|()| out.flush());
        self.buffer.clear();
        written
    }
}
