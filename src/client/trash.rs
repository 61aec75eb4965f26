//! What the trash has, for commands and the console.

use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;
use serde::Serialize;
use tokio::time::timeout;

use crate::Client;
use crate::words::{duration, named_nodes};
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::metadata::uuid64;
use klamm_network::connection::ClientError;
use klamm_protocol::peer::VERSION;
use klamm_protocol::trash::{DescribeTrashRequest, TrashEntry};

const LIMITS_TIMEOUT: Duration = Duration::from_secs(3);

/// The fields are those of the command's JSON.
#[derive(Default, Serialize)]
pub struct Trash {
    /// In the order of their names and times.
    pub topics: Vec<Deleted>,
    /// For how long a deletion can be undone; 0 if the cluster has no trash.
    pub retention_ms: i64,
    /// What is deleted now leaves the trash at once, if it has a replica on one of these nodes.
    pub full_nodes: Vec<BrokerId>,
}

#[derive(Serialize)]
pub struct Deleted {
    pub name: String,
    pub id: String,
    /// `topic`, or `records` of a topic that exists.
    pub kind: &'static str,
    /// For a topic, the time for `--at`.
    pub deleted_at: TimestampMs,
    pub expires_at: TimestampMs,
    pub partitions: i32,
    /// Null if the leader of a partition does not answer.
    pub records: Option<i64>,
    /// Of one replica.
    pub bytes: Option<i64>,
    /// `topic restore --replace` has put another topic in its place.
    pub replaced: bool,
}

impl Trash {
    /// For how long a deletion can be undone, in words.
    pub fn period(&self) -> String {
        duration(self.retention_ms)
    }

    /// Why a deletion may be final, as a sentence without its capital and its full stop.
    pub fn limit(&self) -> Option<String> {
        if self.retention_ms == 0 {
            return Some("this cluster has no trash, so only a backup can undo a deletion".into());
        }
        (!self.full_nodes.is_empty()).then(|| {
            let nodes = named_nodes(&self.full_nodes);
            format!("the disks of {nodes} have no spare space, so deleted data with a replica there leaves the trash at once")
        })
    }
}

impl Deleted {
    fn of(entry: TrashEntry) -> Self {
        let is_counted = entry.counted_partitions >= entry.partitions;
        Self {
            name: entry.name,
            id: uuid64::to_string(entry.topic_id),
            kind: if entry.is_whole { "topic" } else { "records" },
            deleted_at: entry.deleted_ms,
            expires_at: entry.expires_ms,
            partitions: entry.partitions,
            records: is_counted.then_some(entry.offsets),
            bytes: is_counted.then_some(entry.bytes),
            replaced: entry.is_replaced,
        }
    }

    pub fn is_topic(&self) -> bool {
        self.kind == "topic"
    }
}

impl Client {
    /// Kafka and earlier releases have an empty one. Leaves out empty topics, which are about to leave it.
    pub async fn trash(&self) -> Result<Trash, ClientError> {
        self.describe_trash(false).await
    }

    /// Without its contents. `None` if the cluster does not answer at once, which must not prevent a deletion.
    pub async fn trash_limits(&self) -> Option<Trash> {
        timeout(LIMITS_TIMEOUT, self.describe_trash(true))
            .await
            .ok()?
            .ok()
    }

    async fn describe_trash(&self, wants_only_limits: bool) -> Result<Trash, ClientError> {
        let request = DescribeTrashRequest {
            is_local: false,
            wants_only_limits,
        };
        self.retrying(async || {
            let connection = self.any().await?;
            if !connection.versions().knows_level(KLAMM_VERSION_0_7) {
                return Ok(Trash::default());
            }
            let response = connection.send_version(&request, VERSION).await?;
            if let Some(code) = response.error_code.err() {
                return Err(ClientError::refused("the trash", code));
            }
            let all = response.entries.into_iter().map(Deleted::of);
            Ok(Trash {
                topics: all.filter(|it| it.records != Some(0)).collect(),
                retention_ms: response.retention_ms,
                full_nodes: response.full_nodes,
            })
        })
        .await
    }
}
