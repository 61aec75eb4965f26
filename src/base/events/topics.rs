//! The topics and partitions of an event, in bounded space. Pure.
//!
//! The first topics are kept by name. The others go into a Bloom filter: a search never misses them,
//! and finds a wrong event once in 1,000 times with 500 topics, and once in 13 times with 3,000.

use std::fmt;

use serde::{Deserialize, Serialize};

const TOPICS_MAX: usize = 50;
/// Most partition numbers for each topic.
const NUMBERS_MAX: usize = 8;
const FILTER_WORDS: usize = 256;
/// Number of topics or partitions that a sentence names.
const SHOWN: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedTopic {
    pub name: String,
    /// The first of the partitions.
    pub partitions: Vec<i32>,
    /// 0 if the event is about the whole topic.
    pub partition_count: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topics {
    /// Sorted by name.
    pub named: Vec<NamedTopic>,
    pub more_topics: usize,
    /// The partitions of the topics that are not named.
    pub more_partitions: usize,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    filter: Vec<u64>,
}

impl Topics {
    /// Adds a partition, or a whole topic.
    pub fn add(&mut self, topic: &str, partition: Option<i32>) {
        self.add_all(topic, partition.as_slice(), partition.iter().len());
    }

    fn add_all(&mut self, topic: &str, numbers: &[i32], count: usize) {
        let at = match self.named.binary_search_by(|it| (*it.name).cmp(topic)) {
            Ok(at) => at,
            Err(at) if self.named.len() < TOPICS_MAX => {
                let new = NamedTopic {
                    name: topic.to_owned(),
                    partitions: Vec::new(),
                    partition_count: 0,
                };
                self.named.insert(at, new);
                at
            }
            Err(_) => {
                self.more_topics += usize::from(!self.filter_has(topic));
                self.more_partitions += count;
                self.filter.resize(FILTER_WORDS, 0);
                for (word, bit) in bits(topic) {
                    self.filter[word] |= bit;
                }
                return;
            }
        };
        let named = &mut self.named[at];
        let room = NUMBERS_MAX.saturating_sub(named.partitions.len());
        named.partitions.extend(numbers.iter().take(room));
        named.partition_count += count;
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for topic in &other.named {
            self.add_all(&topic.name, &topic.partitions, topic.partition_count);
        }
        // Both may have the same topics, so the sum could be too high.
        self.more_topics = self.more_topics.max(other.more_topics);
        self.more_partitions += other.more_partitions;
        self.filter
            .resize(self.filter.len().max(other.filter.len()), 0);
        for (own, other) in self.filter.iter_mut().zip(&other.filter) {
            *own |= other;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.named.is_empty() && self.more_topics == 0
    }

    pub fn partition_count(&self) -> usize {
        let named = self.named.iter().map(|topic| topic.partition_count);
        named.fold(self.more_partitions, usize::saturating_add)
    }

    pub fn may_contain(&self, topic: &str) -> bool {
        self.named.iter().any(|it| it.name == topic) || self.filter_has(topic)
    }

    fn filter_has(&self, topic: &str) -> bool {
        let is_set = |(word, bit)| self.filter.get(word).is_some_and(|it: &u64| it & bit != 0);
        bits(topic).into_iter().all(is_set)
    }

    /// What a reader gets: the visible names, and no filter in which it could look for others.
    pub fn restrict(&mut self, is_visible: impl Fn(&str) -> bool) {
        self.named.retain(|topic| is_visible(&topic.name));
        self.filter = Vec::new();
    }

    /// Counts all topics but this one among those without a name.
    pub fn focus(&mut self, topic: &str) {
        if self.named.iter().any(|it| it.name == topic) {
            for other in self.named.iter().filter(|it| it.name != topic) {
                self.more_topics += 1;
                self.more_partitions += other.partition_count;
            }
            self.named.retain(|it| it.name == topic);
        }
    }

    pub(super) fn size(&self) -> usize {
        let named = self.named.iter().map(|topic| 80 + topic.name.len());
        named.sum::<usize>() + 20 * self.filter.len()
    }
}

/// The positions of a name in the filter. Files depend on this hash: FNV-1a, mixed once more.
fn bits(topic: &str) -> [(usize, u64); 3] {
    let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    let hash = topic.bytes().fold(0xcbf2_9ce4_8422_2325, fnv);
    let hash = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    [22, 36, 50].map(|shift| {
        let position = (hash >> shift) as usize;
        (position / 64 % FILTER_WORDS, 1 << (position % 64))
    })
}

/// `orders-0, orders-1, orders-2 and 7 more partitions`, or the same with topics.
impl fmt::Display for Topics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topics = self.named.iter();
        let (some, count, noun): (Vec<String>, _, _) = match self.partition_count() {
            0 => {
                let names = topics.take(SHOWN).map(|topic| topic.name.clone());
                let count = self.named.len() + self.more_topics;
                (names.collect(), count, "topic")
            }
            count => {
                let all = topics.flat_map(|topic| {
                    let numbers = topic.partitions.iter();
                    numbers.map(|number| format!("{}-{number}", topic.name))
                });
                (all.take(SHOWN).collect(), count, "partition")
            }
        };
        f.write_str(&some.join(", "))?;
        let more = count.saturating_sub(some.len());
        let plural = if more == 1 { "" } else { "s" };
        match (some.len(), more) {
            (_, 0) => Ok(()),
            (0, _) => write!(f, "{more} {noun}{plural}"),
            _ => write!(f, " and {more} more {noun}{plural}"),
        }
    }
}
