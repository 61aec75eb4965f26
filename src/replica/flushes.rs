//! Tells a fetcher which of its partitions have more records on the disk.

use parking_lot::Mutex;

use crate::waiters::Signal;
use klamm_base::ids::TopicId;

#[derive(Default)]
pub struct Flushes {
    /// Raised when there is something to [take](Self::take).
    pub signal: Signal,
    ended: Mutex<Vec<(TopicId, i32)>>,
}

impl Flushes {
    pub(crate) fn add(&self, partition: (TopicId, i32)) {
        self.ended.lock().push(partition);
        self.signal.raise();
    }

    /// Calls `each` with the partitions that were added since the last call.
    pub fn take(&self, each: impl FnMut((TopicId, i32))) {
        self.ended.lock().drain(..).for_each(each);
    }
}
