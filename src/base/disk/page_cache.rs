//! What Linux reveals about the page cache: whether it is the one that an earlier process wrote to,
//! and whether the kernel has failed to write pages of it.

#![allow(unsafe_code)]

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{Advice, AtFlags, CWD, StatxFlags};

use crate::kernel;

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

/// See [`super::Disk::cache_identity`]. A program that copies a file cannot set its change time.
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

/// The files directly in a directory that this process can open.
fn files(dir: &Path) -> impl Iterator<Item = File> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()))
        .filter_map(|entry| File::open(entry.path()).ok())
}

/// See [`super::Disk::check_writes`].
pub(super) fn check_writes(dir: &Path) -> io::Result<()> {
    // The files of an overlay have no pages of their own; only a sync reaches the real ones.
    let needs_sync = file_system(dir) == Some(OVERLAY);
    let mut first = Ok(());
    for file in files(dir) {
        let checked = if needs_sync {
            file.sync_data()
        } else {
            wait_for_writes(&file)
        };
        first = first.and(checked);
    }
    first
}

/// Reports the same errors as a sync, but does not flush the cache of the device for each file.
fn wait_for_writes(file: &File) -> io::Result<()> {
    // SAFETY: plain system call on an open descriptor, no memory is passed.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WAIT_AFTER) }
    {
        0 => Ok(()),
        _ => match io::Error::last_os_error() {
            // A sandbox may lack this system call.
            error if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => {
                file.sync_data()
            }
            error => Err(error),
        },
    }
}

/// See [`super::Disk::forget_cache`]. After a failed write the pages count as clean, so the kernel
/// drops them too.
pub(super) fn forget(dir: &Path) {
    for file in files(dir) {
        let _ = rustix::fs::fadvise(&file, 0, None, Advice::DontNeed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        check_writes(dir.path()).unwrap();
        forget(dir.path());
        assert_eq!(identity(&original).as_ref(), Some(&before));
        fs::rename(&copy, &original).unwrap();
        assert_ne!(identity(&original), Some(before));
    }
}
