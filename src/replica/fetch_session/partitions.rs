//! The partitions of one fetch session. Idle ones cost a request nothing. Pure.
//!
//! Invariant: each partition is either due, or has a watch that reports its next progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use super::messages::{FetchPartition, FetchTopic, PartitionResult};
use crate::fetch_subscription::{Place, Subscription};
use crate::isolation::Isolation;
use crate::partition::{Partition, PartitionRead};
use crate::waiters::{Signal, Ticket};
use klamm_base::hash::HashMap;
use klamm_base::ids::Offset;

#[derive(Default)]
pub(super) struct Partitions {
    places: HashMap<(FetchTopic, i32), Place>,
    cached: HashMap<Place, Cached>,
    /// The partitions to read, by their turns.
    due: BTreeMap<u64, Place>,
    next_place: Place,
    next_turn: u64,
    pub subscription: Arc<Subscription>,
}

struct Cached {
    request: FetchPartition,
    high_watermark: Offset,
    log_start_offset: Offset,
    turn: u64,
    watch: Option<IdleWatch>,
}

struct IdleWatch {
    partition: Arc<Partition>,
    ticket: Ticket,
}

impl Drop for IdleWatch {
    fn drop(&mut self) {
        self.partition
            .unwatch_readable(Isolation::ReadUncommitted, self.ticket);
    }
}

/// Passes the signal of one partition on to its session.
struct Relay {
    subscription: Arc<Subscription>,
    place: Place,
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        if let Some(fetch) = self.subscription.add_records(self.place) {
            fetch.raise();
        }
    }
}

impl Partitions {
    pub fn len(&self) -> usize {
        self.cached.len()
    }

    pub fn has_idle(&self) -> bool {
        self.due.len() < self.cached.len()
    }

    pub fn due(&self) -> Vec<FetchPartition> {
        self.due
            .values()
            .map(|place| self.cached[place].request.clone())
            .collect()
    }

    /// Adds or changes a partition, and makes it due.
    pub fn set(&mut self, request: FetchPartition) {
        let place = *self.places.entry(key_of(&request)).or_insert_with(|| {
            while self.cached.contains_key(&self.next_place) {
                self.next_place = self.next_place.wrapping_add(1);
            }
            self.next_place
        });
        self.next_turn += 1;
        let cached = self.cached.entry(place).or_insert_with(|| Cached {
            request: request.clone(),
            high_watermark: -1,
            log_start_offset: -1,
            turn: self.next_turn,
            watch: None,
        });
        cached.request = request;
        cached.watch = None;
        self.due.insert(cached.turn, place);
    }

    pub fn forget(&mut self, key: &(FetchTopic, i32)) {
        if let Some(cached) = self
            .places
            .remove(key)
            .and_then(|it| self.cached.remove(&it))
        {
            self.due.remove(&cached.turn);
        }
    }

    /// Makes the idle partitions due that have reported progress, or all of them. Passes each to `woken`.
    pub fn wake(&mut self, all: bool, mut woken: impl FnMut(&FetchPartition)) {
        let mut places = self.subscription.take_records();
        if all {
            places = self.cached.keys().copied().collect();
        }
        for place in places {
            if let Some(cached) = self.cached.get_mut(&place)
                && cached.watch.take().is_some()
            {
                self.due.insert(cached.turn, place);
                woken(&cached.request);
            }
        }
    }

    /// Lets a partition rest until its high watermark is above the one that `read` has seen.
    pub fn set_idle(&mut self, request: &FetchPartition, read: &PartitionRead) {
        let place = self.places[&key_of(request)];
        let cached = self
            .cached
            .get_mut(&place)
            .expect("each place has a partition");
        let relay = Waker::from(Arc::new(Relay {
            subscription: self.subscription.clone(),
            place,
        }));
        let signal = Arc::new(Signal::default());
        let _ = signal.poll_raised(&mut Context::from_waker(&relay));
        if let Some(ticket) = read.partition.watch_after(read.high_watermark, signal) {
            cached.watch = Some(IdleWatch {
                partition: read.partition.clone(),
                ticket,
            });
            self.due.remove(&cached.turn);
        }
    }

    /// Remembers a result. Returns whether the client must learn it (`CachedPartition.maybeUpdateResponseData`).
    pub fn note(&mut self, request: &FetchPartition, outcome: &PartitionResult) -> bool {
        let place = self.places[&key_of(request)];
        let cached = self
            .cached
            .get_mut(&place)
            .expect("each place has a partition");
        let has_changed = cached.high_watermark != outcome.high_watermark
            || cached.log_start_offset != outcome.log_start_offset;
        // After an error, the partition is included again when the error is gone: no high watermark equals −1.
        cached.high_watermark = if outcome.has_error {
            -1
        } else {
            outcome.high_watermark
        };
        cached.log_start_offset = outcome.log_start_offset;
        if outcome.has_records {
            self.due.remove(&cached.turn);
            self.next_turn += 1;
            cached.turn = self.next_turn;
            self.due.insert(cached.turn, place);
        }
        outcome.has_records || has_changed || outcome.has_error || outcome.has_direction
    }
}

fn key_of(request: &FetchPartition) -> (FetchTopic, i32) {
    (request.topic.clone(), request.partition)
}
