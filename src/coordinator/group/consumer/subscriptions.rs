//! The topics to which a group subscribes, by name or by regular expression. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use twox_hash::XxHash3_128;

use super::group::ConsumerGroup;
use crate::group::record::consumer::ResolvedRegex;
use crate::group::record::member::{Partition, Subscription};
use crate::group::record::owned;
use klamm_base::ids::TopicId;
use klamm_base::metadata::MetadataImage;
use klamm_base::pattern::{Alphabet, Pattern};

/// Whether a client may see a topic. A regular expression must not reveal others.
#[derive(Clone)]
pub struct Visible(pub Arc<dyn Fn(&str) -> bool + Send + Sync>);

impl Visible {
    pub fn all() -> Self {
        Self(Arc::new(|_| true))
    }
}

impl fmt::Debug for Visible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Visible")
    }
}

/// The topics that match a regular expression, and that the client may see.
///
/// # Errors
/// Why the expression is invalid, or which limit it exceeds.
pub fn matching(
    regex: &str,
    metadata: &MetadataImage,
    visible: &Visible,
) -> Result<BTreeSet<StrBytes>, String> {
    let pattern = Pattern::new(regex, Alphabet::Ascii).map_err(|error| error.to_string())?;
    let (mut matcher, mut topics) = (pattern.matcher(), BTreeSet::new());
    // Rights first: otherwise the limit of work could reveal the names of other topics.
    for topic in metadata.topics().iter().filter(|it| (visible.0)(&it.name)) {
        if matcher
            .matches(&topic.name)
            .map_err(|error| error.to_string())?
        {
            topics.insert(owned(&topic.name));
        }
    }
    Ok(topics)
}

/// The existing topics of a group.
#[derive(Default)]
pub struct Topics {
    ids: BTreeMap<StrBytes, TopicId>,
    pub partitions: BTreeMap<TopicId, i32>,
    /// The racks of preferred leaders. Unlike those of leaders, they stay during a failover.
    pub racks: BTreeMap<Partition, Arc<str>>,
}

impl Topics {
    pub fn of<'a>(names: impl Iterator<Item = &'a StrBytes>, metadata: &MetadataImage) -> Self {
        let mut all = Self::default();
        for name in names {
            if !all.ids.contains_key(name)
                && let Some(topic) = metadata.topic(name)
            {
                all.ids.insert(name.clone(), topic.id);
                all.racks.extend(topic.iter().filter_map(|(n, partition)| {
                    let leader = metadata.broker(*partition.replicas.first()?)?;
                    Some(((topic.id, n), leader.rack.clone()?))
                }));
                all.partitions
                    .insert(topic.id, topic.partitions.len() as i32);
            }
        }
        all
    }

    /// Differs if the topics, their partitions or their racks differ. 0 only if there are none.
    pub fn hash(&self) -> i64 {
        if self.ids.is_empty() {
            return 0;
        }
        let mut bytes = Vec::new();
        for (name, id) in &self.ids {
            bytes.extend_from_slice(name.as_bytes());
            bytes.push(0);
            bytes.extend_from_slice(id.as_bytes());
            bytes.extend_from_slice(&self.partitions[id].to_be_bytes());
        }
        bytes.extend(self.racks.values().flat_map(|rack| rack.bytes()));
        match XxHash3_128::oneshot(&bytes) as i64 {
            0 => 1,
            hash => hash,
        }
    }

    /// The ids of those topics to which a member subscribes.
    pub fn subscribed(
        &self,
        subscription: &Subscription,
        regexes: &BTreeMap<StrBytes, ResolvedRegex>,
    ) -> BTreeSet<TopicId> {
        let names = names(subscription, regexes);
        names
            .filter_map(|name| self.ids.get(name))
            .copied()
            .collect()
    }
}

/// The names of all topics to which a member subscribes.
pub fn names<'a>(
    subscription: &'a Subscription,
    regexes: &'a BTreeMap<StrBytes, ResolvedRegex>,
) -> impl Iterator<Item = &'a StrBytes> {
    let regex = subscription.regex.as_ref();
    let matching = regex.and_then(|regex| regexes.get(regex));
    let matching = matching.into_iter().flat_map(|resolved| &resolved.topics);
    subscription.topics.iter().chain(matching)
}

impl ConsumerGroup {
    /// The regular expressions of all members but one.
    pub(super) fn uses_regex(&self, regex: &StrBytes, without: &StrBytes) -> bool {
        let others = self.members().filter(|(id, _)| *id != without);
        others
            .filter_map(|(_, member)| member.subscription.regex.as_ref())
            .any(|used| used == regex)
    }
}
