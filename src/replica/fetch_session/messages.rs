//! What fetch sessions need to know of requests and responses. Pure.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use klamm_base::ids::{LeaderEpoch, Offset, TopicId};

/// A topic in a fetch request: by id from version 13 on (KIP-516), by name before. The name is
/// added once it is known.
#[derive(Clone, Debug)]
pub struct FetchTopic {
    pub id: TopicId,
    pub name: Option<Arc<str>>,
}

impl FetchTopic {
    /// Identifies a topic: by id, or by name if it has none.
    fn key(&self) -> (TopicId, Option<&str>) {
        (
            self.id,
            if self.id.is_nil() {
                self.name.as_deref()
            } else {
                None
            },
        )
    }
}

impl PartialEq for FetchTopic {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for FetchTopic {}

impl Hash for FetchTopic {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}

/// A requested partition.
#[derive(Clone, Debug)]
pub struct FetchPartition {
    pub topic: FetchTopic,
    pub partition: i32,
    pub current_leader_epoch: LeaderEpoch,
    pub fetch_offset: Offset,
    /// −1 if the client does not check for divergence (before version 12, KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    pub max_bytes: i32,
}

/// The session fields of a request.
#[derive(Debug)]
pub struct SessionRequest {
    pub session_id: i32,
    pub epoch: i32,
    pub uses_topic_ids: bool,
    pub partitions: Vec<FetchPartition>,
    pub forgotten: Vec<(FetchTopic, i32)>,
}

/// The result for one partition, as far as sessions need it.
#[derive(Clone, Copy, Debug)]
pub struct PartitionResult {
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
    pub has_records: bool,
    pub has_error: bool,
    /// The result names a preferred replica or a diverging epoch.
    pub has_direction: bool,
}

/// The part of a response that is sent.
#[derive(Debug, PartialEq, Eq)]
pub struct Selection {
    pub session_id: i32,
    /// The partitions to include in the response, in order.
    pub included: Vec<usize>,
}
