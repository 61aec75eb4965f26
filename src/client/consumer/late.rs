//! Fetches that stay empty below the end of their partition.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;

use crate::offsets::IsolationLevel;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_network::connection::ClientError;

/// How long a source may take for records that it has. Before Kafka 3.8, a broker abandons a read from tiered
/// storage after the wait of the fetch, so shorter waits may never get an answer.
pub const PATIENT_WAIT: Duration = Duration::from_secs(5);

/// Nothing in the protocol tells the two causes apart, but a later record proves a gap.
const REMEDY: &str = "If it reads them from tiered storage, wait. If compaction has removed them, write one more record to this partition";

/// For a partition whose fetches stay empty below its `end`.
pub fn no_records_from(offset: Offset, end: Offset) -> String {
    format!(
        "the source ends at offset {end}, but sends no records from offset {offset} on. {REMEDY} at the source"
    )
}

/// Whether a problem that a node reports is [`no_records_from`].
pub fn is_no_records(problem: &str) -> bool {
    problem.contains(REMEDY)
}

/// Whether a response lacks records that exist at `offset`. The broker may still be downloading them from its
/// bucket, so the caller must ask again.
pub fn are_records_late(data: &PartitionData, offset: Offset, isolation: IsolationLevel) -> bool {
    let end = match isolation {
        IsolationLevel::ReadUncommitted => data.high_watermark,
        IsolationLevel::ReadCommitted => data.last_stable_offset,
    };
    offset < end && data.records.as_ref().is_none_or(Bytes::is_empty)
}

/// For a reader that gives up after this response to a fetch at `offset`.
pub(crate) fn error(
    partition: &TopicPartition,
    offset: Offset,
    data: &PartitionData,
) -> ClientError {
    let end = data.high_watermark;
    let why = format!(
        "it ends at offset {end}, but its broker sends no records from offset {offset} on. {REMEDY}, or to its original if it is a mirror"
    );
    ClientError::refused_with(
        format!("partition {partition}"),
        ErrorCode::RequestTimedOut,
        Some(&why),
    )
}
