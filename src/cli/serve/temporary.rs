//! `klamm serve --temporary`: a broker for one test, whose data goes with it.
//!
//! Invariant: only directories that this process has created are removed.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tracing::{info, warn};
use uuid::Uuid;

use klamm_base::config::BrokerConfig;

/// Nothing waits for further members or for the disk, and internal topics are quick to create.
pub(super) const DEFAULTS: [(&str, &str); 6] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("log.flush.policy", "background"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
];

/// `read` returns when this process has ended and its pipe is closed.
const REMOVE_AFTER_END: &str = r#"trap '' HUP INT TERM; read -r line; command -p rm -rf -- "$@""#;

/// A new name among the temporary files of the system.
pub(super) fn new_path() -> Result<String, String> {
    let parent = std::env::temp_dir();
    let path = parent.join(format!("klamm-{}", Uuid::new_v4().simple()));
    // A comma would divide it into two directories.
    let path = path.to_str().filter(|path| !path.contains(','));
    path.map(str::to_owned).ok_or_else(|| {
        format!(
            "error: {} cannot hold a data directory, because its name has a comma or is not UTF-8\n \
             = help: set TMPDIR to another directory, or use --data DIR",
            parent.display()
        )
    })
}

/// Refuses a configuration that names existing data. Changes nothing.
pub(super) fn check(config: &BrokerConfig) -> Result<(), String> {
    let mut dirs = config.node.data_dirs().iter().map(Path::new);
    match dirs.find(|dir| dir.symlink_metadata().is_ok()) {
        Some(existing) => Err(format!("error: {}", exists_already(existing))),
        None => Ok(()),
    }
}

fn exists_already(dir: &Path) -> String {
    format!(
        "the data directory {} exists already, and --temporary would delete it\n \
         = help: name a new directory with --data DIR, or none in --data and `log.dirs`",
        dir.display()
    )
}

/// The data directories of a temporary broker. They are removed when this is dropped, or the process ends.
pub(super) struct TemporaryData {
    created: Vec<PathBuf>,
    /// Tests often end a broker with SIGKILL, after which only another process can clean up.
    remover: Option<Child>,
}

impl TemporaryData {
    pub(super) fn create(dirs: &[String]) -> Result<Self, String> {
        let mut data = Self {
            created: Vec::new(),
            remover: None,
        };
        for dir in dirs.iter().map(Path::new) {
            // This fails for a directory that has appeared since the check.
            let created = DirBuilder::new().mode(0o700).create(dir);
            // A symbolic link above it may later lead somewhere else.
            let real = created.and_then(|()| dir.canonicalize());
            data.created.push(real.map_err(|error| match error.kind() {
                ErrorKind::AlreadyExists => exists_already(dir),
                _ => format!(
                    "cannot create {}: {error}\n = help: name a new directory inside an existing one with --data DIR",
                    dir.display()
                ),
            })?);
            info!(dir = %dir.display(), "this broker is temporary; its data is deleted when it ends");
        }
        match start_remover(&data.created) {
            Ok(remover) => data.remover = Some(remover),
            Err(error) => {
                warn!(%error, "cannot start /bin/sh, so the data stays if this broker is killed")
            }
        }
        Ok(data)
    }
}

fn start_remover(dirs: &[PathBuf]) -> io::Result<Child> {
    Command::new("/bin/sh")
        .args(["-c", REMOVE_AFTER_END, "remove-temporary-data"])
        .args(dirs)
        .env_clear()
        // A test may kill the broker's whole group.
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
}

impl Drop for TemporaryData {
    fn drop(&mut self) {
        // It ends first, because another broker may take the names as soon as they are free.
        if let Some(remover) = &mut self.remover {
            let _ = remover.kill().and_then(|()| remover.wait());
        }
        for dir in &self.created {
            if let Err(error) = fs::remove_dir_all(dir)
                && error.kind() != ErrorKind::NotFound
            {
                warn!(dir = %dir.display(), %error, "cannot delete the temporary data");
            }
        }
    }
}
