//! A directory as a store.
//!
//! Invariant: without its folder `owner`, it accepts nothing but an owner. So a file system that is no longer
//! mounted gets no records, and does not look as if objects were missing.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::threads::Threads;
use super::{Failure, Listed, Page, Progress, ResponseFuture, Store};
use crate::format::names::{OWNERS, UNFINISHED};
use crate::yielding::{PIECE_BYTES, Yielding};

/// Other users of the machine must not read records and credentials. The group may, as the umask allows.
const DIRECTORY_MODE: u32 = 0o770;
const FILE_MODE: u32 = 0o660;
/// A read reports its progress after this many bytes.
const READ_BYTES: u64 = 1 << 20;

pub(super) struct Directory {
    root: Arc<Path>,
    threads: Threads,
}

impl Directory {
    pub fn new(root: &Path, threads: Threads) -> Self {
        Self {
            root: root.into(),
            threads,
        }
    }
}

impl Store for Directory {
    fn put(&self, name: String, bytes: Bytes, progress: Progress) -> ResponseFuture<()> {
        let root = self.root.clone();
        self.threads.run_blocking(move || {
            let mounted = check_mounted(&root, &name)?;
            let path = root.join(name);
            let created = path
                .parent()
                .map_or(Ok(()), |folder| create_folder(folder, mounted));
            created
                .and_then(|()| write(&path, &bytes, &progress))
                .map_err(failed("write", &path))
        })
    }

    fn get(
        &self,
        name: String,
        range: Option<Range<u64>>,
        progress: Progress,
    ) -> ResponseFuture<Bytes> {
        let root = self.root.clone();
        self.threads.run_blocking(move || {
            let path = root.join(&name);
            match read(&path, range, &progress) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    check_mounted(&root, &name).and(Err(Failure::Missing))
                }
                read => read.map_err(failed("read", &path)),
            }
        })
    }

    /// The only page has up to `limit` objects.
    fn list(
        &self,
        folder: String,
        _: Option<String>,
        limit: usize,
        progress: Progress,
    ) -> ResponseFuture<Page> {
        let root = self.root.clone();
        self.threads.run_blocking(move || {
            let path = root.join(&folder);
            let mut objects = Vec::new();
            list(&path, "", limit, &mut objects, &progress).map_err(failed("list", &path))?;
            check_mounted(&root, &folder)?;
            Ok(Page {
                objects,
                next: None,
            })
        })
    }

    fn delete(&self, names: Vec<String>, progress: Progress) -> ResponseFuture<()> {
        let root = self.root.clone();
        self.threads.run_blocking(move || {
            for name in names {
                let path = root.join(&name);
                match fs::remove_file(&path) {
                    Err(error) if error.kind() != ErrorKind::NotFound => {
                        return Err(failed("delete", &path)(error));
                    }
                    _ => remove_empty_folders(&root, &name),
                }
                progress.received(0);
            }
            Ok(())
        })
    }
}

/// Returns the folder that a request must not create, in case it has just been unmounted.
fn check_mounted<'a>(root: &'a Path, name: &str) -> Result<&'a Path, Failure> {
    let (base, needed) = if name.split('/').next() == Some(OWNERS) {
        let parent = root.parent().unwrap_or(root);
        (parent, parent.to_owned())
    } else {
        (root, root.join(OWNERS))
    };
    match fs::metadata(&needed) {
        Err(error) if error.kind() == ErrorKind::NotFound => Err(Failure::Lasting(format!(
            "{} does not exist; check the path, and that its file system is mounted",
            needed.display()
        ))),
        found => found.map(|_| base).map_err(failed("read", &needed)),
    }
}

fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| {
        let why = format!("cannot {verb} {}: {error}", path.display());
        match error.kind() {
            // An earlier attempt is still writing, or a shared file system has paused.
            ErrorKind::AlreadyExists | ErrorKind::TimedOut | ErrorKind::StaleNetworkFileHandle => {
                Failure::Passing(why)
            }
            ErrorKind::ReadOnlyFilesystem => Failure::Lasting(format!(
                "{why}; under systemd, add the directory to ReadWritePaths with `systemctl edit klamm`"
            )),
            _ => Failure::Lasting(why),
        }
    }
}

fn write(path: &Path, bytes: &[u8], progress: &Progress) -> io::Result<()> {
    let folder = path.parent().ok_or(ErrorKind::InvalidInput)?;
    let mut unfinished = path.as_os_str().to_owned();
    unfinished.push(UNFINISHED);
    let unfinished = PathBuf::from(unfinished);
    // An earlier attempt that has timed out may still be writing.
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(FILE_MODE)
        .open(&unfinished)?;
    let written = write_in_pieces(&mut file, bytes, progress)
        .and_then(|()| file.sync_data())
        .and_then(|()| fs::rename(&unfinished, path));
    if written.is_err() {
        let _ = fs::remove_file(&unfinished);
    }
    written.and_then(|()| File::open(folder)?.sync_all())
}

fn write_in_pieces(file: &mut File, bytes: &[u8], progress: &Progress) -> io::Result<()> {
    let mut yielding = Yielding::begin();
    for piece in bytes.chunks(PIECE_BYTES) {
        file.write_all(piece)?;
        progress.sent(piece.len());
        yielding.after(piece.len());
    }
    Ok(())
}

fn create_folder(path: &Path, below: &Path) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|_| path != below && !path.is_dir()) else {
        return Ok(());
    };
    create_folder(parent, below)?;
    match DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => File::open(parent)?.sync_all(),
    }
}

fn read(path: &Path, range: Option<Range<u64>>, progress: &Progress) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    let range = range.unwrap_or(0..size);
    let len = range.end.min(size).saturating_sub(range.start);
    let mut bytes = Vec::new();
    bytes.try_reserve_exact(len as usize)?;
    file.seek(SeekFrom::Start(range.start))?;
    let mut rest = file.take(len);
    loop {
        match (&mut rest).take(READ_BYTES).read_to_end(&mut bytes)? {
            0 => break,
            read => progress.received(read),
        }
    }
    Ok(bytes.into())
}

fn list(
    path: &Path,
    prefix: &str,
    limit: usize,
    listed: &mut Vec<Listed>,
    progress: &Progress,
) -> io::Result<()> {
    let is_gone = |error: &io::Error| error.kind() == ErrorKind::NotFound;
    let entries = match fs::read_dir(path) {
        Err(error) if is_gone(&error) => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        if listed.len() >= limit {
            break;
        }
        let entry = entry?;
        progress.received(0);
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        match entry.metadata() {
            Err(error) if is_gone(&error) => {}
            Ok(found) if found.is_dir() => {
                list(&entry.path(), &format!("{name}/"), limit, listed, progress)?
            }
            found => listed.push(Listed {
                name,
                bytes: found?.len(),
            }),
        }
    }
    Ok(())
}

fn remove_empty_folders(root: &Path, name: &str) {
    let folders = Path::new(name).ancestors().skip(1);
    for folder in folders.filter(|it| !matches!(it.to_str(), Some("" | OWNERS))) {
        if fs::remove_dir(root.join(folder)).is_err() {
            return;
        }
    }
}
