//! Standard output, with the number of bytes that its reader has taken. A record that only waits in a pipe must not
//! count as read: the program behind the pipe may fail first.

use std::cell::Cell;
use std::fs::{File, FileType};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::time::Duration;

use rustix::event::PollFlags;
use tokio::time::sleep;

use crate::error::{CliError, Result};
use crate::output::{reader_gone, state_of};
use klamm_base::system::system;

const SHORTEST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);

pub struct Pipe {
    file: File,
    kind: FileType,
    written: u64,
    /// A socket discards the unread bytes when its reader leaves, so only an earlier count is right then.
    taken_from_socket: Cell<u64>,
    has_failed: bool,
}

impl Pipe {
    pub fn stdout() -> Result<Self> {
        let file = io::stdout().as_fd().try_clone_to_owned();
        let file = File::from(file.map_err(CliError::Output)?);
        let kind = file.metadata().map_err(CliError::Output)?.file_type();
        Ok(Self {
            file,
            kind,
            written: 0,
            taken_from_socket: Cell::new(0),
            has_failed: false,
        })
    }

    pub fn written(&self) -> u64 {
        self.written
    }

    /// The reader has taken at least so many of the written bytes.
    pub fn taken(&self) -> u64 {
        if self.kind.is_socket() {
            // Node.js and some shells use socket pairs as pipes.
            let taken = self
                .written
                .saturating_sub(system().untaken_bytes(&self.file));
            if !self.has_failed && !state_of(&self.file).contains(PollFlags::ERR) {
                self.taken_from_socket.update(|before| before.max(taken));
            }
            return self.taken_from_socket.get();
        }
        // A file or a terminal takes all bytes at once.
        if !self.kind.is_fifo() {
            return self.written;
        }
        // At the writing end, Linux answers the first question and macOS the second.
        let waiting = rustix::io::ioctl_fionread(&self.file).unwrap_or(0);
        let size = self.file.metadata().map_or(0, |it| it.len());
        self.written.saturating_sub(waiting.max(size))
    }

    /// Waits until the reader has taken everything. Fails if it leaves before that.
    pub async fn drained(&self) -> Result {
        let emptied = async {
            let mut pause = SHORTEST_PAUSE;
            while self.taken() < self.written {
                sleep(pause).await;
                pause = LONGEST_PAUSE.min(2 * pause);
            }
        };
        tokio::select! {
            biased;
            () = emptied => Ok(()),
            error = reader_gone() => if self.taken() < self.written { Err(error) } else { Ok(()) },
        }
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // A write that the reader interrupts may succeed in part, and still clear the error of a socket.
        let result = self.file.write(bytes);
        self.has_failed |= !result.as_ref().is_ok_and(|count| *count == bytes.len())
            && state_of(&self.file).contains(PollFlags::HUP);
        let count = result?;
        self.written += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
