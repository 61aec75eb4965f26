//! Makes logs durable. Each log directory has a flusher with two threads.
//!
//! - **Group commit** (first thread): an append to a log with flush-on-acknowledgement queues the
//!   log. All logs that were queued during the previous round are made durable together, with one
//!   write to the [journal](super::journal) or by syncing their segments at the same time
//!   ([`group_commit`], [`choice`], [`syncers`]). A round
//!   may first wait for the producers of the previous one ([`gathering`]).
//! - **Background** (second thread): syncs the segments of logs that rolled a segment, whose
//!   `flush.ms` has passed, or whose recovery point is to be checkpointed; keeps space free in the
//!   journal ([`upkeep`]); wipes its old records ([`wiping`]); records which logs wait for the disk
//!   ([`marks`]).
//! - **Hints**, also in the background: write-back of new bytes, to keep later syncs short,
//!   and space reservations after the end of the log.
//!
//! Invariants: data is published as durable only if it was written before the sync began and the
//! names of its file and directory are durable too. A failed sync takes the directory offline and
//! is never reported as successful. A file that cannot be opened is synced later.

mod choice;
mod gathering;
mod group_commit;
mod marks;
mod segments;
mod syncers;
mod upkeep;
mod wiping;

use std::time::Instant;

use self::choice::Choice;
use self::gathering::Gathering;
use self::segments::sync_each;
use self::syncers::Syncers;
use super::directory::DirectoryOffline;
use super::flush_queue::{BACKGROUND_BURST, Background, Hint};
use super::shared::{Flusher, LogShared};
use klamm_base::ids::Offset;

pub(super) use segments::{patiently, sync, sync_all};
pub(super) use upkeep::forget;
pub(super) use wiping::{SWEEP_INTERVAL_MS, request_sweep, wipe_journal};

/// The main loop of the first thread. Returns when the queue is stopped.
pub(super) fn run_group_commit(flusher: &Flusher) {
    let mut gathering = Gathering::default();
    let mut choice = Choice::new(Instant::now());
    let mut syncers = Syncers::concurrent();
    while let Some((waiting, appends)) = flusher.queue.wait_for_urgent() {
        let round = group_commit::run(flusher, waiting, &mut choice, &mut syncers);
        if let Some(wait) = round.and_then(|round| gathering.plan(appends, &round)) {
            flusher.queue.wait_for_appends(wait.appends, wait.limit);
        }
    }
}

/// The main loop of the second thread. Returns when the queue is stopped.
pub(super) fn run_background(flusher: &Flusher) {
    while let Some(work) = flusher.queue.wait_for_background() {
        perform(flusher, work);
    }
}

/// Processes the queue until it is empty, for tests without threads.
#[cfg(debug_assertions)]
pub(super) fn run_pending(flusher: &Flusher) {
    loop {
        let waiting = flusher.queue.take_urgent();
        if !waiting.is_empty() {
            let choice = &mut Choice::new(Instant::now());
            group_commit::run(flusher, waiting, choice, &mut Syncers::default());
        } else if let Some(work) = flusher.queue.take_background() {
            perform(flusher, work);
        } else {
            return;
        }
    }
}

fn perform(flusher: &Flusher, work: Background<LogShared>) {
    match work {
        Background::Hints(hints) => Hint::follow_all(hints),
        Background::Marks(logs) => marks::run(flusher, logs),
        Background::Upkeep => upkeep::run(flusher),
        Background::Sweep => wiping::sweep(flusher),
        Background::Sync(logs) => {
            let dequeue = LogShared::dequeue_background;
            for (log, synced) in sync_each(flusher, &logs, BACKGROUND_BURST, dequeue) {
                if let Some(result) = synced.transpose() {
                    tell(log, result);
                }
                if flusher.queue.is_stopped() {
                    return;
                }
            }
        }
    }
}

/// Reports the new durable end, or the failure of the directory, to the log's owner.
fn tell(log: &LogShared, result: Result<Offset, DirectoryOffline>) {
    let listener = log.listener.lock().clone();
    if let Some(listener) = listener {
        listener(result);
    }
}
