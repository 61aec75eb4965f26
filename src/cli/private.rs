//! Keeps the records and credentials of a node from the other users of the machine.
//!
//! The data directory itself stays as it is: it may belong to another user, and clients on this machine
//! read `security/ca.pem`. The group keeps the rights that the umask gives it, for example for backups.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rustix::fs::Mode;
use rustix::process::umask;
use tracing::warn;

use klamm_base::{audit, events};
use klamm_node::METADATA_DIR;
use klamm_storage::journal;
use klamm_storage::names::{LogDirName, SET_ASIDE};

const OTHERS: u32 = 0o007;

/// Applies to all files that this process creates from now on, and to those of earlier starts.
pub fn keep_from_others(dirs: &[String]) {
    let before = umask(Mode::RWXG | Mode::RWXO);
    umask(before | Mode::RWXO);
    for dir in dirs {
        // Opening the logs reports directories that cannot be read.
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let own = entries.filter(|entry| has_data(&entry.file_name().to_string_lossy()));
        let failed = own.filter_map(|entry| restrict(&entry.path()).err()).last();
        if let Some(error) = failed {
            warn!(dir, %error, "other users of this machine may be able to read the data; restrict the directory with 'chmod o-rwx'");
        }
    }
}

/// Whether an entry of a data directory is klamm's, and has records or metadata.
fn has_data(name: &str) -> bool {
    [
        METADATA_DIR,
        SET_ASIDE,
        journal::FILE_NAME,
        audit::FILE_NAME,
        events::FILE_NAME,
    ]
    .contains(&name)
        || name.starts_with("unused.")
        || LogDirName::parse(name) != LogDirName::Foreign
}

/// Takes all rights on a file or directory from the other users.
pub fn restrict(path: &Path) -> io::Result<()> {
    let mode = match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        found => found?.permissions().mode(),
    };
    match mode & OTHERS {
        0 => Ok(()),
        _ => fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS)),
    }
}
