//! Limits the threads that wait for the disks. Further work waits without a thread.
//!
//! Each combination of log directories has its own queue. Work that needs a hanging disk and a good one thus takes no
//! turn from work that needs only the good one.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use klamm_base::tasks::blocking;
use klamm_base::tasks::workers::processors;

/// Threads of one queue, unless the machine has more processors.
const TURNS: usize = 8;
/// Unused queues are removed when there are this many.
const KEPT_QUEUES: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum DiskWork {
    Produce,
    Replicate,
    Read,
    Search,
}

type Key = (DiskWork, BTreeSet<u64>);

#[derive(Default)]
pub struct DiskQueues(Mutex<HashMap<Key, Arc<Semaphore>>>);

pub struct DiskQueue(Arc<Semaphore>);

impl DiskQueues {
    /// `disks` has a [`Partition::disk`](crate::partition::Partition::disk) for each partition of the work.
    pub fn of(&self, work: DiskWork, disks: impl IntoIterator<Item = u64>) -> DiskQueue {
        let key = (work, disks.into_iter().collect());
        let mut queues = self.0.lock();
        if queues.len() >= KEPT_QUEUES {
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        }
        let queue = queues
            .entry(key)
            .or_insert_with(|| Arc::new(Semaphore::new(TURNS.max(processors()))));
        DiskQueue(queue.clone())
    }
}

impl DiskQueue {
    pub fn try_turn(&self) -> Option<OwnedSemaphorePermit> {
        self.0.clone().try_acquire_owned().ok()
    }

    pub async fn turn(self) -> OwnedSemaphorePermit {
        self.0
            .acquire_owned()
            .await
            .expect("a queue is never closed")
    }

    /// Runs work on the pool for blocking work, when it has its turn.
    pub async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let turn = self.turn().await;
        blocking(move || {
            let _turn = turn;
            work()
        })
        .await
    }
}
