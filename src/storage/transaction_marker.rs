//! Reads transaction markers from control batches.

use super::error::AppendError;
use super::producer_state::TimedMarker;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::control::{ControlRecordType, EndTransactionMarker};
use klamm_protocol::record::records::records;

/// The transaction marker in a producer's control batch. `None` for data, other control records,
/// and batches emptied by compaction.
pub fn marker_of(header: &BatchHeader, body: &[u8]) -> Result<Option<TimedMarker>, AppendError> {
    if !header.is_control() || header.compression_id() != Codec::None.id() {
        return Ok(None);
    }
    let Some(Ok(record)) = records(header, body).next() else {
        return Ok(None);
    };
    match ControlRecordType::parse(record.key.unwrap_or_default())? {
        ControlRecordType::Abort | ControlRecordType::Commit => {
            let marker = EndTransactionMarker::parse(record.key, record.value)?;
            Ok(Some(TimedMarker {
                marker,
                timestamp: record.timestamp,
            }))
        }
        _ => Ok(None),
    }
}
