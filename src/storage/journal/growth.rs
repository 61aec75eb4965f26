//! Enlarges a journal that many logs use. Each log is synced about once while the journal is written once, so a
//! small journal causes many small writes.
//!
//! The header keeps its size until the next start: a torn write of it would lose all rounds.

use std::io::IoSlice;
use std::path::Path;
use std::sync::atomic::Ordering;

use super::format::Blocks;
use super::{Journal, NOT_CONFIGURED, SHARE_OF_FREE_SPACE};
use klamm_base::disk::Disk;
use klamm_base::memory;

const BYTES_PER_LOG: u64 = 384 << 10;
/// Rounds wait while one step is written.
const STEP: u64 = 2 << 20;
/// Recovery reads the whole journal. It grows to at most one part in this many of the memory.
const SHARE_OF_MEMORY: u64 = 8;

impl<L> Journal<L> {
    /// Adds one step, if the logs need it.
    pub fn grow(&self, disk: &dyn Disk, dir: &Path) {
        let needed = self.ring.lock().log_count() as u64 * BYTES_PER_LOG;
        let configured = self.wanted.load(Ordering::Relaxed);
        let wanted = needed
            .min(configured)
            .min(memory::total() / SHARE_OF_MEMORY);
        let mut file = self.file.lock();
        let Some(current) = file
            .as_mut()
            .filter(|it| it.may_grow && configured != NOT_CONFIGURED)
        else {
            return;
        };
        let unit = current.unit as u64;
        let end = current.size / unit * unit;
        let size = end + STEP;
        if size > wanted
            || size
                > disk
                    .space(dir)
                    .map_or(0, |it| it.free / SHARE_OF_FREE_SPACE)
        {
            return;
        }
        let mut zeros = Blocks::new(STEP as usize, current.unit);
        if let Err(error) = current
            .file
            .write_all_at(&[IoSlice::new(zeros.bytes())], end)
        {
            tracing::warn!(path = %dir.display(), %error, "cannot enlarge the journal; it keeps its size");
            current.may_grow = false;
            return;
        }
        current.size = size;
        self.shape.lock().0 = size;
        self.ring.lock().grow_to(size / unit - 1);
        self.contents.lock().grow_to(size / unit - 1);
        self.assert_invariants(Some(current));
    }
}
