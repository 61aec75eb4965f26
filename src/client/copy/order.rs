//! The order in which the records of several source partitions are sent. Pure.
//!
//! After partitions were added, a key has records in two of them. If they meet in one partition of the target, the older
//! one must come first. Invariant: the records of one source partition keep their order.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::record::owned::Record;

pub(super) struct Order {
    queues: BTreeMap<i32, VecDeque<Next>>,
    /// The first record of each queue.
    heads: BinaryHeap<Reverse<(TimestampMs, i32)>>,
    /// The partitions that are merged by timestamp, and have further records to fetch.
    unfinished: BTreeSet<i32>,
    /// Those of them with an empty queue. They may have the oldest record.
    awaited: BTreeSet<i32>,
}

pub(super) struct Next {
    pub source: i32,
    pub target: i32,
    pub record: Record,
    /// The position in the source after this record and the unselected ones that follow it.
    pub after: Offset,
}

impl Order {
    /// The records of other partitions than `merged` are sent as they come.
    pub fn new(merged: BTreeSet<i32>) -> Self {
        Self {
            queues: BTreeMap::new(),
            heads: BinaryHeap::new(),
            awaited: merged.clone(),
            unfinished: merged,
        }
    }

    pub fn has_records_of(&self, source: i32) -> bool {
        self.queues.get(&source).is_some_and(|it| !it.is_empty())
    }

    /// Adds the selected records of one fetch, each with its target. The fetch has ended before `position`.
    pub fn add(
        &mut self,
        source: i32,
        records: Vec<(i32, Record)>,
        position: Offset,
        is_last: bool,
    ) {
        let queue = self.queues.entry(source).or_default();
        if let Some((_, first)) = records.first().filter(|_| queue.is_empty()) {
            self.heads.push(Reverse((first.timestamp, source)));
        }
        queue.extend(records.into_iter().map(|(target, record)| Next {
            source,
            target,
            after: record.offset + 1,
            record,
        }));
        if let Some(last) = queue.back_mut() {
            last.after = position;
        }
        if is_last {
            self.unfinished.remove(&source);
        }
        if is_last || !queue.is_empty() {
            self.awaited.remove(&source);
        }
    }

    /// `None` if further records must be fetched first, or if there are none.
    pub fn pop(&mut self) -> Option<Next> {
        if !self.awaited.is_empty() {
            return None;
        }
        let Reverse((_, source)) = self.heads.pop()?;
        let queue = self.queues.get_mut(&source).expect("it has a head");
        let next = queue.pop_front();
        match queue.front() {
            Some(head) => self.heads.push(Reverse((head.record.timestamp, source))),
            None => self.awaited.extend(self.unfinished.get(&source)),
        }
        next
    }
}
