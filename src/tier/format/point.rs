//! What a restore point has besides the metadata: where each partition ended at its moment (decision 0061).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::names::Folder;
use super::read_u32;
use klamm_base::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use klamm_base::metadata::uploads::UploadName;
use klamm_base::metadata::{DecodeError, WireReader, WireWriter};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Point {
    /// All records that were acknowledged before this time are below the cut.
    pub time: TimestampMs,
    /// All partitions whose uploads were on. The metadata of the restore point names their manifests.
    pub partitions: BTreeMap<Folder, Saved>,
    /// Where the partitions of `__transaction_state` ended.
    pub coordinators: BTreeMap<i32, Offset>,
}

/// One partition in a restore point.
///
/// Invariant: the tail continues the manifest, and ends at `end`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    pub start: Offset,
    pub end: Offset,
    /// `None` if these are all records of the moment.
    pub behind: Option<Behind>,
    /// The records from the first open transaction on. No manifest can have them before its outcome is known.
    pub tail: Vec<TailPart>,
    /// The transactions without a marker.
    pub open: Vec<(ProducerId, ProducerEpoch)>,
}

/// A partition whose newest records did not get into the restore point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Behind {
    /// The time before which it has all records; 0 if that is unknown.
    pub complete_ms: TimestampMs,
}

/// An object with whole batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TailPart {
    pub name: UploadName,
    pub start: Offset,
    pub end: Offset,
    pub bytes: u32,
    pub checksum: u32,
}

impl Saved {
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.write(&mut WireWriter::new(&mut bytes));
        bytes.into()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::read(&mut WireReader::new(bytes))
    }

    pub(super) fn write(&self, w: &mut WireWriter<'_>) {
        w.i64(self.start);
        w.i64(self.end);
        w.option(self.behind, |w, behind| {
            w.i64(behind.complete_ms);
            // A reserved offset.
            w.i64(self.end);
        });
        w.list(&self.tail, |w, part| {
            part.name.write(w);
            w.i64(part.start);
            w.i64(part.end);
            w.uvarint(part.bytes.into());
            w.uvarint(part.checksum.into());
        });
        w.list(&self.open, |w, (id, epoch)| {
            w.i64(*id);
            w.i64((*epoch).into());
        });
    }

    pub(super) fn read(r: &mut WireReader<'_>) -> Result<Self, DecodeError> {
        let saved = Self {
            start: r.i64()?,
            end: r.i64()?,
            behind: r.option(|r| {
                let (complete_ms, _commits_to) = (r.i64()?, r.i64()?);
                Ok(Behind { complete_ms })
            })?,
            tail: r.list(14, |r| {
                Ok(TailPart {
                    name: UploadName::read(r)?,
                    start: r.i64()?,
                    end: r.i64()?,
                    bytes: read_u32(r)?,
                    checksum: read_u32(r)?,
                })
            })?,
            open: r.list(2, |r| Ok((r.i64()?, r.i16()?)))?,
        };
        let is_valid = (0..=saved.end).contains(&saved.start)
            && saved
                .tail
                .windows(2)
                .all(|pair| pair[0].end <= pair[1].start)
            && saved.tail.last().is_none_or(|last| last.end <= saved.end);
        is_valid.then_some(saved).ok_or(DecodeError::OutOfRange)
    }
}

impl Point {
    pub(super) fn write(&self, w: &mut WireWriter<'_>) {
        w.i64(self.time);
        w.list(&Vec::from_iter(&self.partitions), |w, (folder, saved)| {
            w.uuid(folder.topic_id);
            w.i64(folder.partition.into());
            saved.write(w);
        });
        w.list(&Vec::from_iter(&self.coordinators), |w, (number, end)| {
            w.i64((**number).into());
            w.i64(**end);
        });
    }

    pub(super) fn read(r: &mut WireReader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            time: r.i64()?,
            partitions: r.list(22, |r| {
                let folder = Folder {
                    topic_id: r.uuid()?,
                    partition: r.i32()?,
                };
                Ok((folder, Saved::read(r)?))
            })?,
            coordinators: r.list(2, |r| Ok((r.i32()?, r.i64()?)))?,
        })
    }
}
