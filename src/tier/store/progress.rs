//! What a store reports during one attempt: that bytes move, and the work that a repeat need not do again.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::traffic::Traffic;

/// The store's handle for one attempt. Without reports, an attempt counts as silent from its start.
#[derive(Clone)]
pub struct Progress {
    traffic: Arc<Mutex<Traffic>>,
    id: u64,
    done: Arc<Mutex<Done>>,
}

/// The work of an attempt that has not ended.
#[derive(Default)]
pub(super) struct Done {
    /// The first bytes of a download.
    pub bytes: Vec<u8>,
    /// The length of the whole download.
    pub length: u64,
    pub deleted: HashSet<String>,
}

impl Progress {
    pub(super) fn sent(&self, bytes: usize) {
        self.traffic
            .lock()
            .sent(self.id, bytes as u64, Instant::now().into_std());
    }

    pub(super) fn received(&self, bytes: usize) {
        self.traffic
            .lock()
            .received(self.id, bytes as u64, Instant::now().into_std());
    }

    pub(super) fn begin_download(&self, length: u64) {
        let mut done = self.done.lock();
        done.length = length;
        // The length comes from the peer. If it is absurd, the vector grows with the bytes that arrive.
        let _ = done.bytes.try_reserve_exact(length as usize);
    }

    pub(super) fn downloaded(&self, piece: &[u8]) {
        self.done.lock().bytes.extend_from_slice(piece);
    }

    pub(super) fn deleted(&self, name: &str) {
        self.done.lock().deleted.insert(name.to_owned());
    }

    pub(super) fn take_done(&self) -> Done {
        std::mem::take(&mut self.done.lock())
    }
}

/// The caller's handle for one attempt, which counts as running until this is dropped.
pub(super) struct Attempt(Progress);

impl Attempt {
    pub fn begin(traffic: &Arc<Mutex<Traffic>>) -> Self {
        Self(Progress {
            traffic: traffic.clone(),
            id: traffic.lock().begin(Instant::now().into_std()),
            done: Arc::default(),
        })
    }

    pub fn progress(&self) -> &Progress {
        &self.0
    }

    pub fn last_moved(&self) -> Instant {
        self.0.traffic.lock().last_moved(self.0.id).into()
    }

    pub fn is_dead(&self, limit: Duration) -> bool {
        self.0
            .traffic
            .lock()
            .is_dead(self.0.id, limit, Instant::now().into_std())
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.0.traffic.lock().end(self.0.id);
    }
}
