//! The events that a node keeps, and which one it forgets next. Pure.
//!
//! Each [`Part`] has its own space. When that is full, the source that takes the most
//! loses its oldest event. If no source takes more than a fair share, the oldest event of all goes.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use super::event::{Event, Part};

pub(super) const PART_BYTES: usize = 1 << 20;
const FAIR_SHARE: usize = PART_BYTES / 32;
/// For this time, an event about partitions takes in others that say the same.
const MERGE_MS: i64 = 10_000;
/// Number of events that are searched for one to merge or replace.
const RECENT: usize = 64;

#[derive(Default)]
pub(super) struct Store([Shelf; 4]);

/// The events of one part, in the order of their arrival, each with its source.
#[derive(Default)]
struct Shelf {
    events: VecDeque<(u64, Arc<Event>)>,
    bytes: usize,
    sources: HashMap<u64, Use>,
}

#[derive(Default)]
struct Use {
    events: usize,
    bytes: usize,
}

/// Events of one kind by the same client, or about the same group or node, have the same source.
fn source_of(event: &Event) -> u64 {
    let mut hasher = DefaultHasher::new();
    // A client that deletes thousands of groups is one source.
    let group = event.group.as_ref().filter(|_| event.by.is_none());
    (event.kind, &event.by, group, event.nodes.first()).hash(&mut hasher);
    hasher.finish()
}

impl Store {
    /// Adds an event, or replaces an earlier state of it.
    pub fn put(&mut self, event: Arc<Event>) {
        let shelf = &mut self.0[event.kind.part() as usize];
        let mut recent = shelf.events.iter().enumerate().rev().take(RECENT);
        if let Some((at, _)) = recent.find(|(_, (_, known))| known.id() == event.id()) {
            shelf.remove(at);
        }
        shelf.push(event);
        while shelf.bytes > PART_BYTES {
            shelf.remove(shelf.next_to_forget());
        }
    }

    /// The earlier event that says the same as a new one, with the partitions of both. The leaders
    /// report a follower that has caught up in many small requests.
    pub fn merged(&self, new: &Event) -> Option<Event> {
        let shelf = &self.0[Part::Partitions as usize];
        let recent = shelf.events.iter().rev().take(RECENT).map(|(_, it)| it);
        // An event of another kind in between may have undone the earlier one.
        let mut run = recent.take_while(|it| it.kind == new.kind);
        let same = run.find(|it| {
            (0..MERGE_MS).contains(&new.time.saturating_sub(it.time))
                && (it.recorded_by, &it.nodes, &it.by) == (new.recorded_by, &new.nodes, &new.by)
                && it.message == new.message
        })?;
        let mut merged = Event::clone(same);
        merged.topics.merge(&new.topics);
        Some(merged)
    }

    pub fn all(&self) -> Vec<Arc<Event>> {
        let all = self.0.iter().flat_map(|shelf| &shelf.events);
        all.map(|(_, event)| event.clone()).collect()
    }
}

impl Shelf {
    fn push(&mut self, event: Arc<Event>) {
        let (source, size) = (source_of(&event), event.size());
        let used = self.sources.entry(source).or_default();
        used.events += 1;
        used.bytes += size;
        self.bytes += size;
        self.events.push_back((source, event));
    }

    fn remove(&mut self, at: usize) {
        let (source, event) = self.events.remove(at).expect("a position of an event");
        let used = self.sources.get_mut(&source).expect("it was counted");
        used.events -= 1;
        used.bytes -= event.size();
        self.bytes -= event.size();
        if used.events == 0 {
            self.sources.remove(&source);
        }
    }

    fn next_to_forget(&self) -> usize {
        let sources = self.sources.iter();
        let busy = sources.filter(|(_, used)| used.events > 1 && used.bytes > FAIR_SHARE);
        let busiest = busy.max_by_key(|(_, used)| used.bytes);
        let oldest = |(source, _): (&u64, _)| self.events.iter().position(|it| it.0 == *source);
        busiest.and_then(oldest).unwrap_or(0)
    }
}
