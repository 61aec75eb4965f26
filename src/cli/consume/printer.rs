//! Writes records to standard output as text or JSON, and counts them.

use std::fs::File;
use std::io::{self, IsTerminal, StdoutLock, Write};
use std::os::fd::AsFd;

use crate::error::{CliError, Result};
use klamm_base::visible;
use klamm_client::records::format::{RecordFormat, Style};
use klamm_client::records::json::OutputRecord;
use klamm_protocol::record::owned::Record;

/// The output format.
pub enum Form {
    Text(RecordFormat),
    Json,
}

/// Writes at most `limit` records.
pub struct Printer {
    form: Form,
    style: Style,
    out: StdoutLock<'static>,
    line: Vec<u8>,
    written: u64,
    limit: Option<u64>,
}

impl Printer {
    pub fn new(form: Form, null_marker: String, limit: Option<u64>) -> Self {
        let out = io::stdout();
        let style = Style {
            null_marker,
            escape: out.is_terminal(),
        };
        Self {
            form,
            style,
            out: out.lock(),
            line: Vec::new(),
            written: 0,
            limit,
        }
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

    /// Writes a record; `false` if the limit was reached.
    pub fn write(&mut self, topic: &str, partition: i32, record: &Record) -> Result<bool> {
        let is_added = self.add(topic, partition, record)?;
        // Output is buffered while many records arrive and written at once when there are few; see
        // `flush`.
        if self.line.len() >= WRITE_AT {
            self.flush()?
        }
        Ok(is_added)
    }

    /// Adds a record to the buffered output; `false` if the limit was reached.
    pub fn add(&mut self, topic: &str, partition: i32, record: &Record) -> Result<bool> {
        if self.is_full() {
            return Ok(false);
        }
        self.written += 1;
        match &self.form {
            Form::Text(format) => {
                format.write(&mut self.line, &self.style, topic, partition, record)
            }
            Form::Json => {
                let record = OutputRecord::new(topic, partition, record);
                let written = match self.style.escape {
                    true => serde_json::to_string(&record)
                        .map(|json| self.line.extend(visible::json(&json).bytes())),
                    false => serde_json::to_writer(&mut self.line, &record),
                };
                written.map_err(|error| CliError::Output(error.into()))?;
                self.line.push(b'\n');
            }
        }
        Ok(true)
    }

    /// Writes all buffered output on another thread, so that the caller can work while the reader is
    /// slow.
    pub async fn flush_in_background(&mut self) -> Result {
        let out = self
            .out
            .as_fd()
            .try_clone_to_owned()
            .map_err(CliError::Output)?;
        let bytes = std::mem::take(&mut self.line);
        let writing = tokio::task::spawn_blocking(move || File::from(out).write_all(&bytes));
        writing
            .await
            .expect("writing does not panic")
            .map_err(CliError::Output)
    }

    /// Writes all buffered output.
    pub fn flush(&mut self) -> Result {
        let written = self
            .out
            .write_all(&self.line)
            .and_then(|()| self.out.flush());
        self.line.clear();
        written.map_err(CliError::Output)
    }
}

/// Size of the output buffer.
const WRITE_AT: usize = 64 << 10;
