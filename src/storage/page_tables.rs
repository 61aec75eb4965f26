//! Estimates the page tables of the maps. The kernel frees them only with their map, however little memory is
//! left. Pure.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use smallvec::SmallVec;

/// One table of 4 KiB maps 2 MiB. Systems with larger pages need less.
const TABLE: u64 = 4 << 10;
const REGION: u64 = 2 << 20;
/// Even with much memory, more tables than for 8 GiB save no noticeable time.
const ENOUGH: u64 = 16 << 20;
/// In addition for each map, so that many partitions can all be read at their ends.
const ENOUGH_PER_MAP: u64 = 3 * TABLE;

/// The tables of all maps of a cache, in bytes.
pub(super) struct PageTables {
    limit: u64,
    used: AtomicU64,
    maps: AtomicU64,
}

/// The tables of one map. They count until this is dropped.
pub(super) struct MapTables {
    all: Arc<PageTables>,
    used: u64,
    /// Small maps share their tables.
    per_region: u64,
    /// One bit for each region that was read.
    regions: SmallVec<u64, 1>,
}

impl PageTables {
    pub fn new(limit: u64) -> Arc<Self> {
        Arc::new(Self {
            limit,
            used: AtomicU64::new(0),
            maps: AtomicU64::new(0),
        })
    }

    pub fn is_exceeded(&self) -> bool {
        self.used.load(Relaxed)
            > self
                .limit
                .min(ENOUGH + self.maps.load(Relaxed) * ENOUGH_PER_MAP)
    }

    pub fn add_map(self: &Arc<Self>, len: u64) -> MapTables {
        // The tables of the next level.
        let used = len / REGION * 8;
        self.maps.fetch_add(1, Relaxed);
        self.used.fetch_add(used, Relaxed);
        MapTables {
            all: self.clone(),
            used,
            per_region: len.min(REGION) * TABLE / REGION,
            regions: SmallVec::new(),
        }
    }
}

impl MapTables {
    pub fn note_read(&mut self, bytes: Range<u64>) {
        for region in bytes.start / REGION..bytes.end.div_ceil(REGION) {
            let word = (region / 64) as usize;
            let bit = 1 << (region % 64);
            if word >= self.regions.len() {
                self.regions.resize(word + 1, 0);
            }
            if self.regions[word] & bit == 0 {
                self.regions[word] |= bit;
                self.used += self.per_region;
                self.all.used.fetch_add(self.per_region, Relaxed);
            }
        }
    }
}

impl Drop for MapTables {
    fn drop(&mut self) {
        self.all.used.fetch_sub(self.used, Relaxed);
        self.all.maps.fetch_sub(1, Relaxed);
    }
}
