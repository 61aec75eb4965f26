//! The memory for reads from the bucket: what it holds, and what must leave. Pure.
//!
//! Invariants:
//! - every byte is charged from the start of its download until the last response with it is sent
//! - the memory stays within the limit, except for one batch or list that is larger than half of it
//! - reading ahead uses at most half of the limit, so that it cannot keep other readers waiting
//! - the spans of one upload do not overlap

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::format::index::Index;
use crate::format::manifest::Manifest;
use crate::format::names::Folder;
use klamm_base::ids::Offset;
use klamm_base::metadata::uploads::UploadName;
use klamm_base::time::Mono;
use klamm_replica::waiters::Signal;

/// Records that were not read to their end stay for this time, or readers could evict each other's for ever.
const GRACE: Duration = Duration::from_secs(3);
/// Reads get the error of a download for this time, and then try again.
const FAILED_FOR: Duration = Duration::from_secs(1);
const UNUSED_FOR: Duration = Duration::from_secs(30);
const MAX_DOWNLOADS: usize = 256;
/// For the entries of an item in the maps.
const OVERHEAD: usize = 256;
/// The queue of manifests and indexes.
const LISTS: usize = 2;
const LISTS_OF_A_READ: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub folder: Folder,
    pub upload: UploadName,
    pub item: Item,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    Manifest,
    /// By its first offset, because a large manifest of version 0 has many.
    Page(Offset),
    Index,
    /// Adjacent chunks, from this one on.
    Span(usize),
}

#[derive(Clone)]
pub enum Content {
    Manifest(Arc<Manifest>),
    Index(Arc<Index>),
    Records(Bytes),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// What a reader waits for.
    Needed,
    Ahead,
}

pub enum Lookup {
    Ready(Content),
    Loading,
    Failed,
    Absent,
}

/// What a new item needs.
pub struct ItemOptions {
    pub key: Key,
    pub pool: Pool,
    pub bytes: usize,
    /// For a span: the chunk after it, and how many spans its reader gets ahead.
    pub chunks_end: usize,
    pub depth: usize,
}

#[derive(Default)]
struct Memory {
    /// By [`Pool`].
    used: [AtomicUsize; 2],
    /// The part of `used` for records.
    records: AtomicUsize,
    waiting: Mutex<Vec<Weak<Signal>>>,
}

/// Memory that is in use until this is dropped.
pub struct Charge {
    memory: Arc<Memory>,
    pool: Pool,
    bytes: usize,
    is_records: bool,
}

/// Records, which keep their charge as long as any slice of them exists.
struct Charged(
    Bytes,
    #[expect(dead_code, reason = "only its drop matters")] Charge,
);

enum State {
    Loading(Vec<Weak<Signal>>),
    Ready(
        Content,
        #[expect(dead_code, reason = "only its drop matters")] Option<Charge>,
    ),
    Failed,
}

struct Slot {
    state: State,
    pool: Pool,
    chunks_end: usize,
    depth: usize,
    /// It may be evicted from then on.
    keep_until: Mono,
}

#[derive(Default)]
pub struct Cache {
    slots: BTreeMap<Key, Slot>,
    /// All slots but those that are loading: the spans by [`Pool`], and then [`LISTS`].
    by_age: [BTreeSet<(Mono, Key)>; 3],
    downloads: usize,
    memory: Arc<Memory>,
}

impl Memory {
    fn used(&self, pool: Pool) -> usize {
        self.used[pool as usize].load(Ordering::Acquire)
    }

    fn wake(&self) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        raise(waiting);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let records = if self.is_records { self.bytes } else { 0 };
        self.memory.records.fetch_sub(records, Ordering::AcqRel);
        self.memory.used[self.pool as usize].fetch_sub(self.bytes, Ordering::AcqRel);
        self.memory.wake();
    }
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

pub fn raise(signals: Vec<Weak<Signal>>) {
    signals
        .iter()
        .filter_map(Weak::upgrade)
        .for_each(|signal| signal.raise());
}

fn register(waiting: &mut Vec<Weak<Signal>>, signal: Option<&Arc<Signal>>) {
    let Some(signal) = signal.map(Arc::downgrade) else {
        return;
    };
    // Fetches come and go while a download hangs.
    if waiting.len() == waiting.capacity() {
        let mut seen = HashSet::new();
        waiting.retain(|known| known.strong_count() > 0 && seen.insert(known.as_ptr()));
        waiting.reserve(waiting.len());
    }
    waiting.push(signal);
}

impl Cache {
    pub fn used(&self) -> usize {
        self.memory.used(Pool::Needed) + self.memory.used(Pool::Ahead)
    }

    /// Counts as a use. `signal` is raised when the item has been loaded.
    pub fn get(&mut self, key: Key, signal: Option<&Arc<Signal>>, now: Mono) -> Lookup {
        let Some(slot) = self.slots.get_mut(&key) else {
            return Lookup::Absent;
        };
        match &mut slot.state {
            State::Loading(waiting) => {
                register(waiting, signal);
                Lookup::Loading
            }
            State::Failed if now < slot.keep_until => Lookup::Failed,
            State::Failed => {
                self.remove(key);
                Lookup::Absent
            }
            State::Ready(content, _) => {
                let content = content.clone();
                self.keep(key, now + grace_of(key));
                Lookup::Ready(content)
            }
        }
    }

    /// The span of an upload that contains a chunk, or else the last one before it, with its depth.
    pub fn span_up_to(&self, key: Key) -> Option<(Range<usize>, usize)> {
        let first = Key {
            item: Item::Span(0),
            ..key
        };
        let (found, slot) = self.slots.range(first..=key).next_back()?;
        Some((first_chunk(*found)?..slot.chunks_end, slot.depth))
    }

    /// The first chunk of the next span.
    pub fn span_after(&self, key: Key) -> Option<usize> {
        let last = Key {
            item: Item::Span(usize::MAX),
            ..key
        };
        first_chunk(*self.slots.range(key..last).next()?.0)
    }

    pub fn raise_depth(&mut self, key: Key, depth: usize) {
        if let Some(slot) = self.slots.get_mut(&key) {
            slot.depth = slot.depth.max(depth);
        }
    }

    /// A reader has reached the end of the span, so it may make room for others.
    pub fn release(&mut self, key: Key, now: Mono) {
        self.keep(key, now);
        self.memory.wake();
    }

    /// Makes room and marks the item as loading. Without room, `signal` is raised when there may be some.
    pub fn admit(
        &mut self,
        options: &ItemOptions,
        limit: usize,
        signal: Option<&Arc<Signal>>,
        now: Mono,
    ) -> Option<Charge> {
        // Only one huge batch fits at a time, and it leaves room for the manifest and index of its reader.
        let is_records = first_chunk(options.key).is_some();
        let bytes = options
            .bytes
            .min(if is_records { limit / 2 } else { usize::MAX })
            + OVERHEAD;
        if self.downloads >= MAX_DOWNLOADS || !self.make_room(options.pool, bytes, limit, now) {
            register(&mut self.memory.waiting.lock(), signal);
            return None;
        }
        self.memory.used[options.pool as usize].fetch_add(bytes, Ordering::AcqRel);
        self.memory
            .records
            .fetch_add(if is_records { bytes } else { 0 }, Ordering::AcqRel);
        let mut waiting = Vec::new();
        register(&mut waiting, signal);
        let slot = Slot {
            state: State::Loading(waiting),
            pool: options.pool,
            chunks_end: options.chunks_end,
            depth: options.depth,
            keep_until: now,
        };
        let before = self.slots.insert(options.key, slot);
        assert!(before.is_none(), "readers share one download");
        self.downloads += 1;
        Some(Charge {
            memory: self.memory.clone(),
            pool: options.pool,
            bytes,
            is_records,
        })
    }

    fn make_room(&mut self, pool: Pool, bytes: usize, limit: usize, now: Mono) -> bool {
        while pool == Pool::Ahead && self.memory.used(Pool::Ahead) + bytes > limit / 2 {
            if !self.evict(Pool::Ahead, now) {
                return false;
            }
        }
        while self.used() + bytes > limit {
            // A read needs a manifest, its pages, an index and a chunk at once, however large they are.
            if pool == Pool::Needed
                && self.records() == 0
                && self.downloads == 0
                && self.slots.len() <= LISTS_OF_A_READ
            {
                return true;
            }
            // Manifests and indexes are not given up in vain, or for the sake of reading ahead.
            let helps = self.records() == 0 || self.records() + bytes <= limit;
            let age = if pool == Pool::Ahead {
                GRACE
            } else {
                Duration::ZERO
            };
            let is_evicted = self.evict(Pool::Ahead, now)
                || self.evict(Pool::Needed, now)
                || (helps && self.evict_unused(LISTS, age, now));
            if !is_evicted {
                return false;
            }
        }
        true
    }

    fn records(&self) -> usize {
        self.memory.records.load(Ordering::Acquire)
    }

    /// Ends a download. A span may have become shorter. Returns the signals to raise.
    pub fn finish(
        &mut self,
        key: Key,
        loaded: Option<Content>,
        chunks_end: usize,
        charge: Charge,
        now: Mono,
    ) -> Vec<Weak<Signal>> {
        let (state, kept) = match loaded {
            Some(Content::Records(records)) => {
                let records = Bytes::from_owner(Charged(records, charge));
                (State::Ready(Content::Records(records), None), GRACE)
            }
            // Until its first use.
            Some(content) => (State::Ready(content, Some(charge)), FAILED_FOR),
            None => (State::Failed, FAILED_FOR),
        };
        let slot = self
            .slots
            .get_mut(&key)
            .expect("a loading slot is not removed");
        slot.chunks_end = chunks_end;
        let State::Loading(mut waiting) = std::mem::replace(&mut slot.state, state) else {
            unreachable!("a download ends once");
        };
        if self.downloads == MAX_DOWNLOADS {
            waiting.append(&mut self.memory.waiting.lock());
        }
        self.downloads -= 1;
        self.keep(key, now + kept);
        waiting
    }

    /// Frees unused items, and what exceeds a limit that has been lowered.
    pub fn shrink(&mut self, limit: usize, now: Mono) {
        for queue in 0..self.by_age.len() {
            while self.evict_unused(queue, UNUSED_FOR, now)
                || (self.used() > limit && self.evict_unused(queue, Duration::ZERO, now))
            {
            }
        }
    }

    fn keep(&mut self, key: Key, until: Mono) {
        if let Some(slot) = self.slots.get_mut(&key) {
            let by_age = &mut self.by_age[queue_of(key, slot.pool)];
            by_age.remove(&(slot.keep_until, key));
            by_age.insert((until, key));
            slot.keep_until = until;
        }
    }

    fn evict(&mut self, pool: Pool, now: Mono) -> bool {
        self.evict_unused(pool as usize, Duration::ZERO, now)
    }

    fn evict_unused(&mut self, queue: usize, age: Duration, now: Mono) -> bool {
        let oldest = self.by_age[queue].first().copied();
        let oldest = oldest.filter(|(keep_until, _)| *keep_until + age <= now);
        oldest.map(|(_, key)| self.remove(key)).is_some()
    }

    fn remove(&mut self, key: Key) {
        if let Some(slot) = self.slots.remove(&key) {
            self.by_age[queue_of(key, slot.pool)].remove(&(slot.keep_until, key));
        }
    }
}

fn first_chunk(key: Key) -> Option<usize> {
    match key.item {
        Item::Span(first) => Some(first),
        Item::Manifest | Item::Page(_) | Item::Index => None,
    }
}

fn queue_of(key: Key, pool: Pool) -> usize {
    first_chunk(key).map_or(LISTS, |_| pool as usize)
}

fn grace_of(key: Key) -> Duration {
    first_chunk(key).map_or(Duration::ZERO, |_| GRACE)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPAN: usize = 1000;
    const LIMIT: usize = 4 * (SPAN + OVERHEAD);

    fn key(chunk: usize) -> Key {
        Key {
            folder: Folder {
                topic_id: uuid::Uuid::nil(),
                partition: 0,
            },
            upload: UploadName::default(),
            item: Item::Span(chunk),
        }
    }

    /// Returns whether there was room.
    fn load(
        cache: &mut Cache,
        chunk: usize,
        pool: Pool,
        signal: Option<&Arc<Signal>>,
        now: Mono,
    ) -> bool {
        let options = ItemOptions {
            key: key(chunk),
            pool,
            bytes: SPAN,
            chunks_end: chunk + 1,
            depth: 0,
        };
        let charge = cache.admit(&options, LIMIT, signal, now);
        assert!(cache.used() <= LIMIT);
        let records = Some(Content::Records(vec![0; SPAN].into()));
        charge
            .map(|charge| cache.finish(options.key, records, chunk + 1, charge, now))
            .is_some()
    }

    #[test]
    fn reading_ahead_leaves_half_and_unread_records_stay_for_a_while() {
        let (mut cache, now) = (Cache::default(), Mono::ZERO);
        assert_eq!(
            [0, 1, 2].map(|it| load(&mut cache, it, Pool::Ahead, None, now)),
            [true, true, false]
        );
        assert_eq!(
            [2, 3, 4].map(|it| load(&mut cache, it, Pool::Needed, None, now)),
            [true, true, false]
        );
        cache.release(key(2), now);
        assert!(load(&mut cache, 4, Pool::Needed, None, now));
        assert!(load(&mut cache, 5, Pool::Needed, None, now + GRACE));
        assert!(matches!(
            cache.get(key(0), None, now + GRACE),
            Lookup::Absent
        ));
        cache.shrink(LIMIT, now + 2 * GRACE + UNUSED_FOR);
        assert_eq!(cache.used(), 0);
    }

    #[test]
    fn unsent_responses_count_and_their_end_wakes_those_who_wait() {
        let (mut cache, later, signal) =
            (Cache::default(), Mono::ZERO + UNUSED_FOR, Arc::default());
        let mut responses = Vec::new();
        for chunk in 0..4 {
            assert!(load(&mut cache, chunk, Pool::Needed, None, Mono::ZERO));
            responses.push(cache.get(key(chunk), None, Mono::ZERO));
        }
        assert!(!load(&mut cache, 4, Pool::Needed, Some(&signal), later));
        assert!(!signal.take());
        responses.pop();
        assert!(signal.take() && load(&mut cache, 4, Pool::Needed, None, later));
    }
}
