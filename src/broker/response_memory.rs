//! The memory of fetches that wait, and of responses that their clients have not read. Records in segments need none.
//!
//! | In use | Effect |
//! |---|---|
//! | half | further fetches do not wait here. Their clients pause instead |
//! | three quarters | fetches get few records, and clients that have stopped reading are disconnected |
//! | all | so is each client whose large response does not fit into its socket |
//!
//! Nothing waits for this memory, so clients that do not read delay no others. A control group also charges the bytes in
//! sockets to the node. Those of full sockets count for the second row only, because a client may just be far away.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Each connection may use this much without asking.
const UNCOUNTED: usize = 16 << 10;
/// The memory of one partition in a fetch.
const PARTITION_BYTES: usize = 512;
const SMALL_FETCH: i32 = 64 << 10;
/// A socket exceeds its limit by up to one packet of this size.
const LARGEST_PACKET: usize = 64 << 10;

pub struct ResponseMemory {
    limit: usize,
    used: Arc<AtomicUsize>,
    in_sockets: Arc<AtomicUsize>,
}

/// Memory that is returned on drop.
#[derive(Default)]
pub struct Held(Option<(Arc<AtomicUsize>, usize)>);

impl ResponseMemory {
    pub fn new(limit: u64) -> Self {
        Self {
            limit: limit as usize,
            used: Arc::default(),
            in_sockets: Arc::default(),
        }
    }

    pub fn is_short(&self) -> bool {
        self.used.load(Relaxed) + self.in_sockets.load(Relaxed) > self.limit / 4 * 3
    }

    /// The bytes that a socket may hold before they are sent. More of them save wake-ups.
    pub fn unsent_in_socket(&self) -> u32 {
        (self.limit / 256).clamp(32 << 10, 4 << 20) as u32
    }

    /// For a socket that takes no more bytes.
    pub fn for_full_socket(&self) -> Held {
        let bytes = self.unsent_in_socket() as usize + LARGEST_PACKET;
        self.in_sockets.fetch_add(bytes, Relaxed);
        Held(Some((self.in_sockets.clone(), bytes)))
    }

    /// Lowers the requested bytes of a fetch.
    pub(crate) fn at_most(&self, max_bytes: i32) -> i32 {
        if self.is_short() {
            max_bytes.min(SMALL_FETCH)
        } else {
            max_bytes
        }
    }

    /// For a fetch that waits for new records. These always leave room for one that waits for the disk.
    pub(crate) fn for_wait(&self, partitions: usize) -> Option<Held> {
        let bytes = partitions * PARTITION_BYTES;
        self.hold(bytes, (self.limit / 2).saturating_sub(bytes))
    }

    /// For a fetch that waits for the disk.
    pub(crate) fn for_load(&self, partitions: usize) -> Option<Held> {
        self.hold(partitions * PARTITION_BYTES, self.limit / 2)
    }

    /// Raises `held` to the memory of the unsent responses of a connection. Returns whether they fit.
    pub fn keep_unsent(&self, held: &mut Held, bytes: usize) -> bool {
        if held.bytes() >= bytes {
            return true;
        }
        *held = Held::default();
        self.hold(bytes, self.limit)
            .map(|new| *held = new)
            .is_some()
    }

    fn hold(&self, bytes: usize, if_below: usize) -> Option<Held> {
        if bytes <= UNCOUNTED {
            return Some(Held::default());
        }
        let before = self.used.fetch_add(bytes, Relaxed);
        // If there is no room, dropping it gives the bytes back.
        let held = Held(Some((self.used.clone(), bytes)));
        (before < if_below).then_some(held)
    }
}

impl Held {
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |(_, bytes)| *bytes)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some((used, bytes)) = &self.0 {
            used.fetch_sub(*bytes, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_consumers_leave_room_for_reads_and_small_fetches() {
        let memory = ResponseMemory::new(16 << 20);
        let waiting = Vec::from_iter((0..100).filter_map(|_| memory.for_wait(1000)));
        assert_eq!(waiting.len(), 16);
        assert!(memory.for_wait(10).is_some());
        assert!(memory.for_load(1000).is_some());
        assert_eq!(memory.at_most(i32::MAX), i32::MAX);
        drop(waiting);
        assert!(memory.for_wait(1000).is_some());
    }

    #[test]
    fn full_sockets_shorten_fetches_but_leave_room_for_waiting_ones() {
        let memory = ResponseMemory::new(16 << 20);
        let sockets = Vec::from_iter((0..100).map(|_| memory.for_full_socket()));
        assert!(memory.is_short() && memory.for_wait(1000).is_some());
        assert!(memory.keep_unsent(&mut Held::default(), 1 << 20));
        drop(sockets);
        assert!(!memory.is_short());
    }

    #[test]
    fn unread_responses_first_shorten_fetches_and_then_are_refused() {
        let memory = ResponseMemory::new(16 << 20);
        let mut all: [Held; 16] = Default::default();
        for (before, held) in all.iter_mut().enumerate() {
            assert_eq!(memory.at_most(i32::MAX) == SMALL_FETCH, before > 12);
            assert!(memory.keep_unsent(held, 1 << 20));
        }
        assert!(memory.keep_unsent(&mut all[0], 1 << 20));
        assert!(memory.keep_unsent(&mut Held::default(), 1000));
        assert!(!memory.keep_unsent(&mut Held::default(), 1 << 20));
    }
}
