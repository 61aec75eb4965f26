//! Threads that sync the segments of several logs at the same time. A disk takes about as long for many
//! concurrent flushes as for one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};

use crate::shared::LogShared;
use klamm_base::tasks::spawn_vital_thread;

/// The most threads beside the one of the group commit.
const MAX_THREADS: usize = 15;

/// The threads start when a round needs them. The default has none.
#[derive(Default)]
pub(super) struct Syncers {
    threads: Vec<Syncer>,
    limit: usize,
}

struct Syncer {
    jobs: Sender<Arc<Job>>,
    done: Receiver<()>,
    thread: JoinHandle<()>,
}

struct Job {
    logs: Vec<Arc<LogShared>>,
    next: AtomicUsize,
    sync: fn(&Arc<LogShared>),
}

impl Syncers {
    pub fn concurrent() -> Self {
        Self {
            threads: Vec::new(),
            limit: MAX_THREADS,
        }
    }

    /// Calls `sync` for each log, also on this thread. Returns when all calls have ended.
    pub fn run(&mut self, logs: Vec<Arc<LogShared>>, sync: fn(&Arc<LogShared>)) {
        let wanted = logs.len().saturating_sub(1).min(self.limit);
        // Without more threads, the syncs only take longer.
        while self.threads.len() < wanted
            && let Ok(syncer) = Syncer::start()
        {
            self.threads.push(syncer);
        }
        let next = AtomicUsize::new(0);
        let job = Arc::new(Job { logs, next, sync });
        let helping = &self.threads[..wanted.min(self.threads.len())];
        for syncer in helping {
            let sent = syncer.jobs.send(job.clone());
            sent.expect("a panic of a syncer ends the process");
        }
        job.work();
        for syncer in helping {
            let done = syncer.done.recv();
            done.expect("a panic of a syncer ends the process");
        }
    }
}

impl Drop for Syncers {
    fn drop(&mut self) {
        for Syncer { jobs, thread, .. } in self.threads.drain(..) {
            drop(jobs);
            let _ = thread.join();
        }
    }
}

impl Syncer {
    fn start() -> std::io::Result<Self> {
        let (jobs, next_jobs) = channel::<Arc<Job>>();
        let (report, done) = channel();
        let name = format!("{}-sync", thread::current().name().unwrap_or("flusher"));
        let thread = spawn_vital_thread(&name, move || {
            for job in next_jobs {
                job.work();
                drop(job);
                let _ = report.send(());
            }
        })?;
        Ok(Self { jobs, done, thread })
    }
}

impl Job {
    fn work(&self) {
        while let Some(log) = self.logs.get(self.next.fetch_add(1, Ordering::Relaxed)) {
            (self.sync)(log);
        }
    }
}
