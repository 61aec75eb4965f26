//! Links to other clusters, and the topics that they copy (decision 0053).
//!
//! Invariant: a topic that is not promoted belongs to an existing link.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::sorted_map::SortedMap;
pub use crate::config::mirror::MirrorState;
use crate::ids::{Offset, TimestampMs, TopicId};

/// How a link logs in at its source: passwords, keys and certificates. Never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Login(pub BTreeMap<String, String>);

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Names that match a pattern of `included`, and none of `excluded`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Patterns {
    pub included: Vec<String>,
    pub excluded: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// Brokers of the source, as `HOST:PORT`.
    pub servers: Vec<String>,
    pub source_cluster_id: String,
    pub login: Login,
    pub topics: Patterns,
    pub groups: Patterns,
    /// Bytes per second for all nodes together; 0 without a limit.
    pub rate: i64,
    pub is_paused: bool,
    pub forwards_writes: bool,
    /// A promotion of all topics has begun. After it, the link creates no more topics.
    pub is_closing: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorTopic {
    /// Empty after the link is deleted.
    pub link: Arc<str>,
    /// Nil if the source has no topic ids.
    pub source_id: TopicId,
    /// When the first record may have been copied; 0 for an adopted topic.
    pub began_ms: TimestampMs,
    pub state: MirrorState,
    /// End offsets at the source, by partition: at the beginning, or else at the promotion. Empty after a
    /// forced promotion.
    pub ends: Vec<Offset>,
    /// By partition.
    pub stops: BTreeMap<i32, StoredStop>,
    /// The ends of the mirror at a forced promotion, or −1.
    pub forced_ends: Vec<Offset>,
    /// The ids that the topic had before it was copied again. Their offsets of groups count for this one.
    pub replaced: Vec<TopicId>,
    /// The source's former configs let it remove the tombstones from before this time.
    pub purged_to_ms: TimestampMs,
}

/// Why a partition has stopped, where its next leader may be unable to find that out again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredStop {
    /// The log end when the source was found to lack copied records, or 0. A longer log has agreed since.
    pub diverged_at: Offset,
    pub missed_tombstones: bool,
}

impl StoredStop {
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            diverged_at: self.diverged_at.max(other.diverged_at),
            missed_tombstones: self.missed_tombstones || other.missed_tombstones,
        }
    }
}

impl MirrorTopic {
    pub fn is_promoted(&self) -> bool {
        self.state == MirrorState::Promoted
    }

    pub fn stop_of(&self, partition: i32) -> StoredStop {
        self.stops.get(&partition).copied().unwrap_or_default()
    }

    pub fn end_of(&self, partition: i32) -> Option<Offset> {
        self.ends.get(usize::try_from(partition).ok()?).copied()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinksImage {
    links: Arc<BTreeMap<Arc<str>, Arc<Link>>>,
    mirrors: SortedMap<TopicId, Arc<MirrorTopic>>,
}

impl LinksImage {
    pub fn all(&self) -> &BTreeMap<Arc<str>, Arc<Link>> {
        &self.links
    }

    pub fn get(&self, name: &str) -> Option<&Arc<Link>> {
        self.links.get(name)
    }

    /// Also for a promoted topic.
    pub fn mirror(&self, topic: TopicId) -> Option<&Arc<MirrorTopic>> {
        self.mirrors.get(&topic)
    }

    /// See [`MirrorTopic::replaced`].
    pub fn replaced_by(&self, topic: TopicId) -> &[TopicId] {
        self.mirror(topic).map_or(&[], |it| &it.replaced)
    }

    /// For a mirror that has replaced a topic: the source's end at that time. Groups may be at any offset below it.
    pub fn recopied_end(&self, topic: TopicId, partition: i32) -> Option<Offset> {
        self.mirror(topic)
            .filter(|it| !it.is_promoted() && !it.replaced.is_empty())?
            .end_of(partition)
    }

    /// The topics of all links, including promoted ones.
    pub fn mirrors(&self) -> impl Iterator<Item = (TopicId, &Arc<MirrorTopic>)> {
        self.mirrors.iter().map(|(id, mirror)| (*id, mirror))
    }

    pub(super) fn set_link(&mut self, name: &Arc<str>, link: Option<&Arc<Link>>) {
        let links = Arc::make_mut(&mut self.links);
        if let Some(link) = link {
            links.insert(name.clone(), link.clone());
            return;
        }
        links.remove(name);
        let own = self.mirrors().filter(|(_, mirror)| mirror.link == *name);
        let own: Vec<TopicId> = own.map(|(id, _)| id).collect();
        for id in own {
            let mirror = Arc::make_mut(self.mirrors.get_mut(&id).expect("it was just listed"));
            debug_assert!(mirror.is_promoted(), "a mirror needs its link");
            (mirror.link, mirror.ends) = ("".into(), Vec::new());
            mirror.forced_ends = Vec::new();
        }
    }

    pub(super) fn set_mirror(&mut self, topic: TopicId, mirror: &Arc<MirrorTopic>) {
        self.mirrors.insert(topic, mirror.clone());
    }

    /// No link copies a deleted topic, also after its restore.
    pub(super) fn end_mirror(&mut self, topic: TopicId) {
        if let Some(mirror) = self.mirrors.get_mut(&topic) {
            *mirror = Arc::new(MirrorTopic {
                state: MirrorState::Promoted,
                replaced: mirror.replaced.clone(),
                ..MirrorTopic::default()
            });
        }
    }

    pub(super) fn forget_topic(&mut self, topic: TopicId) {
        self.mirrors.remove(&topic);
    }
}
