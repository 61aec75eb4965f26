//! `klamm serve --temporary`: a broker for one test, whose data goes with it.
//!
//! Invariant: a directory is removed only while it has the marker of this process. Its path alone proves
//! nothing, because other data may have taken its place.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tracing::{info, warn};
use uuid::Uuid;

use crate::startup::given::Given;
use klamm_base::config::BrokerConfig;
use klamm_base::config::load::is_unknown_variable;
use klamm_base::image;
// A file in each data directory, with a random id.
use klamm_controller::quorum::recovery::founding::TEMPORARY as MARKER;

/// Nothing waits for further members or for the disk, and internal topics are quick to create.
pub(super) const DEFAULTS: [(&str, &str); 7] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("log.flush.policy", "background"),
    ("log.trash.retention.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
];

/// With the values of a real cluster, these would send the clients of a test there, or occupy its bucket.
const ONLY_ON_THE_COMMAND_LINE: [&str; 2] = ["advertised.listeners", "remote.log.storage.url"];

/// Does what [`TemporaryData::remove`] does. `read` returns when the broker has ended and its pipe is closed.
const REMOVE_AFTER_END: &str = r#"
trap '' HUP INT TERM
read -r line
for dir; do
    [ "$(command -p cat "$dir/$MARKER")" = "$ID" ] && command -p mv "$dir" "$dir.$ID" && command -p rm -rf "$dir.$ID"
done"#;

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

/// Removes the variables of a test suite, and the data directory of the image. Returns the warnings.
pub(super) fn forget_foreign(environment: &mut Vec<(String, String)>) -> Vec<String> {
    if image::is_in(environment) {
        image::forget(environment, image::DATA);
    }
    let unknown = environment.extract_if(.., |(name, _)| is_unknown_variable(name));
    unknown
        .map(|(name, _)| format!("ignoring {name}: klamm has no such config"))
        .collect()
}

/// Refuses configs with which a temporary broker could harm a real cluster.
pub(super) fn check_isolation(given: &Given<'_>) -> Result<(), String> {
    if given.joins() {
        return Err(
            "error: a temporary broker cannot join a cluster, which would lose its replicas\n \
             = help: remove --join and `controller.quorum.bootstrap.servers`, or --temporary"
                .into(),
        );
    }
    let is_inherited = |key: &&str| given.has(key) && !given.is_on_command_line(key);
    match ONLY_ON_THE_COMMAND_LINE.into_iter().find(is_inherited) {
        Some(key) => Err(format!(
            "error: `{key}` is set in the environment or the configuration file, and may belong to a real cluster\n \
             = help: remove it there, or give the temporary broker its own value with --set {key}=VALUE"
        )),
        None => Ok(()),
    }
}

/// Refuses existing data for a temporary broker, and temporary data for an ordinary one. Changes nothing.
pub(super) fn check_data(config: &BrokerConfig, is_temporary: bool) -> Result<(), String> {
    for dir in config.node.data_dirs().iter().map(Path::new) {
        if is_temporary && dir.symlink_metadata().is_ok() {
            return Err(format!("error: {}", exists_already(dir)));
        }
        if dir.join(MARKER).exists() {
            return Err(format!(
                "error: {} belongs to a temporary broker, and is deleted when that has ended\n \
                 = help: choose another directory with --data DIR; to keep this one, delete its file {MARKER}",
                dir.display()
            ));
        }
    }
    Ok(())
}

fn exists_already(dir: &Path) -> String {
    format!(
        "the data directory {} exists already, and --temporary would delete it\n \
         = help: specify a new directory with --data DIR, or none in --data and `log.dirs`",
        dir.display()
    )
}

/// The data directories of a temporary broker. They are removed when this is dropped, or the process ends.
pub(super) struct TemporaryData {
    id: String,
    /// Absolute, and without symbolic links.
    dirs: Vec<PathBuf>,
    /// Tests often end a broker with SIGKILL, after which only another process can clean up.
    remover: Option<Child>,
}

impl TemporaryData {
    pub(super) fn create(dirs: &[String]) -> Result<Self, String> {
        let dirs = dirs.iter().map(Path::new);
        let dirs = dirs.map(|dir| resolve(dir).map_err(|error| not_created(dir, &error)));
        let mut data = Self {
            id: Uuid::new_v4().simple().to_string(),
            dirs: dirs.collect::<Result<_, _>>()?,
            remover: None,
        };
        match data.start_remover() {
            Ok(remover) => data.remover = Some(remover),
            Err(error) => {
                warn!(%error, "cannot start /bin/sh, so the data stays if this broker is killed")
            }
        }
        for dir in &data.dirs {
            // This fails for a directory that has appeared since the check.
            let created = DirBuilder::new().mode(0o700).create(dir);
            let marked = created.and_then(|()| fs::write(dir.join(MARKER), &data.id));
            marked.map_err(|error| not_created(dir, &error))?;
            info!(dir = %dir.display(), "this broker is temporary; its data is deleted when it ends");
        }
        Ok(data)
    }

    fn start_remover(&self) -> io::Result<Child> {
        Command::new("/bin/sh")
            .args(["-c", REMOVE_AFTER_END, "remove-temporary-data"])
            .args(&self.dirs)
            .env_clear()
            .envs([("MARKER", MARKER), ("ID", &self.id)])
            // A test may kill the broker's whole group.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
    }

    fn remove(&self, dir: &Path) -> io::Result<()> {
        if fs::read(dir.join(MARKER))? != self.id.as_bytes() {
            return Ok(());
        }
        // Otherwise the next broker could start in a directory that is half deleted.
        let aside = dir.with_added_extension(&self.id);
        fs::rename(dir, &aside)?;
        fs::remove_dir_all(aside)
    }
}

impl Drop for TemporaryData {
    fn drop(&mut self) {
        for dir in &self.dirs {
            if let Err(error) = self.remove(dir)
                && error.kind() != ErrorKind::NotFound
            {
                warn!(dir = %dir.display(), %error, "cannot delete the temporary data");
            }
        }
        if let Some(remover) = &mut self.remover {
            let _ = remover.kill().and_then(|()| remover.wait());
        }
    }
}

/// The real path of a directory that does not exist yet.
fn resolve(dir: &Path) -> io::Result<PathBuf> {
    let dir = std::path::absolute(dir)?;
    let (parent, name) = dir
        .parent()
        .zip(dir.file_name())
        .ok_or(ErrorKind::InvalidFilename)?;
    Ok(parent.canonicalize()?.join(name))
}

fn not_created(dir: &Path, error: &io::Error) -> String {
    if error.kind() == ErrorKind::AlreadyExists {
        return exists_already(dir);
    }
    format!(
        "cannot create {}: {error}\n = help: specify a new directory inside an existing one with --data DIR",
        dir.display()
    )
}
