//! The standard error as a log: a reader that stops reading never stops the broker.
//!
//! A full pipe or a terminal after Ctrl-S would block every thread that logs. Lines are dropped
//! instead, and counted.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use tracing::warn;
use tracing_subscriber::fmt::MakeWriter;

/// How long a reader may be slow before lines are dropped.
const TIMEOUT: Duration = Duration::from_millis(100);
/// A pipe that is ready takes this many bytes without blocking.
const CHUNK: usize = libc::PIPE_BUF;

/// Writes lines to a file, pipe, socket or terminal as long as it takes them.
pub(super) struct Lines<F> {
    to: F,
    missing: Mutex<Missing>,
}

/// What the reader misses of the lines since the last complete one.
#[derive(Default)]
struct Missing {
    lines: u64,
    /// The last of them was written in part.
    cut: bool,
}

impl Lines<io::Stderr> {
    pub(super) fn to_stderr() -> Self {
        Self::new(io::stderr())
    }
}

impl<F: AsFd> Lines<F> {
    fn new(to: F) -> Self {
        Self {
            to,
            missing: Mutex::default(),
        }
    }

    fn takes_more(&self, timeout: Duration) -> bool {
        let timeout = Timespec::try_from(timeout).ok();
        let mut polled = [PollFd::new(&self.to, PollFlags::OUT)];
        loop {
            match poll(&mut polled, timeout.as_ref()) {
                Err(Errno::INTR) => {}
                Ok(0) => return false,
                // An error shows when it is written to.
                _ => return true,
            }
        }
    }

    /// Writes a line, or drops the rest of it. A closed reader is no error: the broker continues
    /// without a log.
    fn write_line(&self, line: &[u8]) {
        let mut missing = self.missing.lock();
        let mut timeout = match missing.lines {
            0 => TIMEOUT,
            _ => Duration::ZERO,
        };
        let line_break = missing.cut.then_some(&b"\n"[..]);
        for chunk in line_break.into_iter().chain(line.chunks(CHUNK)) {
            if !self.takes_more(timeout) {
                missing.lines += 1;
                return;
            }
            timeout = TIMEOUT;
            if self.write_chunk(chunk).is_err() {
                return;
            }
            missing.cut = !chunk.ends_with(b"\n");
        }
        let lines = std::mem::take(&mut *missing).lines;
        drop(missing);
        if lines > 0 {
            warn!(lines, "dropped log lines because stderr was not read");
        }
    }

    fn write_chunk(&self, mut chunk: &[u8]) -> Result<(), Errno> {
        while !chunk.is_empty() {
            match rustix::io::write(&self.to, chunk) {
                Ok(written) => chunk = &chunk[written..],
                Err(Errno::INTR) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl<'a, F: AsFd + 'a> MakeWriter<'a> for Lines<F> {
    type Writer = &'a Self;

    fn make_writer(&'a self) -> &'a Self {
        self
    }
}

/// The formatting layer writes each line with one call.
impl<F: AsFd> Write for &Lines<F> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.write_line(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, PipeReader, pipe};
    use std::os::fd::OwnedFd;

    use super::*;

    fn piped() -> (BufReader<PipeReader>, Lines<OwnedFd>) {
        let (reader, writer) = pipe().unwrap();
        (BufReader::new(reader), Lines::new(writer.into()))
    }

    #[test]
    fn lines_are_dropped_only_while_the_reader_stalls() {
        let (mut reader, lines) = piped();
        let line = [&[b'x'; 999][..], b"\n"].concat();
        // More than a pipe holds.
        for _ in 0..2000 {
            (&lines).write_all(&line).unwrap();
        }
        assert!(lines.missing.lock().lines > 0);
        let mut read = Vec::new();
        for _ in 0..8 {
            read.clear();
            reader.read_until(b'\n', &mut read).unwrap();
            assert_eq!(read, line);
        }
        (&lines).write_all(b"again\n").unwrap();
        assert_eq!(lines.missing.lock().lines, 0);
        drop(lines);
        assert_eq!(reader.lines().last().unwrap().unwrap(), "again");
    }

    #[test]
    fn closed_stderr_is_no_error() {
        let (reader, lines) = piped();
        drop(reader);
        (&lines).write_all(b"lost\n").unwrap();
    }
}
