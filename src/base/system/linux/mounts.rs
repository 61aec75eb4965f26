//! Finds out whether the page cache of a file system is the one that an earlier process wrote to.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags};

use super::kernel;

// File system types, as `statfs` reports them.
const EXT4: u32 = 0xef53;
const XFS: u32 = 0x5846_5342;
const BTRFS: u32 = 0x9123_683e;
const F2FS: u32 = 0xf2f5_2010;
const OVERLAY: u32 = 0x794c_7630;
const TMPFS: u32 = 0x0102_1994;

/// `STATX_MNT_ID_UNIQUE`, since Linux 6.8. The ordinary mount ID is reused by the next mount.
const UNIQUE_MOUNT_ID: StatxFlags = StatxFlags::from_bits_retain(0x4000);
/// Since this version, sysfs does not reuse inode numbers.
const UNIQUE_SYSFS_INODES: (u32, u32) = (5, 5);

fn file_system(path: &Path) -> Option<u32> {
    Some(rustix::fs::statfs(path).ok()?.f_type as u32)
}

/// See [`crate::disk::Disk::cache_identity`]. A program that copies a file cannot set its change time.
pub(super) fn identity(path: &Path) -> Option<String> {
    let file = fs::metadata(path).ok()?;
    let mount = match file_system(path)? {
        EXT4 => sysfs_entry("ext4", file.dev()).or_else(|| mount_id(path)),
        XFS => sysfs_entry("xfs", file.dev()).or_else(|| mount_id(path)),
        BTRFS | F2FS | OVERLAY => mount_id(path),
        TMPFS => Some("memory".into()),
        // Others can change under a mount, for example by a rollback or on their server.
        _ => None,
    }?;
    Some(format!(
        "{mount} device {} inode {} changed {}.{:09}",
        file.dev(),
        file.ino(),
        file.ctime(),
        file.ctime_nsec()
    ))
}

/// The kernel creates this directory when it mounts a device. Unlike the mount ID, it stays the same
/// for a restarted container or service, which gets its own view of the mount.
fn sysfs_entry(kind: &str, device: u64) -> Option<String> {
    if kernel::version() < UNIQUE_SYSFS_INODES {
        return None;
    }
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let entry = fs::metadata(Path::new("/sys/fs").join(kind).join(link.file_name()?)).ok()?;
    Some(format!("{kind} {}", entry.ino()))
}

fn mount_id(path: &Path) -> Option<String> {
    let found = rustix::fs::statx(CWD, path, AtFlags::empty(), UNIQUE_MOUNT_ID).ok()?;
    (found.stx_mask & UNIQUE_MOUNT_ID.bits() != 0).then(|| format!("mount {}", found.stx_mnt_id))
}

pub(super) fn is_overlay(file: &File) -> bool {
    rustix::fs::fstatfs(file).is_ok_and(|found| found.f_type as u32 == OVERLAY)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, RealDisk};

    #[test]
    fn copy_of_a_file_has_another_identity() {
        // Files in memory have an identity with every kernel.
        let dir = tempfile::tempdir_in("/dev/shm")
            .or_else(|_| tempfile::tempdir())
            .unwrap();
        let (original, copy) = (dir.path().join("a"), dir.path().join("b"));
        fs::write(&original, "x").unwrap();
        let Some(before) = identity(&original) else {
            return crate::skip::skip("the mount of temporary files has no identity");
        };
        fs::copy(&original, &copy).unwrap();
        RealDisk.check_writes(dir.path()).unwrap();
        RealDisk.forget_cache(dir.path());
        assert_eq!(identity(&original).as_ref(), Some(&before));
        fs::rename(&copy, &original).unwrap();
        assert_ne!(identity(&original), Some(before));
    }
}
