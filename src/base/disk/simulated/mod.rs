//! An in-memory disk that can crash. For each file and directory it stores the durable state, and
//! the later changes in order.
//!
//! - [`Crash::Process`] keeps everything written, because the page cache survives. [`Crash::Power`]
//!   keeps, drops or tears each unsynced write depending on the seed, in sectors of 512 or 4096
//!   bytes, and loses names whose directory was not synced;
//! - a test can stop the disk at the k-th change ([`SimulatedDisk::stop_after`]), let any operation
//!   fail ([`SimulatedDisk::fail_when`]), and limit the space ([`SimulatedDisk::set_capacity`]);
//! - a test can delay changes ([`SimulatedDisk::with_delay`]) and copy the disk with its page cache
//!   ([`SimulatedDisk::copy`]);
//! - it enforces the rules of [`super::DiskMap`]: changing or truncating bytes of a slice in use
//!   panics. So does a slice beyond the end of a file, where the real disk would raise SIGBUS.

mod directories;
mod files;
mod state;

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use self::state::{Inode, ROOT, State, names};
use crate::ids::TimestampMs;
use crate::random::Random;

/// What a crash destroys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process dies. Everything written survives.
    Process,
    /// The machine loses power. The seed decides which unsynced writes are kept, dropped or torn.
    Power { seed: u64 },
}

/// An operation, for fault rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Open,
    Create,
    CreateDir,
    List,
    Read,
    Write,
    SetLen,
    Reserve,
    Map,
    /// Reading a mapped range into the page cache.
    Load,
    /// Access to mapped bytes. The reader gets zeros, and the map is marked as failed.
    Touch,
    Rename,
    Remove,
    Sync,
    SyncDir,
    /// Waiting for a write-back. It can only be delayed.
    WriteBack,
}

type Delay = Arc<dyn Fn(Operation, &Path) + Send + Sync>;
type FaultRule = Box<dyn FnMut(Operation, &Path) -> Option<io::Error> + Send>;

/// Cheap to clone; all clones share the same disk.
#[derive(Clone)]
pub struct SimulatedDisk {
    state: Arc<Mutex<State>>,
    delay: Option<Delay>,
}

impl Default for SimulatedDisk {
    fn default() -> Self {
        Self {
            state: Arc::new(Mutex::new(State::with_root())),
            delay: None,
        }
    }
}

impl SimulatedDisk {
    /// A handle of the same disk that calls `delay` before each change. It may block, like a disk that
    /// hangs. Other handles are not affected.
    pub fn with_delay(&self, delay: impl Fn(Operation, &Path) + Send + Sync + 'static) -> Self {
        Self {
            state: self.state.clone(),
            delay: Some(Arc::new(delay)),
        }
    }

    /// A separate disk with the same contents, page cache and capacity, but without handles and locks.
    pub fn copy(&self) -> Self {
        Self {
            state: Arc::new(Mutex::new(self.state.lock().copy())),
            delay: None,
        }
    }

    fn state_for(&self, change: Operation, path: &Path) -> MutexGuard<'_, State> {
        if let Some(delay) = &self.delay {
            delay(change, path);
        }
        self.state.lock()
    }

    /// Lets an existing directory ignore the case of its own entries, as a Mac does.
    pub fn ignore_case_in(&self, dir: &Path) {
        let mut state = self.state.lock();
        let ino = state.lookup(dir).expect("the directory exists");
        state.ignoring_case.push(ino);
    }

    /// Number of changes so far (writes, syncs, names).
    pub fn changes(&self) -> u64 {
        self.state.lock().changes
    }

    /// Allows `more` changes. The next one is dropped or done partly, and then everything fails
    /// until [`Self::crash`].
    pub fn stop_after(&self, more: u64) {
        let mut state = self.state.lock();
        state.stop_after = Some(state.changes + more);
    }

    /// Cancels [`Self::stop_after`], and returns how many changes were left.
    pub fn do_not_stop(&self) -> Option<u64> {
        let mut state = self.state.lock();
        let left = state.stop_after.take()?;
        Some(left.saturating_sub(state.changes))
    }

    /// Whether the disk has stopped because of [`Self::stop_after`].
    pub fn has_stopped(&self) -> bool {
        self.state.lock().stopped
    }

    /// Maximum total size of all files; `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// Maximum total size of all maps; `None` removes the limit.
    pub fn set_address_space(&self, bytes: Option<u64>) {
        self.state.lock().address_space = bytes;
    }

    /// Total size of all files.
    pub fn used(&self) -> u64 {
        self.state.lock().used()
    }

    /// Sets a rule that can let any operation fail, with an error kind or a system error. Replaces
    /// the previous rule.
    pub fn fail_when<E: Into<io::Error>>(
        &self,
        mut rule: impl FnMut(Operation, &Path) -> Option<E> + Send + 'static,
    ) {
        self.state.lock().fault = Some(Box::new(move |operation, path| {
            rule(operation, path).map(Into::into)
        }));
    }

    pub fn fail_no_more(&self) {
        self.state.lock().fault = None;
    }

    /// Whether files report that they are not in the page cache.
    pub fn set_cold(&self, cold: bool) {
        self.state.lock().cold = cold;
    }

    /// The modification time for changed files.
    pub fn set_now(&self, now: TimestampMs) {
        self.state.lock().now = now;
    }

    /// Closes all handles and locks, and applies the crash.
    pub fn crash(&self, crash: Crash) {
        let mut state = self.state.lock();
        state.generation += 1;
        state.stopped = false;
        state.stop_after = None;
        state.fault = None;
        state.locks.clear();
        let Crash::Power { seed } = crash else { return };
        state.mount = Random(state.mount ^ seed).number();
        let mut rng = Random(seed);
        let mut inos: Vec<u64> = state.inodes.keys().copied().collect();
        inos.sort_unstable();
        for ino in inos {
            match state.inodes.get_mut(&ino).expect("listed above") {
                Inode::File(file) => file.lose_power(&mut rng),
                Inode::Dir(dir) => {
                    for change in std::mem::take(&mut dir.pending) {
                        if rng.chance(2) {
                            change.apply(&mut dir.durable);
                        }
                    }
                    dir.entries = dir.durable.clone();
                }
            }
        }
    }

    /// The system tries to write all unsynced data, and fails. As on Linux, reads still return the data,
    /// the next sync of each file reports the error, and later syncs succeed without writing it.
    pub fn fail_write_back(&self) {
        for inode in self.state.lock().inodes.values_mut() {
            if let Inode::File(file) = inode {
                file.fail_write_back();
            }
        }
    }

    /// Contents of a file after the worst possible power loss.
    pub fn durable_contents(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.state.lock();
        let mut ino = ROOT;
        for name in names(path) {
            match &state.inodes[&ino] {
                Inode::Dir(dir) => ino = *dir.durable.get(&name)?,
                Inode::File(_) => return None,
            }
        }
        match &state.inodes[&ino] {
            Inode::File(file) => Some(file.durable.clone()),
            Inode::Dir(_) => None,
        }
    }

    /// Overwrites bytes of a file durably and without notice, as damage.
    pub fn damage(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        assert!(self.damage_if_exists(path, change), "no file to damage");
    }

    /// Like [`Self::damage`]. Returns whether the file exists.
    pub fn damage_if_exists(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> bool {
        let mut state = self.state.lock();
        let Ok(ino) = state.lookup(path) else {
            return false;
        };
        let Some(Inode::File(file)) = state.inodes.get_mut(&ino) else {
            panic!("{} is no file", path.display())
        };
        change(&mut file.content);
        file.durable = file.content.clone();
        file.pending.clear();
        true
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;
    use crate::disk::{Disk, DiskFile, OpenMode, Space};

    fn write(disk: &SimulatedDisk, path: &str, bytes: &[u8], at: u64) -> Arc<dyn DiskFile> {
        let file = disk.open(Path::new(path), OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[IoSlice::new(bytes)], at).unwrap();
        file
    }

    #[test]
    fn synced_writes_survive_power_loss_and_others_may_not() {
        let mut seen = std::collections::HashSet::new();
        for seed in 0..64 {
            let disk = SimulatedDisk::default();
            disk.create_dir_all(Path::new("/d")).unwrap();
            disk.sync_dir(Path::new("/")).unwrap();
            let file = write(&disk, "/d/kept", b"synced", 0);
            file.sync_data().unwrap();
            disk.sync_dir(Path::new("/d")).unwrap();
            write(&disk, "/d/kept", b"tail", 6);
            write(&disk, "/d/nameless", b"x", 0).sync_data().unwrap();
            disk.crash(Crash::Power { seed });
            assert!(file.len().is_err(), "handles die with the process");
            let left = disk.read(Path::new("/d/kept")).unwrap();
            assert!(left.starts_with(b"synced"));
            seen.insert((left.len(), disk.exists(Path::new("/d/nameless"))));
        }
        for expected in [(6, false), (6, true), (10, false), (10, true)] {
            assert!(
                seen.contains(&expected),
                "{expected:?} never happened: {seen:?}"
            );
        }
    }

    #[test]
    fn durable_directory_survives_power_loss_with_its_parents() {
        for seed in 0..16 {
            let disk = SimulatedDisk::default();
            disk.create_durable_dir(Path::new("/a/b/c")).unwrap();
            disk.crash(Crash::Power { seed });
            assert!(disk.exists(Path::new("/a/b/c")), "seed {seed}");
        }
    }

    #[test]
    fn killed_process_leaves_all_its_writes() {
        let disk = SimulatedDisk::default();
        write(&disk, "/f", b"abc", 0);
        disk.crash(Crash::Process);
        assert_eq!(disk.read(Path::new("/f")).unwrap(), b"abc");
    }

    #[test]
    fn copy_keeps_unsynced_writes_and_gets_no_later_ones() {
        let disk = SimulatedDisk::default();
        let file = write(&disk, "/f", b"abc", 0);
        let copy = disk.copy();
        file.write_all_at(&[IoSlice::new(b"def")], 3).unwrap();
        assert_eq!(copy.read(Path::new("/f")).unwrap(), b"abc");
        assert_eq!(copy.durable_contents(Path::new("/f")), None);
    }

    #[test]
    fn failed_write_back_is_reported_once_and_hidden_by_the_cache() {
        let disk = SimulatedDisk::default();
        let file = write(&disk, "/f", b"abc", 0);
        disk.fail_write_back();
        assert!(file.sync_data().is_err() && file.sync_data().is_ok());
        assert_eq!(disk.read(Path::new("/f")).unwrap(), b"abc");
        disk.forget_cache(Path::new("/"));
        assert_eq!(disk.read(Path::new("/f")).unwrap(), [0; 3]);
    }

    #[test]
    fn cache_identity_changes_only_with_the_loss_of_the_cache() {
        let (disk, path) = (SimulatedDisk::default(), Path::new("/f"));
        write(&disk, "/f", b"abc", 0);
        disk.sync_all(path).unwrap();
        let before = disk.cache_identity(path);
        disk.crash(Crash::Process);
        assert_eq!(disk.copy().cache_identity(path), before);
        disk.crash(Crash::Power { seed: 0 });
        assert_ne!(disk.cache_identity(path), before);
    }

    #[test]
    fn disk_stops_after_the_given_change() {
        let disk = SimulatedDisk::default();
        let file = write(&disk, "/f", b"abcd", 0);
        disk.stop_after(1);
        file.write_all_at(&[IoSlice::new(b"efgh")], 4).unwrap();
        assert!(file.write_all_at(&[IoSlice::new(b"ijkl")], 8).is_err());
        assert!(disk.has_stopped() && file.sync_data().is_err());
        disk.crash(Crash::Process);
        assert!(disk.read(Path::new("/f")).unwrap().starts_with(b"abcdefgh"));
    }

    #[test]
    fn full_disk_writes_what_fits_and_fails() {
        let disk = SimulatedDisk::default();
        disk.set_capacity(Some(6));
        let file = disk.open(Path::new("/f"), OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[IoSlice::new(b"abcd")], 0).unwrap();
        let error = file.write_all_at(&[IoSlice::new(b"efgh")], 4).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(
            (file.len().unwrap(), disk.space(Path::new("/")).unwrap()),
            (6, Space { total: 6, free: 0 })
        );
    }

    #[test]
    #[should_panic(expected = "under a reader")]
    fn truncation_under_a_slice_panics() {
        let disk = SimulatedDisk::default();
        let file = write(&disk, "/f", b"abcdef", 0);
        let _slice = file.map(100).unwrap().slice(2, 5);
        file.set_len(4).unwrap();
    }
}
