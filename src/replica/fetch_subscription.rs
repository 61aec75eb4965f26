//! Tells the stream of a follower or the fetch session of a consumer which partitions have something new, so that the
//! others cost nothing. Pure.
//!
//! The subscription belongs to a stream or fetch session, and lives as long as it. Its partitions
//! report to it under their own lock, each at most once between two reads.

use std::sync::Arc;

use parking_lot::Mutex;

use super::waiters::Signal;

/// The position of a partition in its fetch session, or its number in a stream.
pub type Place = u32;

#[derive(Debug, Default)]
pub struct Subscription {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// To read at once: with new records or another log start offset, or because this broker has
    /// another role.
    records: Vec<Place>,
    /// With another high watermark. It usually moves a moment before the next records come, so it
    /// is not read at once.
    offsets: Vec<Place>,
    /// The stream or fetch that waits for news. An earlier fetch no longer gets signals.
    fetch: Option<Arc<Signal>>,
}

impl Subscription {
    /// Reports a partition to read. Returns the signal to raise after the partition's lock is
    /// released.
    pub fn add_records(&self, place: Place) -> Option<Arc<Signal>> {
        let mut state = self.state.lock();
        state.records.push(place);
        state.fetch.clone()
    }

    /// Like [`Self::add_records`]. Only the first new offsets return the signal, so that the stream sets a timer.
    pub fn add_offsets(&self, place: Place) -> Option<Arc<Signal>> {
        let mut state = self.state.lock();
        state.offsets.push(place);
        if state.offsets.len() > 1 {
            return None;
        }
        state.fetch.clone()
    }

    pub fn take_records(&self) -> Vec<Place> {
        std::mem::take(&mut self.state.lock().records)
    }

    pub fn take_offsets(&self) -> Vec<Place> {
        std::mem::take(&mut self.state.lock().offsets)
    }

    pub fn has_offsets(&self) -> bool {
        !self.state.lock().offsets.is_empty()
    }

    /// Starts a stream or a new fetch, and wakes the previous one if it still waits, so that it ends.
    pub fn start_fetch(&self) -> Arc<Signal> {
        let signal = Arc::new(Signal::default());
        let previous = self.state.lock().fetch.replace(signal.clone());
        if let Some(previous) = previous {
            previous.raise();
        }
        signal
    }
}
