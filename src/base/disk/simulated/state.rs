//! State of the simulated disk: inodes with their durable contents and their later changes in
//! order.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Weak;

use super::{FaultRule, Operation};
use crate::ids::TimestampMs;
use crate::random::Random;

pub(super) const ROOT: u64 = 0;

#[derive(Default)]
pub(super) struct State {
    /// Handles from before the last crash are invalid.
    pub generation: u64,
    /// Number of changes so far, and the number after which the disk stops.
    pub changes: u64,
    pub stop_after: Option<u64>,
    pub stopped: bool,
    pub capacity: Option<u64>,
    pub address_space: Option<u64>,
    /// Maps and their lengths.
    pub maps: Vec<(Weak<()>, u64)>,
    pub fault: Option<FaultRule>,
    pub cold: bool,
    /// The inodes of the directories that ignore the case of names.
    pub ignoring_case: Vec<u64>,
    /// Changes when the page cache is lost.
    pub mount: u64,
    pub now: TimestampMs,
    pub inodes: HashMap<u64, Inode>,
    /// The inodes that take space. Removed ones stay in `inodes`, because a crash may bring them back.
    linked: BTreeSet<u64>,
    pub locks: HashMap<PathBuf, (Weak<()>, String)>,
}

#[derive(Clone)]
pub(super) enum Inode {
    File(FileInode),
    Dir(DirInode),
}

#[derive(Clone, Default)]
pub(super) struct FileInode {
    pub content: Vec<u8>,
    pub durable: Vec<u8>,
    pub pending: Vec<FileChange>,
    pub held: Vec<Weak<Held>>,
    /// Space allocated for the file, up to this offset.
    pub reserved: usize,
    pub modified: TimestampMs,
    /// A write-back has failed, and no sync has reported it yet.
    pub has_error: bool,
}

#[derive(Clone, Default)]
pub(super) struct DirInode {
    pub entries: BTreeMap<String, u64>,
    pub durable: BTreeMap<String, u64>,
    pub pending: Vec<NameChange>,
}

#[derive(Clone)]
pub(super) enum FileChange {
    Write { at: usize, data: Vec<u8> },
    SetLen(usize),
}

#[derive(Clone)]
pub(super) enum NameChange {
    Set(String, u64),
    Unset(String),
    Rename { from: String, to: String, ino: u64 },
}

impl NameChange {
    pub fn apply(&self, entries: &mut BTreeMap<String, u64>) {
        match self {
            NameChange::Set(name, ino) => {
                entries.insert(name.clone(), *ino);
            }
            NameChange::Unset(name) => {
                entries.remove(name);
            }
            NameChange::Rename { from, to, ino } => {
                entries.remove(from);
                entries.insert(to.clone(), *ino);
            }
        }
    }
}

/// The range of a slice that is in use.
pub(super) struct Held {
    pub start: usize,
    pub end: usize,
}
impl FileInode {
    pub fn make_durable(&mut self) {
        for change in self.pending.drain(..) {
            match change {
                FileChange::Write { at, data } => put(&mut self.durable, at, &data),
                FileChange::SetLen(len) => self.durable.resize(len, 0),
            }
        }
    }

    /// The size reaches the disk, but the data does not. The page cache keeps it.
    pub fn fail_write_back(&mut self) {
        if !std::mem::take(&mut self.pending).is_empty() {
            self.durable.resize(self.content.len(), 0);
            self.has_error = true;
        }
    }

    pub fn lose_power(&mut self, rng: &mut Random) {
        self.has_error = false;
        let mut image = std::mem::take(&mut self.durable);
        for change in std::mem::take(&mut self.pending) {
            match change {
                FileChange::SetLen(len) if rng.chance(2) => image.resize(len, 0),
                FileChange::SetLen(_) => {}
                FileChange::Write { at, data } => match rng.below(4) {
                    0 => {}
                    1 => put(&mut image, at, &data),
                    torn => {
                        let sector = if rng.chance(2) { 512 } else { 4096 };
                        if torn == 3 && image.len() < at + data.len() {
                            image.resize(at + data.len(), 0); // the new size made it, the data perhaps not
                        }
                        let mut from = at;
                        while from < at + data.len() {
                            let to = ((from / sector + 1) * sector).min(at + data.len());
                            if rng.chance(2) {
                                put(&mut image, from, &data[from - at..to - at]);
                            }
                            from = to;
                        }
                    }
                },
            }
        }
        self.content = image.clone();
        self.durable = image;
        self.held.clear();
    }

    pub fn assert_not_held(&mut self, from: usize, to: usize, what: &str) {
        self.held.retain(|held| held.strong_count() > 0);
        for held in self.held.iter().filter_map(Weak::upgrade) {
            assert!(
                held.end <= from || to <= held.start,
                "{what} {from}..{to} under a reader that holds {}..{}",
                held.start,
                held.end
            );
        }
    }
}

pub(super) fn put(image: &mut Vec<u8>, at: usize, data: &[u8]) {
    image.resize(image.len().max(at), 0);
    let (inside, beyond) = data.split_at(data.len().min(image.len() - at));
    image[at..at + inside.len()].copy_from_slice(inside);
    image.extend_from_slice(beyond);
}

pub(super) fn names(path: &Path) -> impl Iterator<Item = String> + '_ {
    path.components().filter_map(|c| match c {
        Component::Normal(name) => Some(name.to_string_lossy().into_owned()),
        _ => None,
    })
}

pub(super) fn not_found(path: &Path) -> io::Error {
    io::Error::new(
        io::ErrorKind::NotFound,
        format!("{}: no such file or directory", path.display()),
    )
}

impl State {
    /// An empty disk.
    pub fn with_root() -> Self {
        Self {
            inodes: HashMap::from([(ROOT, Inode::Dir(DirInode::default()))]),
            ..Self::default()
        }
    }

    pub fn copy(&self) -> Self {
        let mut inodes = self.inodes.clone();
        for inode in inodes.values_mut() {
            if let Inode::File(file) = inode {
                file.held.clear();
            }
        }
        Self {
            inodes,
            linked: self.linked.clone(),
            capacity: self.capacity,
            now: self.now,
            mount: self.mount,
            ignoring_case: self.ignoring_case.clone(),
            ..Self::default()
        }
    }

    /// Every operation calls this first. Fails if the disk has stopped or the fault rule matches.
    pub fn admit(&mut self, operation: Operation, path: &Path) -> io::Result<()> {
        if self.stopped {
            return Err(io::Error::other("simulated crash"));
        }
        if let Some(error) = self.fault.as_mut().and_then(|rule| rule(operation, path)) {
            return Err(match error.raw_os_error() {
                Some(_) => error,
                None => io::Error::new(
                    error.kind(),
                    format!("simulated fault: {operation:?} {}", path.display()),
                ),
            });
        }
        Ok(())
    }

    /// Counts a change. Fails if the disk stops at this one.
    pub fn change(&mut self, operation: Operation, path: &Path) -> io::Result<()> {
        self.admit(operation, path)?;
        if self.stop_after == Some(self.changes) {
            self.stopped = true;
            return Err(io::Error::other("simulated crash"));
        }
        self.changes += 1;
        Ok(())
    }

    /// The spelling in which a directory has a name, or would store it.
    fn stored_name(&self, ino: u64, name: String) -> String {
        if self.ignoring_case.contains(&ino)
            && let Inode::Dir(dir) = &self.inodes[&ino]
            && let Some(stored) = dir.entries.keys().find(|it| it.eq_ignore_ascii_case(&name))
        {
            return stored.clone();
        }
        name
    }

    pub fn lookup(&self, path: &Path) -> io::Result<u64> {
        let mut ino = ROOT;
        for name in names(path) {
            let name = self.stored_name(ino, name);
            ino = match &self.inodes[&ino] {
                Inode::Dir(dir) => *dir.entries.get(&name).ok_or_else(|| not_found(path))?,
                Inode::File(_) => return Err(io::Error::from(io::ErrorKind::NotADirectory)),
            };
        }
        Ok(ino)
    }

    pub fn dir(&mut self, path: &Path) -> io::Result<&mut DirInode> {
        let ino = self.lookup(path)?;
        match self.inodes.get_mut(&ino) {
            Some(Inode::Dir(dir)) => Ok(dir),
            _ => Err(io::Error::from(io::ErrorKind::NotADirectory)),
        }
    }

    pub fn file(&mut self, ino: u64) -> &mut FileInode {
        match self.inodes.get_mut(&ino) {
            Some(Inode::File(file)) => file,
            _ => unreachable!("inodes of files stay files"),
        }
    }

    pub fn set_name(
        &mut self,
        path: &Path,
        change: impl FnOnce(String) -> NameChange,
    ) -> io::Result<()> {
        let parent = path.parent().unwrap_or(Path::new("/"));
        let name = self.stored_name(self.lookup(parent)?, name_of(path));
        let dir = self.dir(parent)?;
        let change = change(name);
        change.apply(&mut dir.entries);
        dir.pending.push(change);
        Ok(())
    }

    pub fn add(&mut self, path: &Path, inode: Inode) -> io::Result<u64> {
        let ino = self.inodes.len() as u64;
        self.set_name(path, |name| NameChange::Set(name, ino))?;
        self.inodes.insert(ino, inode);
        self.linked.insert(ino);
        Ok(ino)
    }

    pub fn used(&self) -> u64 {
        let size = |ino: &u64| match &self.inodes[ino] {
            Inode::File(file) => file.content.len().max(file.reserved) as u64,
            _ => 0,
        };
        self.linked.iter().map(size).sum()
    }

    pub fn free(&self) -> usize {
        self.capacity.map_or(usize::MAX / 2, |capacity| {
            capacity.saturating_sub(self.used()) as usize
        })
    }

    pub fn unlink(&mut self, ino: u64) {
        self.linked.remove(&ino);
    }
}

pub(super) fn name_of(path: &Path) -> String {
    path.file_name()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default()
}
