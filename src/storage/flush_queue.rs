//! The work that logs leave for the two threads of their [flusher](super::flusher).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::segment::Segment;
use crate::write_back::{WINDOW, WriteBack};
use klamm_base::memory::Share;

/// From this many logs on, one sync of their file system replaces the syncs of their files.
pub(super) const MANY_LOGS: usize = 1000;
/// Most bytes to give the disk at once in the background. A round of the journal waits behind them,
/// which takes a few milliseconds.
pub(super) const BACKGROUND_BURST: u64 = 1 << 20;
/// Most logs to sync before other background work has its turn.
const MOST_LOGS: usize = 10_000;

/// Longest wait of one append for the write-back of earlier ones.
const BACKLOG_WAIT: Duration = Duration::from_secs(1);

/// The queued work of one directory's flusher. `L` is a log, which itself refers to the queue.
pub(super) struct FlushQueue<L> {
    work: Mutex<Work<L>>,
    /// There is work for the first thread.
    urgent: Condvar,
    /// There is work for the second thread.
    background: Condvar,
    /// The backlog has become smaller.
    drained: Condvar,
}

struct Work<L> {
    urgent: Vec<Arc<L>>,
    /// Some of them belong to a request that has made all its appends.
    is_due: bool,
    /// Appends since the urgent logs were last taken.
    appends: usize,
    /// The first thread is not woken for fewer appends.
    expected: usize,
    background: VecDeque<Arc<L>>,
    hints: VecDeque<Hint>,
    /// The bytes to write back in `hints`.
    backlog: u64,
    /// The last work was hints. Under a high load there are always more, so they take turns with syncs.
    gave_hints: bool,
    /// Logs whose flush mark has to change.
    marks: Vec<Arc<L>>,
    /// The journal must be created or removed, or needs space.
    upkeep: bool,
    /// The old records of the journal must be wiped.
    sweep: bool,
    stopped: bool,
}

/// An optional optimization.
pub(super) enum Hint {
    WriteBack {
        segment: Arc<Segment>,
        from: u64,
        len: u64,
    },
    Reserve {
        segment: Arc<Segment>,
        from: u64,
        len: u64,
    },
}

/// A part of the second thread's work.
pub(super) enum Background<L> {
    Sync(Vec<Arc<L>>),
    Hints(Vec<Hint>),
    Marks(Vec<Arc<L>>),
    Upkeep,
    Sweep,
}

impl<L> FlushQueue<L> {
    pub fn new() -> Self {
        Self {
            work: Mutex::new(Work {
                urgent: Vec::new(),
                is_due: false,
                appends: 0,
                expected: 0,
                background: VecDeque::new(),
                hints: VecDeque::new(),
                backlog: 0,
                gave_hints: false,
                marks: Vec::new(),
                upkeep: false,
                sweep: false,
                stopped: false,
            }),
            urgent: Condvar::new(),
            background: Condvar::new(),
            drained: Condvar::new(),
        }
    }

    /// Waits for logs whose producers wait. Returns them with the number of their appends; `None`
    /// after [`Self::stop`].
    pub fn wait_for_urgent(&self) -> Option<(Vec<Arc<L>>, usize)> {
        let mut work = self.work.lock();
        self.urgent
            .wait_while(&mut work, |work| !work.is_due && !work.stopped);
        work.is_due = false;
        let logs = std::mem::take(&mut work.urgent);
        (!logs.is_empty()).then(|| (logs, std::mem::take(&mut work.appends)))
    }

    /// Number of appends that wait for the next round.
    pub fn appends(&self) -> usize {
        self.work.lock().appends
    }

    /// Waits until this many appends wait for the next round, but no longer than `limit`.
    pub fn wait_for_appends(&self, expected: usize, limit: Duration) {
        let mut work = self.work.lock();
        work.expected = expected;
        self.urgent
            .wait_while_for(&mut work, |work| work.appends < expected, limit);
        work.expected = 0;
    }

    /// Waits for other work; `None` after [`Self::stop`].
    pub fn wait_for_background(&self) -> Option<Background<L>> {
        let mut work = self.work.lock();
        loop {
            let next = work.next_background();
            if next.is_some() || work.stopped {
                self.drained.notify_all();
                return next;
            }
            self.background.wait(&mut work);
        }
    }

    #[cfg(debug_assertions)]
    pub fn take_urgent(&self) -> Vec<Arc<L>> {
        let mut work = self.work.lock();
        if std::mem::take(&mut work.is_due) {
            std::mem::take(&mut work.urgent)
        } else {
            Vec::new()
        }
    }

    #[cfg(debug_assertions)]
    pub fn take_background(&self) -> Option<Background<L>> {
        self.work.lock().next_background()
    }

    /// Counts an append whose producer waits. `log` is `None` if it is queued already.
    pub fn push_urgent(&self, log: Option<Arc<L>>, is_postponed: bool) {
        let mut work = self.work.lock();
        work.urgent.extend(log);
        work.appends += 1;
        if !is_postponed {
            self.wake_for_urgent(work);
        }
    }

    /// Requests a round for the postponed appends.
    pub fn begin_round(&self) {
        self.wake_for_urgent(self.work.lock());
    }

    fn wake_for_urgent(&self, mut work: MutexGuard<'_, Work<L>>) {
        work.is_due = !work.urgent.is_empty();
        if work.appends >= work.expected {
            drop(work);
            self.urgent.notify_one();
        }
    }

    pub fn push(&self, log: Arc<L>) {
        self.work.lock().background.push_back(log);
        self.background.notify_one();
    }

    /// Returns whether the writer should [wait](Self::wait_for_write_back).
    pub fn push_hint(&self, hint: Hint) -> bool {
        let mut work = self.work.lock();
        work.backlog += hint.bytes();
        match hint {
            Hint::WriteBack { .. } => work.hints.push_back(hint),
            Hint::Reserve { .. } => work.hints.push_front(hint),
        }
        self.background.notify_one();
        work.is_behind()
    }

    pub fn wait_for_write_back(&self) {
        self.drained
            .wait_while_for(&mut self.work.lock(), |work| work.is_behind(), BACKLOG_WAIT);
    }

    pub fn push_mark(&self, log: Arc<L>) {
        let mut work = self.work.lock();
        // A stopped queue would keep the log forever.
        if !work.stopped {
            work.marks.push(log);
            self.background.notify_one();
        }
    }

    pub fn is_stopped(&self) -> bool {
        self.work.lock().stopped
    }

    /// Requests that the journal is created or removed, or gets space.
    pub fn push_upkeep(&self) {
        self.work.lock().upkeep = true;
        self.background.notify_one();
    }

    /// Requests that the old records of the journal are wiped.
    pub fn push_sweep(&self) {
        self.work.lock().sweep = true;
        self.background.notify_one();
    }

    /// Stops the threads after the urgent work. Discards background work: a clean shutdown syncs
    /// everything itself.
    pub fn stop(&self) {
        let mut work = self.work.lock();
        work.stopped = true;
        work.background.clear();
        work.hints.clear();
        work.backlog = 0;
        work.marks.clear();
        work.upkeep = false;
        work.sweep = false;
        self.urgent.notify_one();
        self.background.notify_one();
    }
}

impl<L> Work<L> {
    /// Half of the share is for the bytes that logs are still collecting.
    fn is_behind(&self) -> bool {
        self.backlog > Share::WriteBack.bytes() / 2
    }

    /// Takes only so many that other work soon has its turn.
    fn take_hints(&mut self) -> Vec<Hint> {
        let most = (4 * WINDOW).min(Share::WriteBack.bytes() / 4);
        let mut hints = Vec::new();
        let mut bytes = 0;
        while bytes < most
            && let Some(hint) = self.hints.pop_front()
        {
            bytes += hint.bytes();
            hints.push(hint);
        }
        self.backlog -= bytes;
        hints
    }

    fn next_background(&mut self) -> Option<Background<L>> {
        if !self.marks.is_empty() {
            return Some(Background::Marks(std::mem::take(&mut self.marks)));
        }
        let syncs_wait = self.upkeep || self.sweep || !self.background.is_empty();
        self.gave_hints = !(self.hints.is_empty() || (self.gave_hints && syncs_wait));
        if self.gave_hints {
            return Some(Background::Hints(self.take_hints()));
        }
        if std::mem::take(&mut self.upkeep) {
            return Some(Background::Upkeep);
        }
        if std::mem::take(&mut self.sweep) {
            return Some(Background::Sweep);
        }
        let count = match self.background.len() {
            0 => return None,
            1..MANY_LOGS => 1,
            queued => queued.min(MOST_LOGS),
        };
        Some(Background::Sync(self.background.drain(..count).collect()))
    }
}

impl Hint {
    fn bytes(&self) -> u64 {
        match self {
            Hint::WriteBack { len, .. } => *len,
            Hint::Reserve { .. } => 0,
        }
    }

    pub fn follow_all(hints: Vec<Self>) {
        let mut write_back = WriteBack::default();
        for hint in hints {
            match hint {
                Hint::Reserve { segment, from, len } => segment.reserve(from, len),
                Hint::WriteBack { segment, from, len } => {
                    write_back.start(&segment, segment.size().min(from + len))
                }
            }
        }
        write_back.finish();
    }
}
