//! What an erasure covers, which files belong to it, and where data may be left. Pure.
//!
//! Invariant: a file that may have the data is never judged [`Ownership::Foreign`], and one that may
//! belong to another topic is never judged [`Ownership::Certain`].

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use klamm_base::ids::{Offset, TopicId, TopicPartition};
use klamm_base::topic_name::{MAX_TRASH_PREFIX, id_in_trash_name, trash_name};

/// The data of a topic name that is erased.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// All deleted topics of the name. `live` is the topic that has the name now.
    DeletedTopics { live: Option<TopicId> },
    /// The records of the topic `id` below these offsets, by partition.
    Before {
        id: TopicId,
        offsets: &'a BTreeMap<i32, Offset>,
    },
    /// The records of a key in the topic `id`.
    Key { id: TopicId, key: &'a [u8] },
}

/// A topic name and a [`Scope`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Erased<'a> {
    pub topic: &'a str,
    pub scope: Scope<'a>,
}

/// Whether the files of a log belong to the erased topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ownership {
    Foreign,
    Possible,
    Certain,
}

impl Erased<'_> {
    /// Whether a log with this topic in its name can belong to the erased topic.
    pub fn covers_name(&self, name: &str) -> bool {
        name == self.topic
            || id_in_trash_name(name).is_some_and(|trashed| match self.scope {
                Scope::DeletedTopics { .. } => name == trash_name(self.topic, trashed),
                // The topic was restored.
                Scope::Before { id, .. } | Scope::Key { id, .. } => trashed == id,
            })
    }

    /// Judges the files of a log. `id` is their topic ID, if it is known.
    pub fn ownership(&self, log: &TopicPartition, id: Option<TopicId>) -> Ownership {
        let trashed = id_in_trash_name(&log.topic);
        let (id, has_name) = (id.or(trashed), self.covers_name(&log.topic));
        match self.scope {
            Scope::DeletedTopics { live } if !has_name || (id.is_some() && id == live) => {
                Ownership::Foreign
            }
            Scope::DeletedTopics { live } => {
                let may_be_live = id.is_none() && live.is_some();
                let may_be_shortened = trashed.is_some() && self.topic.len() >= MAX_TRASH_PREFIX;
                match may_be_live || may_be_shortened {
                    true => Ownership::Possible,
                    false => Ownership::Certain,
                }
            }
            Scope::Before { offsets, .. } if !offsets.contains_key(&log.partition) => {
                Ownership::Foreign
            }
            Scope::Before { id: own, .. } | Scope::Key { id: own, .. } if id == Some(own) => {
                Ownership::Certain
            }
            Scope::Before { .. } if has_name && id.is_none() => Ownership::Possible,
            // An earlier topic of the name has other offsets, but the same keys.
            Scope::Key { .. } if has_name => Ownership::Possible,
            Scope::Before { .. } | Scope::Key { .. } => Ownership::Foreign,
        }
    }
}

/// A file or directory that may still have erased data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remainder {
    pub path: PathBuf,
    pub cause: Cause,
}

/// Why a [`Remainder`] may still have erased data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("the log is not deleted yet")]
    Undeleted,
    #[error("records are being copied from the bucket")]
    Download,
    #[error("the journal has records of a log that cannot be flushed now")]
    Unflushed,
    #[error("the journal is kept for logs that could not be opened")]
    KeptJournal,
    #[error("the quarantined file also has other records")]
    SetAsideWithOthers,
    #[error("the quarantined records may belong to another topic of this name")]
    SetAsideOfUnknownTopic,
    #[error("the log was quarantined as a stray replica")]
    Stray,
    #[error("the directory is left from an interrupted move between log directories")]
    InterruptedMove,
    #[error("the log could not be opened: {0}")]
    Unopened(String),
    #[error("the directory is offline: {0}")]
    Offline(String),
    /// Reading or removing has failed with this error.
    #[error("{0}")]
    Failed(String),
}

impl Cause {
    /// Whether another attempt in a moment may succeed without an operator.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Undeleted | Self::Download | Self::Unflushed)
    }
}

impl fmt::Display for Remainder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.cause)
    }
}

#[cfg(test)]
mod tests {
    use super::Ownership::{Certain, Foreign, Possible};
    use super::*;

    #[test]
    fn files_belong_to_a_topic_by_name_and_id() {
        let (own, other) = (TopicId::from_u128(1), TopicId::from_u128(2));
        let offsets = &[(0, 5)].into();
        let deleted = |live| Scope::DeletedTopics { live };
        let before = Scope::Before { id: own, offsets };
        let key = Scope::Key { id: own, key: b"k" };
        let trashed = &*format!("t~{}", other.simple());
        let restored = &*format!("t~{}", own.simple());
        let long = &*"x".repeat(200);
        let shortened = &*format!("{}~{}", &long[..150], other.simple());
        for (topic, scope, name, id, expected) in [
            ("t", deleted(None), "t", None, Certain),
            ("t", deleted(None), "tt", None, Foreign),
            ("t", deleted(Some(own)), "t", None, Possible),
            ("t", deleted(Some(own)), "t", Some(own), Foreign),
            ("t", deleted(Some(own)), "t", Some(other), Certain),
            ("t", deleted(Some(own)), trashed, None, Certain),
            ("t", deleted(Some(own)), restored, None, Foreign),
            ("tt", deleted(None), trashed, None, Foreign),
            (long, deleted(None), shortened, None, Possible),
            ("t", before, "t", Some(own), Certain),
            ("t", before, "t", Some(other), Foreign),
            ("t", before, "t", None, Possible),
            ("t", before, restored, None, Certain),
            ("t", key, "t", Some(other), Possible),
            ("t", key, trashed, None, Foreign),
        ] {
            let found = Erased { topic, scope }.ownership(&TopicPartition::new(name, 0), id);
            assert_eq!(found, expected, "{topic} {scope:?} {name} {id:?}");
        }
    }
}
