//! Reads the input on its own thread and passes the records to the producer, because a terminal or
//! pipe can block.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use encoding_rs::UTF_8;
use indicatif::ProgressBar;

use super::input::{InputForm, Template};
use super::pieces::{Piece, Pieces};
use crate::error::{CliError, Result};
use crate::files::{decoded, encoding_of};
use crate::output::note;
use klamm_base::time::Clock;
use klamm_client::Producer;

/// Bytes read from a file at once.
const BUFFER: usize = 256 << 10;

/// Source and rate of the records.
pub struct Source {
    pub template: Template,
    /// Standard input if empty.
    pub files: Vec<PathBuf>,
    /// Maximum records per second.
    pub rate: Option<f64>,
    /// Number of partitions. Records for others are errors.
    pub partitions: i32,
    pub progress: ProgressBar,
}

impl Source {
    /// Reads all input. Returns early, without an error, if the producer accepts no more records.
    pub fn feed(self, producer: Producer) -> Result {
        let mut pace = Pace::new(self.rate);
        if self.files.is_empty() {
            let name = PathBuf::from("the standard input");
            return self
                .feed_one(&producer, io::stdin().lock(), &name, &mut pace)
                .map(drop);
        }
        for path in &self.files {
            let file = File::open(path).map_err(CliError::file("open", path))?;
            if !self.feed_one(
                &producer,
                BufReader::with_capacity(BUFFER, file),
                path,
                &mut pace,
            )? {
                break;
            }
        }
        Ok(())
    }

    fn feed_one(
        &self,
        producer: &Producer,
        mut input: impl BufRead,
        path: &PathBuf,
        pace: &mut Pace,
    ) -> Result<bool> {
        if self.template.is_text() {
            let input = decoded(input, BUFFER).map_err(CliError::file("read", path))?;
            return self.feed_pieces(producer, input, path, pace);
        }
        // Record bytes are not converted.
        let start = input.fill_buf().map_err(CliError::file("read", path))?;
        if let (InputForm::Lines, Some((encoding, mark))) = (self.template.form, encoding_of(start))
            && (mark > 0 || !self.template.has_zero_separator())
        {
            let saved_as = match encoding == UTF_8 {
                true => "UTF-8 with a byte-order mark",
                false => encoding.name(),
            };
            note(format!(
                "warning: {} is saved as {saved_as}, and its bytes go into the records as they are; save it as plain UTF-8 to change that",
                path.display()
            ));
        }
        self.feed_pieces(producer, input, path, pace)
    }

    fn feed_pieces(
        &self,
        producer: &Producer,
        input: impl BufRead,
        path: &PathBuf,
        pace: &mut Pace,
    ) -> Result<bool> {
        let clock = Clock::system();
        let mut pieces = Pieces::new(input, self.template.form);
        pieces.delimiter.clone_from(&self.template.delimiter);
        while let Some(Piece { line, bytes }) =
            pieces.next().map_err(CliError::file("read", path))?
        {
            let wrong =
                |why: String| CliError::failed(format!("{}, line {line}: {why}", path.display()));
            self.progress.inc(bytes.len() as u64);
            let Some((partition, record)) = self
                .template
                .record(Bytes::from(bytes), clock.wall_ms())
                .map_err(wrong)?
            else {
                continue;
            };
            if let Some(partition) =
                partition.filter(|partition| !(0..self.partitions).contains(partition))
            {
                return Err(wrong(format!(
                    "the topic has no partition {partition}; its partitions are 0 to {}",
                    self.partitions - 1
                )));
            }
            pace.wait();
            if !producer.send_blocking(partition, record) {
                return Ok(false);
            }
        }
        Ok(true)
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
