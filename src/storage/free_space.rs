//! Free disk space of a log directory for clients' records. Asks the file system rarely, so that
//! appends are not slowed down.
//!
//! The space below the floor (`log.dir.min.free.bytes`) is reserved for coordinators, metadata and
//! operations that free space. A disk filled by producers then still accepts offset commits and
//! deletions.
//!
//! Invariants: between two requests to the file system, clients write at most half of the free
//! space above the floor. The directory's owner also refreshes the value regularly, because other
//! programs write to the file system too.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};

use klamm_base::disk::{Disk, Space};

/// The floor is at most one part in this many of the file system.
const LARGEST_SHARE: u64 = 20;
/// Work in the background leaves one part in this many free above the floor, and at most these bytes.
const MARGIN_SHARE: u64 = 10;
const MAX_MARGIN: u64 = 4 << 30;
/// For this many refreshes after work in the background was stopped, the directory wants room.
const WANTED_FOR: u32 = 30;

/// A write is rejected because the disk is nearly full.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "log directory {} has {free} bytes of free space; {} if less than {floor} would remain{}",
    path.display(),
    if *is_background { "restores, links and reassignments pause" } else { "producers are rejected" },
    if *is_background { ", which is reserved for producers" } else { " (log.dir.min.free.bytes)" }
)]
pub struct NoRoom {
    pub path: PathBuf,
    pub free: u64,
    pub floor: u64,
    pub is_background: bool,
}

/// The bytes that work in the background may write to a file system, if `log.dir.min.free.bytes` is `min_free`.
pub fn background_room(space: Space, min_free: u64) -> u64 {
    Measured::of(space, min_free).background_room()
}

/// The free space of a log directory; see the module.
#[derive(Debug, Default)]
pub(super) struct Room {
    /// `log.dir.min.free.bytes`; 0 disables the limit.
    min_free: AtomicU64,
    /// Bytes that clients may write before the next request to the file system.
    budget: AtomicI64,
    low: AtomicBool,
    /// At the last request to the file system.
    margin: AtomicU64,
    /// Counts down from [`WANTED_FOR`].
    wanted_for: AtomicU32,
}

impl Room {
    pub fn set_min_free(&self, bytes: u64) {
        self.min_free.store(bytes, Ordering::Relaxed);
        self.budget.store(0, Ordering::Relaxed);
    }

    /// Whether producers were rejected at the last request to the file system, or would have been.
    pub fn is_low(&self) -> bool {
        self.low.load(Ordering::Relaxed)
    }

    /// Whether producers or work in the background wait for space.
    pub fn is_wanted(&self) -> bool {
        self.is_low() || self.wanted_for.load(Ordering::Relaxed) > 0
    }

    /// Whether `bytes` can be reserved without limiting producers soon.
    pub fn is_ample_for(&self, bytes: u64) -> bool {
        self.min_free.load(Ordering::Relaxed) == 0
            || self.budget.load(Ordering::Relaxed) >= (bytes as i64).saturating_mul(4)
    }

    /// Whether `bytes` leave half of the reserve. True if the file system does not report its free space.
    pub fn fits_into_reserve(&self, bytes: u64, disk: &dyn Disk, path: &Path) -> bool {
        let measured = self.look(disk, path).ok();
        measured.is_none_or(|Measured { free, floor, .. }| free.saturating_sub(floor / 2) >= bytes)
    }

    /// The bytes that fit, and leave producers much room. `None` if the file system does not report its free space.
    pub fn in_background(&self, disk: &dyn Disk, path: &Path) -> Option<u64> {
        let room = self.look(disk, path).ok()?.background_room();
        Some(if self.is_low() { 0 } else { room })
    }

    /// The bytes that must be deleted until `percent` of the file system are free, and work in the background has
    /// room. 0 if the file system does not report its free space.
    pub fn missing(&self, percent: u64, disk: &dyn Disk, path: &Path) -> u64 {
        disk.space(path).map_or(0, |space| {
            let Measured {
                free,
                floor,
                margin,
            } = Measured::of(space, self.min_free.load(Ordering::Relaxed));
            let wanted = (space.total / 100 * percent).max(floor + margin);
            wanted.saturating_sub(free)
        })
    }

    /// Checks whether a restore, link, download or move may write `bytes`.
    pub fn admit_in_background(
        &self,
        bytes: u64,
        disk: &dyn Disk,
        path: &Path,
    ) -> Result<(), NoRoom> {
        // At least twice the budget is free above the floor.
        let left = self.budget.fetch_sub(bytes as i64, Ordering::Relaxed) - bytes as i64;
        if bytes == 0 || left > (self.margin.load(Ordering::Relaxed) / 2) as i64 {
            return Ok(());
        }
        let Ok(measured) = self.look(disk, path) else {
            return Ok(());
        };
        if measured.background_room() < bytes {
            self.wanted_for.store(WANTED_FOR, Ordering::Relaxed);
            return Err(NoRoom {
                path: path.to_owned(),
                free: measured.free,
                floor: measured.floor + measured.margin,
                is_background: true,
            });
        }
        self.budget.fetch_sub(bytes as i64, Ordering::Relaxed);
        Ok(())
    }

    /// Checks whether a client may write `bytes`.
    pub fn admit(&self, bytes: u64, disk: &dyn Disk, path: &Path) -> Result<(), NoRoom> {
        if self.min_free.load(Ordering::Relaxed) == 0 {
            return Ok(());
        }
        let bytes = bytes as i64;
        if self.budget.fetch_sub(bytes, Ordering::Relaxed) >= bytes {
            return Ok(());
        }
        // If the file system does not report its free space, the write itself fails when the disk
        // is full.
        let Ok(Measured { free, floor, .. }) = self.look(disk, path) else {
            return Ok(());
        };
        if free.saturating_sub(floor) < bytes as u64 {
            self.budget.store(0, Ordering::Relaxed);
            self.tell(true, path, free, floor);
            return Err(NoRoom {
                path: path.to_owned(),
                free,
                floor,
                is_background: false,
            });
        }
        self.budget.fetch_sub(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Updates the free space: regularly, and after deletions.
    pub fn refresh(&self, disk: &dyn Disk, path: &Path) {
        let count_down = |left: u32| left.checked_sub(1);
        let _ = (self.wanted_for).try_update(Ordering::Relaxed, Ordering::Relaxed, count_down);
        if self.min_free.load(Ordering::Relaxed) == 0 {
            self.low.store(false, Ordering::Relaxed);
        } else if let Ok(Measured { free, floor, .. }) = self.look(disk, path) {
            // After it was low, the free space must be well above the floor to count as sufficient
            // again. Otherwise producers with large records would toggle the state constantly.
            let wanted = if self.is_low() {
                floor + floor / 2
            } else {
                floor
            };
            self.tell(free <= wanted, path, free, floor);
        }
    }

    fn look(&self, disk: &dyn Disk, path: &Path) -> io::Result<Measured> {
        let measured = Measured::of(disk.space(path)?, self.min_free.load(Ordering::Relaxed));
        let above = measured.free.saturating_sub(measured.floor);
        self.budget.store((above / 2) as i64, Ordering::Relaxed);
        self.margin.store(measured.margin, Ordering::Relaxed);
        Ok(measured)
    }

    fn tell(&self, low: bool, path: &Path, free: u64, floor: u64) {
        match (self.low.swap(low, Ordering::Relaxed), low) {
            (false, true) => tracing::error!(
                path = %path.display(), free, floor,
                "the log directory is nearly full; producers are rejected until space is freed (log.dir.min.free.bytes)"
            ),
            (true, false) => {
                tracing::info!(path = %path.display(), free, floor, "the log directory has enough free space again; producers are accepted")
            }
            _ => {}
        }
    }
}

struct Measured {
    free: u64,
    floor: u64,
    margin: u64,
}

impl Measured {
    fn of(Space { total, free }: Space, min_free: u64) -> Self {
        Self {
            free,
            floor: min_free.min(total / LARGEST_SHARE),
            margin: (total / MARGIN_SHARE).min(MAX_MARGIN),
        }
    }

    fn background_room(&self) -> u64 {
        self.free.saturating_sub(self.floor + self.margin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::disk::OpenMode;
    use klamm_base::disk::simulated::SimulatedDisk;

    fn room(min_free: u64) -> Room {
        let room = Room::default();
        room.set_min_free(min_free);
        room
    }

    #[test]
    fn clients_are_rejected_at_the_floor_until_space_is_freed() {
        let disk = SimulatedDisk::default();
        disk.set_capacity(Some(1000));
        let (room, root) = (room(50), Path::new("/"));
        let file = disk.open(Path::new("/f"), OpenMode::ReadWrite).unwrap();
        let mut written = 0;
        let refused = loop {
            match room.admit(60, &disk, root) {
                Ok(()) => file
                    .write_all_at(&[io::IoSlice::new(&[0; 60])], written)
                    .unwrap(),
                Err(refused) => break refused,
            }
            written += 60;
        };
        assert_eq!(
            refused,
            NoRoom {
                path: root.into(),
                free: 100,
                floor: 50,
                is_background: false
            },
            "50 bytes are free above the floor, 60 were requested"
        );
        assert!(room.is_low());
        assert_eq!(
            room.admit(40, &disk, root),
            Ok(()),
            "a smaller write still fits"
        );
        file.set_len(500).unwrap();
        room.refresh(&disk, root);
        assert!(!room.is_low());
        assert_eq!(room.admit(60, &disk, root), Ok(()));
    }

    #[test]
    fn work_in_the_background_leaves_a_tenth_of_the_disk_to_producers() {
        let disk = SimulatedDisk::default();
        disk.set_capacity(Some(1000));
        let (room, root) = (room(50), Path::new("/"));
        let file = disk.open(Path::new("/f"), OpenMode::ReadWrite).unwrap();
        let mut written = 0;
        while room.admit_in_background(10, &disk, root).is_ok() {
            let bytes = [io::IoSlice::new(&[0; 10])];
            file.write_all_at(&bytes, written).unwrap();
            written += 10;
        }
        assert_eq!(written, 850);
        assert!(room.is_wanted() && !room.is_low());
        assert_eq!(room.admit(100, &disk, root), Ok(()));
    }

    #[test]
    fn floor_is_limited_to_a_share_of_the_disk_and_can_be_disabled() {
        let disk = SimulatedDisk::default();
        disk.set_capacity(Some(1000));
        let root = Path::new("/");
        assert_eq!(
            room(1 << 20).admit(950, &disk, root),
            Ok(()),
            "the floor is at most a twentieth of the disk"
        );
        assert_eq!(room(1 << 20).admit(951, &disk, root).unwrap_err().floor, 50);
        assert_eq!(room(0).admit(5000, &disk, root), Ok(()));
    }

    #[test]
    fn free_space_is_not_requested_for_every_write() {
        let disk = SimulatedDisk::default();
        disk.set_capacity(Some(1 << 30));
        let room = room(1 << 20);
        room.refresh(&disk, Path::new("/"));
        // The next request to the file system would report a full disk.
        disk.set_capacity(Some(0));
        for _ in 0..500 {
            assert_eq!(room.admit(1 << 20, &disk, Path::new("/")), Ok(()));
        }
        assert!(room.admit(1 << 25, &disk, Path::new("/")).is_err());
    }
}
