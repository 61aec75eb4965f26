//! The unit of the metadata log: the records of one or more decisions, applied all together or not
//! at all.
//!
//! A batch takes effect only if its claim epoch is the current one and its sequence number is the
//! next one. So a late batch of a deposed controller, or a batch that arrives twice, changes
//! nothing on any node.

use std::fmt;

use super::record::MetadataRecord;
use super::wire::{DecodeError, Reader, Writer};
use crate::ids::Offset;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordBatch {
    /// The epoch claimed by the controller that wrote the batch.
    pub claim_epoch: i32,
    /// 0 for the claim itself, then one more for each batch of the same epoch.
    pub seq: u64,
    pub records: Vec<MetadataRecord>,
}

/// The effect of a committed batch. It is the same on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// Applied; part of the metadata from this offset on.
    Ok { offset: Offset },
    /// Ignored: another controller has claimed `epoch`.
    Fenced { epoch: i32 },
}

/// Without the records, which may contain secrets.
impl fmt::Display for RecordBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records", self.records.len())
    }
}

impl RecordBatch {
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut w = Writer::new(out);
        w.i64(i64::from(self.claim_epoch));
        w.uvarint(self.seq);
        w.uvarint(self.records.len() as u64);
        for record in &self.records {
            record.encode(out);
        }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        // A record has at least a type, a version and a length: three bytes.
        let batch = Self {
            claim_epoch: r.i32()?,
            seq: r.uvarint()?,
            records: r.list(3, MetadataRecord::decode)?,
        };
        if r.is_empty() {
            Ok(batch)
        } else {
            Err(DecodeError::TrailingBytes(r.remaining()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_round_trips_and_trailing_bytes_are_rejected() {
        let records = vec![
            MetadataRecord::ClaimController {
                epoch: 7,
                controller_id: 1,
            },
            MetadataRecord::FeatureLevel {
                name: "metadata.version".into(),
                level: 30,
            },
        ];
        let batch = RecordBatch {
            claim_epoch: 7,
            seq: 300,
            records,
        };
        let mut bytes = Vec::new();
        batch.encode(&mut bytes);
        assert_eq!(RecordBatch::decode(&bytes), Ok(batch));
        bytes.push(0);
        assert_eq!(
            RecordBatch::decode(&bytes),
            Err(DecodeError::TrailingBytes(1))
        );
    }
}
