//! Takes records from requests, and passes them on to the writer.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use uuid::Uuid;

use super::buffer::{Chunk, FILE_NAME};
use super::counting::{Counting, Tally};
use super::ocsf::{self, operations};
use super::record::{Class, Client, Entry, Outcome, Record};
use super::writer::Writer;
use crate::config::def::audit::AuditConfig;
use crate::disk::Disk;
use crate::ids::{BrokerId, TimestampMs};
use crate::memory;
use crate::metrics::Metrics;
use crate::time::Clock;

/// Longest time that a change waits for the disk.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A change with more resources gets several records.
const RESOURCES_PER_RECORD: usize = 100;
/// Limits the memory of one write, because JSON is several times larger than a record.
const WRITE_BYTES: usize = 256 << 10;
const CHUNK_BYTES: u64 = 512 << 10;
/// Enough for the record that says so.
const CAPACITY_IF_OFF: u64 = 64 << 10;

/// Why the first record of a change is not on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unrecorded {
    #[error("its buffer is full")]
    Full,
    #[error("its buffer cannot be written")]
    Failed,
}

pub struct AuditLog {
    pub config: AuditConfig,
    /// For the queue, and again for the counting.
    max_bytes: usize,
    clock: Clock,
    metrics: Arc<Metrics>,
    counting: Mutex<Counting>,
    queue: Mutex<Queue>,
    writer: Mutex<Writer>,
    /// Set from an error or a timeout until the next successful write. Changes do not wait then.
    has_failed: AtomicBool,
    node: BrokerId,
    incarnation: Uuid,
    started: TimestampMs,
    /// The last sequence numbers of this process in the buffer, and in the topic.
    written: AtomicU64,
    copied: AtomicU64,
    /// Wakes the task that calls [`Self::write`].
    pub queued: Notify,
    /// The same, and it should not wait for more records.
    pub urgent: Notify,
}

#[derive(Default)]
struct Queue {
    groups: Vec<Group>,
    /// Of `groups` and of those that are being written: the records of changes, and all others.
    bytes: [usize; 2],
    /// The number of dropped records that no record reports yet, and their period.
    dropped: Option<(u64, TimestampMs, TimestampMs)>,
    is_closed: bool,
}

/// Records that are kept or dropped together.
struct Group {
    entries: Vec<Entry>,
    waiter: Option<oneshot::Sender<Result<(), Unrecorded>>>,
}

impl Group {
    fn lane(&self) -> usize {
        usize::from(!matches!(
            self.entries[0].record.class,
            Class::Change | Class::Node
        ))
    }

    fn bytes(&self) -> usize {
        self.entries.iter().map(|it| it.record.bytes()).sum()
    }

    fn answer(&mut self, result: Result<(), Unrecorded>) {
        if let Some(waiter) = self.waiter.take() {
            let _ = waiter.send(result);
        }
    }
}

impl AuditLog {
    /// Does not touch the buffer yet. `None` if the log is off, and no buffer of an earlier start is left. With such a
    /// buffer, the log records only that it is off.
    pub fn new(
        config: &AuditConfig,
        (node, incarnation): (BrokerId, Uuid),
        (disk, dir): (Arc<dyn Disk>, &Path),
        clock: Clock,
        metrics: Arc<Metrics>,
    ) -> Option<Arc<Self>> {
        if !config.is_enabled && !disk.exists(&dir.join(FILE_NAME)) {
            return None;
        }
        let max_bytes = (memory::total() as usize / 64).min(8 << 20);
        let capacity = if config.is_enabled {
            config.buffer_bytes as u64
        } else {
            CAPACITY_IF_OFF
        };
        let log = Self {
            config: config.clone(),
            max_bytes,
            started: clock.wall_ms(),
            clock,
            metrics,
            counting: Mutex::new(Counting::new(max_bytes)),
            queue: Mutex::default(),
            writer: Mutex::new(Writer::new(
                disk,
                dir.to_owned(),
                node,
                incarnation,
                capacity,
            )),
            has_failed: AtomicBool::new(false),
            node,
            incarnation,
            written: AtomicU64::new(0),
            copied: AtomicU64::new(0),
            queued: Notify::new(),
            urgent: Notify::new(),
        };
        let facts = json!({
            "audit.enable": config.is_enabled,
            "audit.access.topics": config.access_topics,
            "audit.retention.ms": config.retention_ms,
            "audit.buffer.bytes": config.buffer_bytes,
            "audit.required": config.is_required,
        });
        log.enqueue(
            vec![Entry {
                facts,
                ..log.of_node(operations::START)
            }],
            None,
        );
        Some(Arc::new(log))
    }

    fn of_node(&self, operation: &'static str) -> Entry {
        let record = Record::new(Class::Node, operation, Outcome::Done, Client::default());
        Entry::new(record, self.clock.wall_ms())
    }

    /// The first of equal records is written at once, and the others as a sum each minute.
    pub fn count(&self, record: Record) -> Arc<Tally> {
        let (now, wall_ms) = (self.clock.mono(), self.clock.wall_ms());
        let (tally, first) = self.counting.lock().add(record, now, wall_ms);
        if let Some(entry) = first {
            self.enqueue(vec![entry], None);
        }
        tally
    }

    /// Returns when the record is on disk.
    pub async fn record_request(&self, record: Record) -> Result<(), Unrecorded> {
        if self.has_failed.load(Relaxed) {
            self.record_result(record);
            return Err(Unrecorded::Failed);
        }
        let (waiter, written) = oneshot::channel();
        self.enqueue(self.split(record), Some(waiter));
        let Ok(answer) = timeout(TIMEOUT, written).await else {
            self.has_failed.store(true, Relaxed);
            return Err(Unrecorded::Failed);
        };
        answer.unwrap_or(Err(Unrecorded::Failed))
    }

    pub fn record_result(&self, record: Record) {
        self.enqueue(self.split(record), None);
    }

    fn split(&self, mut record: Record) -> Vec<Entry> {
        debug_assert_eq!(record.class, Class::Change);
        let (resources, time) = (std::mem::take(&mut record.resources), self.clock.wall_ms());
        if resources.is_empty() {
            return vec![Entry::new(record, time)];
        }
        let part = |some: &[_]| Entry::new(record.clone().on(some.to_vec()), time);
        resources.chunks(RESOURCES_PER_RECORD).map(part).collect()
    }

    fn enqueue(
        &self,
        entries: Vec<Entry>,
        waiter: Option<oneshot::Sender<Result<(), Unrecorded>>>,
    ) {
        let mut group = Group { entries, waiter };
        let mut queue = self.queue.lock();
        // While the disk works, each change waits for it, so its clients limit the memory of changes.
        let is_limited = match group.entries[0].record.class {
            Class::Node => false,
            Class::Change => self.has_failed.load(Relaxed),
            Class::Login | Class::Denial | Class::Access => true,
        };
        let used = queue.bytes[group.lane()];
        let room = if group.entries[0].is_excess {
            self.max_bytes / 4 * 3
        } else {
            self.max_bytes
        };
        if queue.is_closed || is_limited && used >= room {
            self.drop_group(&mut queue, &mut group);
            return;
        }
        let is_urgent = group.waiter.is_some() || used >= WRITE_BYTES;
        queue.bytes[group.lane()] += group.bytes();
        queue.groups.push(group);
        drop(queue);
        self.queued.notify_one();
        if is_urgent {
            self.urgent.notify_one();
        }
    }

    fn drop_group(&self, queue: &mut Queue, group: &mut Group) {
        group.answer(Err(Unrecorded::Full));
        for entry in &group.entries {
            let (count, since) = entry.count.unwrap_or((1, entry.time));
            let (sum, first, last) = queue.dropped.get_or_insert((0, since, entry.time));
            (*sum, *first, *last) = (*sum + count, since.min(*first), entry.time.max(*last));
            self.metrics.audit.dropped.fetch_add(count, Relaxed);
        }
    }

    /// Call it every few seconds, before [`Self::write`].
    pub fn queue_sums(&self) {
        self.queue_sums_if(false);
    }

    fn queue_sums_if(&self, is_last: bool) {
        let sums = self
            .counting
            .lock()
            .take_sums(self.clock.mono(), self.clock.wall_ms(), is_last);
        for sum in sums {
            self.enqueue(vec![sum], None);
        }
    }

    /// Whether [`Self::write`] has something to do.
    pub fn has_work(&self) -> bool {
        let queue = self.queue.lock();
        !queue.groups.is_empty() || queue.dropped.is_some()
    }

    /// Writes the queue to the buffer. After an error, the records stay in the queue. Blocks on the disk.
    pub fn write(&self) -> io::Result<()> {
        let mut writer = self.writer.lock();
        if !writer.is_crowded() {
            self.queue_drops();
        }
        self.write_with(&mut writer)
    }

    fn queue_drops(&self) {
        let Some((count, since, time)) = self.queue.lock().dropped.take() else {
            return;
        };
        let mut entry = Entry {
            time,
            count: Some((count, since)),
            ..self.of_node(operations::DROP)
        };
        entry.record.outcome = Outcome::Failed;
        self.enqueue(vec![entry], None);
    }

    fn write_with(&self, writer: &mut Writer) -> io::Result<()> {
        let mut groups = std::mem::take(&mut self.queue.lock().groups);
        let mut result = Ok(());
        while !groups.is_empty() && result.is_ok() {
            let sizes = groups
                .iter()
                .scan(0, |sum, it| Some(std::mem::replace(sum, *sum + it.bytes())));
            let count = sizes.take_while(|before| *before < WRITE_BYTES).count();
            let written = writer.append(groups[..count].iter_mut().map(|it| &mut it.entries[..]));
            // Before the queue shrinks, so that `is_copied` always finds the records in one of both.
            self.written.store(writer.sequence(), Relaxed);
            self.metrics.audit.buffered.store(writer.used(), Relaxed);
            result = written.map(|had_room| self.finish(groups.drain(..count).zip(had_room)));
        }
        self.has_failed.store(result.is_err(), Relaxed);
        if result.is_err() {
            let mut queue = self.queue.lock();
            groups.append(&mut queue.groups);
            groups
                .iter_mut()
                .for_each(|it| it.answer(Err(Unrecorded::Failed)));
            queue.groups = groups;
        }
        result
    }

    fn finish(&self, written: impl Iterator<Item = (Group, bool)>) {
        let mut queue = self.queue.lock();
        for (mut group, had_room) in written {
            queue.bytes[group.lane()] -= group.bytes();
            if had_room {
                group.answer(Ok(()));
            } else {
                self.drop_group(&mut queue, &mut group);
            }
        }
    }

    /// Whether a write has failed, or takes very long.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    /// A record for the topic itself, while this process has failed to write any to the buffer. If it never succeeds,
    /// nothing else shows that it has run.
    pub fn missing_buffer(&self) -> Option<(TimestampMs, Bytes)> {
        if !self.has_failed() || self.written.load(Relaxed) > 0 {
            return None;
        }
        let mut entry = self.of_node(operations::WITHOUT_BUFFER);
        (entry.time, entry.record.outcome) = (self.started, Outcome::Failed);
        let json = ocsf::write(&entry, self.node, self.incarnation, 0);
        Some((entry.time, json.into()))
    }

    /// The oldest records that the topic lacks. Blocks on the disk.
    pub fn uncopied(&self) -> io::Result<Option<Chunk>> {
        self.writer.lock().buffer()?.read(CHUNK_BYTES)
    }

    /// The topic has these records. Blocks on the disk.
    pub fn copied(&self, chunk: &Chunk) -> io::Result<()> {
        if let Some(last) = chunk.last.filter(|it| it.incarnation == self.incarnation) {
            self.copied.store(last.sequence, Relaxed);
        }
        let mut writer = self.writer.lock();
        writer.buffer()?.free(chunk)?;
        self.metrics.audit.buffered.store(writer.used(), Relaxed);
        // Without room for a larger buffer, the present one still works.
        if let Err(error) = writer.fit_size() {
            tracing::debug!(%error, "cannot apply audit.buffer.bytes yet");
        }
        Ok(())
    }

    /// How many records of this process the buffer has got, and how many of them the topic.
    pub fn progress(&self) -> (u64, u64) {
        (self.written.load(Relaxed), self.copied.load(Relaxed))
    }

    /// Whether the topic has all records so far, except for the current sums.
    pub fn is_copied(&self) -> bool {
        self.queue.lock().bytes == [0; 2] && self.metrics.audit.buffered.load(Relaxed) == 0
    }

    /// For a log that is off, when [`Self::is_copied`]. Blocks on the disk.
    pub fn remove_buffer(&self) -> io::Result<()> {
        assert!(!self.config.is_enabled);
        self.writer.lock().remove()
    }

    /// Queues all sums, so that they can be copied before a stop.
    pub fn queue_last_sums(&self) {
        self.queue_sums_if(true);
    }

    /// Writes the record of a clean stop. The next start copies it. Blocks on the disk.
    pub fn close(&self) -> io::Result<()> {
        if !self.config.is_enabled {
            return Ok(());
        }
        self.queue_last_sums();
        let mut writer = self.writer.lock();
        self.write_with(&mut writer)?;
        self.queue_drops();
        self.enqueue(vec![self.of_node(operations::STOP)], None);
        self.queue.lock().is_closed = true;
        self.write_with(&mut writer)
    }
}
