//! The threads of the log cleaner: `log.cleaner.threads` of them, or none if `log.cleaner.enable`
//! is off.
//!
//! Invariant: as in Kafka, a thread that panicked is not replaced until the cleaner's configuration
//! changes, because it would fail on the same data again. That log stays uncompacted, metrics show
//! it, and the other threads continue.

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use tracing::{error, warn};

use crate::Broker;
use klamm_storage::cleaner::LogOwner;

/// See the module.
#[derive(Default)]
pub struct CleanerThreads {
    threads: Vec<CleanerThread>,
}

enum CleanerThread {
    Running(JoinHandle<()>),
    /// It ended because the number of threads was reduced.
    Ended,
    Dead,
}

impl CleanerThreads {
    /// Starts missing threads. Surplus threads end by themselves.
    pub fn adjust(&mut self, broker: &Arc<Broker>) {
        let config = &broker.config().cleaner;
        if !config.enable {
            return;
        }
        let renewed = broker.cleaner.set_config(config.clone());
        let wanted = config.threads.max(1) as usize;
        self.threads
            .resize_with(self.threads.len().max(wanted), || CleanerThread::Ended);
        for (n, thread) in self.threads.iter_mut().enumerate() {
            *thread = match std::mem::replace(thread, CleanerThread::Ended) {
                CleanerThread::Running(handle) if handle.is_finished() => match handle.join() {
                    Ok(()) => CleanerThread::Ended,
                    Err(_) => {
                        error!(thread = n, "a thread of the log cleaner panicked");
                        CleanerThread::Dead
                    }
                },
                CleanerThread::Dead if renewed => CleanerThread::Ended,
                as_it_was => as_it_was,
            };
            if n < wanted && matches!(thread, CleanerThread::Ended) {
                match spawn(n, broker.clone()) {
                    Ok(handle) => *thread = CleanerThread::Running(handle),
                    Err(error) => {
                        warn!(thread = n, %error, "cannot start a thread of the log cleaner")
                    }
                }
            }
        }
    }

    /// Ends all threads soon, without finishing their current logs.
    pub fn stop(self, broker: &Broker) {
        broker.cleaner.stop();
        for thread in self.threads {
            if let CleanerThread::Running(handle) = thread
                && handle.join().is_err()
            {
                error!("a thread of the log cleaner panicked");
            }
        }
    }
}

fn spawn(n: usize, broker: Arc<Broker>) -> std::io::Result<JoinHandle<()>> {
    let owners = {
        let broker = broker.clone();
        move || {
            let partitions = broker
                .replicas
                .topics()
                .into_iter()
                .flat_map(|topic| topic.partitions())
                .flatten();
            partitions
                .map(|partition| partition as Arc<dyn LogOwner>)
                .collect()
        }
    };
    thread::Builder::new()
        .name(format!("log-cleaner-{n}"))
        .spawn(move || broker.cleaner.run(n, owners, || broker.deletion_time()))
}
