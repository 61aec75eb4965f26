//! The threads of the log cleaner: `log.cleaner.threads` of them, or none if `log.cleaner.enable`
//! is off.
//!
//! Invariant: as in Kafka, a thread that panicked is not replaced until the cleaner's configuration
//! changes, because it would fail on the same data again. That log stays uncompacted, the status
//! and metrics show it, and the other threads continue.

use std::sync::Arc;
use std::thread::JoinHandle;

use tracing::warn;

use crate::Broker;
use klamm_base::tasks::{Restarts, catching_now, spawn_vital_thread};
use klamm_storage::cleaner::LogOwner;

/// See the module.
#[derive(Default)]
pub struct CleanerThreads {
    threads: Vec<CleanerThread>,
}

enum CleanerThread {
    Running(JoinHandle<CleanerThread>),
    /// It ended because the number of threads was reduced.
    Ended,
    Dead {
        _concern: Restarts,
    },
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
                CleanerThread::Running(handle) if handle.is_finished() => {
                    handle.join().expect("it catches its panics")
                }
                CleanerThread::Dead { .. } if renewed => CleanerThread::Ended,
                as_it_was => as_it_was,
            };
            if n < wanted && matches!(thread, CleanerThread::Ended) {
                match start(n, broker.clone()) {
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
            if let CleanerThread::Running(handle) = thread {
                let _ = handle.join();
            }
        }
    }
}

/// The thread returns its next state.
fn start(n: usize, broker: Arc<Broker>) -> std::io::Result<JoinHandle<CleanerThread>> {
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
    let name = format!("log-cleaner-{n}");
    let restarts = broker.restarter().task(&name);
    spawn_vital_thread(&name, move || {
        match catching_now(|| broker.cleaner.run(n, owners, || broker.deletion_time())) {
            Ok(()) => CleanerThread::Ended,
            Err(panicked) => {
                restarts.report(&panicked);
                CleanerThread::Dead { _concern: restarts }
            }
        }
    })
}
