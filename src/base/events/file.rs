//! The file with the events of a node: one line of JSON for each. New events are appended. The file
//! is replaced when it has grown too much, and after any damage or error.

use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::event::Event;
use crate::disk::{Disk, OpenMode};
use crate::visible;

pub const NAME: &str = "events.jsonl";
/// Bytes that may be appended before the forgotten events are removed.
const GROWTH_MAX: u64 = 2 << 20;
/// Far above the size of a file that klamm has written.
const READ_MAX: u64 = 64 << 20;
/// The last free bytes of a disk are left to records and metadata.
const MIN_FREE: u64 = 32 << 20;

pub(super) struct EventFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// `None` if nothing may be appended: the file is missing, or its end is unknown.
    end: Option<u64>,
    /// The size at which the file is replaced.
    limit: u64,
}

impl EventFile {
    /// Passes each readable event to `keep`.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, mut keep: impl FnMut(Event)) -> Self {
        let path = dir.join(NAME);
        let bytes = read(&*disk, &path).unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound {
                tracing::warn!(path = %path.display(), %error, "cannot read the earlier events of this node");
            }
            Vec::new()
        });
        let mut unreadable = 0;
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            match Event::from_json(line) {
                Some(event) => keep(event),
                None => unreadable += 1,
            }
        }
        if unreadable > 0 {
            tracing::warn!(path = %path.display(), lines = unreadable, "some earlier events of this node cannot be read, and are dropped");
        }
        let is_intact = unreadable == 0 && bytes.ends_with(b"\n");
        Self {
            disk,
            dir: dir.to_owned(),
            end: is_intact.then_some(bytes.len() as u64),
            limit: GROWTH_MAX,
        }
    }

    /// Whether the next write must be [`replace`](Self::replace).
    pub fn needs_replacing(&self) -> bool {
        self.end.is_none_or(|end| end > self.limit)
    }

    pub fn append(&mut self, events: &[Arc<Event>]) -> io::Result<()> {
        let end = self.end.take().expect("the file needs no replacing");
        self.check_space()?;
        let text = lines(events);
        let file = self.disk.open(&self.dir.join(NAME), OpenMode::ReadWrite)?;
        file.write_all_at(&[IoSlice::new(text.as_bytes())], end)?;
        self.end = Some(end + text.len() as u64);
        Ok(())
    }

    pub fn replace(&mut self, events: &[Arc<Event>]) -> io::Result<()> {
        self.end = None;
        self.check_space()?;
        let text = lines(events);
        self.disk.replace(&self.dir.join(NAME), text.as_bytes())?;
        self.end = Some(text.len() as u64);
        self.limit = text.len() as u64 + GROWTH_MAX;
        Ok(())
    }

    pub fn sync(&mut self) -> io::Result<()> {
        let end = self.end.take();
        let file = self.disk.open(&self.dir.join(NAME), OpenMode::ReadWrite)?;
        file.sync_data()?;
        self.end = end;
        Ok(())
    }

    fn check_space(&self) -> io::Result<()> {
        match self.disk.space(&self.dir)?.free < MIN_FREE {
            true => Err(ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, OpenMode::Read)?;
    let mut bytes = vec![0; file.len()?.min(READ_MAX) as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

fn lines(events: &[Arc<Event>]) -> String {
    let mut text = String::new();
    for event in events {
        text.push_str(&visible::json(&event.to_json()));
        text.push('\n');
    }
    text
}
