//! Requests cold records from the disk. All files that are being read divide one share of the memory, so that
//! read-ahead is not evicted before its use.

use std::fs::File;
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use parking_lot::Mutex;

use crate::memory::Share;
use crate::system::system;

/// The kernel shortens a request to the limit of the device, which is rarely below this.
pub(super) const SMALLEST_STEP: u64 = 128 << 10;
/// Large requests come first, because volumes limit the number of reads. The smaller ones fill the gaps.
const STEPS: [u64; 3] = [1 << 20, 256 << 10, SMALLEST_STEP];
const MAX_AHEAD: u64 = 4 << 20;
/// A file counts as being read for one to two periods.
const PERIOD_SECONDS: u64 = 10;

#[derive(Default)]
pub(super) struct ReadAhead {
    /// The period of the last request; 0 without one.
    period: AtomicU64,
}

impl ReadAhead {
    pub fn has_begun(&self) -> bool {
        self.period.load(Relaxed) > 0
    }

    /// Does not wait for the records. Some file systems ignore it.
    pub fn request(&self, file: &File, wanted: Range<u64>, is_sequential: bool) {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        static READERS: LazyLock<Mutex<Readers>> = LazyLock::new(Mutex::default);
        let period = START.elapsed().as_secs() / PERIOD_SECONDS + 1;
        let is_new = self.period.swap(period, Relaxed) != period;
        let share = Share::ReadAhead.bytes() / READERS.lock().count(period, is_new);
        let ahead = (4 * (wanted.end - wanted.start))
            .clamp(SMALLEST_STEP, MAX_AHEAD)
            .min(share);
        let end = wanted.end + if is_sequential { ahead } else { 0 };
        for step in STEPS {
            for at in (wanted.start..end).step_by(step as usize) {
                system().read_ahead(file, at..end.min(at + step));
            }
        }
    }
}

/// Counts the files with cold reads.
#[derive(Default)]
struct Readers {
    period: u64,
    current: u64,
    previous: u64,
}

impl Readers {
    fn count(&mut self, period: u64, is_new: bool) -> u64 {
        if period > self.period {
            self.previous = if period == self.period + 1 {
                self.current
            } else {
                0
            };
            self.current = 0;
            self.period = period;
        }
        self.current += u64::from(is_new);
        self.current.max(self.previous).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_count_until_a_whole_period_has_passed_without_them() {
        let mut readers = Readers::default();
        let counts = [
            (1, true),
            (1, true),
            (1, false),
            (2, true),
            (3, true),
            (3, true),
            (9, true),
        ];
        assert_eq!(
            counts.map(|(period, is_new)| readers.count(period, is_new)),
            [1, 2, 2, 2, 1, 2, 1]
        );
    }
}
