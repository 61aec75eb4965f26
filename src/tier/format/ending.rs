//! What one node knew of a topic that a cluster restore has left out, or that release 0.6 has deleted.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::point::Saved;
use super::{FormatError, frame, unframe};
use klamm_base::ids::ProducerId;
use klamm_base::metadata::uploads::Uploads;
use klamm_coordinator::positions::GroupPosition;
use klamm_protocol::record::control::TransactionResult;

const MAGIC: &[u8; 4] = b"KLEN";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ending {
    /// Those that the node has led, and has uploaded to their ends.
    pub partitions: BTreeMap<i32, EndedPartition>,
    /// Of the groups that it has coordinated.
    pub positions: Vec<GroupPosition>,
    /// Of the transactions that it has ended after the deletion.
    pub outcomes: BTreeMap<ProducerId, TransactionResult>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndedPartition {
    /// No controller has committed them.
    pub uploads: Option<Uploads>,
    pub saved: Saved,
}

impl EndedPartition {
    pub fn bytes(&self) -> i64 {
        let manifest = self
            .uploads
            .as_ref()
            .and_then(|uploads| uploads.manifest.as_ref());
        let tail = self.saved.tail.iter().map(|part| i64::from(part.bytes));
        manifest.map_or(0, |manifest| manifest.bytes) + tail.sum::<i64>()
    }
}

impl Ending {
    /// Adds the ending of another node.
    pub fn merge(&mut self, other: Self) {
        self.partitions.extend(other.partitions);
        self.positions.extend(other.positions);
        self.outcomes.extend(other.outcomes);
    }

    /// Whether the endings of a topic with this many partitions have all records and outcomes.
    pub fn is_whole(&self, partitions: usize) -> bool {
        let mut open = self.partitions.values().flat_map(|it| &it.saved.open);
        self.partitions.len() == partitions && open.all(|(id, _)| self.outcomes.contains_key(id))
    }

    pub fn encode(&self) -> Bytes {
        frame(MAGIC, 0, |w| {
            w.list(&Vec::from_iter(&self.partitions), |w, (number, ended)| {
                w.i64((**number).into());
                w.option(ended.uploads.as_ref(), |w, uploads| uploads.write(w));
                ended.saved.write(w);
            });
            w.list(&self.positions, |w, position| {
                w.str(&position.group);
                w.bool(position.is_share);
                w.i64(position.partition.into());
                w.i64(position.offset);
                w.str(&position.metadata);
            });
            w.list(&Vec::from_iter(&self.outcomes), |w, (id, result)| {
                w.i64(**id);
                w.bool(**result == TransactionResult::Commit);
            });
        })
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let (_, ref mut r) = unframe(MAGIC, bytes)?;
        Ok(Self {
            partitions: r.list(7, |r| {
                let number = r.i32()?;
                let ended = EndedPartition {
                    uploads: r.option(Uploads::read)?,
                    saved: Saved::read(r)?,
                };
                Ok((number, ended))
            })?,
            positions: r.list(5, |r| {
                Ok(GroupPosition {
                    group: r.str()?.to_owned(),
                    is_share: r.bool()?,
                    partition: r.i32()?,
                    offset: r.i64()?,
                    metadata: r.str()?.to_owned(),
                })
            })?,
            outcomes: r.list(2, |r| {
                let (id, is_commit) = (r.i64()?, r.bool()?);
                Ok((
                    id,
                    if is_commit {
                        TransactionResult::Commit
                    } else {
                        TransactionResult::Abort
                    },
                ))
            })?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ending_is_read_as_it_was_written_and_damage_is_noticed() {
        let position = GroupPosition {
            group: "billing".into(),
            is_share: false,
            partition: 2,
            offset: 70,
            metadata: String::new(),
        };
        let ending = Ending {
            partitions: [(2, EndedPartition::default())].into(),
            positions: vec![position],
            outcomes: [
                (7, TransactionResult::Commit),
                (8, TransactionResult::Abort),
            ]
            .into(),
        };
        let bytes = ending.encode();
        assert_eq!(Ending::decode(&bytes), Ok(ending));
        assert_eq!(Ending::decode(&bytes[1..]), Err(FormatError::Damaged));
    }
}
