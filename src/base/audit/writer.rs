//! Numbers the records, and appends those that have room to the buffer. It blocks on the disk.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use serde_json::json;
use uuid::Uuid;

use super::buffer::{Buffer, FILE_NAME, FRAME_HEAD};
use super::ocsf::{self, LastStop, operations};
use super::record::{Class, Entry};
use crate::disk::Disk;
use crate::ids::BrokerId;

/// Stays free for the records that report starts, stops and drops.
const FOR_THE_NODE: u64 = 64 << 10;

pub(super) struct Writer {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    node: BrokerId,
    incarnation: Uuid,
    capacity: u64,
    /// `None` until the file could be opened.
    buffer: Option<Buffer>,
    /// Of the last record of this process that is on disk.
    sequence: u64,
}

/// How much of the buffer may be used after this record.
fn room_for(entry: &Entry, capacity: u64) -> u64 {
    match entry.record.class {
        _ if entry.is_excess => capacity / 4,
        Class::Login | Class::Denial | Class::Access => capacity / 2,
        Class::Change => capacity - FOR_THE_NODE,
        Class::Node => capacity,
    }
}

impl Writer {
    pub fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        node: BrokerId,
        incarnation: Uuid,
        capacity: u64,
    ) -> Self {
        Self {
            disk,
            dir,
            node,
            incarnation,
            capacity,
            buffer: None,
            sequence: 0,
        }
    }

    pub fn buffer(&mut self) -> io::Result<&mut Buffer> {
        let buffer = match self.buffer.take() {
            Some(buffer) => buffer,
            None => Buffer::open(
                &*self.disk,
                &self.dir,
                self.capacity,
                self.incarnation.as_fields().0,
            )?,
        };
        Ok(self.buffer.insert(buffer))
    }

    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    pub fn used(&self) -> u64 {
        self.buffer.as_ref().map_or(0, Buffer::used)
    }

    /// Whether the report of a drop would be followed by more drops.
    pub fn is_crowded(&self) -> bool {
        self.buffer
            .as_ref()
            .is_none_or(|it| it.used() > it.capacity() / 4)
    }

    /// Applies a changed `audit.buffer.bytes` as soon as that moves no record.
    pub fn fit_size(&mut self) -> io::Result<()> {
        let capacity = self.capacity;
        match &mut self.buffer {
            Some(buffer) if buffer.used() == 0 && buffer.capacity() != capacity => {
                buffer.resize(capacity, self.disk.space(&self.dir)?)
            }
            _ => Ok(()),
        }
    }

    /// The entries of a group are written all or none. Returns for each group whether it had room.
    pub fn append<'a>(
        &mut self,
        groups: impl Iterator<Item = &'a mut [Entry]>,
    ) -> io::Result<Vec<bool>> {
        let (node, incarnation, mut sequence) = (self.node, self.incarnation, self.sequence);
        let buffer = self.buffer()?;
        let (mut frames, mut had_room) = (buffer.next_frames(), Vec::new());
        for group in groups {
            let mut records = Vec::with_capacity(group.len());
            for (entry, number) in group.iter_mut().zip(sequence + 1..) {
                if entry.record.operation == operations::START {
                    entry.facts["last_stop"] = json!(buffer.last());
                }
                records.push(ocsf::write(entry, node, incarnation, number));
            }
            let bytes: usize = records.iter().map(|it| FRAME_HEAD + it.len()).sum();
            let needed = buffer.used() + frames.bytes() + bytes as u64;
            let fits = needed <= room_for(&group[0], buffer.capacity());
            had_room.push(fits);
            if !fits {
                continue;
            }
            for (entry, record) in group.iter().zip(&records) {
                sequence += 1;
                let is_clean = entry.record.operation == operations::STOP;
                frames.push(
                    entry.time,
                    LastStop {
                        incarnation,
                        sequence,
                        is_clean,
                    },
                    record,
                );
            }
        }
        if frames.bytes() > 0 {
            buffer.append(&frames)?;
        }
        self.sequence = sequence;
        Ok(had_room)
    }

    pub fn remove(&mut self) -> io::Result<()> {
        assert_eq!(self.used(), 0);
        self.buffer = None;
        self.disk.remove_file(&self.dir.join(FILE_NAME))
    }
}
