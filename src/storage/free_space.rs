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
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use klamm_base::disk::{Disk, Space};

/// The floor is at most one part in this many of the file system.
const LARGEST_SHARE: u64 = 20;
/// Work in the background leaves one part in this many free above the floor, and at most these bytes.
const MARGIN_SHARE: u64 = 10;
const MAX_MARGIN: u64 = 16 << 30;

/// Producers are rejected because the disk is nearly full.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "log directory {} has {free} bytes of free space; producers are rejected if less than {floor} would remain (log.dir.min.free.bytes)",
    path.display()
)]
pub struct NoRoom {
    pub path: PathBuf,
    pub free: u64,
    pub floor: u64,
}

/// The free space of a log directory; see the module.
#[derive(Debug, Default)]
pub(super) struct Room {
    /// `log.dir.min.free.bytes`; 0 disables the limit.
    min_free: AtomicU64,
    /// Bytes that clients may write before the next request to the file system.
    budget: AtomicI64,
    low: AtomicBool,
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

    /// Whether `bytes` can be reserved without limiting producers soon.
    pub fn is_ample_for(&self, bytes: u64) -> bool {
        self.min_free.load(Ordering::Relaxed) == 0
            || self.budget.load(Ordering::Relaxed) >= (bytes as i64).saturating_mul(4)
    }

    /// Whether `bytes` fit above the floor. True if the file system does not report its free space.
    pub fn fits(&self, bytes: u64, disk: &dyn Disk, path: &Path) -> bool {
        let measured = self.look(disk, path).ok();
        measured.is_none_or(|Measured { free, floor }| free.saturating_sub(floor) >= bytes)
    }

    /// Whether `bytes` leave half of the reserve. True if the file system does not report its free space.
    pub fn fits_into_reserve(&self, bytes: u64, disk: &dyn Disk, path: &Path) -> bool {
        let measured = self.look(disk, path).ok();
        measured.is_none_or(|Measured { free, floor }| free.saturating_sub(floor / 2) >= bytes)
    }

    /// Whether `bytes` fit, and leave producers much room. True if the file system does not report its free space.
    pub fn fits_in_background(&self, bytes: u64, disk: &dyn Disk, path: &Path) -> bool {
        let margin = disk
            .space(path)
            .map_or(0, |space| (space.total / MARGIN_SHARE).min(MAX_MARGIN));
        !self.is_low() && self.fits(bytes.saturating_add(margin), disk, path)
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
        let Ok(Measured { free, floor }) = self.look(disk, path) else {
            return Ok(());
        };
        if free.saturating_sub(floor) < bytes as u64 {
            self.budget.store(0, Ordering::Relaxed);
            self.tell(true, path, free, floor);
            return Err(NoRoom {
                path: path.to_owned(),
                free,
                floor,
            });
        }
        self.budget.fetch_sub(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Updates the free space: regularly, and after deletions.
    pub fn refresh(&self, disk: &dyn Disk, path: &Path) {
        if self.min_free.load(Ordering::Relaxed) == 0 {
            self.low.store(false, Ordering::Relaxed);
        } else if let Ok(Measured { free, floor }) = self.look(disk, path) {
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
        let Space { total, free } = disk.space(path)?;
        let floor = self
            .min_free
            .load(Ordering::Relaxed)
            .min(total / LARGEST_SHARE);
        let above = i64::try_from(free.saturating_sub(floor)).unwrap_or(i64::MAX);
        self.budget.store(above / 2, Ordering::Relaxed);
        Ok(Measured { free, floor })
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
                floor: 50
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
