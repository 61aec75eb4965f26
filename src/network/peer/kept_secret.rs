//! The secret of this node's cluster, and the file that keeps it.
//!
//! A single node needs no secret. The file is written when the first other node joins, so that the
//! start of a single node does not wait for it. Only the user of the broker can read the file.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use parking_lot::Mutex;
use tracing::warn;

use super::secret::{Secret, Secrets};
use klamm_base::replace_file::replace_file;

/// Name of the file, in the directory of the metadata log.
pub const FILE_NAME: &str = "secret";

pub struct KeptSecret {
    known: OnceLock<Secrets>,
    file: Mutex<File>,
}

/// How the file differs from the known secrets.
enum File {
    Same,
    Missing(PathBuf),
    /// It has other secrets than the configuration, or is damaged.
    Outdated(PathBuf),
}

impl KeptSecret {
    /// Reads the secret in the directory of the metadata log. `configured` takes precedence.
    pub fn open(dir: &Path, configured: Option<Secrets>) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        let kept = match fs::read(&path) {
            Ok(bytes) => Some(Secrets::parse(&String::from_utf8_lossy(&bytes))),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            // Opening the logs fails later, with a better reason.
            Err(_) if !dir.is_dir() => None,
            Err(error) => return Err(error),
        };
        let (known, file) = match (configured, kept) {
            (configured, None) => (configured, File::Missing(path)),
            (None, Some(kept)) => (Some(kept.map_err(io::Error::other)?), File::Same),
            (Some(configured), Some(Ok(kept))) if kept == configured => (Some(kept), File::Same),
            (Some(new), Some(Ok(kept)))
                if kept.iter().all(|it| new.iter().all(|one| one != it)) =>
            {
                warn!(
                    "the configured cluster secret replaces the one in the data directory; check that it is not an old one"
                );
                (Some(new), File::Outdated(path))
            }
            (configured, Some(_)) => (configured, File::Outdated(path)),
        };
        Ok(Self {
            known: known.map(OnceLock::from).unwrap_or_default(),
            file: Mutex::new(file),
        })
    }

    /// The secrets, if this node has any.
    pub fn get(&self) -> Option<&Secrets> {
        self.known.get()
    }

    /// The secrets, which are created if there are none, and written if there is no file. Waits for
    /// the disk.
    pub fn get_or_create(&self) -> io::Result<&Secrets> {
        let mut file = self.file.lock();
        let secrets = self.known.get_or_init(|| Secret::random().into());
        if let File::Missing(path) = &*file {
            replace_file(path, &secrets.to_text(), 0o600)?;
            *file = File::Same;
        }
        Ok(secrets)
    }

    /// Writes the configured secrets over other ones, so that a withdrawn secret never returns. Call
    /// it only after the cluster has accepted them. Waits for the disk.
    pub fn replace_outdated(&self) -> io::Result<()> {
        let mut file = self.file.lock();
        if let (File::Outdated(path), Some(secrets)) = (&*file, self.get()) {
            replace_file(path, &secrets.to_text(), 0o600)?;
            *file = File::Same;
        }
        Ok(())
    }

    /// Keeps the secrets that the cluster has told. Configured ones still take precedence. Waits for
    /// the disk.
    pub fn adopt(&self, secrets: Secrets) -> io::Result<()> {
        let _ = self.known.set(secrets);
        self.get_or_create().map(drop)
    }
}

impl From<Secret> for KeptSecret {
    /// A secret without a file.
    fn from(secret: Secret) -> Self {
        Self {
            known: Secrets::from(secret).into(),
            file: Mutex::new(File::Same),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn secret_is_created_when_needed_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let kept = KeptSecret::open(dir.path(), None).unwrap();
        assert!(kept.get().is_none());
        assert!(!dir.path().join(FILE_NAME).exists());
        let secret = kept.get_or_create().unwrap().clone();
        assert_eq!(kept.get(), Some(&secret));
        let mode = fs::metadata(dir.path().join(FILE_NAME))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
        let again = KeptSecret::open(dir.path(), None).unwrap();
        assert_eq!(again.get(), Some(&secret));
    }

    #[test]
    fn configured_secret_takes_precedence_and_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let [one, other] = [Secret::random(), Secret::random()].map(Secrets::from);
        let kept = KeptSecret::open(dir.path(), Some(one.clone())).unwrap();
        assert_eq!(kept.get_or_create().unwrap(), &one);
        assert_eq!(
            KeptSecret::open(dir.path(), None).unwrap().get(),
            Some(&one)
        );
        let changed = KeptSecret::open(dir.path(), Some(other.clone())).unwrap();
        assert_eq!(changed.get_or_create().unwrap(), &other);
        let in_file = || KeptSecret::open(dir.path(), None).unwrap().get().cloned();
        assert_eq!(in_file(), Some(one));
        changed.replace_outdated().unwrap();
        assert_eq!(in_file(), Some(other));
    }

    #[test]
    fn unusable_directory_has_no_secret() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        let kept = KeptSecret::open(&file.join("metadata"), None).unwrap();
        assert!(kept.get().is_none());
        assert!(kept.get_or_create().is_err());
    }

    #[test]
    fn damaged_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(FILE_NAME), "short\n").unwrap();
        assert!(KeptSecret::open(dir.path(), None).is_err());
    }
}
