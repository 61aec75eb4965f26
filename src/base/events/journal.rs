//! The events of one node. Recording changes only memory, so it never waits for the disk and never
//! fails. A thread writes the file, and ends when there is nothing left to write.

use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Notify;

use super::event::{Event, Kind};
use super::file::EventFile;
use super::resets::reset_in;
use super::store::Store;
use crate::audit::AuditLog;
use crate::disk::Disk;
use crate::ids::BrokerId;
use crate::tasks::spawn_vital_thread;
use crate::time::Clock;

/// Events are written at once, and synced after this time. The sync must not compete with those of
/// the work that they report.
const SYNC_AFTER: Duration = Duration::from_secs(1);
/// Pause after a failed write.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// Longest time that a stopping node waits for its disk.
const CLOSING: Duration = Duration::from_secs(2);
/// Most events that wait for the disk, and for other nodes.
const BACKLOG_MAX: usize = 500;

/// Ignores all events until it is opened.
#[derive(Default)]
pub struct Events {
    journal: OnceLock<Arc<Journal>>,
    audit: OnceLock<Arc<AuditLog>>,
}

struct Journal {
    node: BrokerId,
    clock: Clock,
    state: Mutex<State>,
    /// Between the writing thread and all others.
    changed: Condvar,
    has_uncopied: Notify,
    /// Used by the writing thread only.
    file: Mutex<EventFile>,
}

#[derive(Default)]
struct State {
    store: Store,
    last_number: u64,
    unwritten: Vec<Arc<Event>>,
    /// The file lacks events that are not in `unwritten`.
    is_file_behind: bool,
    uncopied: Vec<Arc<Event>>,
    has_writer: bool,
    is_closed: bool,
}

impl Events {
    /// Only coordinators know which commits are resets, so the audit log learns of them here.
    pub fn share_resets_with(&self, log: Arc<AuditLog>) {
        let _ = self.audit.set(log);
    }

    /// Loads the earlier events of this node from its first data directory.
    pub fn open(&self, node: BrokerId, clock: Clock, disk: Arc<dyn Disk>, dir: &Path) {
        let mut state = State::default();
        let file = EventFile::open(disk, dir, |event| state.store.put(Arc::new(event)));
        let journal = Journal {
            node,
            clock,
            state: Mutex::new(state),
            changed: Condvar::new(),
            has_uncopied: Notify::new(),
            file: Mutex::new(file),
        };
        assert!(self.journal.set(Arc::new(journal)).is_ok(), "opened twice");
    }

    /// Records something that has happened for certain.
    pub fn record(&self, mut event: Event) {
        if let Some(log) = self.audit.get() {
            reset_in(&event)
                .into_iter()
                .for_each(|it| log.record_result(it));
        }
        let Some(journal) = self.journal.get() else {
            return;
        };
        let mut state = journal.state.lock();
        state.last_number += 1;
        (event.time, event.recorded_by) = (journal.clock.wall_ms(), journal.node);
        event.number = state.last_number;
        let event = Arc::new(state.store.merged(&event).unwrap_or(event));
        // Rebalances are too frequent to be copied.
        if !matches!(event.kind, Kind::GroupRebalance | Kind::MemberRemoved) {
            enqueue(&mut state.uncopied, &event);
            journal.has_uncopied.notify_one();
        }
        journal.keep(state, event);
    }

    /// Keeps an event that another node has recorded.
    pub fn keep_copy(&self, event: Event) {
        if let Some(journal) = self.journal.get() {
            journal.keep(journal.state.lock(), Arc::new(event));
        }
    }

    /// Waits for events of this node that other nodes should keep, too.
    pub async fn take_uncopied(&self) -> Vec<Arc<Event>> {
        let Some(journal) = self.journal.get() else {
            return std::future::pending().await;
        };
        loop {
            let events = std::mem::take(&mut journal.state.lock().uncopied);
            if !events.is_empty() {
                return events;
            }
            journal.has_uncopied.notified().await;
        }
    }

    /// All events that this node keeps, the newest first.
    pub fn newest_first(&self) -> Vec<Arc<Event>> {
        let all = self.journal.get().map(|it| it.state.lock().store.all());
        let mut all = all.unwrap_or_default();
        all.sort_by_key(|event| event.id());
        all.reverse();
        // Of two states of a merged event, the later one is now the first.
        all.dedup_by_key(|event| event.id());
        all
    }

    /// Writes what is left. Later events are not written. Blocks.
    pub fn close(&self) {
        let Some(journal) = self.journal.get() else {
            return;
        };
        let mut state = journal.state.lock();
        if state.is_file_behind {
            journal.start_writer(&mut state);
        }
        state.is_closed = true;
        journal.changed.notify_all();
        let changed = &journal.changed;
        changed.wait_while_for(&mut state, |state| state.has_writer, CLOSING);
    }
}

/// Adds an event in place of its earlier state. Returns whether the oldest one had to be dropped.
fn enqueue(backlog: &mut Vec<Arc<Event>>, event: &Arc<Event>) -> bool {
    backlog.retain(|earlier| earlier.id() != event.id());
    let is_full = backlog.len() == BACKLOG_MAX;
    if is_full {
        backlog.remove(0);
    }
    backlog.push(event.clone());
    is_full
}

impl Journal {
    fn keep(self: &Arc<Self>, mut state: MutexGuard<'_, State>, event: Arc<Event>) {
        if !state.is_closed {
            let has_dropped = enqueue(&mut state.unwritten, &event);
            state.is_file_behind |= has_dropped;
            self.start_writer(&mut state);
        }
        state.store.put(event);
        drop(state);
        self.changed.notify_all();
    }

    fn start_writer(self: &Arc<Self>, state: &mut State) {
        if !state.has_writer {
            let journal = self.clone();
            // Without a thread, the next event tries again.
            state.has_writer =
                spawn_vital_thread("events", move || journal.write_until_idle()).is_ok();
        }
    }

    fn write_until_idle(&self) {
        let mut file = self.file.lock();
        let mut state = self.state.lock();
        let mut has_warned = false;
        loop {
            let was_closed = state.is_closed;
            if let Err(error) = self.write_and_sync(&mut file, &mut state) {
                state.is_file_behind = true;
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::info!(%error, "cannot write the events of this node; they are kept in memory");
                }
                if was_closed {
                    break;
                }
                let changed = &self.changed;
                changed.wait_while_for(&mut state, |state| !state.is_closed, RETRY_AFTER);
            }
            if state.unwritten.is_empty() && !(state.is_closed && state.is_file_behind) {
                break;
            }
        }
        state.has_writer = false;
        self.changed.notify_all();
    }

    /// Writes events as they arrive, and syncs them together. Holds no lock on the state during I/O.
    fn write_and_sync(
        &self,
        file: &mut EventFile,
        state: &mut MutexGuard<'_, State>,
    ) -> io::Result<()> {
        let sync_at = Instant::now() + SYNC_AFTER;
        loop {
            let unwritten = std::mem::take(&mut state.unwritten);
            if std::mem::take(&mut state.is_file_behind) || file.needs_replacing() {
                let all = state.store.all();
                MutexGuard::unlocked(state, || file.replace(&all))?;
            } else {
                MutexGuard::unlocked(state, || file.append(&unwritten))?;
            }
            let is_idle = |state: &mut State| state.unwritten.is_empty() && !state.is_closed;
            self.changed.wait_while_until(state, is_idle, sync_at);
            if state.unwritten.is_empty() || Instant::now() >= sync_at {
                return MutexGuard::unlocked(state, || file.sync());
            }
        }
    }
}
