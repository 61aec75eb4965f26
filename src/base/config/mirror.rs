//! The role of a topic that a link copies. Pure.

use std::sync::Arc;

use crate::ids::{ProducerId, TimestampMs};

/// What the partitions of a topic need to know about its link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    /// The records come from the backup, and `link` is empty.
    pub is_restore: bool,
    pub link: Arc<str>,
    pub state: MirrorState,
    /// Lower producer ids may also belong to producers of the source.
    pub lowest_producer_id: ProducerId,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MirrorState {
    #[default]
    Mirroring,
    /// Producers wait until the source has had no new record for `quiet_ms`. `since_ms` tells one attempt
    /// from another.
    Promoting {
        since_ms: TimestampMs,
        quiet_ms: i64,
    },
    /// An ordinary topic, which may have the producer ids of another cluster.
    Promoted,
}

impl MirrorState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Promoting { .. } => "promoting",
            Self::Promoted => "promoted",
        }
    }
}

/// Why a client cannot change a mirror topic.
pub fn read_only_message(topic: &str, link: &str) -> String {
    format!(
        "Topic {topic} is a mirror of link {link}, so only the link changes it. Make the change at the source, or run `klamm link promote {link}`."
    )
}
