//! Disk space that the newest segment reserves after its end, so that a disk filled by other
//! programs does not stop the metadata quorum.

use std::io;

use crate::quorum::error::QuorumError;
use klamm_base::disk::DiskFile;

/// Space that is kept for entries that the cluster needs, for example elections. Enough for new
/// leaders of ten thousand partitions.
pub const RESERVE: u64 = if cfg!(test) { 8 << 10 } else { 1 << 20 };

/// The space for new entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// Bytes that only the log can use.
    pub reserved: u64,
    /// Free bytes on the disk.
    pub free: u64,
}

/// Whether an operation failed because the disk or the quota of this user is full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether an operation on the log or its files failed because the disk is full.
pub fn is_full_disk(error: &QuorumError) -> bool {
    matches!(error, QuorumError::Io { source, .. } if is_full(source))
}

/// Reserves `needed` bytes from `from` on, and if possible the reserve after them. Returns the end
/// of the reserved space.
///
/// # Errors
/// Only if the disk has no space for the needed bytes. Some file systems cannot reserve space.
pub fn reserve(file: &dyn DiskFile, from: u64, needed: u64) -> io::Result<u64> {
    for ahead in [2 * RESERVE, RESERVE, RESERVE / 2, RESERVE / 4] {
        match file.reserve(from, needed + ahead) {
            Err(error) if is_full(&error) => {}
            _ => return Ok(from + needed + ahead),
        }
    }
    match file.reserve(from, needed) {
        Err(error) if is_full(&error) => Err(error),
        _ => Ok(from + needed),
    }
}
