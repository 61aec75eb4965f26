//! Measures how long this node waits for its disks. `health.rs` judges the result.

use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;

use super::health::{DiskState, Trouble, Waits};
use klamm_base::time::Clock;

/// Measurements per `disk.timeout.ms`.
const STEPS: u32 = 10;

pub struct DiskWatch {
    clock: Clock,
    /// `disk.timeout.ms`
    pub timeout: Duration,
    /// A copy of the verdict, which requests of clients read without a lock.
    pub is_hung: AtomicBool,
    measured: Mutex<Measured>,
}

#[derive(Default)]
struct Measured {
    waits: Waits,
    probed: Probed,
}

/// The result of a write and a sync in the directory of the metadata log.
#[derive(Clone, Copy, Debug, Default)]
pub struct Probed {
    pub took: Duration,
    pub is_full: bool,
    pub has_failed: bool,
}

impl DiskWatch {
    pub fn new(clock: Clock, timeout: Duration) -> Self {
        Self {
            clock,
            timeout,
            is_hung: AtomicBool::new(false),
            measured: Mutex::default(),
        }
    }

    /// Time between two measurements.
    pub fn step(&self) -> Duration {
        self.timeout / STEPS
    }

    /// Runs work that waits for a disk on another thread. Also returns how long it took.
    pub async fn timed<T>(&self, work: impl Future<Output = T>) -> (T, Duration) {
        let mut work = pin!(work);
        let (mut waited, mut last) = (Duration::ZERO, self.clock.mono());
        loop {
            let done = tokio::time::timeout(self.step(), &mut work).await;
            let now = self.clock.mono();
            // A much longer step shows that this process was paused, which is no fault of the disk.
            waited += now.since(last).min(self.step() * 2);
            last = now;
            self.measured.lock().waits.add(waited, now, self.timeout);
            if let Ok(done) = done {
                return (done, waited);
            }
        }
    }

    /// Returns the previous result.
    pub fn set_probed(&self, probed: Probed) -> Probed {
        std::mem::replace(&mut self.measured.lock().probed, probed)
    }

    /// How long a sync takes at present.
    pub fn sync_time(&self) -> Duration {
        self.measured.lock().probed.took
    }

    pub fn state(&self) -> DiskState {
        let measured = self.measured.lock();
        DiskState {
            delay: match measured.probed.has_failed {
                true => Duration::MAX,
                false => measured.waits.longest(),
            },
            is_full: measured.probed.is_full,
        }
    }

    /// The cause of a long delay.
    pub fn cause(&self) -> Trouble {
        let probed = self.measured.lock().probed;
        match (probed.has_failed, probed.is_full) {
            (true, _) => Trouble::FailedDisk,
            (_, true) => Trouble::NoSpace,
            _ => Trouble::HungDisk,
        }
    }
}
