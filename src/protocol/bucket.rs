//! The messages about the bucket. klamm's commands send DescribeBucket and TakeBucket to any node. Nodes
//! send ChangeBucket to the controller. ApiVersions lists none of them.

use bytes::Bytes;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use serde_json::Value;
use uuid::Uuid;

use super::codec::{CodecError, refused};
use super::fields::{Field, api, fields};
use klamm_base::metadata::uploads::Uploads;
use klamm_base::metadata::{WireReader, WireWriter};

fields! {
    /// Replaces the uploads of a partition, if its leader epoch and their sequence are still these.
    UploadCommit {
        topic_id: Uuid,
        partition: i32,
        leader_epoch: i32,
        previous_sequence: i64,
        /// A lower offset than the present one is ignored.
        deleted_before: i64,
        uploads: Uploads,
    }

    ChangeBucketRequest {
        broker_id: i32,
        broker_epoch: i64,
        commits: Vec<UploadCommit>,
        /// The token of the owner object that the node has written.
        claim: Option<Uuid>,
        /// Otherwise, an existing claim stays.
        replaces_claim: bool,
        /// Deleted topics that get `deleted_ms` as their time.
        deleted: Vec<Uuid>,
        deleted_ms: i64,
        /// Deleted topics that have no objects any more.
        emptied: Vec<Uuid>,
        /// Deleted topics that are about to be erased.
        [tag 0] purged: Vec<Uuid>,
    }

    /// The metadata shows what has been accepted.
    ChangeBucketResponse {}

    DescribeBucketRequest {
        /// Only the partitions that the receiving node leads.
        is_local: bool,
        has_topics: bool,
    }

    UploadedTopic {
        name: String,
        is_uploaded: bool,
        is_tiered: bool,
        /// Of the leaders.
        local_bytes: i64,
        uploaded_bytes: i64,
        waiting_bytes: i64,
        /// Of the oldest record that is not uploaded; 0 if there is none.
        age_ms: i64,
    }

    NodeAtBucket {
        node_id: i32,
        url: Option<String>,
        /// Why the node uploads nothing, as part of a sentence.
        problem: Option<String>,
    }

    DescribeBucketResponse {
        error_code: i16,
        /// False if neither the cluster nor the receiving node knows of a bucket.
        has_bucket: bool,
        /// The ids of the clusters that the bucket names as its owner.
        owners: Vec<String>,
        is_owner: bool,
        interval_ms: i64,
        /// Of the newest complete restore point; 0 if nothing has changed since then.
        age_ms: i64,
        /// The time before which all acknowledged records have a backup; 0 if that is unknown.
        complete_ms: i64,
        /// The partitions that have been looked at.
        partitions: i32,
        /// Topics of users that are not uploaded.
        topics_without_backup: i32,
        nodes: Vec<NodeAtBucket>,
        topics: Vec<UploadedTopic>,
        /// Always true. The commands and the console of release 0.6 read it.
        [tag 0] has_points: bool,
        /// The time of the newest one that was found complete in the bucket; 0 if none is known.
        [tag 1] point_ms: i64,
        /// Why the last attempt gave no complete restore point, as part of a sentence.
        [tag 2] obstacle: Option<String>,
        /// The time of a snapshot that another owner has written, and that this cluster does not know; 0 without one.
        [tag 3] newer_ms: i64,
        /// The node is a temporary copy, which only reads the bucket.
        [tag 4] is_temporary: bool,
        /// How long a topic with uploads can be restored after its deletion; 0 if its last records would be lost.
        [tag 5] undo_ms: i64,
    }

    TakeBucketRequest {
        /// Even if the bucket has a newer backup than the cluster knows.
        [tag 0] accepts_loss: bool,
    }

    TakeBucketResponse {
        error_code: i16,
        error_message: String,
    }
}

impl Field for Uploads {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        let bytes = Bytes::get(buf, version)?;
        Uploads::read(&mut WireReader::new(&bytes)).map_err(|_| refused("uploads are malformed"))
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, version: i16) {
        let mut bytes = Vec::new();
        self.write(&mut WireWriter::new(&mut bytes));
        Bytes::from(bytes).put(buf, version);
    }

    fn json(&self) -> Value {
        format!("{self:?}").into()
    }
}

/// Whether a backup is late: older than twice its interval, and a minute. The alert has the same rule.
pub fn is_late(age_ms: i64, interval_ms: i64) -> bool {
    age_ms > interval_ms.saturating_mul(2).saturating_add(60_000)
}

api!(10_023, 0..=0, ChangeBucketRequest => ChangeBucketResponse);
api!(10_024, 0..=0, DescribeBucketRequest => DescribeBucketResponse);
api!(10_025, 0..=0, TakeBucketRequest => TakeBucketResponse);
