//! Solutions for system errors that concern one file or a limit of this process.
//!
//! [`explained`] is for messages only, because it looks up the owner of the file.

use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path};
use std::{fs, io};

use rustix::io::Errno;

use crate::image;
use crate::words::quoted;

/// Every data directory of a node has this file.
const IDENTITY: &str = "meta.properties";

/// Whether an operation failed for a reason other than a broken disk: no space, file descriptors or
/// memory, or no permission for this file. It had no effect, and can be repeated after the cause is
/// removed.
pub fn is_refusal(error: &io::Error) -> bool {
    use io::ErrorKind::*;
    matches!(
        error.kind(),
        StorageFull
            | QuotaExceeded
            | FileTooLarge
            | OutOfMemory
            | PermissionDenied
            | NotFound
            | AlreadyExists
            | InvalidFilename
            | IsADirectory
            | NotADirectory
            | DirectoryNotEmpty
            | ResourceBusy
            | ExecutableFileBusy
    ) || is_out_of_descriptors(error)
}

/// Whether the process or the system has no free file descriptor.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|errno| [Errno::MFILE, Errno::NFILE].contains(&errno))
}

/// The error of an operation on `path`, with its solution if one is known.
pub fn explained(error: &io::Error, path: &Path) -> String {
    match cure(error, path) {
        Some(cure) => format!("{error}; {cure}"),
        None => error.to_string(),
    }
}

fn cure(error: &io::Error, path: &Path) -> Option<String> {
    let cure = match Errno::from_io_error(error)? {
        Errno::ACCESS | Errno::PERM => return Some(owner(path)),
        Errno::MFILE => {
            "this process has no free file descriptors: raise LimitNOFILE= of its systemd unit, or ulimit -n"
        }
        Errno::NFILE => "the system has no free file descriptors: raise the sysctl fs.file-max",
        Errno::NOMEM => {
            "memory or memory maps are used up: raise the memory limit, or the sysctl vm.max_map_count"
        }
        Errno::FBIG => {
            "the file would exceed a limit of this process: raise LimitFSIZE= of its systemd unit, or ulimit -f"
        }
        Errno::NAMETOOLONG => {
            "the file system does not allow names of this length: choose a shorter topic name, or another file system"
        }
        Errno::DQUOT => "the disk quota of this user is used up",
        _ => return None,
    };
    Some(cure.to_owned())
}

/// Who owns the file or its directory, if that is not the user of this process.
fn owner(path: &Path) -> String {
    let (uid, _) = own_ids();
    let existing = path.ancestors().filter_map(|place| {
        let owner = fs::metadata(place).ok()?.uid();
        Some((place, owner))
    });
    let considered = if path.exists() { 2 } else { 1 };
    let Some((place, owner)) = existing.take(considered).find(|(_, owner)| *owner != uid) else {
        return format!(
            "check the permissions and attributes of {} (ls -l, lsattr)",
            path.display()
        );
    };
    let fact = format!(
        "{} belongs to {}, and this process runs as {}",
        place.display(),
        user(owner),
        user(uid)
    );
    match place.ancestors().find(|dir| dir.join(IDENTITY).exists()) {
        Some(data_dir) => format!("{fact}: {}", access_to_data_dir(data_dir)),
        None => fact,
    }
}

/// How the user of this process gets a data directory in which it may not write.
///
/// Invariant: a command in it changes no file of another program, even if the user has named a directory
/// such as /var/lib.
pub fn access_to_data_dir(dir: &Path) -> String {
    let is_in_container =
        image::is_current() || std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    // `chown -R` does not follow a link.
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    advice(&dir, Contents::of(&dir), own_ids(), is_in_container)
}

/// Whether a data directory has nothing or only the files of a node. For anything else, klamm does not
/// advise another owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contents {
    Nothing,
    OfNode,
    Unknown,
}

impl Contents {
    fn of(dir: &Path) -> Self {
        // Such a path can lead to an existing directory through a missing one.
        if dir.components().any(|part| part == Component::ParentDir) {
            return Self::Unknown;
        }
        let entries = match fs::read_dir(dir) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Self::Nothing,
            Err(_) => return Self::Unknown,
        };
        let mut contents = Self::Nothing;
        for entry in entries {
            let Ok(entry) = entry else {
                return Self::Unknown;
            };
            let name = entry.file_name();
            if name == "lost+found" {
                continue;
            }
            if entry.path().is_dir() && !is_folder_of_node(&name.to_string_lossy()) {
                return Self::Unknown;
            }
            contents = Self::OfNode;
        }
        if contents == Self::OfNode && !dir.join(IDENTITY).exists() {
            return Self::Unknown;
        }
        contents
    }
}

/// The folder of a partition ends in its number, and perhaps in an id with a purpose.
fn is_folder_of_node(name: &str) -> bool {
    let is_of_partition = name.rsplit_once('-').is_some_and(|(_, end)| {
        end.parse::<u32>().is_ok() || ["delete", "future", "stray"].contains(&end)
    });
    is_of_partition
        || ["metadata", "security", "set-aside"].contains(&name)
        || name.starts_with("unused.")
}

fn advice(dir: &Path, contents: Contents, (uid, gid): (u32, u32), is_in_container: bool) -> String {
    // On the host, where the user would paste a command, the same path is another directory.
    if is_in_container {
        let first = match contents {
            Contents::Nothing => "mount a named volume there",
            Contents::OfNode | Contents::Unknown => "run the container as the owner of its data",
        };
        return format!(
            "{first}, or give the mounted host directory to user {uid} and group {gid}"
        );
    }
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let dir = quoted(&dir.to_string_lossy());
    match contents {
        Contents::Nothing => format!("as root, run `install -d -o {uid} -g {gid} -m 0750 {dir}`"),
        Contents::OfNode => format!("as root, run `chown -R {uid}:{gid} {dir}`"),
        Contents::Unknown => format!(
            "if {dir} has only klamm's data, start klamm as its owner, or give it to this user"
        ),
    }
}

fn own_ids() -> (u32, u32) {
    (
        rustix::process::geteuid().as_raw(),
        rustix::process::getegid().as_raw(),
    )
}

/// The name of a user, if the system knows it.
fn user(uid: u32) -> String {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let name = users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then_some(name)
    });
    match name {
        Some(name) => format!("user {name}"),
        None => format!("user {uid}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_the_cause_and_the_solution() {
        let told = |errno: Errno| explained(&errno.into(), Path::new("/proc/1/status"));
        assert!(told(Errno::MFILE).contains("LimitNOFILE="));
        assert!(told(Errno::NFILE).contains("fs.file-max"));
        assert!(told(Errno::ACCESS).contains("/proc/1"));
        assert_eq!(told(Errno::IO), io::Error::from(Errno::IO).to_string());
        assert_eq!(user(0), "user root");
    }

    #[test]
    fn a_foreign_directory_is_named_with_its_owner() {
        let uid = rustix::process::geteuid().as_raw();
        // The root directory belongs to root, so only other users see a foreign owner.
        let told = owner(Path::new("/no-such-file"));
        assert_eq!(told.contains("/ belongs to user root"), uid != 0, "{told}");
        assert!(!told.contains("chown"), "{told}");
    }

    #[test]
    fn another_owner_is_advised_only_for_the_files_of_a_node() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("my data");
        let told = || advice(&dir, Contents::of(&dir), (7, 8), false);
        let creation = format!("install -d -o 7 -g 8 -m 0750 '{}'", dir.display());
        assert!(told().contains(&creation), "{}", told());
        assert_eq!(Contents::of(&dir.join("..")), Contents::Unknown);
        fs::create_dir_all(dir.join("lost+found")).unwrap();
        assert!(told().contains(&creation), "{}", told());

        fs::write(dir.join("notes.txt"), "").unwrap();
        assert!(!told().contains('`'), "{}", told());
        fs::write(dir.join(IDENTITY), "").unwrap();
        for folder in ["metadata", "orders-0", "orders-1.0123abcd-delete"] {
            fs::create_dir(dir.join(folder)).unwrap();
        }
        let change = format!("chown -R 7:8 '{}'", dir.display());
        assert!(told().contains(&change), "{}", told());
        assert!(!advice(&dir, Contents::OfNode, (7, 8), true).contains("my data"));

        fs::create_dir(dir.join("postgresql")).unwrap();
        assert!(!told().contains('`'), "{}", told());
    }
}
