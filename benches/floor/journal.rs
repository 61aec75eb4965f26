//! One shared sync: a thread writes the requests of all connections to one file, a round at a time.
//!
//! The file is written once at the start, so a round changes no metadata. A sync by the worker itself
//! is slower: the worker reads no requests meanwhile.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};

use bytes::Bytes;
use memmap2::MmapMut;
use tokio::sync::watch;

const SIZE: usize = 64 << 20;
const BLOCK: usize = 4 << 10;

pub struct Journal {
    next: Mutex<Round>,
    filled: Condvar,
    /// The number of rounds that are on the disk.
    written: watch::Sender<u64>,
}

#[derive(Default)]
struct Round {
    number: u64,
    frames: Vec<Bytes>,
}

impl Journal {
    pub fn start(path: &Path) -> io::Result<Arc<Self>> {
        let file = File::options()
            .create(true)
            .truncate(true)
            .write(true)
            .custom_flags(libc::O_DIRECT | libc::O_DSYNC)
            .open(path)?;
        // A map is aligned, as direct writes require.
        let mut buffer = MmapMut::map_anon(SIZE)?;
        file.write_all_at(&buffer, 0)?;
        let journal = Arc::new(Self {
            next: Mutex::default(),
            filled: Condvar::new(),
            written: watch::Sender::new(0),
        });
        let writer = journal.clone();
        std::thread::spawn(move || {
            let Err(error) = writer.write_rounds(&file, &mut buffer);
            eprintln!("cannot write the journal: {error}");
            std::process::exit(1);
        });
        Ok(journal)
    }

    /// Adds requests to the next round. Returns what to pass to [`Self::written`].
    pub fn add(&self, frames: &[Bytes]) -> u64 {
        if frames.is_empty() {
            return 0;
        }
        let mut next = self.next.lock().expect("no panics");
        next.frames.extend_from_slice(frames);
        let rounds = next.number + 1;
        drop(next);
        self.filled.notify_one();
        rounds
    }

    /// Waits until this many rounds are on the disk.
    pub async fn written(&self, rounds: u64) {
        let mut written = self.written.subscribe();
        let reached = written.wait_for(|written| *written >= rounds).await;
        reached.expect("the journal has the sender");
    }

    fn take_round(&self) -> Round {
        let next = self.next.lock().expect("no panics");
        let filled = self.filled.wait_while(next, |next| next.frames.is_empty());
        let mut next = filled.expect("no panics");
        let empty = Round {
            number: next.number + 1,
            frames: Vec::new(),
        };
        std::mem::replace(&mut next, empty)
    }

    fn write_rounds(&self, file: &File, buffer: &mut [u8]) -> io::Result<std::convert::Infallible> {
        let mut position = 0;
        loop {
            let Round { number, frames } = self.take_round();
            let mut free = &mut *buffer;
            for frame in frames {
                io::Write::write_all(&mut free, &frame)?;
            }
            let len = (SIZE - free.len()).next_multiple_of(BLOCK);
            if position + len > SIZE {
                position = 0;
            }
            file.write_all_at(&buffer[..len], position as u64)?;
            position += len;
            self.written.send_replace(number + 1);
        }
    }
}
