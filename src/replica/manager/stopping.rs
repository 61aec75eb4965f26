//! The stop of this broker, as its partitions see it.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;

use super::ReplicaManager;
use crate::leadership_transfer::Urgency;
use crate::partition::Partition;
use klamm_base::ids::{Offset, TopicPartition};

/// Records that this broker may have acknowledged with `acks=1`, and that the next leader may lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uncopied {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
}

#[derive(Default)]
pub(super) struct Stop {
    has_begun: AtomicBool,
    is_forced: AtomicBool,
    /// Of the leads that have ended since the stop began.
    left_behind: Mutex<Vec<Uncopied>>,
}

impl ReplicaManager {
    pub fn urgency(&self) -> Urgency {
        if !self.stop.has_begun.load(Relaxed) {
            Urgency::Patient
        } else if self.stop.is_forced.load(Relaxed) {
            Urgency::Forced
        } else {
            Urgency::Stopping
        }
    }

    pub fn begin_stop(&self) {
        self.stop.has_begun.store(true, Relaxed);
    }

    /// From the next review on, leadership transfers no longer wait for their successors.
    pub fn force_stop(&self) {
        self.stop.is_forced.store(true, Relaxed);
    }

    /// What the stop may lose, in the leads that it has ended and in those that remain.
    pub fn take_uncopied(&self) -> Vec<Uncopied> {
        let hosted = self.topics().into_iter().flat_map(|it| it.partitions());
        let remaining = hosted
            .flatten()
            .filter_map(|it| Some(Uncopied::of(&it, it.uncopied()?)));
        let mut all: Vec<Uncopied> = remaining.collect();
        all.append(&mut self.stop.left_behind.lock());
        all
    }

    pub(super) fn note_resignation(&self, partition: &Partition) {
        if let Some(offsets) = partition.take_left_behind()
            && self.urgency() != Urgency::Patient
        {
            self.stop
                .left_behind
                .lock()
                .push(Uncopied::of(partition, offsets));
        }
    }
}

impl Uncopied {
    fn of(partition: &Partition, offsets: Range<Offset>) -> Self {
        let partition = partition.name().clone();
        Self { partition, offsets }
    }
}
