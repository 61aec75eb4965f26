//! Remembers what each connection fetches, so that the doctor can tell why a group does not advance. Pure.
//!
//! A connection has its own lock, which others take only when a coordinator asks.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;

use klamm_base::ids::{Offset, TopicId};
use klamm_base::time::Mono;
use klamm_coordinator::group::record::owned;
use klamm_protocol::doctor::ReaderFacts;
use klamm_protocol::links::CLIENT_ID_PREFIX;
use klamm_replica::fetch_session::FetchPartition;
use klamm_replica::partition::PartitionRead;

/// The partitions of all connections of a node, in about 8 MiB.
const READERS_OF_NODE_MAX: usize = 50_000;
/// The readers of a partition are unknown if it has more.
const READERS_MAX: usize = 100;
const CLOSED_MAX: usize = 1024;
/// A consumer that runs fetches within this time.
const RECENT: Duration = Duration::from_secs(10);
/// Consumers also go back after a rebalance or an error, but not this often.
const REPEATS_MIN: u32 = 3;
const REPEATS_WITHIN: Duration = Duration::from_secs(30);

pub(super) type PartitionId = (TopicId, i32);

#[derive(Clone, Copy)]
struct Reader {
    began: Mono,
    first_offset: Offset,
    skipped: i64,
    last_fetch: Mono,
    /// A later fetch below this offset repeats records.
    new_from: Offset,
    /// It may be reading without fetches of this partition: a session leaves it out, or a follower serves it.
    may_be_unseen: bool,
    repeats: Repeats,
}

#[derive(Clone, Copy, Default)]
struct Repeats {
    offset: Offset,
    count: u32,
    last: Mono,
}

/// Of one connection.
pub(crate) struct Fetches {
    client_id: StrBytes,
    address: StrBytes,
    partitions: Mutex<BTreeMap<PartitionId, Reader>>,
    /// It fetches further partitions, for which the node has no room.
    is_partial: AtomicBool,
    readers_of_node: Arc<AtomicUsize>,
}

impl Drop for Fetches {
    fn drop(&mut self) {
        (self.readers_of_node).fetch_sub(self.partitions.get_mut().len(), Relaxed);
    }
}

impl Fetches {
    pub fn note<'a>(
        &self,
        reads: impl Iterator<Item = (&'a FetchPartition, &'a PartitionRead)>,
        has_session: bool,
        now: Mono,
    ) {
        let mut partitions = self.partitions.lock();
        for (wanted, read) in reads {
            let (id, offset) = (
                (read.partition.topic_id(), wanted.partition),
                wanted.fetch_offset,
            );
            let entry = partitions.entry(id);
            if matches!(entry, Entry::Vacant(_)) && !self.take_room() {
                continue;
            }
            let is_at_end = offset >= read.last_stable_offset;
            // Records may have arrived since the client asked for the end.
            let earlier = offset - read.log_start_offset;
            let is_near_end = read.last_stable_offset - offset <= earlier / 10;
            let reader = entry.or_insert_with(|| Reader {
                began: now,
                first_offset: offset,
                skipped: if is_near_end { earlier } else { 0 },
                last_fetch: now,
                new_from: offset,
                may_be_unseen: false,
                repeats: Repeats::default(),
            });
            if offset < reader.new_from {
                let is_same = reader.repeats.offset == offset;
                let before = if is_same { reader.repeats.count } else { 0 };
                reader.repeats = Repeats {
                    offset,
                    count: before.saturating_add(1),
                    last: now,
                };
            }
            reader.last_fetch = now;
            reader.new_from = offset.saturating_add(i64::from(read.len > 0));
            reader.may_be_unseen = has_session && is_at_end || read.preferred_replica.is_some();
        }
    }

    fn take_room(&self) -> bool {
        let one_more = |readers: usize| (readers < READERS_OF_NODE_MAX).then_some(readers + 1);
        let has_room = (self.readers_of_node)
            .try_update(Relaxed, Relaxed, one_more)
            .is_ok();
        self.is_partial.fetch_or(!has_room, Relaxed);
        has_room
    }

    fn facts(&self, reader: &Reader, now: Mono) -> ReaderFacts {
        let Repeats {
            offset,
            count,
            last,
        } = reader.repeats;
        let is_repeating = count >= REPEATS_MIN && now.since(last) < REPEATS_WITHIN;
        ReaderFacts {
            client_id: self.client_id.clone(),
            address: self.address.clone(),
            age_ms: now.since(reader.began).as_millis() as i64,
            first_offset: reader.first_offset,
            skipped: reader.skipped,
            is_fetching: reader.may_be_unseen || now.since(reader.last_fetch) < RECENT,
            repeated_offset: is_repeating.then_some(offset),
        }
    }
}

/// The connections of a node that have fetched. One that is closed stays for a moment, so that a short run is seen.
#[derive(Default)]
pub(crate) struct Fetchers {
    all: Mutex<Vec<Arc<Fetches>>>,
    readers: Arc<AtomicUsize>,
}

impl Fetchers {
    pub fn add(&self, client_id: &str, address: &str) -> Arc<Fetches> {
        let fetches = Arc::new(Fetches {
            client_id: format!("{client_id:.200}").into(),
            address: owned(address),
            partitions: Mutex::default(),
            is_partial: AtomicBool::new(false),
            readers_of_node: self.readers.clone(),
        });
        let mut all = self.all.lock();
        // Very many short connections must not add up until the next round.
        if all.len() == all.capacity() && all.len() >= CLOSED_MAX {
            all.retain(|it| Arc::strong_count(it) > 1);
            let open = all.len();
            all.reserve(open);
        }
        all.push(fetches.clone());
        fetches
    }

    /// Call it every few seconds.
    pub(super) fn forget_closed(&self, now: Mono) {
        let is_recent = |reader: &Reader| now.since(reader.last_fetch) < RECENT;
        self.all.lock().retain(|fetches| {
            Arc::strong_count(fetches) > 1 || fetches.partitions.lock().values().any(is_recent)
        });
    }

    /// The names and addresses of the links of other clusters that have fetched one of these topics.
    pub fn links_of(&self, topics: &[TopicId]) -> BTreeSet<(String, String)> {
        let all = self.all.lock().clone();
        let links = all.iter().filter_map(|fetches| {
            let link = fetches.client_id.strip_prefix(CLIENT_ID_PREFIX)?;
            let has_fetched = fetches.is_partial.load(Relaxed)
                || fetches
                    .partitions
                    .lock()
                    .keys()
                    .any(|(id, _)| topics.contains(id));
            has_fetched.then(|| (link.to_owned(), fetches.address.to_string()))
        });
        links.collect()
    }

    /// Partitions whose readers are unknown are left out.
    pub(super) fn readers(
        &self,
        wanted: impl Iterator<Item = PartitionId>,
        now: Mono,
    ) -> BTreeMap<PartitionId, Vec<ReaderFacts>> {
        let mut found = wanted
            .map(|id| (id, Vec::new()))
            .collect::<BTreeMap<_, _>>();
        if found.is_empty() {
            return found;
        }
        let all = self.all.lock().clone();
        for fetches in all {
            let partitions = fetches.partitions.lock();
            if fetches.is_partial.load(Relaxed) {
                found.retain(|id, _| partitions.contains_key(id));
            }
            for (id, reader) in partitions.iter() {
                match found.get_mut(id) {
                    Some(readers) if readers.len() == READERS_MAX => drop(found.remove(id)),
                    Some(readers) => readers.push(fetches.facts(reader, now)),
                    None => {}
                }
            }
        }
        found
    }
}
