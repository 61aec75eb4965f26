//! A bounded cache of open files and their memory maps, shared by all logs.
//!
//! Linux allows 65,530 maps per process and often 20,000 file descriptors; logs with many segments
//! would exhaust both. So a segment opens its files on demand, each through a [`Slot`], and the
//! cache closes the least recently used ones (clock algorithm) when there are too many. It drops maps in
//! the same order when their page tables exceed their share of the memory.
//!
//! Invariants: `open slots ≤ capacity`, not counting slots in use; a hit locks only its slot;
//! closing a slot drops only the cache's handle, so readers keep the map behind their slice.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use crate::page_tables::{MapTables, PageTables};
use klamm_base::disk::{Disk, DiskFile, DiskMap, OpenMode};
use klamm_base::memory::Share;
use klamm_base::system::{raise_descriptor_limit, system};
use klamm_base::tasks::{DiskMutex, step_aside};

/// A cache of open files; see the module.
pub struct FileCache {
    disk: Arc<dyn Disk>,
    capacity: usize,
    ring: DiskMutex<Ring>,
    page_tables: Arc<PageTables>,
}

/// Slots that are or were open.
#[derive(Default)]
struct Ring {
    slots: Vec<Weak<Slot>>,
    hand: usize,
}

/// A file in the cache: closed, open, or open and mapped.
#[derive(Default)]
pub(super) struct Slot {
    state: DiskMutex<SlotState>,
    /// Used since the clock hand last passed.
    used: AtomicBool,
}

#[derive(Default)]
struct SlotState {
    file: Option<Arc<dyn DiskFile>>,
    writable: bool,
    map: Option<(Arc<dyn DiskMap>, u64)>,
    tables: Option<Box<MapTables>>,
    /// Replaced maps of which a reader still holds a slice.
    outlived: Vec<Weak<()>>,
    /// A read of the file has failed. Further reads may take seconds, so [`Slot::mapped`] returns
    /// `None` and all reads run where blocking is allowed.
    read_failed: bool,
}

impl SlotState {
    /// Drops the map. Returns whether a reader still holds it or an earlier one.
    fn drop_map(&mut self) -> bool {
        self.tables = None;
        self.outlived
            .extend(self.map.take().map(|(map, _)| map.watch()));
        self.outlived.retain(|watch| watch.strong_count() > 0);
        !self.outlived.is_empty()
    }
}

impl FileCache {
    /// A cache of at most `capacity` open files.
    pub fn new(disk: Arc<dyn Disk>, capacity: usize) -> Arc<Self> {
        Self::with_page_tables(disk, capacity, Share::PageTables.bytes())
    }

    fn with_page_tables(disk: Arc<dyn Disk>, capacity: usize, bytes: u64) -> Arc<Self> {
        Arc::new(Self {
            disk,
            capacity: capacity.max(1),
            ring: DiskMutex::default(),
            page_tables: PageTables::new(bytes),
        })
    }

    /// How many files this process may keep open for its logs. Raises the soft limit for file
    /// descriptors to the hard limit. Leaves three fifths of the descriptors, mainly for
    /// connections, and half of the maps to the rest of the process.
    pub fn capacity_of_process() -> usize {
        let descriptors = raise_descriptor_limit() as usize / 5 * 2;
        let maps = system().max_maps().unwrap_or(65_530) / 2;
        descriptors.min(maps).clamp(64, 1 << 20)
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Slots in the ring, including all open ones.
    #[cfg(test)]
    fn len(&self) -> usize {
        self.ring.lock().slots.len()
    }

    /// Adds a newly opened slot, and closes others if there are too many.
    fn admit(&self, slot: &Arc<Slot>) {
        let mut ring = self.ring.lock();
        ring.close_until(self.capacity - 1);
        ring.slots.push(Arc::downgrade(slot));
    }

    /// Drops maps until their page tables fit. Readers keep the ones that they use.
    fn limit_page_tables(&self) {
        let mut dropped = Vec::new();
        let mut ring = self.ring.lock();
        // Two rounds: the first resets the `used` flags.
        for _ in 0..ring.slots.len() * 2 {
            if !self.page_tables.is_exceeded() {
                break;
            }
            ring.hand = (ring.hand + 1) % ring.slots.len();
            if let Some(slot) = ring.slots[ring.hand].upgrade()
                && !slot.used.swap(false, Ordering::Relaxed)
                && let Some(mut state) = slot.state.try_lock()
            {
                dropped.extend(state.map.clone());
                state.drop_map();
            }
        }
        drop(ring);
        // Unmapping a GiB takes tens of milliseconds.
        step_aside(|| drop(dropped));
    }

    /// Closes the less recently used half because the process cannot create another map.
    fn make_room(&self) {
        let mut ring = self.ring.lock();
        let left = ring.slots.len() / 2;
        ring.close_until(left);
    }
}

impl Ring {
    /// Closes idle slots, least recently used first, until at most `left` are open.
    fn close_until(&mut self, left: usize) {
        let ring = self;
        // Two rounds: the first resets the `used` flags.
        let mut steps = ring.slots.len() * 2;
        while ring.slots.len() > left && steps > 0 {
            steps -= 1;
            if ring.hand >= ring.slots.len() {
                ring.hand = 0;
            }
            let hand = ring.hand;
            let gone = match ring.slots[hand].upgrade() {
                None => true,
                Some(slot) => !slot.used.swap(false, Ordering::Relaxed) && slot.close_if_idle(),
            };
            if gone {
                ring.slots.swap_remove(hand);
            } else {
                ring.hand += 1;
            }
        }
    }
}

impl Slot {
    /// The open file. Opens `path` if it is closed, or open for reading only and now needed for
    /// writing.
    pub(super) fn file(
        self: &Arc<Self>,
        cache: &FileCache,
        mode: OpenMode,
        path: impl FnOnce() -> PathBuf,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        self.opened(&mut state, cache, mode, path)
    }

    fn opened(
        self: &Arc<Self>,
        state: &mut SlotState,
        cache: &FileCache,
        mode: OpenMode,
        path: impl FnOnce() -> PathBuf,
    ) -> io::Result<Arc<dyn DiskFile>> {
        self.used.store(true, Ordering::Relaxed);
        if let Some(file) = &state.file
            && (state.writable || mode == OpenMode::Read)
        {
            return Ok(file.clone());
        }
        let was_closed = state.file.is_none();
        let file = cache.disk.open(&path(), mode)?;
        state.file = Some(file.clone());
        state.writable = mode == OpenMode::ReadWrite;
        if was_closed {
            cache.admit(self);
        }
        Ok(file)
    }

    /// The map of at least the first `needed` bytes. Creates one of `len ≥ needed` bytes if
    /// necessary.
    pub(super) fn map(
        self: &Arc<Self>,
        cache: &FileCache,
        needed: u64,
        len: u64,
        path: impl FnOnce() -> PathBuf,
    ) -> io::Result<Arc<dyn DiskMap>> {
        let mut state = self.state.lock();
        self.used.store(true, Ordering::Relaxed);
        if let Some((map, mapped)) = &state.map {
            let failed = map.check().is_err();
            if *mapped >= needed && !failed {
                return Ok(map.clone());
            }
            state.read_failed |= failed;
        }
        let file = self.opened(&mut state, cache, OpenMode::Read, path)?;
        let mut mapped = len.max(needed);
        let mut map = file.map(mapped);
        if is_out_of_address_space(&map) {
            state.drop_map();
            cache.make_room();
            map = file.map(mapped);
        }
        if is_out_of_address_space(&map) {
            mapped = needed;
            map = file.map(mapped);
        }
        let map = map?;
        state.drop_map();
        state.map = Some((map.clone(), mapped));
        state.tables = Some(Box::new(cache.page_tables.add_map(mapped)));
        Ok(map)
    }

    /// Counts the page tables that reading these bytes of the map creates.
    pub(super) fn note_read(&self, cache: &FileCache, bytes: Range<u64>) {
        if let Some(tables) = &mut self.state.lock().tables {
            tables.note_read(bytes);
        }
        if cache.page_tables.is_exceeded() {
            cache.limit_page_tables();
        }
    }

    /// The map of at least the first `needed` bytes, if it exists and no read of the file has
    /// failed.
    pub(super) fn mapped(&self, needed: u64) -> Option<Arc<dyn DiskMap>> {
        let state = self.state.lock();
        let (map, mapped) = state.map.as_ref()?;
        self.used.store(true, Ordering::Relaxed);
        (*mapped >= needed && !state.read_failed && map.check().is_ok()).then(|| map.clone())
    }

    /// Records that a read of the file has failed.
    pub(super) fn read_failed(&self) {
        self.state.lock().read_failed = true;
    }

    /// Drops the file and map, before the path refers to another file or none.
    pub(super) fn close(&self) {
        *self.state.lock() = SlotState::default();
    }

    /// Truncates the file at `path` to `len` bytes: in place if no reader holds its map. Otherwise
    /// a truncated copy replaces it durably, and readers keep the old file. Blocks the creation of
    /// new maps meanwhile.
    pub(super) fn cut(
        self: &Arc<Self>,
        cache: &FileCache,
        path: &Path,
        len: u64,
    ) -> io::Result<()> {
        let mut state = self.state.lock();
        if !state.drop_map() {
            let file = self.opened(&mut state, cache, OpenMode::ReadWrite, || path.to_owned())?;
            return file.set_len(len);
        }
        // Close it first: even after an error the path may refer to the copy. The replaced maps
        // stay recorded until the copy is durable.
        state.file = None;
        replace_by_prefix(&**cache.disk(), path, len)?;
        *state = SlotState::default();
        Ok(())
    }

    /// Closes the file unless it or its map is in use. Never waits: the sweep holds the ring's
    /// lock, and a thread that opens a file holds its slot's.
    fn close_if_idle(&self) -> bool {
        let Some(mut state) = self.state.try_lock() else {
            return false;
        };
        let held = state
            .file
            .as_ref()
            .is_some_and(|file| Arc::strong_count(file) > 1)
            || state
                .map
                .as_ref()
                .is_some_and(|(map, _)| Arc::strong_count(map) > 1);
        if !held {
            state.file = None;
            state.drop_map();
        }
        !held
    }
}

fn is_out_of_address_space(map: &io::Result<Arc<dyn DiskMap>>) -> bool {
    matches!(map, Err(error) if error.kind() == io::ErrorKind::OutOfMemory)
}

fn replace_by_prefix(disk: &dyn Disk, path: &Path, len: u64) -> io::Result<()> {
    const CHUNK: u64 = 1 << 20;
    let mut aside = path.as_os_str().to_owned();
    aside.push(".tmp");
    let aside = PathBuf::from(aside);
    let from = disk.open(path, OpenMode::Read)?;
    let to = disk.open(&aside, OpenMode::ReadWrite)?;
    to.set_len(0)?;
    let mut chunk = vec![0; CHUNK.min(len) as usize];
    let mut at = 0;
    while at < len {
        let part = &mut chunk[..CHUNK.min(len - at) as usize];
        from.read_exact_at(part, at)?;
        to.write_all_at(&[IoSlice::new(part)], at)?;
        at += part.len() as u64;
    }
    to.sync_data()?;
    disk.rename(&aside, path)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::disk::simulated::{Operation, SimulatedDisk};

    fn path(n: usize) -> PathBuf {
        PathBuf::from(format!("/f{n}"))
    }

    fn slots(disk: &SimulatedDisk, n: usize) -> Vec<Arc<Slot>> {
        for i in 0..n {
            let file = disk.open(&path(i), OpenMode::ReadWrite).unwrap();
            file.write_all_at(&[IoSlice::new(&[i as u8; 8])], 0)
                .unwrap();
        }
        (0..n).map(|_| Arc::default()).collect()
    }

    fn is_open(slot: &Slot) -> bool {
        slot.state.lock().file.is_some()
    }

    #[test]
    fn least_recently_used_files_are_closed_above_capacity() {
        let disk = SimulatedDisk::default();
        let cache = FileCache::new(Arc::new(disk.clone()), 4);
        let slots = slots(&disk, 40);
        let touch = |i: usize| slots[i].map(&cache, 8, 8, || path(i)).unwrap();
        for i in 1..40 {
            touch(0);
            touch(i);
            assert!(cache.len() <= 4);
        }
        assert_eq!(slots.iter().filter(|slot| is_open(slot)).count(), 4);
        assert!(is_open(&slots[0]), "used between all other files");
    }

    #[test]
    fn files_in_use_stay_open_and_slices_stay_valid_after_closing() {
        let disk = SimulatedDisk::default();
        let cache = FileCache::new(Arc::new(disk.clone()), 2);
        let slots = slots(&disk, 10);
        let held = slots[0].map(&cache, 8, 8, || path(0)).unwrap();
        let slice = slots[1].map(&cache, 8, 8, || path(1)).unwrap().slice(0, 8);
        for (i, slot) in slots.iter().enumerate().skip(2) {
            slot.file(&cache, OpenMode::Read, || path(i)).unwrap();
        }
        assert!(is_open(&slots[0]) && !is_open(&slots[1]));
        assert_eq!(
            (&held.slice(0, 1)[..], &slice[..]),
            (&[0u8][..], &[1u8; 8][..])
        );
    }

    #[test]
    fn maps_are_closed_when_the_address_space_is_exhausted() {
        let disk = SimulatedDisk::default();
        disk.set_address_space(Some(300));
        let cache = FileCache::new(Arc::new(disk.clone()), 100);
        let slots = slots(&disk, 20);
        for _ in 0..2 {
            for (i, slot) in slots.iter().enumerate() {
                slot.map(&cache, 8, 100, || path(i)).unwrap();
            }
        }
        let held = slots[0].map(&cache, 8, 280, || path(0)).unwrap();
        slots[1].map(&cache, 8, 100, || path(1)).unwrap();
        assert_eq!(&held.slice(0, 8)[..], &[0; 8], "in use, so not closed");
        let error = slots[2].map(&cache, 8, 100, || path(2)).err();
        assert_eq!(
            error.map(|e| e.kind()),
            None,
            "a map of the needed length fits"
        );
    }

    #[test]
    fn readers_keep_the_old_file_after_a_truncation() {
        let disk = SimulatedDisk::default();
        let cache = FileCache::new(Arc::new(disk.clone()), 2);
        let slot = slots(&disk, 1).remove(0);
        let slice = slot.map(&cache, 8, 64, || path(0)).unwrap().slice(0, 8);
        slot.cut(&cache, &path(0), 5).unwrap();
        assert_eq!((slice.len(), disk.read(&path(0)).unwrap().len()), (8, 5));
        assert_eq!(
            disk.list(Path::new("/")).unwrap().len(),
            1,
            "no temporary file remains"
        );
        drop(slice);
        slot.map(&cache, 5, 64, || path(0)).unwrap();
        let before = disk.changes();
        slot.cut(&cache, &path(0), 3).unwrap();
        assert_eq!(
            (disk.read(&path(0)).unwrap().len(), disk.changes()),
            (3, before + 1),
            "in place"
        );
    }

    #[test]
    fn readers_keep_the_old_file_if_the_cache_dropped_its_map() {
        let disk = SimulatedDisk::default();
        let cache = FileCache::new(Arc::new(disk.clone()), 2);
        let slots = slots(&disk, 10);
        let slice = slots[0].map(&cache, 8, 64, || path(0)).unwrap().slice(0, 8);
        for (i, slot) in slots.iter().enumerate().skip(1) {
            slot.file(&cache, OpenMode::Read, || path(i)).unwrap();
        }
        assert!(!is_open(&slots[0]));
        slots[0].cut(&cache, &path(0), 5).unwrap();
        assert_eq!(
            (&slice[..], disk.read(&path(0)).unwrap().len()),
            (&[0; 8][..], 5)
        );
        let before = disk.changes();
        slots[0].cut(&cache, &path(0), 3).unwrap();
        assert_eq!(disk.changes(), before + 1, "the new file has no readers");
    }

    #[test]
    fn readers_keep_the_old_file_if_a_larger_map_replaced_theirs() {
        let disk = SimulatedDisk::default();
        let cache = FileCache::new(Arc::new(disk.clone()), 2);
        let slot = slots(&disk, 1).remove(0);
        let slice = slot.map(&cache, 4, 4, || path(0)).unwrap().slice(0, 4);
        drop(slot.map(&cache, 8, 8, || path(0)).unwrap());
        slot.cut(&cache, &path(0), 2).unwrap();
        assert_eq!(
            (&slice[..], disk.read(&path(0)).unwrap().len()),
            (&[0; 4][..], 2)
        );
    }

    #[test]
    fn readers_keep_the_old_file_when_a_failed_truncation_is_retried() {
        for fails in [Operation::Create, Operation::Rename, Operation::SyncDir] {
            let disk = SimulatedDisk::default();
            let cache = FileCache::new(Arc::new(disk.clone()), 2);
            let slot = slots(&disk, 1).remove(0);
            let slice = slot.map(&cache, 8, 8, || path(0)).unwrap().slice(0, 8);
            disk.fail_when(move |operation, _| {
                (operation == fails).then_some(io::ErrorKind::StorageFull)
            });
            slot.cut(&cache, &path(0), 5).unwrap_err();
            disk.fail_no_more();
            slot.cut(&cache, &path(0), 5).unwrap();
            assert_eq!(
                (&slice[..], disk.read(&path(0)).unwrap().len()),
                (&[0; 8][..], 5),
                "{fails:?}"
            );
            let file = slot.file(&cache, OpenMode::ReadWrite, || path(0)).unwrap();
            file.write_all_at(&[IoSlice::new(b"x")], 5).unwrap();
            assert_eq!(
                disk.read(&path(0)).unwrap(),
                b"\0\0\0\0\0x",
                "{fails:?}: what is written goes to the new file"
            );
        }
    }

    #[test]
    fn maps_are_dropped_when_their_page_tables_exceed_the_limit() {
        const GIB: u64 = 1 << 30;
        let disk = Arc::new(SimulatedDisk::default());
        disk.open(Path::new("/log"), OpenMode::ReadWrite).unwrap();
        let cache = FileCache::with_page_tables(disk, 1000, 9 << 20);
        let slots: Vec<Arc<Slot>> = (0..100).map(|_| Arc::default()).collect();
        let maps_after_reading = |bytes: u64| {
            let maps = Vec::from_iter(slots.iter().map(|slot| {
                let map = slot.map(&cache, GIB, GIB, || "/log".into()).unwrap();
                slot.note_read(&cache, GIB - bytes..GIB);
                map.watch()
            }));
            maps.iter().filter(|it| it.strong_count() > 0).count()
        };
        for _ in 0..50 {
            assert_eq!(maps_after_reading(1 << 20), 100);
        }
        assert!(maps_after_reading(GIB) <= 4);
    }
}
