//! One shared sync: a thread writes the requests of all connections to one file, a round at a time.
//!
//! The file is written once at the start, so a round changes no metadata. A sync by the worker itself
//! is slower: the worker reads no requests meanwhile.
//!
//! The file has two halves. One is used again only after a sync of the partition files, which runs while
//! the other one fills.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;

use bytes::Bytes;
use memmap2::MmapMut;
use tokio::sync::watch;

/// That of klamm's journal.
const SIZE: usize = 64 << 20;
const HALF: usize = SIZE / 2;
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
        let (mut half, mut used) = (0, 0);
        let mut syncing: Option<JoinHandle<rustix::io::Result<()>>> = None;
        loop {
            let Round { number, frames } = self.take_round();
            let mut free = &mut buffer[..HALF];
            for frame in frames {
                io::Write::write_all(&mut free, &frame)?;
            }
            let len = (HALF - free.len()).next_multiple_of(BLOCK);
            if used + len > HALF {
                if let Some(previous) = syncing.take() {
                    previous.join().expect("no panics")?;
                }
                // One call for all files is the cheapest way.
                let any_file = file.try_clone()?;
                syncing = Some(std::thread::spawn(|| rustix::fs::syncfs(any_file)));
                (half, used) = (1 - half, 0);
            }
            file.write_all_at(&buffer[..len], (half * HALF + used) as u64)?;
            used += len;
            self.written.send_replace(number + 1);
        }
    }
}
