//! The bucket of a cluster: the state of its backup, as commands and the console show it.

use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;
use serde::Serialize;
use tokio::time::sleep;

use crate::Client;
use crate::times::shown;
use crate::words::{plural, span};
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_network::connection::ClientError;
use klamm_protocol::backup::{
    Action, ListBackupsRequest, ListBackupsResponse, Outcome, RunBackupRequest,
};
use klamm_protocol::bucket::{
    DescribeBucketRequest, DescribeBucketResponse, TakeBucketRequest, is_late,
};
use klamm_protocol::peer::VERSION;

const SUBJECT: &str = "the bucket of the cluster";
/// Of the errors of requests that need another right than the description.
pub const OWNER_SUBJECT: &str = "the owner of the bucket";
pub const POINTS_SUBJECT: &str = "the restore points";
/// The pause between two questions about an action grows from the first to the second.
const POLL: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(500)];

#[derive(Clone, Debug, Serialize)]
pub struct Backup {
    /// The state in one sentence.
    pub summary: String,
    /// Null if no node that answers has a URL.
    pub url: Option<String>,
    /// The ids of the clusters that have claimed the bucket.
    pub owners: Vec<String>,
    /// Whether a node has seen this cluster as the only owner.
    pub is_owner: bool,
    /// The age of the newest complete restore point; 0 if nothing has changed since then.
    pub age_seconds: f64,
    /// Its time. Null if none is known.
    pub restore_point: Option<TimestampMs>,
    /// Whether the age is above twice the interval and a minute.
    pub is_late: bool,
    /// Why the last attempt gave no complete restore point.
    pub obstacle: Option<String>,
    /// `remote.copy.interval.ms`.
    pub interval_seconds: f64,
    pub topics_without_backup: i32,
    /// The time of a backup that the owner has written since this cluster was restored, or has lost the bucket.
    pub newer_backup: Option<TimestampMs>,
    /// The node is a temporary copy, which only reads the bucket.
    pub is_temporary: bool,
    /// How long a deletion can be undone; 0 if the last records of a deleted topic would be lost.
    pub undo_seconds: f64,
    pub nodes: Vec<BackupNode>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<BackupTopic>>,
}

#[derive(Clone, Debug, Serialize)]
pub struct BackupNode {
    pub id: BrokerId,
    pub url: Option<String>,
    /// Why it uploads nothing.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct BackupTopic {
    pub name: String,
    /// `backup`, `tiered`, or `off` if no new records are uploaded.
    pub mode: &'static str,
    /// Of one replica.
    pub local_bytes: i64,
    pub uploaded_bytes: i64,
    pub waiting_bytes: i64,
    pub age_seconds: f64,
}

impl Backup {
    fn of(described: DescribeBucketResponse, has_topics: bool) -> Self {
        let seconds = |ms: i64| ms as f64 / 1000.0;
        let topics = described.topics.iter().map(|topic| BackupTopic {
            name: topic.name.clone(),
            mode: match (topic.is_uploaded, topic.is_tiered) {
                (false, _) => "off",
                (true, false) => "backup",
                (true, true) => "tiered",
            },
            local_bytes: topic.local_bytes,
            uploaded_bytes: topic.uploaded_bytes,
            waiting_bytes: topic.waiting_bytes,
            age_seconds: seconds(topic.age_ms),
        });
        let nodes = described.nodes.iter().map(|node| BackupNode {
            id: node.node_id,
            url: node.url.clone(),
            problem: node.problem.clone(),
        });
        let working_first = described
            .nodes
            .iter()
            .filter(|it| it.url.is_some())
            .min_by_key(|it| it.problem.is_some());
        Self {
            summary: summary(&described),
            url: working_first.and_then(|node| node.url.clone()),
            is_owner: described.is_owner,
            age_seconds: seconds(described.age_ms),
            restore_point: Some(described.point_ms).filter(|time| *time > 0),
            is_late: is_late(described.age_ms, described.interval_ms),
            obstacle: described.obstacle.clone(),
            interval_seconds: seconds(described.interval_ms),
            topics_without_backup: described.topics_without_backup,
            newer_backup: Some(described.newer_ms).filter(|time| *time > 0),
            is_temporary: described.is_temporary,
            undo_seconds: seconds(described.undo_ms),
            nodes: nodes.collect(),
            topics: has_topics.then(|| topics.collect()),
            owners: described.owners,
        }
    }
}

/// What the bucket can bring back. The fields are those of the JSON of `klamm backup list`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Contents {
    /// The oldest first.
    pub restore_points: Vec<RestorePoint>,
    pub deleted_topics: Vec<DeletedTopic>,
}

#[derive(Clone, Debug, Serialize)]
pub struct RestorePoint {
    pub time: TimestampMs,
    pub is_complete: bool,
    pub is_of_former_owner: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct DeletedTopic {
    pub name: String,
    pub partitions: i32,
    pub bytes: i64,
    pub last_seen: TimestampMs,
    /// It was uploaded to its end.
    pub is_complete: bool,
}

impl From<ListBackupsResponse> for Contents {
    fn from(listed: ListBackupsResponse) -> Self {
        let points = listed.points.into_iter().map(|point| RestorePoint {
            time: point.time_ms,
            is_complete: point.is_complete,
            is_of_former_owner: point.is_of_former_owner,
        });
        let topics = listed.deleted_topics.into_iter().map(|topic| DeletedTopic {
            name: topic.name,
            partitions: topic.partitions,
            bytes: topic.bytes,
            last_seen: topic.last_seen_ms,
            is_complete: topic.is_whole,
        });
        Self {
            restore_points: points.collect(),
            deleted_topics: topics.collect(),
        }
    }
}

fn summary(described: &DescribeBucketResponse) -> String {
    if described.is_temporary {
        return "This is a temporary copy, which only reads the bucket.".to_owned();
    }
    let age = span(described.age_ms as f64 / 1000.0);
    let mut text = match (described.is_owner, described.age_ms) {
        (false, _) => "The cluster uploads nothing".to_owned(),
        (true, 0) => format!(
            "Nothing has changed since the restore point of {}",
            shown(described.point_ms)
        ),
        (true, _) if described.complete_ms == 0 => "No complete restore point is known".to_owned(),
        (true, _) => {
            format!("The newest complete restore point is {age} old")
        }
    };
    if let Some(obstacle) = described.obstacle.as_ref().filter(|_| described.is_owner) {
        text += &format!("; {obstacle}");
    }
    if described.is_owner && described.topics_without_backup > 0 {
        text += &format!(
            "; uploads are off for {}",
            plural(described.topics_without_backup, "topic")
        );
    }
    text + "."
}

impl Client {
    /// `None` if the cluster has no bucket, or is Kafka or an older klamm.
    pub async fn backup(&self, has_topics: bool) -> Result<Option<Backup>, ClientError> {
        let request = DescribeBucketRequest {
            is_local: false,
            has_topics,
        };
        self.retrying(async || {
            let connection = self.any().await?;
            if !connection.versions().is_klamm() {
                return Ok(None);
            }
            let response = connection.send_version(&request, VERSION).await?;
            match response.error_code.err() {
                None => Ok(response
                    .has_bucket
                    .then(|| Backup::of(response, has_topics))),
                Some(code) => Err(ClientError::refused_with(SUBJECT, code, None)),
            }
        })
        .await
    }

    /// Makes the cluster the only owner of the bucket of the node that gets the request. Call
    /// [`Self::backup`] first: other brokers do not know the request.
    pub async fn take_bucket(&self, accepts_loss: bool) -> Result<(), ClientError> {
        let response = self
            .any()
            .await?
            .send_version(&TakeBucketRequest { accepts_loss }, VERSION)
            .await?;
        checked(OWNER_SUBJECT, response.error_code, &response.error_message)
    }

    /// Call [`Self::backup`] first: other brokers do not know the request.
    pub async fn list_backups(&self) -> Result<Contents, ClientError> {
        self.retrying(async || {
            let response = self
                .any()
                .await?
                .send_version(&ListBackupsRequest {}, VERSION)
                .await?;
            checked(SUBJECT, response.error_code, &response.error_message)?;
            Ok(response.into())
        })
        .await
    }

    /// Returns when the action has ended, however long it takes. `on_progress` gets the bytes that are left. Call
    /// [`Self::backup`] first: other brokers do not know the request.
    pub async fn run_backup(
        &self,
        action: Action,
        at_ms: Option<TimestampMs>,
        on_progress: impl Fn(i64),
    ) -> Result<Outcome, ClientError> {
        let mut request = RunBackupRequest {
            action: action as i8,
            at_ms,
            ..RunBackupRequest::default()
        };
        let mut pause = POLL[0];
        loop {
            let asking = self.retrying(async || {
                let response = self.any().await?.send_version(&request, VERSION).await?;
                checked(POINTS_SUBJECT, response.error_code, &response.error_message)?;
                Ok(response)
            });
            let response = asking.await?;
            if let Some(outcome) = response.outcome {
                return Ok(outcome);
            }
            on_progress(response.left_bytes);
            request.ticket = response.ticket;
            sleep(pause).await;
            pause = POLL[1].min(pause + pause / 4);
        }
    }
}

fn checked(subject: &str, code: i16, message: &str) -> Result<(), ClientError> {
    let message = Some(message).filter(|it| !it.is_empty());
    let refused = |code: ErrorCode| Err(ClientError::refused_with(subject, code, message));
    code.err().map_or(Ok(()), refused)
}
