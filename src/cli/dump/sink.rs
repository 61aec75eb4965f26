//! Writes a dump as lines for people, or as one JSON object per line.

use std::io::{self, StdoutLock, Write};

use serde::Serialize;

use crate::error::{CliError, Result};
use crate::output::Format;
use klamm_base::visible;

/// The destination of a dump.
pub struct Sink {
    format: Format,
    out: io::BufWriter<StdoutLock<'static>>,
}

impl Sink {
    pub fn new(format: Format) -> Self {
        Self {
            format,
            out: io::BufWriter::with_capacity(64 << 10, io::stdout().lock()),
        }
    }

    pub fn is_json(&self) -> bool {
        self.format.is_json()
    }

    /// Writes one entry in the selected format.
    pub fn put(&mut self, json: &impl Serialize, text: impl FnOnce() -> String) -> Result {
        if !self.is_json() {
            return self.text(&text());
        }
        let json = serde_json::to_string(json).map_err(|error| CliError::Output(error.into()))?;
        self.text(&visible::json(&json))
    }

    /// Writes a line only if the format is text.
    pub fn heading(&mut self, text: impl FnOnce() -> String) -> Result {
        if self.is_json() {
            Ok(())
        } else {
            self.text(&text())
        }
    }

    pub fn flush(&mut self) -> Result {
        self.out.flush().map_err(CliError::Output)
    }

    fn text(&mut self, line: &str) -> Result {
        self.put_escaped(&visible::escaped_lines(line))
    }

    /// Writes lines in the selected format that have no hidden characters.
    pub fn put_escaped(&mut self, lines: &str) -> Result {
        writeln!(self.out, "{lines}").map_err(CliError::Output)
    }
}
